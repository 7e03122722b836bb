/**
 * Replays seeded conversations with a ledger of their model calls, and compares it with the API,
 * the command line and SQL. The ledger's prices are those that genai-prices calculates.
 */
import assert from 'node:assert/strict';
import { calcPrice } from '@pydantic/genai-prices';
import * as fc from 'fast-check';
import { createClient, type Bill, type Client, type Context } from '../../../sdk/src/index.ts';
import { inTurns } from '../../../src/base/in-turns.ts';
import { DAY_MS } from '../../../src/base/time.ts';
import { queryOnce } from '../../support/postgres/postgres.ts';
import { until } from '../../support/processes.ts';
import { execute } from '../../support/programs.ts';
import { SEED } from '../../support/seed.ts';

export const PREFIX = 'bill/';
export const GROUPINGS = ['day', 'model', 'context', 'metadata.user'] as const;
type Grouping = (typeof GROUPINGS)[number];

const MODELS = [
  'claude-haiku-5-5',
  'gpt-6-astra',
  'gemini-3.1-pro-preview',
  'deepseek-chat',
  'ours',
];
const COUNTS = [
  'calls',
  'input_tokens',
  'cached_tokens',
  'cache_write_tokens',
  'output_tokens',
] as const;
const FIRST_MS = Date.parse('2025-11-01T00:00:00Z');
const TURNS = 4;
const DRAWS = 256;
const AT_ONCE = 64;

type Counts = Record<(typeof COUNTS)[number], number>;
export type Entry = Counts & Record<Grouping, string> & { readonly usd: number | null };
type Draw = (below: number) => number;

/** Ten calls a conversation on average, with steps, repeats, late reports and changes of all kinds. */
export async function replay(
  urls: readonly string[],
  conversations: number,
  first = 0,
): Promise<Entry[]> {
  const client = createClient({ baseUrl: [...urls] });
  const ledger: Entry[] = [];
  const numbers = Array.from({ length: conversations }, (_, i) => first + i);
  await inTurns(numbers, AT_ONCE, async (i) => {
    const seeded = { seed: SEED * 1_000_003 + i, numRuns: DRAWS };
    const draws = await fc.sample(fc.noBias(fc.nat()), seeded);
    const draw: Draw = (below) => (draws.pop() ?? assert.fail('too few draws')) % below;
    const user = `u-${draw(1 + (conversations >> 3))}`;
    ledger.push(...(await converse(client, { id: `${PREFIX}${i}`, user }, draw)));
  });
  return ledger;
}

async function converse(client: Client, { id, user }: Record<'id' | 'user', string>, draw: Draw) {
  const pick = (): string => MODELS[draw(MODELS.length)] ?? '';
  let own = pick();
  let chat = client.context(id, { model: own, metadata: { user } });
  let ms = FIRST_MS + draw(30 * DAY_MS);
  let entries: Entry[] = [];
  const late: (() => Promise<unknown>)[] = [];
  for (let turn = 0; turn < TURNS; turn++) {
    const { version } = await chat.append([
      { role: 'user', content: `Question ${turn}` },
      { role: 'assistant', content: `Answer ${turn}` },
    ]);
    const model = draw(3) === 0 ? undefined : pick();
    ms += draw(DAY_MS / 2);
    for (let step = 0, steps = 1 + draw(4); step < steps; step++) {
      const input = 1 + draw(draw(8) === 0 ? 400_000 : 20_000);
      const cached = draw(input);
      const written = draw(input - cached);
      const counts = { input_tokens: input, cached_tokens: cached, cache_write_tokens: written };
      const at = new Date(ms + step).toISOString();
      const usage = { ...counts, output_tokens: draw(2000), version: version - 1, step, at };
      const report = chat.usage.bind(chat, { ...usage, ...(model && { model }), calibrate: false });
      entries.push(entryOf({ ...usage, model: model ?? own }, { id: chat.id, user }));
      const fate = draw(20);
      if (fate !== 0) await report();
      if (fate <= 1) late.push(report);
    }
    const change = draw(40);
    if (change === 0) await chat.update({ model: (own = pick()) });
    else if (change === 1) chat = await chat.fork(`${chat.id}-fork`);
    else if (change < 5) await changeMessages(chat, change);
  }
  const end = draw(30);
  if (end < 3) await client.deleteContext(chat.id);
  for (const report of late) await report();
  if (end === 2 || end === 3) {
    await client.deleteContext(chat.id, { purge: true, keep_id: end === 3 });
    entries = entries.filter(({ context }) => context !== chat.id);
  }
  return entries;
}

async function changeMessages(chat: Context, change: number): Promise<unknown> {
  const message = { role: 'user', content: 'Changed' };
  if (change === 2) return chat.rewind(1);
  return change === 3 ? chat.replace(1, message) : chat.compact([message]);
}

function entryOf(
  call: Omit<Counts, 'calls'> & Record<'at' | 'model', string>,
  { id, user }: Record<'id' | 'user', string>,
): Entry {
  const { input_tokens, cached_tokens, cache_write_tokens, output_tokens, model, at } = call;
  const usage = {
    input_tokens,
    output_tokens,
    cache_write_tokens,
    cache_read_tokens: cached_tokens,
  };
  const usd = calcPrice(usage, model, { timestamp: new Date(at) })?.total_price ?? null;
  return { ...call, calls: 1, usd, day: at.slice(0, 10), context: id, 'metadata.user': user };
}

