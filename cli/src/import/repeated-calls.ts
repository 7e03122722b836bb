/**
 * Finds the tool calls that a log repeats, as when it writes an answer again each time that it
 * grows. Some servers reuse ids, so a call with a result of its own is never a repeat.
 */
import { classifyPart, NO_ID, PartRole } from '../../../src/messages/tool-parts.ts';
import { speakerNamed } from '../../../src/messages/roles.ts';
import { keyOfPart, type ForeignMessage, type Json } from '../formats/index.ts';
import type { Slot } from './order.ts';

/** Consecutive answers, and the number of results after them by call id. */
interface Step {
  readonly answers: Slot[];
  readonly results: Map<string, number>;
}

/** Ids of the calls or results of a message; undefined if it has none. */
export function toolIds(message: ForeignMessage, wanted: PartRole): string[] | undefined {
  const ids = message.parts
    .map((part) => classifyPart(part, message))
    .flatMap(({ role, callId }) => (role === wanted ? callId : []));
  return ids.length > 0 ? ids : undefined;
}

/** For each message that repeats a call, the indexes of its new parts. */
export function findRepeats(
  slots: readonly Slot[],
  partsOf: (slot: Slot) => readonly Json[],
): Map<Slot, number[]> {
  const repeats = new Map<Slot, number[]>();
  const ids = slots.flatMap(({ callIds = [] }) => callIds);
  if (new Set(ids).size === ids.length) return repeats;
  let previous = new Set<string>();
  for (const { answers, results } of stepsOf(slots)) {
    // Without results that name their calls, a call of the step before may have run again.
    const earlier = results.size > 0 && !results.has(NO_ID) ? previous : new Set<string>();
    const current = new Set<string>();
    for (const slot of answers) {
      const parts = partsOf(slot).map((part, index) => {
        const { role, callId } = classifyPart(part);
        const text = keyOfPart(part);
        const isCall = role === PartRole.call;
        const isRun = isCall && (callId === NO_ID || takeResult(results, callId));
        const isNew = isRun || !(current.has(text) || earlier.has(text));
        // One message may have a call twice.
        if (isCall && !results.has(NO_ID)) current.add(text);
        return { index, text, isCall, isNew };
      });
      for (const { text } of parts) current.add(text);
      if (slot.isExported === true || parts.every(({ isCall, isNew }) => isNew || !isCall))
        continue;
      const kept = parts.filter(({ isNew }) => isNew).map(({ index }) => index);
      // An adapter needs all parts of its message.
      if (slot.isOwn !== true || kept.length === 0) repeats.set(slot, kept);
    }
    previous = current;
  }
  return repeats;
}

function takeResult(results: Step['results'], id: string): boolean {
  const left = results.get(id) ?? 0;
  if (left > 0) results.set(id, left - 1);
  return left > 0;
}

function stepsOf(slots: readonly Slot[]): Step[] {
  const steps: Step[] = [];
  let wasAnswer = false;
  for (const slot of slots) {
    const isAnswer = speakerNamed(slot.role ?? '') === 'assistant';
    if (isAnswer && !wasAnswer) steps.push({ answers: [], results: new Map() });
    wasAnswer = isAnswer;
    const step = steps.at(-1);
    if (step === undefined) continue;
    if (isAnswer) step.answers.push(slot);
    for (const id of slot.resultIds ?? []) step.results.set(id, (step.results.get(id) ?? 0) + 1);
  }
  return steps;
}
