/** The model calls that a file records: which answer each belongs to, and their reports as bills. */
import { hasCode } from '../../../sdk/src/client/errors.ts';
import type { Context } from '../../../sdk/src/index.ts';
import { speakerNamed } from '../../../src/base/roles.ts';
import type { RecordedUsage } from '../formats/format.ts';
import type { Slot } from './order.ts';

export interface Call extends RecordedUsage {
  /** Milliseconds since 1970. */
  readonly time: number | undefined;
}

interface Billed {
  /** By the index of their answer. */
  readonly calls: ReadonlyMap<number, readonly Call[]>;
  readonly times: { readonly updated_at?: string };
}

interface Reporting {
  /** Stored version of each answer, by its index and in that order. */
  readonly versions: ReadonlyMap<number, number>;
  readonly note: (text: string) => void;
}

/** The calls of each answer. `slots` are in the order of the file. */
export function callsOf(slots: readonly Slot[]): Map<Slot, Call[]> {
  const calls = new Map<Slot, Call[]>();
  const named = new Map<string, Call>();
  let answer: Slot | undefined;
  for (const slot of slots) {
    const { usage, role, time } = slot;
    if (speakerNamed(role ?? '') === 'assistant') answer = slot;
    const owner = role === undefined ? answer : slot;
    if (usage === undefined || owner === undefined) continue;
    const known = usage.id === undefined ? undefined : named.get(usage.id);
    if (known !== undefined) {
      Object.assign(known, usage);
      continue;
    }
    const call = { ...usage, time: time ?? owner.time };
    if (usage.id !== undefined) named.set(usage.id, call);
    calls.set(owner, calls.get(owner) ?? []);
    calls.get(owner)?.push(call);
  }
  return calls;
}

/** Reports the calls that the context lacks, by version and step: a stored call may have no id. */
export async function reportCalls(
  context: Context,
  { calls, times }: Billed,
  { versions, note }: Reporting,
): Promise<void> {
  if (versions.size === 0) return;
  const noteRefusal = (error: unknown): void => {
    if (!hasCode(error, 'invalid_request')) throw error;
    note(`recorded usage is not stored: ${(error as Error).message}`);
  };
  const stored = await storedSteps(context);
  for (const [index, written] of versions) {
    const version = written - 1;
    for (const [step, { time = 0, id = '', ...call }] of (calls.get(index) ?? []).entries()) {
      if (stored.has(`${version} ${step}`)) continue;
      const at = time > 0 ? new Date(time).toISOString() : times.updated_at;
      const report = { ...call, id: id.slice(-256), version, step, at, calibrate: false };
      await context.usage(report as Parameters<Context['usage']>[0]).catch(noteRefusal);
    }
  }
}

/** Version and step of each stored call. */
async function storedSteps(context: Context): Promise<Set<string>> {
  const steps = new Set<string>();
  for (let query = {}; ;) {
    const { calls, next_cursor: cursor } = await context.costs({ ...query, limit: 1000 });
    for (const { version, step = 0 } of calls) steps.add(`${version} ${step}`);
    if (cursor === null) return steps;
    query = { cursor };
  }
}