/** `rows`: of any source, with numbers or their text. Prices are compared if it has them. */
export function assertRows(rows: readonly object[], ledger: readonly Entry[], by: Grouping): void {
  const expected = Map.groupBy(ledger, (entry) => entry[by]);
  const found = rows as readonly Record<string, unknown>[];
  assert.deepEqual(found.map(({ key }) => key).toSorted(), [...expected.keys()].toSorted(), by);
  for (const row of found) {
    const entries = expected.get(String(row['key'])) ?? [];
    const sum = (name: keyof Counts | 'usd') => sumOf(entries, name);
    const where = `${by} ${JSON.stringify(row)}`;
    assert.deepEqual(
      COUNTS.map((name) => Number(row[name])),
      COUNTS.map(sum),
      where,
    );
    if (!('usd' in row)) continue;
    assert.ok(Math.abs(Number(row['priced_usd']) - sum('usd')) <= 1e-9 * entries.length, where);
    const isPriced = entries.every(({ usd }) => usd !== null);
    assert.equal(row['usd'] ?? '', isPriced ? row['priced_usd'] : '', where);
  }
}

/** `cells`: cost, calls and the four counts of tokens, as the console shows them. */
export function assertShown(
  [cost = '', ...counts]: readonly string[],
  entries: readonly (Counts & Pick<Entry, 'usd'>)[],
): void {
  assert.deepEqual(
    counts,
    COUNTS.map((name) => sumOf(entries, name).toLocaleString('en')),
  );
  if (entries.every(({ usd }) => usd === null)) return assert.equal(cost, 'no price');
  assert.equal(
    cost.startsWith('at least '),
    entries.some(({ usd }) => usd === null),
  );
  const [shown, usd] = [Number(cost.replace(/^.*\$|,/g, '')), sumOf(entries, 'usd')];
  assert.ok(Math.abs(shown - usd) < 0.005_001, `${cost} is not ${usd}`);
}

export function sumOf<Name extends string>(
  entries: readonly Record<Name, number | null>[],
  name: Name,
): number {
  return entries.reduce((sum, entry) => sum + (entry[name] ?? 0), 0);
}

/** Each page comes from another node. */
export async function assertApi(urls: readonly string[], ledger: readonly Entry[], limit: number) {
  const clients = urls.map((baseUrl) => createClient({ baseUrl }));
  let asked = 0;
  for (const by of GROUPINGS) {
    const rows: Bill['rows'][number][] = [];
    for (let cursor: string | null | undefined; cursor !== null;) {
      const client = clients[asked++ % clients.length] ?? assert.fail('no node');
      const page: Bill = await client.costs({ by, prefix: PREFIX, limit, cursor });
      assert.deepEqual([page.total.calls, page.unpriced_models], [ledger.length, ['ours']]);
      rows.push(...page.rows);
      cursor = page.next_cursor;
    }
    assertRows(rows, ledger, by);
    const order = rows.map((row) => (by === 'day' ? Date.parse(`${row.key}`) : -row.priced_usd));
    assert.deepEqual(
      order,
      order.toSorted((a, b) => a - b),
    );
  }
}

export async function assertCommandLine(url: string, ledger: readonly Entry[]): Promise<void> {
  for (const [i, by] of GROUPINGS.entries()) {
    const args = [
      'costs',
      '--url',
      url,
      '--by',
      by,
      '--prefix',
      PREFIX,
      i % 2 ? '--json' : '--csv',
    ];
    const { code, out, err } = await execute('cli/fastpaca.js', args, { cwd: '.', env: {} });
    assert.equal(code, 0, err);
    assert.match(err, /Add ours to FASTPACA_PRICES_FILE/);
    const lines = out.trimEnd().split('\n');
    const [names = [], ...cells] = lines.map((line) => line.replaceAll('"', '').split(','));
    const rows =
      i % 2
        ? lines.map((line) => JSON.parse(line))
        : cells.map((row) => Object.fromEntries(names.map((name, at) => [name, row[at]])));
    assertRows(rows, ledger, by);
  }
}

/** Waits for the archive, whose erasures come last. */
export async function assertSql(url: string, ledger: readonly Entry[], waitMs?: number) {
  const mine = `WHERE context_id LIKE '${PREFIX}%'`;
  const input = sumOf(ledger, 'input_tokens');
  const archived = () => queryOnce(url, `SELECT sum(input_tokens) FROM model_calls ${mine}`);
  const state = async () => `${JSON.stringify(await archived())} in place of ${input}`;
  await until(
    'the calls',
    async () => Number((await archived())[0]?.['sum']) === input,
    waitMs,
    state,
  );
  const keys = ['day::text', 'model', 'context_id', `metadata->>'user'`];
  const sums = COUNTS.slice(1).map((name) => `sum(${name}) AS ${name}`);
  for (const [i, by] of GROUPINGS.entries()) {
    const columns = `${keys[i]} AS key, count(*) AS calls, ${sums.join()}`;
    const rows = await queryOnce(
      url,
      `SELECT ${columns} FROM model_call_messages ${mine} GROUP BY 1`,
    );
    assertRows(rows, ledger, by);
  }
}
