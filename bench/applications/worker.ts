/**
 * Process of one JavaScript application: `worker.ts PROGRAM`. It loads only that program, so no
 * subject pays for the heap or the packages of another. It exits when its input ends.
 */
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { SPREAD_MS, Turn } from '../live/turn.ts';
import { Latencies } from '../load/latencies.ts';
import { closedLoop } from '../load/loops.ts';
import type { Application, Commands, Connection, LiveApplication, Outcome } from './types.ts';

const PROGRAMS = {
  turns: async () => (await import('./fastpaca.ts')).turns,
  appends: async () => (await import('./fastpaca.ts')).appends,
  unrouted: async () => (await import('./fastpaca.ts')).unroutedAppends,
  'http-appends': async () => (await import('./http.ts')).appends,
  'http-windows': async () => (await import('./http.ts')).windows,
  etcd: async () => (await import('./etcd.ts')).open,
  postgres: async () => (await import('./postgres.ts')).open,
  redis: async () => (await import('./redis.ts')).open,
  mastra: async () => (await import('./mastra.ts')).open,
  langgraph: async () => (await import('./langgraph.ts')).open,
  drafts: async () => (await import('../live/client.ts')).open,
  'redis-streams': async () => (await import('../live/redis.ts')).open,
  answer: async () => (await import('../live/ai-sdk.ts')).answer,
  'resumable-stream': async () => (await import('../live/ai-sdk.ts')).resumableStream,
  plain: async () => (await import('../live/plain.ts')).open,
};

export type Program = keyof typeof PROGRAMS;
export type Handlers = { [K in keyof Commands]?: (command: Commands[K]) => Promise<object> };

/** Returns a function that gives the outcome of the time since this call. */
function startClock(): (latencies: Latencies, errors: string[]) => Outcome {
  const [start, cpu] = [performance.now(), process.cpuUsage()];
  return (latencies, errors) => {
    const { user, system } = process.cpuUsage(cpu);
    const seconds = (performance.now() - start) / 1000;
    const cpuSeconds = (user + system) / 1e6;
    const latency = latencies.percentiles();
    return { seconds, cpuSeconds, count: latencies.count, latency, errors };
  };
}

function loadHandlers(application: Application): Handlers {
  return {
    async fill({ plans, length }) {
      const fill = async (plan: readonly string[], worker: number): Promise<void> => {
        for (const id of plan) await application.fill(id, length, worker);
      };
      await Promise.all(plans.map(fill));
      await application.afterFill?.();
      return {};
    },
    async load({ plans, seconds }) {
      const outcome = startClock();
      const end = performance.now() + seconds * 1000;
      const isOver = (): boolean => performance.now() > end;
      let messagesRead = 0;
      const { latencies, errors } = await closedLoop({ plans, isOver }, async (id, worker) => {
        const count = await application.perform(id, worker);
        messagesRead += count;
      });
      return { ...outcome(latencies, errors), messagesRead };
    },
  };
}

function liveHandlers(application: LiveApplication): Handlers {
  return {
    async answer({ prefix, answers, tokens }) {
      const waits = { reader: new Latencies(), page: new Latencies() };
      const outcome = startClock();
      const turns = Array.from({ length: answers }, async (_, i) => {
        await sleep((i * SPREAD_MS) / answers);
        const turn = new Turn(`${prefix}-${i}`, tokens, waits);
        await application(turn);
        turn.reader.check(tokens);
      });
      const failed = (await Promise.allSettled(turns)).filter((one) => one.status === 'rejected');
      const errors = failed.map(({ reason }) => String(reason));
      return { ...outcome(waits.reader, errors), page: waits.page.percentiles() };
    },
  };
}

let handlers: Handlers = {
  async open(connection: Connection) {
    const application = await (await PROGRAMS[process.argv[2] as Program]())(connection);
    if (typeof application === 'function') handlers = liveHandlers(application);
    else handlers = 'perform' in application ? loadHandlers(application) : application;
    return 'note' in application ? { note: application.note } : {};
  },
};
const replies = new Socket({ fd: 3, readable: false });
for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  const handler = handlers[command.kind as keyof Commands];
  if (handler === undefined) throw new Error(`${process.argv[2]} cannot ${command.kind} now`);
  replies.write(`${JSON.stringify(await handler(command))}\n`);
}
process.exit(0);
