/** Plain appends and window reads at a fixed rate, to show how much live answers delay them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { loadSdk } from '../applications/fastpaca.ts';
import { Latencies } from '../load/latencies.ts';
import type { Commands, PlainResult } from './types.ts';

export const CALLS_A_SECOND = 50;
const CONVERSATIONS = 50;
const HISTORY = 20;
const MESSAGE = { role: 'user', content: 'Please check the ledger again. '.repeat(12) } as const;

/** Creates the conversations and starts the calls. Returns the function that stops them. */
export async function startPlain({
  urls,
  root,
  prefix,
}: Commands['startPlain']): Promise<() => Promise<PlainResult>> {
  const client = (await loadSdk(root)).createClient({ baseUrl: urls });
  const chat = (i: number) => client.context(`${prefix}-${i % CONVERSATIONS}`);
  const history = Array.from({ length: HISTORY }, () => MESSAGE);
  await Promise.all(Array.from({ length: CONVERSATIONS }, (_, i) => chat(i).append(history)));
  let isStopped = false;
  /** One call at a time. A slow call delays the next, and no burst makes up for it. */
  const repeat = async (call: (i: number) => Promise<unknown>): Promise<number | null> => {
    const waits = new Latencies();
    for (let i = 0; !isStopped; i++) {
      const start = performance.now();
      await call(i);
      const ms = performance.now() - start;
      waits.add(ms);
      await sleep(Math.max(0, 1000 / CALLS_A_SECOND - ms));
    }
    return waits.percentiles()?.p99 ?? null;
  };
  const loops = Promise.all([
    repeat((i) => chat(i).append(MESSAGE)),
    repeat((i) => chat(i + CONVERSATIONS / 2).window({ for: 'openai' })),
  ]);
  return async () => {
    isStopped = true;
    const [append, window] = await loops;
    return { append, window };
  };
}
