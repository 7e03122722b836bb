/**
 * Decides what a request changes in its conversation: a pure function of the log's end and the
 * request. In this example a program that sends its whole history has edited its second question:
 *
 *   log       1 system   2 "Hi"   3 "Hello"   4 "Book it"     5 "Booked"
 *   request     system     "Hi"     "Hello"     "Cancel it"
 *   plan      rewind to 3, and append "Cancel it"
 */
import { isDeepStrictEqual } from 'node:util';
import { ApiError } from '../../base/errors.ts';
import { isDirective } from '../../messages/directives.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { speakerNamed } from '../../messages/roles.ts';
import { valueKey } from '../../messages/turns.ts';
import { invalid } from '../../base/validation.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { Displaced, StoredMessage, TurnWrite } from '../../service/index.ts';
import type { Turn } from '../call.ts';
import { CHARS_PER_TOKEN } from './budgets.ts';
import { isChanceMatch } from './chance-matches.ts';
import { answerBefore, assertCallsKnown, otherChoice } from './choices.ts';
import { copiesAmong, copyOf, possibleOriginals, withTimesOf } from './copies.ts';
import { startOfEqualWords } from './equal-words.ts';
import * as history from './history.ts';
import { itemId, namedId } from './item-references.ts';
import { overlapOfRepeat } from './repeated-question.ts';
import { withoutRewind, type Replacer } from './replaceable.ts';
import { earlierAnswer, repeatsRequestOf, type Attempt } from './retries.ts';
import { withTranscripts } from './spoken-answers.ts';
import { receiptOf } from '../end/receipt.ts';
import { withSpelling, type SentMessage } from '../protocols/spelling.ts';

/** Most messages at a log's end that are searched for a request's history. */
export const SEARCHED_MAX = 50_000;
export const PROMPT_MAX = 64;

/** The part of a log that has been read. */
export interface LogEnd {
  /** The system messages that open the log. */
  readonly prompt: readonly StoredMessage[];
  /** The newest messages after the prompt. */
  readonly messages: readonly StoredMessage[];
  /** `messages` has all messages after the prompt. */
  readonly isWhole: boolean;
  /**
   * Set if no more may be read (find/log-reader.ts). The unread messages follow this seq: `messages`
   * has some older ones, where the request may begin, and then the newest.
   */
  readonly unreadAfter?: number;
}

export interface TurnRequest extends Attempt {
  readonly messages: readonly SentMessage[];
  readonly mode: Turn['mode'];
  /** The last message of the response that the request goes on from. */
  readonly afterSeq: number | null;
  /** Whether to fork the context if its log continues differently after `afterSeq`. */
  readonly mayFork: boolean;
  readonly replacer: Replacer;
  /** Set if the whole log is known to equal the request's beginning (find/log-digest.ts). */
  readonly match?: LogMatch | undefined;
  /**
   * Set in a room: the seqs of the system prompt's messages that other people have written. The
   * plan neither edits those, nor stores the log again behind a longer prompt.
   */
  readonly keptPrompt?: ReadonlySet<number>;
}

export interface LogMatch {
  /** Index of the request's first message that the log lacks. */
  readonly end: number;
  /** The number of the log's messages after its prompt, read or not. */
  readonly logLength: number;
}

export interface WritePlan extends Pick<TurnWrite, 'edits' | 'rewindTo' | 'messages' | 'copies'> {
  readonly kind: 'write';
  /**
   * The length of the question: how many of the last `messages` are removed again if the model
   * refuses the request.
   */
  readonly questionCount: number;
  /**
   * The request refers to some items by id only. The model must get the stored window, which has
   * their content, instead of the request's own messages.
   */
  readonly needsWindow?: boolean;
  /**
   * The request leaves out messages in the middle of the log. The model gets the request's own
   * history, because the window would bring those messages back.
   */
  readonly isOwnHistory?: boolean;
  /**
   * The number of the request's messages after its system prompt. Null unless the request contains
   * the whole log, as it is after this plan.
   */
  readonly wholeCount: number | null;
  /**
   * The number of the log's messages after its system prompt, once the plan is applied. Set only if
   * they equal the request's messages.
   */
  readonly logLength?: number | undefined;
  readonly unstoredPrompt?: UnstoredPrompt;
  /** The stored message that a plan without messages answers, if others may follow it. */
  readonly askedSeq?: number;
  /** The indexes of the request's messages that its room no longer has (outdated-history.ts). */
  readonly outdated?: readonly number[];
  /** The messages that return if the call fails (displaced.ts). */
  readonly displaced?: readonly Displaced[];
}

