/**
 * Time to list a person's conversations, in stores of several sizes. Each store is one node. All
 * stay up and are asked in turns, so that they share the machine's noise. Linux only.
 */
import assert from 'node:assert/strict';
import { inTurns } from '../../src/base/in-turns.ts';
import { call } from '../../test/support/processes.ts';
import { flag, whole } from '../flags.ts';
import { timed } from '../load/latencies.ts';
import { startProgram } from '../program.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';
import { CONVERSATIONS_PER_USER } from '../year/fill.ts';
import { PEOPLE, personOf, SIZES, withYears } from '../year/stores.ts';

/** Each of the people has written in all of them. */
const ROOMS = 10;
const WARMUP_ROUNDS = 3;
const ORDERS = ['id', 'updated_at'];

const { contexts: sizes, rounds } = startProgram('people', {
  contexts: SIZES,
  rounds: flag(whole, '10', `measured listings for each of ${PEOPLE} people, in each order`),
});

interface Store {
  readonly size: number;
  readonly url: string;
  readonly times: Map<string, number[]>;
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

await withYears({ sizes, nodes: 1 }, async (years) => {
  const stores = years.map(({ size, urls: [url = ''] }): Store => {
    return { size, url, times: new Map(ORDERS.map((order) => [order, []])) };
  });
  for (const store of stores) await writeInRooms(store);
  await measure(stores);
});
