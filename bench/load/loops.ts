/** The two ways to make load: workers that wait for each answer, and calls at a fixed rate. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Application } from '../applications/types.ts';
import { Latencies } from './latencies.ts';

/** After a failure, so that a worker never spins. */
const PAUSE_MS = 100;
const WARM_UP_WORKERS = 16;

interface Loop<T> {
  /** One plan for each worker, which repeats it. */
  readonly plans: readonly (readonly T[])[];
  /** Asked before each call. */
  readonly isOver: () => boolean;
  /** Least time between the starts of a worker's calls. No burst makes up for a slow call. */
  readonly intervalMs?: number;
}

/** Returns the times of the calls that succeeded, and one error for each of the others. */
export async function closedLoop<T>(
  { plans, isOver, intervalMs = 0 }: Loop<T>,
  call: (item: T, worker: number) => Promise<unknown>,
): Promise<{ latencies: Latencies; errors: string[] }> {
  const latencies = new Latencies();
  const errors: string[] = [];
  const work = async (plan: readonly T[], worker: number): Promise<void> => {
    for (let step = 0; !isOver(); step++) {
      const start = performance.now();
      try {
        await call(plan[step % plan.length] as T, worker);
        const ms = performance.now() - start;
        latencies.add(ms);
        if (ms < intervalMs) await sleep(intervalMs - ms);
      } catch (error) {
        errors.push(String(error));
        await sleep(PAUSE_MS);
      }
    }
  };
  await Promise.all(plans.map(work));
  return { latencies, errors };
}

/**
 * Calls without a pause, and throws if a call failed. At a low fixed rate, a node would take
 * minutes to compile the code of these calls.
 */
export async function warmUp(
  seconds: number,
  call: (worker: number) => Promise<unknown>,
): Promise<void> {
  const end = performance.now() + seconds * 1000;
  const plans = Array.from({ length: WARM_UP_WORKERS }, (_, worker) => [worker]);
  const { errors } = await closedLoop({ plans, isOver: () => performance.now() > end }, call);
  if (errors.length > 0) throw new Error(`The warm-up failed: ${errors[0]}`);
}

/** Warms up in conversations of `length` messages that nothing else uses. */
export async function warmUpWith(application: Application, length: number, seconds: number) {
  for (let i = 0; i < WARM_UP_WORKERS; i++) await application.fill(`warm-up-${i}`, length, 0);
  await warmUp(seconds, (worker) => application.perform(`warm-up-${worker}`, 0));
}

/** Starts each call when it is due, so a stall delays many calls, as it would many users. */
export async function atRate(
  { perSecond, seconds }: { perSecond: number; seconds: number },
  call: (index: number) => Promise<unknown>,
): Promise<void> {
  const start = performance.now();
  const calls: Promise<unknown>[] = [];
  for (let i = 0; i < perSecond * seconds; i++) {
    const waitMs = start + (i * 1000) / perSecond - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    calls.push(call(i));
  }
  await Promise.all(calls);
}
