/** Plain appends and window reads at a steady pace, to show how much live answers delay them. */
import { loadSdk } from '../applications/fastpaca.ts';
import type { Connection, PlainResult } from '../applications/types.ts';
import type { Handlers } from '../applications/worker.ts';
import { closedLoop } from '../load/loops.ts';

export const CALLS_A_SECOND = 50;
const CONVERSATIONS = 50;
const HISTORY = 20;
const MESSAGE = { role: 'user', content: 'Please check the ledger again. '.repeat(12) } as const;

export async function open({ urls, root }: Connection): Promise<Handlers> {
  const client = (await loadSdk(root)).createClient({ baseUrl: urls });
  let isStopped = false;
  let results: Promise<number | null>[] = [];
  const repeat = async (ids: string[], call: (id: string) => Promise<unknown>) => {
    const loop = { plans: [ids], isOver: () => isStopped, intervalMs: 1000 / CALLS_A_SECOND };
    const { latencies, errors } = await closedLoop(loop, call);
    if (errors.length > 0) throw new Error(`a plain call failed: ${errors[0]}`);
    return latencies.percentiles()?.p99 ?? null;
  };
  return {
    async startPlain({ prefix }) {
      const ids = Array.from({ length: CONVERSATIONS }, (_, i) => `${prefix}-${i}`);
      await Promise.all(ids.map((id) => client.context(id).append(Array(HISTORY).fill(MESSAGE))));
      const shifted = [...ids.slice(CONVERSATIONS / 2), ...ids.slice(0, CONVERSATIONS / 2)];
      isStopped = false;
      results = [
        repeat(ids, (id) => client.context(id).append(MESSAGE)),
        repeat(shifted, (id) => client.context(id).window({ for: 'openai' })),
      ];
      return {};
    },
    async stopPlain(): Promise<PlainResult> {
      isStopped = true;
      const [append = null, window = null] = await Promise.all(results);
      return { append, window };
    },
  };
}
