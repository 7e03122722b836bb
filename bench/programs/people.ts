/**
 * Time to list a person's conversations, in stores of several sizes. Each store is one node. All
 * stay up and are asked in turns, so that they share the machine's noise. Linux only.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { inTurns } from '../../src/base/in-turns.ts';
import { call, until } from '../../test/support/processes.ts';
import { atLeast, flag, listOf, whole } from '../flags.ts';
import { timed } from '../load/latencies.ts';
import { withNode } from '../measure/data-directory.ts';
import { startProgram, temporary } from '../program.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';
import { HERE } from '../subjects/fastpaca.ts';
import { CONVERSATIONS_PER_USER, fillYear } from '../year/fill.ts';

const PEOPLE = 20;
/** Each of the people has written in all of them. */
const ROOMS = 10;
const WARMUP_ROUNDS = 3;
const BUILD_MS = 900_000;
const ORDERS = ['id', 'updated_at'];

const { contexts: sizes, rounds } = startProgram('people', {
  contexts: flag(
    listOf(atLeast(PEOPLE * CONVERSATIONS_PER_USER)),
    '20000,200000',
    'stored conversations',
  ),
  rounds: flag(whole, '10', `measured listings for each of ${PEOPLE} people, in each order`),
});

interface Store {
  readonly size: number;
  readonly url: string;
  readonly times: Map<string, number[]>;
}

/** The people are spread over the year. */
function personOf({ size }: Store, index: number): string {
  return `u-${index * Math.floor(size / CONVERSATIONS_PER_USER / PEOPLE)}`;
}

async function writeInRooms(store: Store): Promise<void> {
  await inTurns(Array.from({ length: ROOMS }), ROOMS, async (_, room) => {
    const url = `${store.url}/v1/contexts/room-${room}/messages`;
    const body = { create: true, message: { role: 'user', content: 'Hello' } };
    for (let i = 0; i < PEOPLE; i++) {
      const sent = await call(url, 'POST', body, { 'fastpaca-user': personOf(store, i) });
      assert.equal(sent.status, 201, sent.text);
    }
  });
}

async function list(store: Store, person: number, order: string): Promise<void> {
  const query = `user=${personOf(store, person)}&order=${order}`;
  const { status, text } = await call(`${store.url}/v1/contexts?${query}`);
  assert.equal(status, 200, text);
  const { contexts, next_cursor } = JSON.parse(text);
  assert.deepEqual([contexts.length, next_cursor], [CONVERSATIONS_PER_USER + ROOMS, null]);
}

async function measure(stores: readonly Store[]): Promise<void> {
  for (let i = 0; i < (WARMUP_ROUNDS + rounds) * PEOPLE; i++) {
    for (const order of ORDERS) {
      for (const store of stores) {
        const ms = await timed(() => list(store, i % PEOPLE, order));
        if (i >= WARMUP_ROUNDS * PEOPLE) store.times.get(order)?.push(ms);
      }
    }
  }
  printHead('Conversations', ...sizes.map(String), 'Last to first');
  for (const order of ORDERS) {
    const medians = stores.map(({ times }) => median(times.get(order) ?? []) ?? NaN);
    const ratio = (medians.at(-1) ?? NaN) / (medians[0] ?? NaN);
    printRow(`By ${order}: median, ms`, ...medians, ratio.toFixed(2));
  }
}

/** Adds a store of the next size, and measures once all are up. */
async function run(root: string, stores: readonly Store[]): Promise<void> {
  const size = sizes[stores.length];
  if (size === undefined) return measure(stores);
  const directory = mkdtempSync(join(root, 'store-'));
  const env = { FASTPACA_LOG_LEVEL: 'info' };
  const options = { root: HERE, directory, env, profileDirectory: null };
  await withNode(options, async () => undefined);
  await fillYear(join(directory, 'node-1'), size, 'cold');
  await withNode(options, async ({ urls: [url = ''] }) => {
    const store: Store = { size, url, times: new Map(ORDERS.map((order) => [order, []])) };
    await writeInRooms(store);
    const log = () => readFileSync(join(directory, 'node-1.log'), 'utf8');
    await until('the indexes', () => log().includes('indexes_built'), BUILD_MS);
    console.error(`${process.uptime().toFixed(0)} s: ${size} conversations are stored and indexed`);
    await run(root, [...stores, store]);
  });
}

await run(temporary(), []);
