/** Time of a recall by the size of its scope, and of appends beside many recalls. */
import { setTimeout as delay } from 'node:timers/promises';
import { call } from '../../test/support/processes.ts';
import { Latencies, timed } from '../load/latencies.ts';
import { warmUp } from '../load/loops.ts';
import { recall, store, type Sample } from './locomo.ts';

const SESSION_MESSAGES = 50;
/** Conversations of each user. */
const SIZES = [20, 200, 800];
/** Users of 200 conversations who are asked once. */
const COLD_USERS = 7;
const CALLS = 40;
const AT_ONCE = 20;
const ROUNDS = 5;
const ROUND_MS = 5000;
const APPEND_EVERY_MS = 5;

export async function measureTimes(
  url: string,
  samples: readonly Sample[],
  warmup: number,
): Promise<void> {
  const turns = samples.flatMap(({ sessions }) => sessions.flat());
  const questions = samples.flatMap((sample) => sample.questions);
  let asked = 0;
  const ask = (scope: Record<string, string>) =>
    recall(url, { q: questions[(asked++ * 37) % questions.length]?.text ?? '', ...scope });
  const sessionsOf = (size: number) =>
    Array.from({ length: size }, (_, session) => {
      const start = (session * SESSION_MESSAGES) % (turns.length - SESSION_MESSAGES);
      return turns.slice(start, start + SESSION_MESSAGES);
    });
  for (const size of SIZES) await store(url, `u-${size}`, sessionsOf(size));
  for (let i = 0; i < COLD_USERS; i++) await store(url, `cold-${i}`, sessionsOf(200));
  // Until the rows have left the write buffer.
  await delay(2000);
  const user = { 'metadata.user_id': 'u-200' };
  console.log(`first call after the start: ${(await timed(() => ask(user))).toFixed(0)} ms`);
  await warmUp(warmup, () => ask({ 'metadata.user_id': 'u-20' }));
  for (const size of SIZES) {
    for (const scope of [{ 'metadata.user_id': `u-${size}` }, { prefix: `u-${size}/` }]) {
      const times = new Latencies();
      for (let i = 0; i < CALLS; i++) times.add(await timed(() => ask(scope)));
      const name = `${size * SESSION_MESSAGES} messages, by ${Object.keys(scope).join()}`;
      console.log(`${name}: ${shown(times, ['p50', 'p95'])}`);
    }
  }
  const cold = new Latencies();
  for (let i = 0; i < COLD_USERS; i++) {
    cold.add(await timed(() => ask({ 'metadata.user_id': `cold-${i}` })));
  }
  console.log(`10000 messages that are not cached: ${shown(cold, ['p50', 'p95'])}`);
  await appendsBeside(url, () => ask(user), warmup);
}

/** Rounds with and without recalls take turns. Appends are sent on a schedule. */
async function appendsBeside(
  url: string,
  ask: () => Promise<unknown>,
  warmup: number,
): Promise<void> {
  const [alone, beside, recalls] = [new Latencies(), new Latencies(), new Latencies()];
  const body = { message: { role: 'user', content: 'Hello, are you there?' }, create: true };
  let sent = 0;
  const append = async (): Promise<void> => {
    const answer = await call(`${url}/v1/contexts/other-${sent++ % 100}/messages`, 'POST', body);
    if (answer.status !== 201) throw new Error(answer.text);
  };
  const round = async (times: Latencies, callers: number): Promise<void> => {
    const end = performance.now() + ROUND_MS;
    const all = Array.from({ length: callers }, async () => {
      while (performance.now() < end) recalls.add(await timed(ask));
    });
    while (performance.now() < end) {
      all.push(timed(append).then((ms) => times.add(ms)));
      await delay(APPEND_EVERY_MS);
    }
    await Promise.all(all);
  };
  await warmUp(warmup, append);
  for (let i = 0; i < ROUNDS; i++) {
    await round(alone, 0);
    await round(beside, AT_ONCE);
  }
  console.log(`appends alone: ${shown(alone, ['p50', 'p99'])}`);
  console.log(`appends beside ${AT_ONCE} recalls: ${shown(beside, ['p50', 'p99'])}`);
  console.log(`those recalls: ${shown(recalls, ['p50', 'p99'])}, ${recalls.count} calls`);
}

function shown(times: Latencies, names: readonly ('p50' | 'p95' | 'p99')[]): string {
  const percentiles = times.percentiles();
  return names.map((name) => `${name} ${percentiles?.[name].toFixed(1)} ms`).join(', ');
}
