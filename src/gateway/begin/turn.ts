/** Stores a turn's planned changes, provided that the context is still at the version read. */
import { randomBytes } from 'node:crypto';
import { ApiError, isErasure } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { CHECKSUM_KEY_BYTES } from '../../messages/keyed-sums.ts';
import { asks, mayRetry } from '../../messages/turns.ts';
import { plainId } from '../../contexts/index.ts';
import type { PutSettings } from '../../ingest/index.ts';
import { OpenCall, type CallMeter } from '../../models/index.ts';
import { TURN_PREFIX } from '../../service/index.ts';
import type { Beginning, BeginOutcome, Begun, CallKey, Ending } from '../../service/index.ts';
import type { Turn } from '../call.ts';
import { mayRepeatErased } from './erased-history.ts';
import { checksumsOf, type Recording } from '../end/sent-checksums.ts';
import type { Receipt } from '../end/receipt.ts';
import { attemptOf, type PlannedTurn, type Replay } from '../find/finding.ts';
import { addsLabels, followsRewind } from '../find/plain-turn.ts';
import { assertWaiting, type RunningCall } from '../parts.ts';
import { refusedBytes, type TrialFit } from '../plan/budgets.ts';
import { possibleOriginals, withReturning } from '../plan/copies.ts';
import { promptOf, type WritePlan } from '../plan/log-changes.ts';
import { kindOfMessage } from '../plan/message-kinds.ts';
import { admittedPayer, turnTokensOf } from '../plan/payer.ts';
import { replacerOf, type Replacer } from '../plan/replaceable.ts';
import { identityOf, keyedAnswer } from '../plan/retries.ts';
import { settingsFor } from '../plan/settings.ts';
import { isAnswer } from '../../messages/tool-parts.ts';
import { pausedTurnOf, type PausedTurn } from '../prompts/paused-turns.ts';
import {
  hasSummaryPolicy,
  summaryUseOf,
  withReason,
  type SummaryUse,
} from '../prompts/when-to-use-summary.ts';

/** Most edits and removals of one command. Each may recount the window. */
const EDITS_MAX = 64;

/** The history of a request whose program keeps it, and sends it with each call. */
export type OwnHistory = NonNullable<PlannedTurn['own']> &
  Pick<Receipt, 'tooLongAt' | 'held'> & {
    readonly count: number;
    /** All summaries of the conversation are of this history, so none needs a check. */
    readonly isLogged: boolean;
  };

/**
 * A turn whose question is stored and whose answer is pending. To save memory while the model answers,
 * it holds no messages, unless a summary is to be made of them, or it has displaced them in a room.
 */
export interface OpenTurn
  extends
    Pick<Begun, 'version' | 'countedTokens' | 'usedTokens'>,
    Pick<PlannedTurn, 'kind' | 'conversation' | 'fingerprintsOf' | 'logDigestOf'>,
    Pick<SummaryUse, 'loggedOf'> {
  readonly open: OpenCall;
  /** True if this call created the context. */
  readonly isCreated: boolean;
  /** Fields of the response that the gateway sets in place of the upstream's. */
  readonly members: JsonObject;
  readonly question: Ending['takeBack'];
  /** The turn has stored no message, or only the model's. */
  readonly addsOnlyAnswers: boolean;
  /** About the number of messages that the log has got since the previous request. */
  readonly newMessages: number;
  /** True if the request may have an erased message, and must not be recorded. Never rejects. */
  readonly mayRepeatErased: Promise<boolean>;
  readonly outdated?: WritePlan['outdated'];
  readonly budget: number;
  readonly trial?: TrialFit | undefined;
  /** Whether the window has all messages, and fits that budget. */
  readonly isWindowWhole: boolean;
  /** The request has all messages of the conversation. */
  readonly hasHistory: boolean;
  readonly hasSummaryPolicy: boolean;
  /** The request can be forwarded unchanged, provided that `isWindowWhole` is true too. */
  readonly isRequestWhole: boolean;
  readonly unstoredPrompt: WritePlan['unstoredPrompt'];
  readonly receipt: Pick<
    Receipt,
    | 'request'
    | 'key'
    | 'callerMark'
    | 'isRetry'
    | 'history'
    | 'withholds'
    | 'changes'
    | 'unsummarised'
  >;
  /** The length of the request's list of messages. */
  readonly requestCount: number;
  /** The paused turn that the request resumes (prompts/paused-turns.ts). */
  readonly paused?: PausedTurn | undefined;
  readonly key: CallKey | null;
  readonly replacer: Replacer;
  /** Fields from the receipt of the previous answer. */
  readonly previous?: Pick<Receipt, 'request' | 'freshCount' | 'omitted'> | undefined;
  readonly recording: Recording;
  /** Asks for a summary of the request, if the answer has made one due. */
  readonly offerSummary?: (() => void) | undefined;
  /** The program's own history. Absent if the store keeps the history. */
  readonly own?: OwnHistory | undefined;
}

