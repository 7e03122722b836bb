/** Weighs the marks that a request has found. Where they do not single out a conversation, it begins one. */
import type { ItemMessage } from '../../providers/index.ts';
import type { MarkHit } from '../../service/index.ts';
import { itemsOf } from '../plan/history.ts';
import type { LogEnd } from '../plan/log-changes.ts';
import { besideMark, type Step } from './fingerprints.ts';

/** Conversations with an equal history that one call tries. */
const TWINS_MAX = 4;
const WRAPPED_CHARS_MIN = 8;

/** An answer of the request, and the last message of the stored answer that it may be. */
export interface Anchor {
  readonly step: Step;
  readonly seq: number;
}

export interface Candidate {
  readonly context: string;
  /** The likeliest first. */
  readonly anchors: readonly Anchor[];
  /** False: only the words of one answer speak for it, and a program may have them from elsewhere. */
  readonly isSure: boolean;
}

/**
 * Conversations that have had exactly this history, those that still end with it first. The request
 * may go on in any that does: if that is another chat's, that chat finds this one's.
 */
export function twinsOf(step: Step, hits: readonly MarkHit[]): Candidate[] {
  const equal = hits.filter(({ mark }) => mark === step.exact);
  return equal
    .toSorted((a, b) => Number(b.isLast) - Number(a.isLast))
    .slice(0, TWINS_MAX)
    .map(({ context, seq }) => ({ context, anchors: [{ step, seq }], isSure: true }));
}

/** The one conversation that the request is of. Only that may be rewound or forked for it. */
export function ownerOf(steps: readonly Step[], hits: readonly MarkHit[]): Candidate | null {
  const found = steps.map((step) =>
    firstHits([step.isTelling ? step.exact : null, step.said, step.asked], hits)
      .toSorted((a, b) => b.seq - a.seq)
      .map((hit) => ({ ...hit, step })),
  );
  let contexts = new Set<string>();
  for (const each of found) {
    const own = new Set(each.map(({ context }) => context));
    const common = contexts.size === 0 ? own : new Set([...own].filter((id) => contexts.has(id)));
    if (common.size > 0) contexts = common;
  }
  const [context, other] = contexts;
  if (context === undefined || other !== undefined) return null;
  const anchors = found.flat().filter((hit) => hit.context === context);
  const agreeing = new Set(anchors.map(({ step }) => step));
  const hasHistory = anchors.some(({ mark, step }) => mark !== step.said);
  return { context, anchors, isSure: hasHistory || agreeing.size > 1 };
}

/** The conversations that have had the longest part of the request's history. */
export function sourcesOf(steps: readonly Step[], hits: readonly MarkHit[]): string[] {
  const telling = steps.filter(({ isTelling }) => isTelling);
  const marks = telling.flatMap((step) => [step.exact, besideMark(step), step.asked]);
  return firstHits(marks, hits).map(({ context }) => context);
}

/**
 * For a step whose own answer was stored beside the conversation: the anchor is another call's
 * answer, such as a guardrail's. Returns their common question, if the log still has it.
 */
export function questionOf({ step, seq }: Anchor, log: LogEnd, sent: readonly ItemMessage[]) {
  const stored = upToQuestion(log.messages.filter((message) => message.seq < seq));
  const asked = upToQuestion(sent.slice(0, step.end));
  if (!answerSameQuestion(stored, asked)) return undefined;
  return { step: { ...step, end: asked.length }, seq: stored.at(-1)?.seq ?? 0 };
}

function upToQuestion<T extends ItemMessage>(messages: readonly T[]): T[] {
  return messages.slice(0, messages.findLastIndex(({ role }) => role !== 'assistant') + 1);
}

/** Whether both histories end with an answer to the same question. A program may wrap it, as in documents. */
export function answerSameQuestion(a: readonly ItemMessage[], b: readonly ItemMessage[]): boolean {
  const [shorter = '', longer = ''] = [a, b]
    .map(lastQuestionOf)
    .toSorted((x, y) => x.length - y.length);
  return (
    shorter !== '' &&
    (shorter === longer || (shorter.length >= WRAPPED_CHARS_MIN && longer.includes(shorter)))
  );
}

function lastQuestionOf(messages: readonly ItemMessage[]): string {
  const key = itemsOf(messages).findLast(({ isAnswer }) => !isAnswer)?.key ?? '';
  return key.replace(/^user: /, '');
}

/** The hits of the first mark that has any. */
function firstHits(marks: readonly (string | null)[], hits: readonly MarkHit[]): MarkHit[] {
  const first = marks.find((own) => hits.some(({ mark }) => mark === own));
  return hits.filter(({ mark }) => mark === first);
}
