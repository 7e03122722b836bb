/**
 * Plans a turn in a conversation that may have messages of several people. A call changes only its
 * caller's exchanges. If the request lacks other messages, it is compared with those exchanges
 * alone (own-exchanges.ts), and the model gets the room's window. Here Bob edits his question:
 *
 *   log       1 Bob "Hi"  2 "Hello"  3 Bob "Book it"  4 "Booked"  5 Ada "Thanks"  6 "Welcome"
 *   request         "Hi"    "Hello"        "Cancel it"
 *   plan      remove 3 and 4, and append "Cancel it"
 *
 * The state machine refuses any other removal (contexts/commands/people/others-messages.ts).
 */
import { brokenCount, responds } from '../../messages/turns.ts';
import type { ContextInfo, StoredMessage } from '../../service/index.ts';
import { copiesAmong, copyOf } from './copies.ts';
import { displacedBy } from './displaced.ts';
import {
  isReference,
  isSearched,
  isSideRequest,
  planChanges,
  planTurn,
  promptOf,
  SEARCHED_MAX,
  withinRights,
  withReferencesResolved,
  type LogEnd,
  type Plan,
  type TurnRequest,
  type WritePlan,
} from './log-changes.ts';
import { itemsOf } from './history.ts';
import { isQuestion, kindOfMessage } from './message-kinds.ts';
import { currentMessages } from './outdated-history.ts';
import { ownExchanges, ownRequest, type Caller, type OwnRequest } from './own-exchanges.ts';
import { withTranscripts } from './spoken-answers.ts';

/**
 * The longest exchange, in messages, that is moved to the room's end. Without a limit, a long tool
 * loop would be copied at each of its steps.
 */
const MOVED_MAX = 32;

export interface RoomRequest extends TurnRequest {
  readonly people: ContextInfo['people'] | undefined;
  /** Outdated messages were taken out, so the model must not get the request as it was sent. */
  readonly isCorrected?: boolean;
}

interface Room {
  readonly log: LogEnd;
  readonly request: RoomRequest;
  readonly caller: Caller;
  /** The caller's exchanges. */
  readonly own: readonly StoredMessage[];
}

/** Plans a turn as `planTurn` does, but also handles conversations with several people. */
export function planCallersTurn(log: LogEnd, request: RoomRequest): Plan {
  if (!wasShared(request)) return planCurrentTurn(log, request);
  const plan = planSharedTurn(log, request);
  if (plan.kind !== 'write') return plan;
  return { ...plan, displaced: displacedBy(plan, log.messages, request.digest) };
}

function planSharedTurn(log: LogEnd, request: RoomRequest): Plan {
  const mayHaveHistory = request.afterSeq === null && request.mode !== 'new';
  const current = mayHaveHistory ? currentMessages(log, request, callerOf(request)) : null;
  if (current === null) return planCurrentTurn(log, request);
  if (current === 'readMore') return { kind: 'readMore', count: SEARCHED_MAX };
  const { messages, outdated } = current;
  // Without a history, a request that counts as whole would replace all its caller's exchanges.
  const mode = itemsOf(messages).some(({ isAnswer }) => isAnswer) ? request.mode : 'any';
  const plan = planCurrentTurn(log, { ...request, messages, mode, isCorrected: true });
  if (plan.kind !== 'write') return plan;
  return {
    ...plan,
    needsWindow: true,
    isOwnHistory: false,
    wholeCount: null,
    logLength: undefined,
    outdated,
  };
}

/** Whether somebody besides the caller has written, even if those messages are gone. */
export function wasShared({ people, person }: RoomRequest): boolean {
  const { hasAuthors = false, asker = '' } = people ?? {};
  return hasAuthors && (asker === '' || ![asker, ''].includes(person));
}

function planCurrentTurn(log: LogEnd, request: RoomRequest): Plan {
  const room = roomOf(log, request);
  if (room === null) return planTurn(log, request);
  const whole = planChanges(log, room.request);
  if (whole.kind === 'replay' || whole.kind === 'fork') return whole;
  const mayBeOwner = request.person === '' && request.people?.hasAuthors === false;
  if (mayBeOwner && (whole.kind === 'readMore' || continuesOwner(log, whole)))
    return planTurn(log, request);
  const fits = whole.kind === 'write' && fitsRoom(room, whole);
  const plan = fits ? withinRights(whole, log, request) : planOwnPart(room);
  return mayStorePrompt(room, plan, whole) ? planTurn(log, request) : plan;
}

