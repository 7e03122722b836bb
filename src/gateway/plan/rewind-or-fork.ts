/**
 * Decides what a request at an application's URL changes in the conversation that has one of its
 * answers, the anchor. Only the system prompt and the messages after the anchor are compared. If
 * the log continues differently by at most one exchange, it is rewound. If more would be removed,
 * or another person's message, or the caller lacks the right `write`, the conversation is forked:
 *
 *   log       1 "Hi"   2 "Hello"   3 "A title?"   4 "Greetings"
 *   request              "Hello"     "Book it"
 *   plan      rewind to the anchor 2, and append "Book it"
 */
import type { StoredMessage } from '../../service/index.ts';
import { copiesAmong, flagCopied } from './copies.ts';
import { itemsOf, overlapFrom } from './history.ts';
import { promptEdits, promptOf, type LogEnd, type Plan, type WritePlan } from './log-changes.ts';
import { withTranscripts } from './spoken-answers.ts';
import { withSpelling, type SentMessage } from '../protocols/spelling.ts';

/**
 * Most model steps in an exchange that may be rewound. A longer tool loop is preserved: the
 * conversation is forked instead.
 */
const STEPS_MAX = 4;

export interface AnchoredRequest {
  readonly messages: readonly SentMessage[];
  /** The anchor's last message in the log, and the index of the message after it in the request. */
  readonly seq: number;
  readonly end: number;
}

export interface AppPlan extends WritePlan {
  /** After the plan, the log has the request's system prompt. */
  readonly hasPrompt: boolean;
}

/** Plans the first turn of a conversation: all messages are appended. */
export function planOpening(messages: readonly SentMessage[]): AppPlan {
  const unchanged = { edits: [], rewindTo: null, copies: [], wholeCount: null };
  const added = { messages: messages.map(withSpelling), questionCount: messages.length };
  return { kind: 'write', ...unchanged, ...added, hasPrompt: true };
}

/** Plans a turn after its anchor. `log` must have the anchor and its newest messages. */
export function planAfter(
  log: LogEnd,
  request: AnchoredRequest & { readonly mayWrite: boolean; readonly person: string },
): AppPlan | Extract<Plan, { kind: 'fork' }> {
  const { keptSeq, removed, added } = overlapAfter(log, request);
  const isOwn = removed.every(({ author = request.person }) => author === request.person);
  const isAllRead = (log.unreadAfter ?? 0) < keptSeq;
  const mayRewind = request.mayWrite && isOwn && isAllRead && isOneExchange(removed);
  if (removed.length > 0 && !mayRewind) {
    return { kind: 'fork', atSeq: keptSeq };
  }
  const prompt = promptOf(request.messages);
  const edits = promptEdits(log.prompt, prompt);
  // The stored system prompt is only edited in place. Additional system messages are not stored,
  // because all later messages would have to move.
  const mayEdit = request.mayWrite && prompt.length > 0;
  return {
    kind: 'write',
    edits: mayEdit ? edits : [],
    rewindTo: removed.length === 0 ? null : keptSeq,
    messages: added.map(withSpelling),
    copies: copiesAmong(removed, added),
    questionCount: added.length,
    wholeCount: null,
    hasPrompt: prompt.length <= log.prompt.length && (mayEdit || edits.length === 0),
  };
}

/** The request's messages, flagged as copies where this log already has them. */
export function flagStored(log: LogEnd, request: AnchoredRequest): readonly SentMessage[] {
  const { messages } = request;
  const prompt = promptOf(messages);
  const hasPrompt =
    prompt.length === log.prompt.length && promptEdits(log.prompt, prompt).length === 0;
  const { added } = overlapAfter(log, request);
  return flagCopied(messages, hasPrompt ? 0 : prompt.length, messages.length - added.length);
}

/** Compares after the anchor: `removed` is only in the log, `added` only in the request. */
export function overlapAfter(log: LogEnd, request: AnchoredRequest) {
  const later = log.messages.filter(({ seq }) => seq > request.seq);
  const rest = request.messages.slice(request.end);
  if (later.length === 0) return { keptSeq: request.seq, removed: later, added: rest };
  const sent = withTranscripts(later, rest);
  const storedItems = itemsOf(later);
  const sentItems = itemsOf(sent);
  const { kept, known } = overlapFrom(storedItems, sentItems, 0);
  const keptCount = (storedItems[kept - 1]?.owner ?? -1) + 1;
  const keptSeq = later[keptCount - 1]?.seq ?? request.seq;
  const removed = later.slice(keptCount);
  const added = sent.slice((sentItems[known - 1]?.owner ?? -1) + 1);
  return { keptSeq, removed, added };
}

/** Whether the messages are at most one question and its answer, which may use tools. */
function isOneExchange(messages: readonly StoredMessage[]): boolean {
  const items = itemsOf(messages);
  const steps = items.filter(({ isAnswer }, i) => isAnswer && items[i - 1]?.isAnswer !== true);
  const first = items.findIndex(({ isAnswer }) => isAnswer);
  const between = items.slice(
    first,
    items.findLastIndex(({ isAnswer }) => isAnswer),
  );
  const asksAgain = between.some(({ isAnswer, callId }) => !isAnswer && callId === undefined);
  return steps.length <= STEPS_MAX && !asksAgain;
}
