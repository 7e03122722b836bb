/** GET /v1/search/recent on a node without an archive. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { call, ClusterProcesses } from '../support/processes.ts';

interface Page {
  readonly results: { context: string; fields: object[]; messages: { seq: number }[] }[];
  readonly searched: { contexts: number; back_to: string | null; complete: boolean };
  readonly next_cursor: string | null;
}

// A long timeout, so that no page ends by the clock.
const cluster = await ClusterProcesses.start(1, { FASTPACA_REQUEST_TIMEOUT_MS: '60000' });
after(() => cluster.stop());
const api = `${cluster.node(0).url}/v1`;

async function add(id: string, metadata: object, ...texts: [string, string?][]): Promise<void> {
  const messages = texts.map(([content, inserted_at]) => ({ role: 'user', content, inserted_at }));
  const body = { messages, create: { metadata } };
  const { status, text } = await call(`${api}/contexts/${id}/messages`, 'POST', body);
  assert.equal(status, 201, text);
}

async function search(query: string): Promise<Page> {
  const { status, text } = await call(`${api}/search/recent?${query}`);
  assert.equal(status, 200, text);
  return JSON.parse(text) as Page;
}

async function places(query: string): Promise<string[]> {
  const { results } = await search(query);
  return results.map(({ context, messages }) => [context, ...messages.map((m) => m.seq)].join(' '));
}

await add(
  'trip-17',
  { plan: 'gold', customer: { name: 'Maria Straße' } },
  ['My booking is QX-4471', '2020-03-01T10:00:00Z'],
  ['Which booking?', '2020-03-02T00:00:00Z'],
);
for (let i = 0; i < 9; i++) await add(`chat-${i}`, { number: 500 + i }, [`Hello ${i}`]);

test('finds messages that have all words, within a time range', async () => {
  assert.deepEqual(await places('q=BOOK'), ['trip-17 2 1']);
  assert.deepEqual(await places('q=4471+booking'), ['trip-17 1']);
  assert.deepEqual(await places('q="4471+booking"'), []);
  assert.deepEqual(await places('q=booking&since=2020-03-02'), ['trip-17 2']);
  assert.deepEqual(await places('q=booking&until=2020-03-02T01:00:00%2B01:00'), ['trip-17 1']);
  assert.deepEqual(await places('q=hello&metadata.number=503'), ['chat-3 1']);
  assert.deepEqual(await places('q=booking&prefix=chat'), []);
});

test('finds a part of an id or of any metadata value, but no name of a field', async () => {
  assert.deepEqual((await search('in=metadata&q=strasse')).results[0]?.fields, [
    { name: 'customer', value: 'Maria Straße' },
    { name: 'plan', value: 'gold' },
  ]);
  assert.deepEqual(await places('in=metadata&q=p-17+maria'), ['trip-17']);
  assert.deepEqual(await places('in=metadata&q=08'), ['chat-8']);
  assert.deepEqual(await places('in=metadata&q=customer'), []);
  assert.deepEqual(await places('in=metadata&until=2020-03-02'), ['trip-17']);
  assert.deepEqual(await places('in=metadata&until=2020-03-01'), []);
  assert.deepEqual(await places('in=metadata&since=2999-01-01'), []);
});

test('pages search each context once, and say how far they looked', async () => {
  const pages = [await search('q=hello&limit=4')];
  for (let cursor; (cursor = pages.at(-1)?.next_cursor);) {
    pages.push(await search(`q=hello&limit=4&cursor=${cursor}`));
  }
  assert.deepEqual(
    pages.map(({ results, searched }) => [results.length, searched.contexts, searched.complete]),
    [
      [4, 4, false],
      [4, 4, false],
      [1, 2, true],
    ],
  );
  assert.equal(new Set(pages.flatMap((page) => page.results.map((one) => one.context))).size, 9);
  const oldest = (await call(`${api}/contexts/trip-17`)).json['updated_at'];
  assert.equal(pages.at(-1)?.searched.back_to, oldest);
});

test('a wrong query is refused with its parameter', async () => {
  const cases = {
    '': 'q',
    'q=---': 'q',
    'q=a&since=yesterday': 'since',
    'q=a&until=2021-02-30': 'until',
    'q=a&since=2021-02-02T10:00': 'since',
    'q=a&since=2021-02-02&until=2021-02-01': 'until',
    'q=a&cursor=abc': 'cursor',
  };
  for (const [query, path] of Object.entries(cases)) {
    const { status, json } = await call(`${api}/search/recent?${query}`);
    assert.deepEqual([status, json['path']], [400, path], query);
  }
});

test('`since` of the events takes what `since` of a search takes', async () => {
  const cases = { '2026-02-30T00:00:00Z': 400, '1969-01-05': 200, '2026-01-05t09:30:00z': 200 };
  for (const [since, status] of Object.entries(cases)) {
    for (const path of ['search/recent?q=a&', 'cluster/events?']) {
      assert.equal((await call(`${api}/${path}since=${since}`)).status, status, path + since);
    }
  }
});

test('the search of the archive stays off', async () => {
  assert.equal((await call(`${api}/search?q=hello`)).status, 409);
});