/**
 * A system prompt that is sent to the model but not stored. It has more messages than the stored
 * prompt, and the log is too long to be stored again behind it (`withLongerPrompt`). Or storing it
 * would change other people's messages.
 */
export interface UnstoredPrompt {
  /** Estimated size of the request's system prompt. */
  readonly tokens: number;
  /** The texts of the stored prompt, trimmed. */
  readonly replacedTexts: readonly string[];
}

/**
 * The plan depends on older messages. The caller must read at least `count` messages, or the whole
 * log, and plan again.
 */
interface ReadMore {
  readonly kind: 'readMore';
  readonly count: number;
}

export type Plan =
  | WritePlan
  | ReadMore
  /** The request was answered already, and this message ends the answer. */
  | { readonly kind: 'replay'; readonly last: StoredMessage }
  | { readonly kind: 'fork'; readonly atSeq: number };

/** Throws ApiError: invalid_request, idempotency_conflict, forbidden. */
export function planTurn(stored: LogEnd, request: TurnRequest): Plan {
  const plan = planChanges(stored, request);
  return plan.kind === 'write' ? withinRights(plan, stored, request) : plan;
}

/** Throws ApiError forbidden if the caller may not make these changes. */
export function withinRights(plan: WritePlan, log: LogEnd, { replacer }: TurnRequest): WritePlan {
  if (replacer === null) return plan;
  return { ...plan, ...withoutRewind(plan, [...log.prompt, ...log.messages], replacer) };
}

/** As `planTurn`, but the plan may remove messages that the caller has no right to remove. */
export function planChanges(stored: LogEnd, request: TurnRequest): Plan {
  const earlier = earlierAnswer(stored.messages, request);
  if (earlier !== undefined && receiptOf(earlier)?.isComplete === true)
    return { kind: 'replay', last: earlier };
  const log = withoutBrokenAnswer(stored, earlier);
  const resolved = withReferencesResolved(log, withTranscripts(log.messages, request.messages));
  if ('kind' in resolved) return resolved;
  const { sent, isFilledIn } = resolved;
  const firstSeq = log.messages[0]?.seq ?? 0;
  if (request.afterSeq !== null && !isSearched(log) && firstSeq > request.afterSeq)
    return { kind: 'readMore', count: 4 * stored.messages.length };
  const fork = planFork(log, sent, request);
  if (fork !== null) return fork;

  const prompt = request.mode === 'new' && log.messages.length > 0 ? [] : promptOf(sent);
  const messages = sent.slice(prompt.length);
  const shared = sharedMessages(log, messages, request);
  if (shared === null) return { kind: 'readMore', count: SEARCHED_MAX };
  const comparison = { stored, prompt, messages, request, ...shared };
  const plan = withPrompt(comparison);
  if (plan.kind === 'readMore') return plan;
  const needsWindow = isFilledIn || request.messages.some(isReference);
  const wholeCount = isFilledIn ? null : plan.wholeCount;
  const isOwnHistory = shared.hasGap && !needsWindow;
  const spelt = plan.messages.map(withSpelling);
  return { ...plan, messages: spelt, wholeCount, needsWindow, isOwnHistory };
}

/** Drops an incomplete answer that ends with `earlier`, so that its retry replaces it. */
function withoutBrokenAnswer(log: LogEnd, earlier: StoredMessage | undefined): LogEnd {
  const isNewest = earlier !== undefined && earlier === log.messages.at(-1);
  const count = isNewest ? (receiptOf(earlier)?.count ?? 0) : 0;
  return count > 0 ? { ...log, messages: log.messages.slice(0, -count) } : log;
}