/** Stores the question. Null if the context has changed, and nothing is stored. Throws ApiError. */
export async function beginTurn(
  running: RunningCall,
  planned: PlannedTurn,
  meter: CallMeter,
): Promise<OpenTurn | Replay | null> {
  const { parts, call, abort } = running;
  const { client, protocol, body, rights } = call;
  const { conversation, info, metadata, ifRevision } = planned;
  const { context } = conversation;
  const prepared = await prepare(running, planned);
  if (prepared === null) return null;
  const { settings, summaryUse, plan, payer } = prepared;
  meter.notePayer(call.tenant, payer);
  const people = { from: call.from, author: earlierAsker(planned) };
  const open = await OpenCall.prepare(parts, { context, client, meter, abort, ...people });
  const { version: ifVersion, last_seq: lastSeq } = info ?? { version: 0, last_seq: 0 };
  const recording = await recordingOf(planned);
  const { key, person, callerMark } = identityOf(call);
  const turn = {
    ifVersion,
    ifRevision,
    arrivalVersion: planned.arrivalVersion ?? ifVersion,
    replaces: planned.replaces?.draft ?? null,
    key: callKeyOf(key, body.digest),
    settings: info && withMetadata(settings.change, metadata),
    settingsRevision: settings.revision,
    edits: plan.edits.slice(0, EDITS_MAX),
    // A backend's system prompt is not the words of the user whom it names.
    namelessPrompt: call.from.isPerson ? undefined : { length: newPromptLength(planned) },
    rewindTo: plan.rewindTo,
    keepsBranch: call.destination.kind === 'sought',
    checksumKey: recording.newKey,
    ...batchOf(plan, 0),
  };
  const create = settings.create && withMetadata(settings.create, metadata);
  const caller = { ...attemptOf(call, recording.keys[0]), rights, model: settings.model };
  const hasOwnId = call.ownIds.includes(context);

  // Check that the client is still connected, after the log was read. The command then requires
  // that the log is unchanged. Together these keep a request that was stuck in a frozen node from
  // undoing what its client has done since it gave up.
  await assertWaiting(call, abort.signal);
  const propose = () => open.begin({ ...caller, create, hasOwnId, turn });
  const outcome = await (create === null ? propose() : call.creating(context, propose));
  if (outcome.kind === 'overtaken') return null;
  if (outcome.kind === 'answered') return replayOf(call, planned, outcome);
  const firstSeq = lastSeq + 1;
  const begun = await storeRest(open, outcome, { plan, caller, firstSeq });
  conversation.reached(begun.version);
  meter.notePrompt(turnTokensOf(call, begun, meter));
  const offerSummary = offering(running, summaryUse, { context, begun, model: settings.model });

  const hasHistory = !plan.needsWindow && plan.wholeCount !== null;
  const isRequestWhole = settings.isTransparent && hasHistory;
  return {
    kind: 'turn',
    open,
    isCreated: create !== null,
    conversation,
    version: begun.version,
    countedTokens: begun.countedTokens,
    usedTokens: begun.usedTokens,
    members: protocol.ownOf(body.fields, { context: plainId(context), seq: firstSeq }),
    question: questionOf(plan, { firstSeq, lastSeq: begun.lastSeq }),
    addsOnlyAnswers: plan.messages.every(isAnswer),
    newMessages: newMessagesOf(planned),
    mayRepeatErased: mayRepeatErased(running, planned),
    outdated: plan.outdated,
    budget: settings.budget,
    trial: settings.trial,
    isWindowWhole: begun.isWindowWhole && begun.usedTokens <= settings.budget,
    hasHistory,
    hasSummaryPolicy: hasSummaryPolicy(planned, settings),
    isRequestWhole,
    unstoredPrompt: plan.unstoredPrompt,
    receipt: {
      request: body.digest,
      key,
      callerMark: mayRetry(person, people.author) ? undefined : callerMark,
      isRetry: (call.isRetry && turn.key === null) || undefined,
      history: plan.wholeCount ?? undefined,
      withholds: planned.withholds,
      ...summaryUse.receipt,
    },
    requestCount: body.messages.length,
    paused: pausedTurnOf({ parts, call }, planned),
    key: turn.key,
    replacer: replacerOf(call),
    previous: planned.previous && carriedOver(planned.previous),
    recording,
    own: ownHistoryOf(call, planned, { isRequestWhole, recording, differs: summaryUse.differs }),
    loggedOf: summaryUse.loggedOf,
    offerSummary,
    fingerprintsOf: planned.fingerprintsOf,
    logDigestOf: planned.logDigestOf,
  };
}

