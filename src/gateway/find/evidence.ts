/** Weighs the marks that a request has found. Where they do not single out a conversation, it begins one. */
import type { ItemMessage } from '../../providers/index.ts';
import type { MarkHit } from '../../service/index.ts';
import { itemsOf } from '../plan/history.ts';
import type { Step } from './trail.ts';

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
  const found = steps.map((step) => ({ step, hits: tellingHits(step, hits) }));
  let contexts = new Set<string>();
  for (const each of found) {
    const own = new Set(each.hits.map(({ context }) => context));
    const common = contexts.size === 0 ? own : new Set([...own].filter((id) => contexts.has(id)));
    if (common.size > 0) contexts = common;
  }
  const [context, other] = contexts;
  if (context === undefined || other !== undefined) return null;
  const anchors = found.flatMap(({ step, hits: all }) =>
    all
      .filter((hit) => hit.context === context)
      .toSorted((a, b) => b.seq - a.seq)
      .map(({ seq }) => ({ step, seq })),
  );
  const agreeing = new Set(anchors.map(({ step }) => step));
  const hasHistory = found.some(({ step, hits: all }) =>
    all.some((hit) => hit.context === context && hit.mark !== step.said),
  );
  return { context, anchors, isSure: hasHistory || agreeing.size > 1 };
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

/** The hits of the strongest mark that has any. */
function tellingHits({ exact, said, asked, isTelling }: Step, hits: readonly MarkHit[]): MarkHit[] {
  const byStrength = [isTelling ? exact : null, said, asked];
  return (
    byStrength
      .map((own) => hits.filter(({ mark }) => mark === own))
      .find(({ length }) => length > 0) ?? []
  );
}