/**
 * Detects a side request, such as for a chat's title: a program that always sends its whole history
 * now sends a request that has no answer and does not begin with the log's messages.
 */
export function isSideRequest(log: LogEnd, request: TurnRequest): boolean {
  const { messages, isRetry } = request;
  if (messages.some((message) => history.itemsOf([message])[0]?.isAnswer)) return false;
  if (isRetry && repeatsRequestOf(log.messages.at(-1), request)) return false;
  const asked = messages.filter((message) => !isSystem(message));
  const repeat = overlapOfRepeat(log.messages, asked, request.replacer);
  if (repeat !== null && repeat.kept === repeat.known) return false;
  const sent = history.itemsOf(asked);
  return history.itemsOf(log.messages).some(({ key }, i) => key !== sent[i]?.key);
}

interface Resolved {
  readonly sent: readonly SentMessage[];
  /** The log has filled in an item other than an `item_reference`. */
  readonly isFilledIn: boolean;
}

/**
 * Replaces items that the request gives only by id with their stored content. An unknown
 * `item_reference` is an error. Any other unknown item stays as it is, since the upstream may know
 * its id.
 */
export function withReferencesResolved(
  log: LogEnd,
  sent: readonly SentMessage[],
): Resolved | ReadMore {
  const ids = sent.map(namedId);
  if (ids.every((id) => id === undefined)) return { sent, isFilledIn: false };
  const byId = new Map(log.messages.map((message) => [itemId(message), message]));
  const items = ids.map((id) => (id === undefined ? undefined : byId.get(id)));
  const isMissing = (i: number) => ids[i] !== undefined && items[i] === undefined;
  if (!isSearched(log) && ids.some((_, i) => isMissing(i)))
    return { kind: 'readMore', count: SEARCHED_MAX };
  // Before a reference that the log has, the others are history among its unread messages.
  const historyEnd = log.unreadAfter === undefined ? 0 : items.findLastIndex(Boolean);
  const isUnknown = (message: SentMessage, i: number) => isReference(message) && isMissing(i);
  const unknown = sent.findIndex((message, i) => i >= historyEnd && isUnknown(message, i));
  if (unknown !== -1) {
    const path = `input[${unknown}]`;
    throw invalid(path, `The item_reference ${path} names no item of this conversation.`);
  }
  const filled = sent.map((message, i) => {
    const item = items[i];
    const addsNothing =
      item === undefined || (!isReference(message) && namedId(item) !== undefined);
    return addsNothing ? message : copyOf(item);
  });
  const isFilledIn = sent.some((message, i) => message !== filled[i] && !isReference(message));
  return { sent: filled.filter((message, i) => !isUnknown(message, i)), isFilledIn };
}

/** Plans a fork if log and request continue differently after the previous response. */
function planFork(log: LogEnd, sent: readonly ItemMessage[], request: TurnRequest): Plan | null {
  const { afterSeq, mayFork } = request;
  if (afterSeq === null || !mayFork) return null;
  const later = log.messages.filter(({ seq }) => seq > afterSeq);
  const items = history.itemsOf(later);
  const { kept } = history.overlapFrom(items, history.itemsOf(sent), 0);
  const hasGoneOn = later.some(receiptOf) || kept < items.length;
  return hasGoneOn ? { kind: 'fork', atSeq: afterSeq } : null;
}

interface Shared {
  /** The number of the log's `messages` that stay. */
  readonly keptCount: number;
  /** The number of the request's first messages that are stored already. */
  readonly knownCount: number;
  /** The request has every message that the log keeps. */
  readonly hasAllKept: boolean;
  readonly hasGap: boolean;
  /** The number of the request's messages before its new question. */
  readonly answeredCount: number;
}

function sharedWholeLog(log: LogEnd, knownCount: number): Shared {
  const keptCount = log.messages.length;
  return { keptCount, knownCount, hasAllKept: true, hasGap: false, answeredCount: knownCount };
}