/**
 * Whether a longer system prompt can be stored as in any chat, with all messages copied behind it.
 * That plan compares the request with the whole log, so it must come to the same changes.
 */
function mayStorePrompt({ request }: Room, plan: Plan, whole: Plan): boolean {
  if (plan.kind !== 'write' || whole.kind !== 'write' || !plan.unstoredPrompt) return false;
  if (request.replacer !== null || request.keptPrompt?.size !== 0) return false;
  const isSame = plan.rewindTo === whole.rewindTo && plan.messages.length === whole.messages.length;
  return isSame && plan.edits.length === 0 && whole.isOwnHistory !== true;
}

/** As `isSideRequest`, but also for rooms, where a member's first question is no side request. */
export function isCallersSideRequest(log: LogEnd, request: RoomRequest): boolean {
  if (!isSideRequest(log, request)) return false;
  const room = request.person === '' ? null : roomOf(log, request);
  return room === null || isSideRequest({ ...log, messages: room.own }, request);
}

function callerOf({ person, people }: RoomRequest): Caller {
  const authorOf = ({ author = '', inserted_at }: StoredMessage): string =>
    people?.merges.find(({ from, atMs }) => from === author && Date.parse(inserted_at) <= atMs)
      ?.to ?? author;
  return { person, authorOf };
}

/**
 * The log seen as a room, with the caller's exchanges. Null if all messages that were read may be
 * the caller's, so that it is an ordinary chat.
 */
function roomOf(log: LogEnd, request: RoomRequest): Room | null {
  const { person, people: { hasAuthors = false } = {} } = request;
  const caller = callerOf(request);
  const isAnothers = (message: StoredMessage) =>
    message.author !== person && ![person, ''].includes(caller.authorOf(message));
  const hasPosts = hasAuthors && person !== '' && log.messages.some(({ author }) => !author);
  if (!hasPosts && !log.messages.some(isAnothers) && !log.prompt.some(isAnothers)) return null;
  const own = ownExchanges(log.messages, request.messages, caller);
  const keptPrompt = new Set(log.prompt.filter(isAnothers).map(({ seq }) => seq));
  return { log, request: { ...request, keptPrompt }, caller, own };
}

/**
 * Whether a call that names no user may be planned as the chat owner's. A backend may name the only
 * user in its appends, but not in its model calls. Such a call may remove her messages if every
 * question has an author, and the first question stays.
 */
function continuesOwner(log: LogEnd, plan: WritePlan): boolean {
  const removed = removedBy(plan, log.messages);
  if (removed.every(({ author }) => author === undefined)) return true;
  const questions = log.messages.filter(isQuestion);
  const keepsFirst = !removed.some((message) => message === questions[0]);
  return keepsFirst && questions.every(({ author }) => author !== undefined);
}

/** Whether the request continues the whole room, and removes only what its caller may remove. */
function fitsRoom({ log, request, own }: Room, plan: WritePlan): boolean {
  const newCount = request.messages.length - promptOf(request.messages).length;
  if (plan.isOwnHistory === true || plan.messages.length >= newCount) return false;
  const removed = removedBy(plan, log.messages);
  // A call without a name may be the retry of anybody's call that broke off.
  const broken = request.person === '' ? brokenCount(removed.at(-1)?.metadata) : 0;
  if (removed.length <= broken && removed.every(isResponse)) return true;
  return new Set(removed).isSubsetOf(new Set(own));
}

function planOwnPart(room: Room): Plan {
  const { log, request, caller, own } = room;
  const readMore = { kind: 'readMore', count: 4 * log.messages.length } as const;
  const resolved = withReferencesResolved(log, withTranscripts(log.messages, request.messages));
  if ('kind' in resolved) return resolved;
  const { afterSeq } = request;
  const prompt = promptOf(resolved.sent);
  const sent = resolved.sent.slice(prompt.length);
  const part = ownRequest(sent, { log: log.messages, own, caller, afterSeq });
  if (part.hasUnknown && !isSearched(log)) return readMore;
  const ownLog = { ...log, messages: own, isWhole: isSearched(log) };
  const plan = planChanges(ownLog, {
    ...request,
    messages: [...prompt, ...(part.asked ? [] : part.messages)],
    ...(part.asked && { mode: 'any', afterSeq: null }),
    mayFork: false,
    match: undefined,
    arrivalSeq: ownArrivalSeq(room),
  });
  if (plan.kind !== 'write') return plan.kind === 'readMore' ? readMore : plan;
  const needsWindow = resolved.isFilledIn || request.messages.some(isReference);
  const partial = { ...plan, needsWindow, wholeCount: null, logLength: undefined };
  const placed = atRoomsEnd(room, withRemovals(room, withinRights(partial, ownLog, request)), part);
  return { ...placed, isOwnHistory: placed.isOwnHistory === true && !needsWindow };
}

