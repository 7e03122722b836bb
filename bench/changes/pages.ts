/**
 * Time to read pages of the feed, in stores of several sizes with three nodes each. A node has in
 * memory only the changes since its start, so it serves an earlier cursor from its indexes.
 */
import assert from 'node:assert/strict';
import { inTurns } from '../../src/base/in-turns.ts';
import { call } from '../../test/support/processes.ts';
import { timed } from '../load/latencies.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';
import { CONVERSATIONS_PER_USER } from '../year/fill.ts';
import { PEOPLE, personOf, withYears, type YearStore } from '../year/stores.ts';
import { appendAs } from './append.ts';

const CHANGES = 100;
/** Above CHANGES, because a full page is followed by another. */
const LIMIT = 200;
/** One page is enough, unless a group is without a leader. */
const PAGES_MAX = 1000;
const WRITES_AT_ONCE = 16;

/** Cursors from before and after CHANGES conversations have changed. */
interface Cursors {
  readonly before: string;
  readonly after: string;
}

/** A row of the table. */
interface Reading {
  readonly title: string;
  readonly queryOf: (store: YearStore, round: number) => Record<string, string>;
  /** Conversations that it must report. */
  readonly count: number;
}

export async function measurePages(sizes: readonly number[], rounds: number): Promise<void> {
  const cursors = new Map<number, Cursors>();
  const change = async (store: YearStore): Promise<void> =>
    void cursors.set(store.size, await writeChanges(store));
  const from = (which: keyof Cursors) => (store: YearStore) => ({
    cursor: cursors.get(store.size)?.[which] ?? '',
  });
  const readingsFrom = (source: string): Reading[] => [
    { title: `Empty page from ${source}`, queryOf: from('after'), count: 0 },
    { title: `${CHANGES} changes from ${source}`, queryOf: from('before'), count: CHANGES },
  ];
  const person: Reading = {
    title: "A person's cursor=0",
    queryOf: (store, round) => ({ cursor: '0', user: personOf(store, round % PEOPLE) }),
    count: CONVERSATIONS_PER_USER,
  };
  await withYears({ sizes, nodes: 3, beforeFill: change }, async (stores) => {
    printHead('Conversations', ...sizes.map(String), 'Last to first');
    for (const reading of readingsFrom('the indexes')) await measure(stores, reading, rounds);
    for (const store of stores) await change(store);
    for (const reading of readingsFrom('memory')) await measure(stores, reading, rounds);
    await measure(stores, person, rounds);
  });
}

async function writeChanges(store: YearStore): Promise<Cursors> {
  const before = (await catchUp(store, {})).cursor;
  await inTurns(Array.from({ length: CHANGES }), WRITES_AT_ONCE, async (_, i) => {
    await appendAs(store.urls[1] ?? '', `writer-${i}`);
  });
  return { before, after: (await catchUp(store, { cursor: before })).cursor };
}

/** Reads pages until there are no more. */
async function catchUp({ urls }: YearStore, query: Record<string, string>) {
  const parameters = new URLSearchParams({ ...query, limit: String(LIMIT) });
  const ids = new Set<string>();
  for (let page = 0; page < PAGES_MAX; page++) {
    const { status, text, json } = await call(`${urls[0]}/v1/changes?${parameters}`);
    assert.equal(status, 200, text);
    assert.ok(json['reset'] !== true, 'The cursor was reset');
    for (const { id } of json['changes'] as { id: string }[]) ids.add(id);
    const cursor = String(json['cursor']);
    if (json['has_more'] !== true && json['delayed'] !== true) return { ids, cursor };
    parameters.set('cursor', cursor);
  }
  throw new Error(`The feed has more or is delayed after ${PAGES_MAX} pages`);
}

/** Asks the stores in turns, so that they share the machine's noise. The first half warms up. */
async function measure(stores: readonly YearStore[], reading: Reading, rounds: number) {
  const { title, queryOf, count } = reading;
  const columns = stores.map((store) => ({ store, times: [] as number[] }));
  for (let round = 0; round < 2 * rounds; round++) {
    for (const { store, times } of columns) {
      const ms = await timed(async () => {
        const { ids } = await catchUp(store, queryOf(store, round));
        assert.equal(ids.size, count, `${title}: ${ids.size} conversations instead of ${count}`);
      });
      if (round >= rounds) times.push(ms);
    }
  }
  const medians = columns.map(({ times }) => median(times) ?? NaN);
  const ratio = (medians.at(-1) ?? NaN) / (medians[0] ?? NaN);
  printRow(`${title}: median, ms`, ...medians, ratio.toFixed(2));
}