/** Completes the plan. Null if it rests on a stale read, and needs a linearizable one. */
async function prepare({ parts, call }: RunningCall, planned: PlannedTurn) {
  const mayBeStale = planned.ifRevision !== undefined;
  try {
    const settings = await settingsFor(call, planned.info, parts.upstream.sizes);
    if (mayBeStale && addsLabels(settings)) return null;
    const summaryUse = await summaryUseOf(call, planned, settings);
    const messages = withReason(planned.plan, summaryUse);
    const displaced = planned.plan.displaced ?? [];
    const plan = { ...planned.plan, messages, displaced, copies: await copiesOf(call, planned) };
    return { settings, summaryUse, plan, payer: await admittedPayer(call, planned.info) };
  } catch (error) {
    // A client error may result from the stale read, so plan again from a linearizable read. This
    // includes a daily limit: the context may no longer belong to that application.
    if (mayBeStale && error instanceof ApiError && error.status < 500) return null;
    throw error;
  }
}

/**
 * Hands the request to the job that writes summaries, or withdraws the conversation's last one.
 * Returns the function that hands it over again.
 */
function offering(
  { parts, call }: RunningCall,
  { offer }: SummaryUse,
  { context, begun, model }: { context: string; begun: Begun; model: string },
) {
  if (offer === undefined) return void parts.summaries?.offer(context, null);
  const upstream = call.endpoint ? (call.appName ?? '') : '';
  const { version, lastSeq } = begun;
  const request = { ...offer, version, lastSeq, bytes: call.body.messageBytes, model, upstream };
  const handOver = () => parts.summaries?.offer(context, request);
  handOver();
  return handOver;
}

/**
 * The author of the stored question that a turn without new messages answers again, as in a
 * regeneration. Undefined if the turn adds messages.
 */
function earlierAsker({ plan, log }: PlannedTurn): string | undefined {
  if (plan.messages.length > 0) return undefined;
  const kept = log.messages.filter(({ seq }) => seq <= (plan.askedSeq ?? plan.rewindTo ?? seq));
  return kept.findLast((message) => asks(kindOfMessage(message), message.author ?? ''))?.author;
}

function newMessagesOf({ plan, previous }: PlannedTurn): number {
  return plan.messages.length + (previous?.count ?? 0);
}

/** The number of the plan's messages that become the conversation's system prompt. */
function newPromptLength({ plan, log }: PlannedTurn): number {
  const opensLog = plan.rewindTo === 0 || log.prompt.length + log.messages.length === 0;
  return opensLog ? promptOf(plan.messages).length : 0;
}

function carriedOver({ request, freshCount, omitted }: Receipt): OpenTurn['previous'] {
  return { request, freshCount, omitted };
}

async function recordingOf({ conversation, info, own, previous }: PlannedTurn) {
  const infos = [info];
  if (own && own.conversation !== conversation) infos.push(await own.conversation.info());
  const randomKey = () => randomBytes(CHECKSUM_KEY_BYTES).toString('hex');
  const keys = infos.map((each) => each?.checksum_key ?? randomKey());
  return { keys, newKey: info?.checksum_key ? undefined : keys[0], before: previous?.held };
}

/**
 * Describes the request's own history if the model gets that instead of the stored window. That is
 * so if the plan says so, or if the request has the whole history and asks the provider to shorten
 * it. Otherwise undefined.
 */
function ownHistoryOf(
  call: Turn,
  planned: PlannedTurn,
  {
    isRequestWhole,
    recording,
    differs,
  }: Pick<OpenTurn, 'isRequestWhole' | 'recording'> & Pick<SummaryUse, 'differs'>,
) {
  const { conversation, messages, previous, own, plan } = planned;
  const isLeftToProvider = isRequestWhole && call.protocol.isEditedByProvider(call.body.fields);
  if (own === undefined && !isLeftToProvider && !differs) return undefined;
  const isExact = own?.isExact ?? plan.unstoredPrompt === undefined;
  const held: Receipt['held'] = isExact ? 'all' : checksumsOf(messages, recording);
  const tooLongAt = refusedBytes(call, previous);
  const history = { count: messages.length, isLogged: isExact && !differs };
  return { isExact, conversation, ...own, ...history, held, tooLongAt };
}

/**
 * The plan's pairs of copy and original (plan/copies.ts). After a rewind, by this turn or for a
 * refused question, the request may repeat messages that were removed earlier. These are paired
 * too, so that erasing one erases both.
 */