function sharedNothing(log: LogEnd): Shared {
  return { ...sharedWholeLog(log, 0), hasAllKept: false };
}

/** Compares log and request. Null if more of the log must be read first. */
function sharedMessages(
  log: LogEnd,
  messages: readonly ItemMessage[],
  request: TurnRequest,
): Shared | null {
  if (request.match !== undefined) {
    const promptLength = request.messages.length - messages.length;
    return sharedWholeLog(log, request.match.end - promptLength);
  }
  const stored = history.itemsOf(log.messages);
  const sent = history.itemsOf(messages);
  assertCallsKnown(log.messages, { stored, sent });
  const equalFrom = startOfEqualWords(log.messages, messages, request.person);
  if (equalFrom !== null && mayBeginAt(equalFrom, { log, stored }, request))
    return sharedNothing(log);
  const choice = takenChoice(log, messages, sent);
  const repeat = overlapOfRepeat(log.messages, messages, request.replacer);
  const isRepeat =
    repeat !== null && mayBeginAt(repeat.kept - repeat.known, { log, stored }, request);
  const overlap = isRepeat ? repeat : overlapOf(log, { stored, sent, choice }, request);
  if (overlap === null) return null;
  const { kept, known, hasGap = false } = overlap;
  const keptCount = (stored[kept - 1]?.owner ?? -1) + 1;
  const knownCount = (sent[known - 1]?.owner ?? -1) + 1;
  const hasAllKept = log.isWhole && kept === known;
  const answeredCount = Math.max(knownCount, choice + 1);
  const shared = { keptCount, knownCount, hasAllKept, hasGap, answeredCount };
  if (kept < stored.length || overlap.dropsRest === true) return shared;
  // The log may end with reasoning or calls of provider-hosted tools, which the comparison by items
  // skips. Keep those messages, and do not store them again if the request repeats them.
  const next = messages.slice(knownCount, sent[known]?.owner);
  const repeated = repeatedCount(log.messages.slice(keptCount), next);
  return { ...shared, keptCount: log.messages.length, knownCount: knownCount + repeated };
}

/**
 * If the log's last answer had several choices and the request continues with a different one than
 * was stored, returns the index of that choice in `messages`. Otherwise -1.
 */
function takenChoice(log: LogEnd, messages: readonly ItemMessage[], sent: Items['sent']): number {
  const end = (sent.findLast(({ isAnswer }) => isAnswer)?.owner ?? -1) + 1;
  const choice = otherChoice(log.messages.at(-1), answerBefore(messages, end));
  return choice === undefined ? -1 : messages.indexOf(choice);
}

/** Counts the first messages of `sent` that are among `stored`. */
function repeatedCount(stored: readonly ItemMessage[], sent: readonly ItemMessage[]): number {
  const nameOf = (message: ItemMessage) => itemId(message) ?? valueKey(message.parts);
  const names = new Set(stored.map(nameOf));
  const firstNew = sent.findIndex((message) => !names.has(nameOf(message)));
  return firstNew === -1 ? sent.length : firstNew;
}

type Items = Record<'stored' | 'sent', readonly history.Item[]>;

/** Whether the request's first item may be the log's item `index`. */
function mayBeginAt(
  index: number,
  { log, stored }: Pick<Items, 'stored'> & { readonly log: LogEnd },
  { mode, afterSeq }: TurnRequest,
): boolean {
  if (afterSeq !== null) return index === itemAfter(log, stored, afterSeq);
  return mode !== 'whole' || (log.isWhole && index === 0);
}

function itemAfter(log: LogEnd, stored: Items['stored'], seq: number): number {
  return stored.findLastIndex(({ owner }) => (log.messages[owner]?.seq ?? 0) <= seq) + 1;
}

type Compared = Items & { readonly choice: number };

