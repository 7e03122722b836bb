/** An agent at an application's URL, with side requests, forks, failures and retries. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { delta, json, say, serveModel } from '../support/model/index.ts';
import type { TestDatabase } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';

interface Message {
  readonly role: string;
  readonly content: string | null;
  readonly tool_call_id?: string;
  readonly tool_calls?: readonly { readonly id: string }[];
}

const user = (content: string): Message => ({ role: 'user', content });

/** Answers that wait for the agent. */
const held: (() => void)[] = [];

/** The first word of the last message says what the model does. Call it at the top level. */
export async function startAgentModel(): Promise<string> {
  let count = 0;
  const { url, close } = await serveModel((seen) => {
    if (seen.path.endsWith('/models')) return json(seen, { data: [] });
    const [word] = String((seen.body['messages'] as Message[]).at(-1)?.content).split(' ');
    const text = `This is the answer number ${++count} of the model.`;
    if (word === 'Refund') return say(seen, { name: 'refund', arguments: { count } });
    if (word === 'Refuse') return json(seen, { error: { code: 'rate_limit_exceeded' } }, 429);
    if (word === 'Break') {
      delta(seen, { role: 'assistant', content: text });
      return seen.out.end();
    }
    return word === 'Together' ? held.push(() => say(seen, text)) : say(seen, text);
  });
  after(close);
  return url;
}

export class Agent {
  readonly messages: Message[] = [{ role: 'system', content: 'You work in a shop.' }];
  readonly #url: string;
  readonly #headers: Record<string, string>;

  constructor(url: string, name: string, headers: Record<string, string> = {}) {
    this.#url = url;
    this.#headers = { ...headers, 'fastpaca-user': name, 'fastpaca-session': `of ${name}` };
  }

  /** Two model calls, and one run of the tool. */
  async refund(result = 'Done'): Promise<void> {
    await this.callTool(result);
    await this.goOn();
  }

  async callTool(result = 'Done'): Promise<void> {
    this.messages.push(user(`Refund order ${this.messages.length}.`));
    const asking = await this.#answer(this.messages);
    const id = asking.tool_calls?.[0]?.id ?? assert.fail();
    this.messages.push(asking, { role: 'tool', tool_call_id: id, content: result });
  }

  async goOn(): Promise<void> {
    this.messages.push(await this.#answer(this.messages));
  }

  /** Two calls that are open at once. Returns both exchanges. */
  async together(): Promise<Message[][]> {
    const before = await this.#conversations();
    const exchanges = ['Together a title.', 'Together a hint.']
      .map(user)
      .map(async (one) => [one, await this.#answer([...this.messages, one])]);
    await until(
      'a second conversation',
      async () => held.length === 2 && (await this.#conversations()) > before,
    );
    for (const answer of held.splice(0)) answer();
    return Promise.all(exchanges);
  }

  /** Runs `work` while a side request is open in the conversation. */
  async beside(work: () => Promise<void>): Promise<void> {
    const question = `Together a hint on ${this.messages.length}.`;
    const side = this.#answer([...this.messages, user(question)]);
    const recall = `${this.#url}/v1/recall?q=hint&metadata.user_id=${this.#headers['fastpaca-user']}`;
    await until(
      'the side request',
      async () => held.length === 1 && (await call(recall)).text.includes(question),
    );
    await work();
    held.pop()?.();
    await side;
  }

  /** Two refused calls, one that breaks off, one with a retry, and one without a price. */
  async mishaps(): Promise<void> {
    const send = (text: string, more = {}, headers = {}) =>
      this.#send([...this.messages, user(text)], more, headers);
    for (let i = 0; i < 2; i++) assert.equal((await send('Refuse it.')).status, 429);
    await send('Break off.', { stream: true });
    const key = { 'idempotency-key': `key-${this.messages.length}` };
    for (let i = 0; i < 2; i++) assert.equal((await send('Once.', {}, key)).status, 200);
    assert.equal((await send('Cheaper.', { model: 'our-own' })).status, 200);
  }

  async #conversations(): Promise<number> {
    const { text } = await call(`${this.#url}/v1/contexts`, 'GET', undefined, this.#headers);
    return JSON.parse(text).contexts.length;
  }

  async #answer(messages: readonly Message[]): Promise<Message> {
    const { status, text } = await this.#send(messages);
    assert.equal(status, 200, text);
    return JSON.parse(text).choices[0].message;
  }

  #send(messages: readonly Message[], more = {}, headers = {}) {
    const body = { model: 'gpt-4o', messages, ...more };
    return call(`${this.#url}/v1/apps/shop/chat/completions`, 'POST', body, {
      ...this.#headers,
      ...headers,
    });
  }
}

/** The fields of a sum of GET /v1/costs. */
const SUMS = `count(*)::int AS calls, sum(input_tokens)::int AS input_tokens, sum(cached_tokens)::int AS cached_tokens,
  sum(cache_write_tokens)::int AS cache_write_tokens, sum(output_tokens)::int AS output_tokens, sum(usd)::float8 AS priced_usd`;

/** Waits until the query has these rows, each as the list of its values. */
export async function untilRows(
  database: Pick<TestDatabase, 'query'>,
  sql: string,
  expected: readonly (readonly unknown[])[],
): Promise<void> {
  let found: unknown;
  await until(sql, async () => {
    found = await database.query(sql).then((rows) => rows.map(Object.values), String);
    return isDeepStrictEqual(found, expected);
  }).catch(() => assert.deepEqual(found, expected, sql));
}

/** Waits until `calls` has each call as the API lists it, and the sums of the bill. */
export async function assertCallsAgree(
  database: Pick<TestDatabase, 'query'>,
  url: string,
  headers = {},
): Promise<void> {
  const get = async (path: string) =>
    JSON.parse((await call(`${url}/v1${path}`, 'GET', undefined, headers)).text);
  const fields = [
    'input_tokens',
    'output_tokens',
    'status',
    'error',
    'first_token_ms',
    'duration_ms',
    'usd',
  ];
  const listed: unknown[][] = [];
  for (const { id, metadata } of (await get('/contexts?limit=100')).contexts) {
    const labels = ['app', 'user_id', 'session_id'].map((name) => metadata[name] ?? null);
    for (const one of (await get(`/contexts/${id}/costs?include=usd&include=failed`)).calls)
      listed.push([
        one.id,
        id,
        ...labels,
        new Date(one.at),
        ...fields.map((name) => one[name] ?? null),
      ]);
  }
  await untilRows(
    database,
    `SELECT call_id, context_id, app, user_id, session_id, at, input_tokens::int, output_tokens::int,
      status, error, first_token_ms::int, duration_ms::int, usd::float8 FROM calls ORDER BY call_id COLLATE "C"`,
    listed.toSorted(([a], [b]) => (String(a) < String(b) ? -1 : 1)),
  );
  const [sums] = await database.query(`SELECT ${SUMS} FROM calls WHERE NOT refused`);
  assert.partialDeepStrictEqual((await get('/costs')).total, sums);
}
