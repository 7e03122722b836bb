/** Finds messages that providers refuse or models misread, and mends them through the edits of the API. */
import { classifyPart, PartRole, partType } from '../../src/contexts/index.ts';
import { isEmptyText } from '../../src/providers/index.ts';
import { collect, LAYOUT, layoutOf } from '../../sdk/src/adapters/history.ts';
import type { Context, Message, NewPart } from '../../sdk/src/index.ts';

/** A repetition after a longer time is meant. */
const RETRY_MS_MAX = 60_000;

interface Problem {
  readonly message: Message;
  readonly kind: 'empty' | 'duplicate' | 'orphan' | 'unanswered';
  /** Indexes of the parts at fault. */
  readonly parts: readonly number[];
}

export interface Found {
  readonly id: string;
  readonly seq: number;
  readonly problem: Problem['kind'];
}

/** With `fix`, the problems that are mended now. */
export async function examine(context: Context, fix: boolean): Promise<readonly Found[]> {
  const found: Found[] = [];
  for (;;) {
    const { version } = await context.info();
    const problems = findProblems(await collect(context.messages({ attachments: 'links' })));
    found.push(...problems.map(({ message, kind }) => ({ id: context.id, seq: message.seq, problem: kind })));
    if (!fix || problems.length === 0) return found;
    // Messages that become neighbours may repeat each other.
    await mend(context, problems, version);
  }
}

function findProblems(messages: readonly Message[]): readonly Problem[] {
  const problems: Problem[] = [];
  const add = (kind: Problem['kind'], message: Message, parts: readonly number[]): void => {
    if (parts.length > 0 || message.parts.length === 0) problems.push({ kind, message, parts });
  };
  /** Unanswered calls of each id, the newest last. */
  const calls = new Map<string, { readonly message: Message; readonly part: number }[]>();
  for (const [at, message] of messages.entries()) {
    const all = [...message.parts.keys()];
    if (message.parts.every(isBlank)) add('empty', message, all);
    else if (isRepeated(messages[at - 1], message)) add('duplicate', message, all);
    else {
      const orphans: number[] = [];
      for (const [part, value] of message.parts.entries()) {
        const { role, callId } = classifyPart(value);
        if (role === PartRole.none) continue;
        const open = calls.get(callId);
        if (role === PartRole.call) calls.set(callId, [...(open ?? []), { message, part }]);
        else if (role === PartRole.both) calls.set(callId, open ?? []);
        else if (open === undefined) orphans.push(part);
        else open.pop();
      }
      add('orphan', message, orphans);
    }
  }
  // Tools may still run for calls that nothing was said after.
  const lastSpoken = messages.findLast(({ parts }) => parts.some(isSpoken))?.seq ?? 0;
  const unanswered = [...calls.values()].flat().filter(({ message }) => message.seq < lastSpoken);
  for (const message of new Set(unanswered.map((call) => call.message))) add('unanswered', message, unanswered.filter((call) => call.message === message).map(({ part }) => part));
  return problems.sort((a, b) => a.message.seq - b.message.seq);
}

function isBlank(part: NewPart): boolean {
  return part.type === 'step-start' || isEmptyText({ ...part });
}

function isSpoken(part: NewPart): boolean {
  return !isBlank(part) && !/^(reasoning|thinking)/.test(String(partType({ ...part }))) && classifyPart({ ...part }).role === PartRole.none;
}

function isRepeated(before: Message | undefined, { role, parts, inserted_at: time }: Message): boolean {
  if (before === undefined || Math.abs(Date.parse(time) - Date.parse(before.inserted_at)) > RETRY_MS_MAX) return false;
  return JSON.stringify([before.role, before.parts]) === JSON.stringify([role, parts]);
}

/** Fails with `conflict` if somebody else changes the conversation. */
async function mend(context: Context, problems: readonly Problem[], from: number): Promise<void> {
  let version = from;
  for (const message of new Set(problems.map((problem) => problem.message))) {
    const broken = new Set(problems.filter((problem) => problem.message === message).flatMap(({ parts }) => parts));
    const { seq, role, parts } = message;
    const kept = parts.filter((_, i) => !broken.has(i));
    const options = { if_version: version };
    ({ version } = kept.length === 0 ? await context.remove(seq, options) : await context.replace(seq, { role, parts: kept, metadata: withCallCount(message, kept) }, options));
  }
}

/** Messages of LangChain count their calls, which are their last parts. */
function withCallCount(message: Message, parts: readonly NewPart[]): object {
  const { metadata } = message;
  const layouts = layoutOf(message);
  const calls = parts.filter(({ type }) => type === 'tool_call').length;
  return layouts['langchain'] === undefined ? metadata : { ...metadata, [LAYOUT]: { ...layouts, langchain: { ...layouts['langchain'], calls } } };
}