function overlapOf(log: LogEnd, items: Compared, { mode, afterSeq }: TurnRequest) {
  const { stored, sent, choice } = items;
  if (afterSeq !== null) return history.overlapFrom(stored, sent, itemAfter(log, stored, afterSeq));
  const hasAnswer = sent.some(({ isAnswer }) => isAnswer);
  if (mode === 'new' || (mode === 'any' && !hasAnswer)) return history.overlapOfNew(stored, sent);
  let overlap = overlapOfHistory(log, items, mode);
  if (overlap === null) return null;
  if (log.unreadAfter !== undefined) {
    const unreadAt = itemAfter(log, stored, log.unreadAfter);
    overlap = history.sparingUnread(stored, sent, { ...overlap, unreadAt });
  }
  const isNew = mode === 'any' && choice === -1 && isChanceMatch(log.messages, items, overlap);
  return isNew ? history.overlapOfNew(stored, sent) : overlap;
}

/** Null if more of the log must be read first. */
function overlapOfHistory(
  log: LogEnd,
  { stored, sent, choice }: Compared,
  mode: Turn['mode'],
): history.Overlap | null {
  // The previous request had the whole history. If this request is no longer than that one, the
  // program has gone back in its history, as for an edit or a regeneration.
  const sentBefore = receiptOf(log.messages.findLast(receiptOf))?.history ?? 0;
  const isBack = (sent.at(-1)?.owner ?? 0) + 1 <= sentBefore;
  const tail = mode === 'whole' ? null : overlapOfTail({ stored, sent }, choice);
  if (tail !== null && !isBack) return tail;
  if (!isSearched(log)) return null;
  if (mode === 'any' && history.hasOnlyNew(stored, sent)) return { kept: stored.length, known: 0 };
  if (mode === 'whole' || (isBack && history.opensLog(stored, sent)))
    return history.overlapFrom(stored, sent, 0);
  return tail ?? history.overlapOfChanged(stored, sent);
}

/**
 * Like `history.overlapOfTail`, but also matches if the request's newest answer is a different
 * choice of the log's last answer. `choice` is its index in the request, or -1.
 */
function overlapOfTail({ stored, sent }: Items, choice: number): history.Overlap | null {
  if (choice === -1) return history.overlapOfTail(stored, sent);
  const count = sent.findLastIndex(({ isAnswer, owner }) => !isAnswer && owner < choice) + 1;
  return history.overlapBeforeAnswer(stored, sent, count) ?? history.overlapOfTail(stored, sent);
}

/** Whether the log has been read whole, or as far as a call may read it. */
export function isSearched({ isWhole, unreadAfter }: LogEnd): boolean {
  return isWhole || unreadAfter !== undefined;
}

interface Comparison extends Shared {
  readonly stored: LogEnd;
  readonly request: TurnRequest;
  /** The request's system prompt, and its other messages. */
  readonly prompt: readonly ItemMessage[];
  readonly messages: readonly ItemMessage[];
}

function withPrompt(comparison: Comparison): WritePlan | ReadMore {
  const { stored, prompt, request } = comparison;
  const { keptPrompt } = request;
  if (prompt.length > stored.prompt.length)
    return keptPrompt ? withUnstoredPrompt(comparison) : withLongerPrompt(comparison);
  const plan = withSamePlaces(comparison);
  return plan.edits.some(({ seq }) => keptPrompt?.has(seq)) ? withUnstoredPrompt(comparison) : plan;
}

/**
 * Plans a turn whose system prompt has no more messages than the stored prompt, so that it can be
 * edited in place. If the request has no system prompt, the stored prompt stays.
 */
function withSamePlaces(comparison: Comparison): WritePlan {
  const { stored, request, prompt, messages, keptCount, knownCount, hasAllKept } = comparison;
  const added = messages.slice(knownCount);
  const removed = stored.messages.slice(keptCount);
  const hasPrompt = prompt.length > 0 || stored.prompt.length === 0;
  return {
    kind: 'write',
    edits: prompt.length === 0 ? [] : promptEdits(stored.prompt, prompt),
    rewindTo: removed.length === 0 ? null : lastKeptSeq(stored, keptCount),
    messages: added,
    copies: copiesAmong(possibleOriginals(removed, request), added),
    questionCount: Math.min(added.length, messages.length - comparison.answeredCount),
    wholeCount: hasAllKept && hasPrompt ? messages.length : null,
    logLength: hasAllKept ? (request.match?.logLength ?? keptCount) + added.length : undefined,
  };
}

