/** The process of a tenant at full throttle. Its clients never pause, also not after a 429. */
import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { Agent, request } from 'undici';
import { messageJson, textOf } from '../load/text.ts';

export interface Job {
  readonly url: string;
  readonly key: string;
  readonly loads: readonly string[];
}

/** Answers by load: successful ones, and refused or failed ones. */
export type Served = Record<string, [number, number]>;

interface Load {
  readonly clients: number;
  readonly request: (turn: number) => { path: string; body?: Buffer | string; accept?: string };
}

/** 4,000 messages, about 400,000 tokens. */
export const LONG = 'long';
/** One message with a file of 4 MB. */
export const WITH_FILE = 'with-file';
const LONG_PATH = `/contexts/${LONG}`;
const MEGABYTE = 1_000_000;

const appendOf = (message: string): Buffer => Buffer.from(`{"create":true,"message":${message}}`);
const SMALL = appendOf(messageJson(textOf(1, 400)));
const RARE_WORDS = appendOf(messageJson(randomBytes(0.75 * 200_000).toString('base64')));
const FILE = randomBytes(3 * MEGABYTE).toString('base64');
/** Each with another file of 4 MB. */
export const withFile = (turn: number): Buffer => {
  const data = `iVBORw0KGgoA${String(turn).padStart(12, '0')}${FILE}`;
  return appendOf(`{"role":"user","parts":[{"type":"image","data":"${data}"}]}`);
};

export const LOADS: Readonly<Record<string, Load>> = {
  appends: {
    clients: 64,
    request: (i) => ({ path: `/contexts/s${i % 64}/messages`, body: SMALL }),
  },
  bodies: {
    clients: 4,
    request: (i) => ({ path: `/contexts/b${i % 4}/messages`, body: withFile(i) }),
  },
  downloads: { clients: 4, request: () => ({ path: `/contexts/${WITH_FILE}/messages` }) },
  tokens: {
    clients: 4,
    request: (i) => ({ path: `/contexts/t${i % 4}/messages`, body: RARE_WORDS }),
  },
  // Each with a budget of its own, so that no answer is cached.
  windows: {
    clients: 8,
    request: (i) => ({ path: `${LONG_PATH}/context?for=anthropic&budget_tokens=${128_000 + i}` }),
  },
  listings: { clients: 8, request: () => ({ path: '/contexts?limit=1000' }) },
  exports: {
    clients: 4,
    request: () => ({ path: `${LONG_PATH}/messages`, accept: 'application/x-ndjson' }),
  },
  streams: {
    clients: 16,
    request: () => ({ path: `${LONG_PATH}/stream?cursor=0`, accept: 'text/event-stream' }),
  },
};

const agent = new Agent();

async function send({ url, key }: Job, { path, body, accept }: ReturnType<Load['request']>) {
  const json = body === undefined ? {} : { 'content-type': 'application/json' };
  const answer = await request(`${url}/v1${path}`, {
    method: body === undefined ? 'GET' : 'POST',
    headers: { authorization: `Bearer ${key}`, accept: accept ?? '*/*', ...json },
    body: body ?? null,
    dispatcher: agent,
  });
  for await (const chunk of answer.body) {
    // A stream ends its replay with this frame.
    if (accept === 'text/event-stream' && chunk.includes('"type":"context"')) break;
  }
  return answer.statusCode < 300;
}

function run(job: Job): void {
  const served: Served = {};
  let turn = 0;
  const client = async (name: string, load: Load): Promise<void> => {
    for (const counts = (served[name] ??= [0, 0]); ;) {
      // A refused body may end its connection.
      const isServed = await send(job, load.request(turn++)).catch(() => pause(10, false));
      counts[isServed ? 0 : 1]++;
    }
  };
  for (const [name, load] of Object.entries(LOADS).filter(([one]) => job.loads.includes(one))) {
    for (let i = 0; i < load.clients; i++) void client(name, load);
  }
  process.send?.('started');
  process.on('message', () => process.send?.(served));
}

if (import.meta.main) {
  process.once('disconnect', () => process.exit(1));
  run(JSON.parse(process.argv[2] ?? '') as Job);
}
