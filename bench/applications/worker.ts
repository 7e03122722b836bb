/**
 * Process of one JavaScript application: `worker.ts PROGRAM`. It loads only that program, so no
 * subject pays for the heap or the packages of another. It exits when its input ends.
 */
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Application, Commands, Connection, Program, Replies } from './types.ts';

/** After a failure, so that a worker never spins. */
const PAUSE_MS = 100;

type Command = { [K in keyof Commands]: Commands[K] & { kind: K } }[keyof Commands];

const PROGRAMS: Record<Program, (connection: Connection) => Promise<Application>> = {
  turns: async (connection) => (await import('./fastpaca.ts')).turns(connection),
  appends: async (connection) => (await import('./fastpaca.ts')).appends(connection, true),
  unrouted: async (connection) => (await import('./fastpaca.ts')).appends(connection, false),
  etcd: async (connection) => (await import('./etcd.ts')).open(connection),
  postgres: async (connection) => (await import('./postgres.ts')).open(connection),
  redis: async (connection) => (await import('./redis.ts')).open(connection),
  mastra: async (connection) => (await import('./mastra.ts')).open(connection),
  langgraph: async (connection) => (await import('./langgraph.ts')).open(connection),
};

async function fill(application: Application, { plans, length }: Commands['fill']): Promise<null> {
  await Promise.all(
    plans.map(async (plan, worker) => {
      for (const id of plan) await application.fill(id, length, worker);
    }),
  );
  await application.afterFill?.();
  return null;
}

async function load(application: Application, command: Commands['load']): Promise<Replies['load']> {
  const latencies: number[] = [];
  const errorKinds: Record<string, number> = {};
  let messagesRead = 0;
  const [start, cpu] = [performance.now(), process.cpuUsage()];
  await Promise.all(
    command.plans.map(async (plan, worker) => {
      for (let step = 0; performance.now() - start < command.seconds * 1000; step++) {
        const began = performance.now();
        try {
          const count = await application.perform(plan[step % plan.length] ?? '', worker);
          latencies.push(performance.now() - began);
          messagesRead += count;
        } catch (error) {
          const kind = String(error).slice(0, 100);
          errorKinds[kind] = (errorKinds[kind] ?? 0) + 1;
          await sleep(PAUSE_MS);
        }
      }
    }),
  );
  const { user, system } = process.cpuUsage(cpu);
  const seconds = (performance.now() - start) / 1000;
  return { seconds, latencies, messagesRead, errorKinds, cpuSeconds: (user + system) / 1e6 };
}

async function serve(program: Program): Promise<void> {
  const replies = new Socket({ fd: 3, readable: false });
  const reply = (value: Replies[keyof Replies]) => replies.write(`${JSON.stringify(value)}\n`);
  let application: Application | undefined;
  for await (const line of createInterface({ input: process.stdin })) {
    const command = JSON.parse(line) as Command;
    if (command.kind === 'open') application = await PROGRAMS[program](command);
    assert.ok(application !== undefined, 'the first command must be open');
    if (command.kind === 'open') reply({ note: application.note ?? '' });
    else if (command.kind === 'fill') reply(await fill(application, command));
    else reply(await load(application, command));
  }
}

await serve(process.argv[2] as Program);
process.exit(0);