function lastKeptSeq({ prompt, messages, isWhole }: LogEnd, keptCount: number): number {
  if (keptCount === 0 && !isWhole) return (messages[0]?.seq ?? 1) - 1;
  return (messages[keptCount - 1] ?? prompt.at(-1))?.seq ?? 0;
}

export function promptEdits(
  stored: readonly StoredMessage[],
  sent: readonly ItemMessage[],
): WritePlan['edits'] {
  return stored.flatMap(({ seq, role, parts }, i) => {
    const message = sent[i] ?? null;
    const isSame =
      message?.role === role &&
      (isDeepStrictEqual(message.parts, parts) || valueKey(message.parts) === valueKey(parts));
    return isSame ? [] : [{ seq, message: message && withSpelling(message) }];
  });
}

/**
 * Plans a turn whose system prompt has more messages than the stored prompt. A log grows only at
 * its end, so it is rewound, and all other messages are stored again after the new prompt. They
 * must fit into one command: a failure between two commands would lose the rest.
 */
function withLongerPrompt(comparison: Comparison): WritePlan | ReadMore {
  const { stored, request, prompt, messages, keptCount, knownCount, hasAllKept } = comparison;
  const leastLength = request.match?.logLength ?? stored.messages.length;
  if (!isSearched(stored) && leastLength <= MESSAGES_MAX)
    return { kind: 'readMore', count: MESSAGES_MAX + 1 };
  if (!stored.isWhole || prompt.length + keptCount > MESSAGES_MAX)
    return withUnstoredPrompt(comparison);

  const added = messages.slice(knownCount);
  const moved = [...prompt, ...stored.messages.slice(0, keptCount).map(copyOf)];
  const removed = [...stored.prompt, ...stored.messages];
  const copies = copiesAmong(possibleOriginals(removed, request), [...moved, ...added]);
  return {
    kind: 'write',
    edits: [],
    rewindTo: removed.length === 0 ? null : 0,
    messages: [...withTimesOf(moved, removed), ...added],
    copies,
    questionCount: removed.length === 0 ? moved.length + added.length : added.length,
    wholeCount: hasAllKept ? messages.length : null,
    logLength: hasAllKept ? keptCount + added.length : undefined,
  };
}

/**
 * Plans the turn as if the request had no system prompt: the model gets the prompt, but the log
 * does not. Throws ApiError forbidden.
 */
function withUnstoredPrompt(comparison: Comparison): WritePlan {
  const { stored, request, prompt, messages, hasAllKept } = comparison;
  // A caller who may not edit the stored prompt must not hide it from the model either.
  if (request.replacer !== null && stored.prompt.length > 0)
    throw new ApiError('forbidden', 'Replacing the system prompt needs the right "write".');
  const bytes = Buffer.byteLength(JSON.stringify(prompt.map(({ parts }) => parts)));
  const storedParts = stored.prompt.flatMap(({ parts }) => parts);
  return {
    ...withSamePlaces({ ...comparison, prompt: [] }),
    wholeCount: hasAllKept ? messages.length : null,
    unstoredPrompt: {
      tokens: Math.ceil(bytes / CHARS_PER_TOKEN),
      replacedTexts: storedParts.flatMap(({ text }) =>
        typeof text === 'string' ? text.trim() : [],
      ),
    },
  };
}

export function isSystem({ role }: ItemMessage): boolean {
  return speakerNamed(role) === 'system';
}

export function promptOf<T extends ItemMessage>(messages: readonly T[]): T[] {
  const end = messages.findIndex((message) => !isSystem(message) || isDirective(message));
  return messages.slice(0, Math.min(PROMPT_MAX, end === -1 ? messages.length : end));
}

export function isReference({ parts }: ItemMessage): boolean {
  return parts[0]?.['type'] === 'item_reference';
}
