/** Process of one JavaScript application: `worker.ts PROGRAM`. It exits when its input ends. */
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Latencies } from '../load/latencies.ts';
import { startPlain } from './plain.ts';
import { SPREAD_MS, Turn } from './turn.ts';
import type {
  Application,
  Commands,
  Connection,
  Load,
  LoadResult,
  PlainResult,
  Program,
  Replies,
} from './types.ts';

type Command = { [K in keyof Commands]: Commands[K] & { kind: K } }[keyof Commands];

const PROGRAMS: Record<Program, (connection: Connection) => Promise<Application>> = {
  client: async (connection) => (await import('./client.ts')).open(connection),
  redis: async (connection) => (await import('./redis.ts')).open(connection),
  answer: async (connection) => (await import('./ai-sdk.ts')).answer(connection),
  'resumable-stream': async (connection) =>
    (await import('./ai-sdk.ts')).resumableStream(connection),
};

async function load(
  application: Application,
  { prefix, answers, tokens }: Load,
): Promise<LoadResult> {
  const waits = { reader: new Latencies(), page: new Latencies() };
  const [start, cpu] = [performance.now(), process.cpuUsage()];
  const outcomes = await Promise.allSettled(
    Array.from({ length: answers }, async (_, i) => {
      await sleep((i * SPREAD_MS) / answers);
      const turn = new Turn(`${prefix}-${i}`, tokens, waits);
      await application(turn);
      turn.reader.check(tokens);
    }),
  );
  const { user, system } = process.cpuUsage(cpu);
  return {
    seconds: (performance.now() - start) / 1000,
    cpuSeconds: (user + system) / 1e6,
    reader: waits.reader.percentiles(),
    page: waits.page.percentiles(),
    errors: outcomes.flatMap((each) => (each.status === 'rejected' ? String(each.reason) : [])),
  };
}

async function serve(program: Program): Promise<void> {
  let application: Application | undefined;
  let stopPlain: (() => Promise<PlainResult>) | undefined;
  const perform = async (command: Command): Promise<Replies[keyof Replies]> => {
    switch (command.kind) {
      case 'open':
        application = await PROGRAMS[program](command);
        return null;
      case 'load':
        return load(application ?? assert.fail('open must come first'), command);
      case 'startPlain':
        stopPlain = await startPlain(command);
        return null;
      case 'stopPlain':
        return stopPlain?.() ?? assert.fail('startPlain must come first');
    }
  };
  const replies = new Socket({ fd: 3, readable: false });
  for await (const line of createInterface({ input: process.stdin })) {
    replies.write(`${JSON.stringify(await perform(JSON.parse(line)))}\n`);
  }
}

await serve(process.argv[2] as Program);
process.exit(0);