/**
 * The seq at which the caller's own exchanges ended when the request arrived, so that a retry finds
 * its answer even if other people have written since. If one of the later messages was removed,
 * this is the room's `arrivalSeq`: the removed one may be the question that the request repeats
 * (retries.ts).
 */
function ownArrivalSeq({ log, request: { arrivalSeq }, own }: Room): number {
  const ownSeq = own.at(-1)?.seq ?? arrivalSeq;
  const later = log.messages.filter(({ seq }) => seq > ownSeq && seq <= arrivalSeq);
  return later.length === arrivalSeq - ownSeq ? ownSeq : arrivalSeq;
}

/** Replaces a rewind of the caller's exchanges by single removals, if other messages follow. */
function withRemovals({ log, own }: Room, plan: WritePlan): WritePlan {
  const removed = removedBy(plan, own);
  if (removed.length === removedBy(plan, log.messages).length) return plan;
  return { ...plan, rewindTo: null, edits: [...plan.edits, ...removalsOf(removed)] };
}

/**
 * Handles a request that continues at a stored message, as a regeneration or a tool's result does.
 * If the model has answered somebody since, the window would not end with that message. So the
 * caller's exchange moves to the room's end. If it cannot, the model gets the request's history.
 */
function atRoomsEnd(room: Room, plan: WritePlan, part: OwnRequest<unknown>): WritePlan {
  const { log, request, own } = room;
  const [first] = plan.messages;
  if (first !== undefined && !['step', 'remark'].includes(kindOfMessage(first))) return plan;
  const removed = new Set(plan.edits.map(({ seq }) => seq));
  const stays = ({ seq }: StoredMessage) => !removed.has(seq) && seq <= (plan.rewindTo ?? seq);
  const exchange = part.asked ? [part.asked] : lastExchangeOf(own.filter(stays));
  const last = exchange.at(-1);
  if (last === undefined) return plan;
  const inPlace = { ...plan, askedSeq: last.seq };
  const later = log.messages.filter((message) => message.seq > last.seq && stays(message));
  if (!later.some(isResponse)) return inPlace;
  const mayMove = part.asked === undefined || room.caller.authorOf(last) === request.person;
  if (mayMove && request.replacer === null && exchange.length <= MOVED_MAX)
    return withMoved(plan, exchange);
  const isSendable = request.afterSeq === null && request.isCorrected !== true;
  if (part.hasHistory && isSendable) return { ...inPlace, isOwnHistory: true };
  // The request has no history that the model could get instead, so append the question again.
  return first === undefined ? { ...withMoved(plan, exchange), edits: plan.edits } : inPlace;
}

function lastExchangeOf(own: readonly StoredMessage[]): StoredMessage[] {
  return own.slice(Math.max(0, own.findLastIndex(isQuestion)));
}

/**
 * Extends the plan to move `moved` to the log's end. They count as copies and not as the call's
 * question, so they stay if the call fails.
 */
function withMoved(plan: WritePlan, moved: readonly StoredMessage[]): WritePlan {
  const copies = moved.map(copyOf);
  const shifted = plan.copies.map(({ index, seq }) => ({ index: index + moved.length, seq }));
  return {
    ...plan,
    edits: [...plan.edits, ...removalsOf(moved)],
    messages: [...copies, ...plan.messages],
    copies: [...copiesAmong([], copies), ...shifted],
  };
}

function removedBy({ rewindTo }: WritePlan, messages: readonly StoredMessage[]): StoredMessage[] {
  return rewindTo === null ? [] : messages.filter(({ seq }) => seq > rewindTo);
}

function removalsOf(messages: readonly StoredMessage[]): WritePlan['edits'] {
  return messages.toReversed().map(({ seq }) => ({ seq, message: null }));
}

function isResponse(message: StoredMessage): boolean {
  return responds(kindOfMessage(message));
}