async function copiesOf({ from }: Turn, planned: PlannedTurn) {
  const { plan, log, info, conversation, messages } = planned;
  if (!followsRewind(planned) || plan.messages.length === 0) return plan.copies;
  const current = [...log.prompt, ...log.messages];
  const newestFirst = (await conversation.log.removed(info?.last_seq ?? 0)).toReversed();
  const removed = possibleOriginals(newestFirst, { messages, person: from.person });
  const copies = withReturning(plan.copies, plan.messages, { removed, current });
  // The new question is the caller's, even if somebody else's removed message had the same words.
  const others = removed.filter(({ author }) => !mayRetry(from.person, author));
  const isAnothers = (seq: number) => others.some((message) => message.seq === seq);
  return copies.filter(({ index, seq }) => index < plan.messages.length - 1 || !isAnothers(seq));
}

interface Rest {
  readonly plan: WritePlan;
  readonly caller: Pick<Beginning, 'request' | 'caller' | 'rights' | 'model'>;
  readonly firstSeq: number;
}

/** Stores the messages and edits that exceed one command, while the call is open. */
async function storeRest(open: OpenCall, first: Begun, { plan, caller, firstSeq }: Rest) {
  const unchanged = { replaces: null, key: null, settings: null, edits: [], rewindTo: null };
  let begun = first;
  try {
    for (const batch of laterBatches(plan)) {
      const versions = { ifVersion: begun.version, arrivalVersion: first.version };
      const turn = { ...unchanged, ...versions, ...batch };
      const outcome = await open.begin({ ...caller, create: null, turn });
      if (outcome.kind !== 'begun') {
        throw new ApiError(
          'conflict',
          'The conversation changed while this request was stored. Retry.',
        );
      }
      begun = outcome;
    }
    return begun;
  } catch (error) {
    await open.cancel(questionOf(plan, { firstSeq, lastSeq: begun.lastSeq }));
    if (!isErasure(error)) throw error;
    // Not context_purged: beginCall would store the erased history in a new context.
    throw new ApiError('draft_ended', 'An erasure has ended this call.', { reason: 'erased' });
  }
}

/**
 * Replays the answer of an earlier call with the same Idempotency-Key. The store has reported its
 * seq; the plan missed it because it is not among the messages that were read.
 */
async function replayOf(
  call: Turn,
  { conversation }: PlannedTurn,
  { seq, error }: Extract<BeginOutcome, { kind: 'answered' }>,
): Promise<Replay> {
  const info = await conversation.info();
  let last = await conversation.message(seq);
  // At an application's URL, a side request may have rewound the answer, so removed messages are
  // read too. Not during an erasure: a message that is being erased still reads like a rewound
  // message, and must not be replayed.
  if (call.destination.kind === 'sought' && info?.erasing !== true)
    last ??= await conversation.removedMessage(seq);
  if (last === null || keyedAnswer([last], identityOf(call)) === undefined) throw error;
  return { kind: 'replay', conversation, last };
}

function callKeyOf(key: string | undefined, digest: string): CallKey | null {
  if (key === undefined) return null;
  return { key: `${TURN_PREFIX}${key}`, digest: Buffer.from(digest, 'hex') };
}

export function withMetadata(
  settings: PutSettings | null,
  metadata?: JsonObject,
): PutSettings | null {
  if (metadata === undefined) return settings;
  return { ...settings, metadataText: Uint8Array.from(Buffer.from(JSON.stringify(metadata))) };
}

/** The edits come last, so that a failure in between loses no message that the plan moves. */
function* laterBatches(plan: WritePlan) {
  for (let at = MESSAGES_MAX; at < plan.messages.length; at += MESSAGES_MAX)
    yield batchOf(plan, at);
  for (let at = EDITS_MAX; at < plan.edits.length; at += EDITS_MAX)
    yield { messages: [], copies: [], edits: plan.edits.slice(at, at + EDITS_MAX) };
}

/** The messages of one command, from index `at` on. */
function batchOf({ messages, copies }: WritePlan, at: number) {
  const end = at + MESSAGES_MAX;
  const own = copies.filter(({ index }) => index >= at && index < end);
  return {
    messages: messages.slice(at, end),
    copies: own.map(({ index, seq }) => ({ index: index - at, seq })),
  };
}

/** The seqs of the question, as far as it is stored, and the messages that it has displaced. */
function questionOf(
  plan: WritePlan,
  { firstSeq, lastSeq }: Record<'firstSeq' | 'lastSeq', number>,
): Ending['takeBack'] {
  const end = firstSeq + plan.messages.length;
  const fromSeq = end - plan.questionCount;
  // If the command was retried, `lastSeq` may include messages that others have appended since.
  const toSeq = Math.min(lastSeq, end - 1);
  const { displaced = [] } = plan;
  if (displaced.length > 0) return { fromSeq, toSeq, displaced };
  return fromSeq > toSeq ? null : { fromSeq, toSeq };
}
