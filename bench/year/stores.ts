/** Filled stores of several sizes. All stay up, so that they can be asked in turns. Linux only. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../test/support/processes.ts';
import { atLeast, flag, listOf } from '../flags.ts';
import { withNodes } from '../measure/data-directory.ts';
import { temporary } from '../program.ts';
import { HERE } from '../subjects/fastpaca.ts';
import { freePorts } from '../subjects/processes.ts';
import { CONVERSATIONS_PER_USER, fillYear } from './fill.ts';

const BUILD_MS = 900_000;
/** People whose conversations are read. */
export const PEOPLE = 20;
export const SIZES = flag(
  listOf(atLeast(PEOPLE * CONVERSATIONS_PER_USER)),
  '20000,200000',
  'stored conversations',
);

export interface YearStore {
  readonly size: number;
  readonly urls: readonly string[];
}

interface YearsOptions {
  readonly sizes: readonly number[];
  /** Of each store. At most three, because each gets all conversations. */
  readonly nodes: number;
  /** Runs on the new store, before its nodes are stopped, filled and started again. */
  readonly beforeFill?: (store: YearStore) => Promise<void>;
}

/** The people are spread over the year. */
export function personOf({ size }: Pick<YearStore, 'size'>, index: number): string {
  return `u-${index * Math.floor(size / CONVERSATIONS_PER_USER / PEOPLE)}`;
}

/** Calls `work` once all nodes have built their indexes. */
export async function withYears(
  options: YearsOptions,
  work: (stores: readonly YearStore[]) => Promise<void>,
): Promise<void> {
  const { nodes, beforeFill } = options;
  const [size, ...sizes] = options.sizes;
  if (size === undefined) return work([]);
  const directory = temporary();
  const paths = Array.from({ length: nodes }, (_, i) => join(directory, `node-${i + 1}`));
  const env = { FASTPACA_LOG_LEVEL: 'info' };
  const ports = await freePorts(nodes);
  const cluster = { root: HERE, directory, env, profileDirectory: null, nodes, ports };
  await withNodes(cluster, async ({ urls }) => beforeFill?.({ size, urls }));
  await Promise.all(paths.map((path) => fillYear(path, size, 'cold')));
  await withNodes(cluster, async ({ urls }) => {
    await until('the indexes', () => paths.every(hasIndexes), BUILD_MS);
    console.error(`${process.uptime().toFixed(0)} s: ${size} conversations are stored and indexed`);
    await withYears({ ...options, sizes }, (others) => work([{ size, urls }, ...others]));
  });
}

function hasIndexes(path: string): boolean {
  return readFileSync(`${path}.log`, 'utf8').includes('indexes_built');
}
