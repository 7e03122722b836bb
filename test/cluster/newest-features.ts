/** Writes that together need every command format, and the check that they were stored as sent. */
import assert from 'node:assert/strict';
import { call, until, type Answer } from '../support/processes.ts';

/** Makes a text of a few pages a large one. */
export const SMALL_MESSAGES = { FASTPACA_MAX_MESSAGE_BYTES: '4096' };
const TIME = '2020-02-03T04:05:06.000Z';
const LARGE_TEXT = 'All work and no play. '.repeat(500);
const TENANT = { 'fastpaca-tenant': 'acme' };
const CACHED = { policy: { strategy: 'last_n', config: { cache: 'anthropic' } } };
const SHORT = { policy: { strategy: 'last_n', config: { limit: 1 } } };
const BILL = { input_tokens: 9, step: 1, model: 'claude-x', cache_write_tokens: 4 };

type Json = Record<string, unknown>;
/** Resolves to the body of a 2xx answer. `path` follows that of the context. */
type Send = (method: string, path: string, body?: object, headers?: object) => Promise<Json>;

interface Feature {
  readonly write: (send: Send) => Promise<unknown>;
  readonly read: (send: Send) => Promise<unknown>;
  readonly expected: unknown;
}

const said = (text: string, role = 'user'): Json => ({ role, parts: [{ type: 'text', text }] });

function append(send: Send, body: object, headers = {}): Promise<Json> {
  return send(
    'POST',
    '/messages',
    { create: true, ...body },
    { 'idempotency-key': 'k', ...headers },
  );
}

function pick(list: unknown, ...names: string[]): Json[] {
  return (list as Json[]).map((each) => Object.fromEntries(names.map((key) => [key, each[key]])));
}

async function messages(send: Send, path: string, headers = {}): Promise<Json[]> {
  return pick((await send('GET', path, undefined, headers))['messages'], 'role', 'parts');
}

const FEATURES: Readonly<Record<string, Feature>> = {
  time: {
    write: (send) => append(send, { message: { ...said('old'), inserted_at: TIME } }),
    read: async (send) => pick((await send('GET', '/messages'))['messages'], 'inserted_at'),
    expected: [{ inserted_at: TIME }],
  },
  cache: {
    write: (send) => send('PUT', '', CACHED),
    read: async (send) => ((await send('GET', '')) as typeof CACHED).policy.config.cache,
    expected: 'anthropic',
  },
  usage: {
    write: async (send) => {
      await append(send, { message: said('question') });
      await send('POST', '/usage', { version: 1, ...BILL });
    },
    read: async (send) => pick((await send('GET', '/costs'))['calls'], ...Object.keys(BILL)),
    expected: [BILL],
  },
  call: {
    write: (send) => send('POST', '/usage', { id: 'call', provider: 'groq', create: true }),
    read: async (send) => pick((await send('GET', '/costs'))['calls'], 'provider', 'unmeasured'),
    expected: [{ provider: 'groq', unmeasured: true }],
  },
  tenant: {
    write: (send) => append(send, { message: said('ours') }, TENANT),
    read: (send) => messages(send, '/messages', TENANT),
    expected: [said('ours')],
  },
  floor: {
    write: (send) =>
      append(send, { create: SHORT, messages: [said('question'), said('answer', 'assistant')] }),
    read: (send) => messages(send, '/context'),
    expected: [said('question'), said('answer', 'assistant')],
  },
  large: {
    write: (send) => append(send, { message: said(LARGE_TEXT) }),
    read: (send) => messages(send, '/messages'),
    expected: [said(LARGE_TEXT)],
  },
};

/** Repeats a request until the node is there and its answer is final. */
function sender(url: string, id: string): Send {
  return async (method, path, body, headers = {}) => {
    const target = `${url}/v1/contexts/${id}${path}`;
    let answer = null as Answer | null;
    const isFinal = async (): Promise<boolean> => {
      answer = await call(target, method, body, { ...headers }).catch(() => null);
      return answer !== null && answer.status !== 503 && answer.status !== 429;
    };
    await until(
      `an answer to ${method} ${target}`,
      isFinal,
      undefined,
      async () => `${answer?.text}`,
    );
    assert.ok(answer !== null && answer.status < 300, `${method} ${target}: ${answer?.text}`);
    return answer.json;
  };
}

/** Uses all features at once, each in a context that begins with `name`. The node need not run yet. */
export async function writeFeatures(url: string, name: string): Promise<void> {
  const features = Object.entries(FEATURES);
  const writes = features.map(([key, { write }]) => write(sender(url, `${name}-${key}`)));
  // No write outlives a failed test.
  await Promise.allSettled(writes);
  await Promise.all(writes);
}

export async function assertFeaturesStored(url: string, name: string): Promise<void> {
  const checks = Object.entries(FEATURES).map(async ([key, { read, expected }]) => {
    const id = `${name}-${key}`;
    assert.deepEqual({ [id]: await read(sender(url, id)) }, { [id]: expected });
  });
  await Promise.all(checks);
}
