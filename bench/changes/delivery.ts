/** Time from a write to its `changed` frame. Two nodes get the writes, the third has all readers. */
import { inTurns } from '../../src/base/in-turns.ts';
import { until } from '../../test/support/processes.ts';
import { Latencies } from '../load/latencies.ts';
import { atRate, warmUp } from '../load/loops.ts';
import { sample, withNodes } from '../measure/data-directory.ts';
import { temporary } from '../program.ts';
import { printHead, printRow } from '../report/table.ts';
import { HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';
import { appendAs } from './append.ts';
import { Readers } from './readers.ts';

const AT_ONCE = 16;
/** A change that takes longer counts as lost. */
const ARRIVAL_MS_MAX = 30_000;

interface DeliveryOptions {
  /** Also the number of people. */
  readonly readers: number;
  readonly rate: number;
  readonly seconds: number;
  readonly warmup: number;
}

interface Audience {
  readonly name: string;
  /** The person of each reader; null: it follows everything. */
  readonly follows: readonly (string | null)[];
}

interface Write {
  readonly id: string;
  readonly version: number;
  readonly startedMs: number;
  readonly acknowledgedMs: number;
}

export async function measureDelivery(options: DeliveryOptions): Promise<void> {
  const people = Array.from({ length: options.readers }, (_, i) => personOf(i));
  const audiences: Audience[] = [
    { name: 'None', follows: [] },
    { name: '1 of everything', follows: [null] },
    { name: `${people.length} of one person each`, follows: people },
  ];
  const cluster = { root: HERE, directory: temporary(), env: {}, profileDirectory: null, nodes: 3 };
  await withNodes(cluster, async (nodes) => {
    let count = 0;
    const write = (): Promise<Write> => {
      const n = count++;
      return timedWrite(nodes.urls[n % 2] ?? '', personOf(n % people.length));
    };
    await inTurns(people, AT_ONCE, async () => void (await write()));
    await withReaders(nodes, [null], () => warmUp(options.warmup, write));
    printHead(
      'Readers',
      'Appends',
      ...['acknowledgement', 'start'].flatMap((from) => [`From ${from}: p50, ms`, 'p99, ms']),
      'CPU of node 1, %',
      'Node 2, %',
      'Node 3 (readers), %',
    );
    for (const audience of audiences) await measureAudience(nodes, audience, { ...options, write });
  });
}

function personOf(index: number): string {
  return `person-${index}`;
}

async function timedWrite(url: string, id: string): Promise<Write> {
  const startedMs = performance.now();
  const version = await appendAs(url, id);
  return { id, version, startedMs, acknowledgedMs: performance.now() };
}

async function withReaders(
  { urls }: RunningSubject,
  follows: Audience['follows'],
  work: (readers: Readers) => Promise<void>,
): Promise<void> {
  const readers = new Readers(urls[2] ?? '');
  await inTurns(follows, AT_ONCE, (person) => readers.open(person));
  try {
    await work(readers);
  } finally {
    await readers.close();
  }
}

function measureAudience(
  nodes: RunningSubject,
  { name, follows }: Audience,
  { rate, seconds, warmup, write }: DeliveryOptions & { readonly write: () => Promise<Write> },
): Promise<void> {
  return withReaders(nodes, follows, async (readers) => {
    await atRate({ perSecond: rate, seconds: warmup / 4 }, write);
    const writes: Write[] = [];
    const cpu = await cpuPercents(nodes, () =>
      atRate({ perSecond: rate, seconds }, async () => writes.push(await write())),
    );
    const delays = await delaysOf(follows.length === 0 ? [] : writes, readers);
    printRow(name, String(writes.length), ...delays, ...cpu);
  });
}

/** Each node's share of one core during `work`. */
async function cpuPercents(nodes: RunningSubject, work: () => Promise<void>): Promise<number[]> {
  const cpuSeconds = (): number[] => nodes.pids().map((pid) => sample([pid]).cpuSeconds);
  const before = cpuSeconds();
  const startedMs = performance.now();
  await work();
  const seconds = (performance.now() - startedMs) / 1000;
  return cpuSeconds().map((after, i) => (100 * (after - (before[i] ?? 0))) / seconds);
}

/** p50 and p99 from the acknowledgement, then from the start. Throws if a change is lost. */
async function delaysOf(writes: readonly Write[], readers: Readers) {
  const missing = (): Write[] => writes.filter((one) => readers.arrivalOf(one) === undefined);
  const describe = async (): Promise<string> =>
    `${missing().length} of ${writes.length} are missing, such as ${JSON.stringify(missing()[0])}`;
  await until('all changes', () => missing().length === 0, ARRIVAL_MS_MAX, describe);
  return (['acknowledgedMs', 'startedMs'] as const).flatMap((from) => {
    const delays = new Latencies();
    for (const one of writes) delays.add((readers.arrivalOf(one) ?? NaN) - one[from]);
    const percentiles = delays.percentiles();
    return [percentiles?.p50, percentiles?.p99];
  });
}
