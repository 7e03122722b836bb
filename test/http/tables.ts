/**
 * Tables of requests and their answers, and the API over a real store to play them on.
 *
 *   POST ~/messages {message: {role: user, content: hi}} | idempotency-key: k => 201 seq: 1
 *   wait 1000
 *
 * `~` is the table's context; other paths begin below /v1. `$name` in a request is that field of
 * the answer before. Bodies and expected values are JSON in which plain words need no quotes.
 * After the status come paths into the answer, each with its exact value or `absent`. A path maps
 * over lists, and `@name` is a header. `until` repeats a request until its answer is as expected.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import type { Gateway } from '../../src/gateway/index.ts';
import type { Recall } from '../../src/search/index.ts';
import type { ContextService } from '../../src/service/index.ts';
import { isDeepStrictEqual } from 'node:util';
import type { FastifyInstance } from 'fastify';
import { Bill, BulkEraser, Census, Indexes, Listing } from '../../src/catalog/index.ts';
import type { OwnPrices } from '../../src/config/prices-file.ts';
import { startApp } from '../support/http-double.ts';
import { Mesh, until } from '../support/mesh.ts';

const ROW = /^(until )?([A-Z]+) (\S+)(?: ([^|].*?))??(?: \| (\S+): (.*))? => (\d\w\w) ?(.*)$/;
const START = Date.parse('2026-01-05T09:30:00.000Z');

/** The clock of the store. Each table begins at START, and only `wait` moves it. */
export const clock = { now: START };
/** The time so many seconds after the start of a table. */
export const at = (seconds: number): string => JSON.stringify(new Date(START + seconds * 1000));
export const x = (length: number): string => 'x'.repeat(length);
export const list = (length: number, item: (n: number) => string | number): string =>
  Array.from({ length }, (_, i) => item(i + 1)).join();
export const HI = '{role: user, content: hi}';
/** Messages of 100 tokens with the ids m1, m2 …, of the user and the assistant in turn. */
export const talk = (length: number): string =>
  `messages: [${list(length, (n) => `{id: m${n}, role: ${n % 2 ? 'user' : 'assistant'}, content: "text ${n}", token_count: 100}`)}]`;
/** Rows that accept the request at a limit, and refuse it one above. */
export const upTo = (max: number, request: (n: number) => string, refusal = '400'): string =>
  `${request(max)} => 2xx\n${request(max + 1)} => ${refusal}`;
/** The same for both ends of the number in place of `#`. */
export const range = (min: number, max: number, request: string): string =>
  `${upTo(max, (n) => request.replace('#', `${n}`))}\n${upTo(-min, (n) => request.replace('#', `${-n}`))}`;

function json(text: string): string {
  return text.replace(/"[^"]*"|[A-Za-z@][\w.@-]*/g, (word) =>
    /^("|true$|false$|null$)/.test(word) ? word : `"${word}"`,
  );
}

function valueAt(value: unknown, [step, ...rest]: readonly string[]): unknown {
  if (step === undefined) return value === undefined ? 'absent' : value;
  const isMapped = Array.isArray(value) && !(step in value);
  if (isMapped) return value.map((item) => valueAt(item, [step, ...rest]));
  return valueAt(Object(value)[step], rest);
}

export async function play(app: FastifyInstance, id: string, table: string, headers = {}) {
  clock.now = START;
  let last: Record<string, unknown> = {};
  let seen = '';
  const failures: string[] = [];
  for (const row of table.trim().split(/\n\s*/)) {
    if (row.startsWith('wait ')) {
      clock.now += Number(row.slice('wait '.length));
      continue;
    }
    const filled = row.replace(/\$(\w+)/g, (_, name) => String(last[name]));
    const [, polls, method, path = '', body, header, value, status = '', fields] =
      ROW.exec(filled) ?? assert.fail(`no row: ${row}`);
    const expected: object = JSON.parse(json(`{${fields}}`));
    const ask = async (): Promise<boolean> => {
      const answer = await app.inject({
        method: method as 'GET',
        url: `/v1${path.replace('~', `/contexts/${id}`)}`,
        headers: {
          ...headers,
          ...(body && { 'content-type': 'application/json' }),
          ...(header && { [header]: value }),
        },
        payload: json(body ?? ''),
      });
      last = /^\{.*\}\n?$/.test(answer.body) ? answer.json() : {};
      for (const [name, text] of Object.entries(answer.headers)) last[`@${name}`] = text;
      const found = Object.keys(expected).map((key) => valueAt(last, key.split('.')));
      seen = `${answer.statusCode} ${JSON.stringify(found)} ${answer.body}`.slice(0, 700);
      const hasStatus = `${answer.statusCode}`.startsWith(status.replace('xx', ''));
      return hasStatus && isDeepStrictEqual(found, Object.values(expected));
    };
    if (polls) await until(row, ask);
    else if (!(await ask())) failures.push(`${row.slice(0, 200)}\n  got ${seen}`);
  }
  assert.ok(failures.length === 0, failures.join('\n'));
}

/** One node with all groups, until the tests of the file have ended. */
export async function startApi({
  env = {},
  prices = new Map() as OwnPrices,
  recallOver = (_store: ContextService, _listing: Listing): Recall | null => null,
  gatewayOver = (_store: ContextService): Gateway | null => null,
  extra = {} as Parameters<typeof startApp>[1],
} = {}) {
  const groups = Array.from({ length: 256 }, (_, group) => group);
  const timeoutMs = 60_000;
  const mesh = await Mesh.start(1, { groups, timeoutMs, now: () => clock.now });
  const node = mesh.node('node-1');
  const { store, storage: rows, router, network, machine } = node;
  const indexes = new Indexes({ storage: rows, prices, logger: console });
  await indexes.build();
  const census = new Census({ rows, indexes, router, network, timeoutMs });
  const bill = new Bill({ rows, indexes, router, network, timeoutMs, prices });
  machine.subscribe({
    applied: (group, context, _header, call) => call && indexes.of(group)?.noteCall(context, call),
  });
  const listing = new Listing({ rows, indexes, bill, router, network, timeoutMs });
  const recall = recallOver(store, listing);
  const { app } = await startApp(
    { FASTPACA_REQUEST_TIMEOUT_MS: `${timeoutMs}`, ...env },
    {
      store,
      listing,
      ...(recall && { recall }),
      bill,
      gateway: gatewayOver(store),
      census,
      eraser: new BulkEraser({
        census,
        people: store.people,
        erasedPeople: { note: async () => undefined },
        timeoutMs,
        purgeIdle: async () => false,
        purge: (id) => store.purge(id),
      }),
      leaders: {
        self: node.name,
        leaderOf: (group) => (group === 0 ? null : `of-${group}`),
        isBusy: () => false,
      },
      ...extra,
    },
  );
  after(() => app.close().then(() => mesh.close()));
  /** Defines a test that plays its rows on the context `id`. */
  const table = (id: string, name: string) => (rows: string) =>
    test(name, () => play(app, id, rows));
  return { app, node, bill, table };
}
