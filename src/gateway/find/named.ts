/**
 * Plans a call whose context is known: by its URL, a header or a previous response, or as a new id.
 * Turns of one conversation run one at a time, so the call first waits for any answer that is being
 * written. If a plan cannot be stored, the log is read again for a new plan.
 *
 * The first plan uses a stale read of this node's replica, and is proposed only if it is a plain
 * turn (plain-turn.ts). All later plans begin with a linearizable read.
 */
import { ApiError, nullIfRefused } from '../../base/errors.ts';
import { stringFrom } from '../../base/json.ts';
import { pause, yieldToIo } from '../../base/pause.ts';
import { quotedId } from '../../contexts/index.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { contextNotFound, type OpenDraft } from '../../queries/index.ts';
import type { ContextInfo } from '../../service/index.ts';
import type { ModelCall } from '../call.ts';
import { receiptOf, type Receipt } from '../end/receipt.ts';
import type { RunningCall } from '../parts.ts';
import { itemsOf } from '../plan/history.ts';
import { namedId } from '../plan/item-references.ts';
import { promptOf, type TurnRequest, type WritePlan } from '../plan/log-changes.ts';
import { replacerOf } from '../plan/replaceable.ts';
import { identityOf } from '../plan/retries.ts';
import {
  isCallersSideRequest,
  planCallersTurn,
  wasShared,
  type RoomRequest,
} from '../plan/rooms.ts';
import type { SentMessage } from '../protocols/spelling.ts';
import { familyOfSummary } from './compacted.ts';
import { familyOf, fieldsOf, fork } from './family.ts';
import { isBusy } from './finding.ts';
import type { Aside, Findings, Found, PlannedTurn, Replay } from './finding.ts';
import { LogDigests } from './log-digest.ts';
import { EMPTY_LOG, type ReadLog } from './log-reader.ts';
import { isPlainTurn } from './plain-turn.ts';
import { StoredConversation } from './stored-conversation.ts';

/** Messages that are read beyond the number of those in the request. */
const SLACK = 16;
/** Longest wait of a turn for the answer before it. */
const WAIT_MS_MAX = 60_000;
const POLL_MS = 100;

/** A request, and the conversation in which it is planned. */
interface Search {
  readonly call: ModelCall;
  readonly conversation: StoredConversation;
  readonly messages: readonly SentMessage[];
  readonly digests: LogDigests | null;
  /** The last read of the log. It serves the next plan too, if the context has not changed. */
  read?: Read;
}

interface Read extends Pick<TurnRequest, 'match'> {
  /** The context's version; null if it does not exist. */
  readonly version: number | null;
  log: ReadLog;
}

/**
 * The context's state when the request arrived. An erasure after `version` makes the store refuse
 * the call. An answer after `last_seq` may be that of a retry which has overtaken the call, and is
 * then replayed (plan/retries.ts).
 */
type Arrival = Pick<ContextInfo, 'version' | 'last_seq'>;

type Decision =
  | PlannedTurn
  | Aside
  | Replay
  | { readonly kind: 'wait' }
  | { readonly kind: 'fork'; readonly found: Found; readonly atSeq: number };

/** Throws ApiError. */
export async function* findNamed(running: RunningCall, named: string): Findings {
  const { parts, call } = running;
  const messages = [...call.protocol.messagesOf(call.body)];
  const deadline = performance.now() + WAIT_MS_MAX;
  const arrivedAt = parts.store.now();
  const isNew = call.destination.kind === 'new' && call.isAside !== true;
  const { context = named, metadata } = isNew ? await afterSummary(running, messages) : {};
  const references = messages.filter(namedId).length;
  const request = { bytes: call.body.size, messages: messages.length, references };
  const conversation = new StoredConversation(parts, context, { client: call.client, request });
  if (call.isAside === true) {
    const info = await conversation.info();
    await assertUsable(call, conversation, info);
    return yield { kind: 'aside', conversation, info };
  }
  const digests = LogDigests.of(running, context, messages);
  if (call.body.isHeavy) await yieldToIo();
  const search = { call, conversation, messages, digests };

  const local = mayPlanLocally(running, context) ? await conversation.info('stale') : null;
  const plain = local && (await plainTurnAt(search, local).catch(nullIfRefused));
  if (plain !== null) yield plain;

  let info = await conversation.info();
  const arrival = await arrivalOf(conversation, { local, info, arrivedAt });
  for (; performance.now() < deadline; info = await conversation.info()) {
    const decision = await decide(search, { info, arrival });
    switch (decision.kind) {
      case 'aside':
      case 'replay':
        return yield decision;
      case 'wait':
        await waitForAnswer(running, { conversation, info }, deadline);
        break;
      case 'fork': {
        const id = call.newContext(familyOf(decision.found).root);
        await fork(running, decision.found, { id, atSeq: decision.atSeq });
        return yield* findNamed({ ...running, call: { ...call, previous: null } }, id);
      }
      case 'turn':
        yield metadata && info === null ? { ...decision, metadata } : decision;
    }
  }
}

/** A new conversation that goes on from a provider's summary joins the family of its source. */
async function afterSummary(running: RunningCall, messages: readonly SentMessage[]) {
  const family = await familyOfSummary(running, messages);
  if (family === undefined) return {};
  const context = running.call.newContext(family.root);
  return { context, metadata: { ...running.call.owner, ...fieldsOf(family, context) } };
}

/**
 * Whether the first plan may use a stale local read. Not if writes may be refused: without a quorum
 * a linearizable read fails cleanly, whereas the outcome of a write stays unknown.
 */
function mayPlanLocally({ parts, call }: RunningCall, context: string): boolean {
  if (call.destination.kind === 'new') return false;
  return parts.store.reads.readsHere(context) && !parts.mayRefuseWrites();
}

/** The call's turn as planned from the stale `info`; null unless it is a plain turn. */
async function plainTurnAt(search: Search, info: ContextInfo): Promise<PlannedTurn | null> {
  // A call that follows its predecessor at once often finds that call's draft still open on a
  // follower. Reading the log would then be wasted.
  const drafts = await search.conversation.openDrafts();
  if (drafts.length > 0) return null;
  const decision = await decide(search, { info, arrival: info, drafts });
  if (decision.kind !== 'turn' || !isPlainTurn(decision)) return null;
  return { ...decision, ifRevision: info.config_revision };
}

interface FirstReads {
  readonly local: ContextInfo | null;
  /** The context's info from the first linearizable read. */
  readonly info: ContextInfo | null;
  /** The request's arrival, in cluster time. */
  readonly arrivedAt: number;
}

/**
 * Reconstructs the context's state at the request's arrival from two reads. The local read may be
 * older than the arrival. The linearizable read may be newer, since a refused plan may lie between
 * the two. If they differ, the times of the last erasure and append decide which to use.
 *
 * Comparing these times is safe: this node's cluster time trails the leader's by at most the delay
 * of a link (transport/clock.ts), and a commit takes a round trip. So a change that was
 * acknowledged before the arrival always has an earlier time.
 */
async function arrivalOf(
  conversation: StoredConversation,
  { local, info, arrivedAt }: FirstReads,
): Promise<Arrival> {
  if (info === null) return { version: 0, last_seq: 0 };
  if (local === null || local.version === info.version) return info;
  const { erasedAt = 0, appendedAt = 0 } = (await conversation.changeTimes()) ?? {};
  return {
    version: erasedAt >= arrivedAt ? local.version : info.version,
    last_seq: appendedAt >= arrivedAt ? local.last_seq : info.last_seq,
  };
}

interface ContextState {
  /** Null if the context does not exist yet. */
  readonly info: ContextInfo | null;
  readonly arrival: Arrival;
  /** The open drafts, if the caller has read them already. */
  readonly drafts?: readonly OpenDraft[];
}

/** Chooses the call's next step. It writes nothing, so the state may be stale. */
async function decide(
  search: Search,
  { info, arrival, drafts: known }: ContextState,
): Promise<Decision> {
  const { call, conversation, messages, digests } = search;
  const { mode, isRetry, previous, isAside } = call;
  await assertUsable(call, conversation, info);
  const version = info?.version ?? null;
  if (search.read?.version !== version) search.read = { ...(await readLog(search, info)), version };
  const { read } = search;
  const { log, match } = read;
  const found = { conversation, info, log };
  const request = {
    messages,
    mode,
    afterSeq: null,
    mayFork: call.destination.kind !== 'named',
    replacer: replacerOf(call),
    ...identityOf(call),
    isRetry,
    arrivalSeq: arrival.last_seq,
    match,
    people: info?.people,
  };
  if (isAside === null && mode === 'whole' && isCallersSideRequest(log, request))
    return { kind: 'aside', conversation, info };

  const drafts = known ?? (info === null ? [] : await conversation.openDrafts());
  if (isBusy(drafts, call, info)) return { kind: 'wait' };

  const afterSeq = previous === null ? null : (await conversation.response(previous)).last.seq;
  const plan = await planIn(conversation, read, { ...request, afterSeq });
  if (plan.kind === 'replay') return { ...plan, conversation };
  if (plan.kind === 'fork') return { ...plan, found };
  const before = receiptOf(log.messages.findLast(receiptOf));
  const withholds = info?.shared !== true && isWithholding(plan, { messages, before });
  return {
    kind: 'turn',
    ...found,
    plan,
    messages,
    replaces: drafts[0],
    arrivalVersion: arrival.version,
    previous: before,
    logDigestOf: digests?.digester(info, plan),
    ...ownHistoryIn(conversation, plan, withholds),
  };
}

function ownHistoryIn(conversation: StoredConversation, plan: WritePlan, withholds: boolean) {
  if (!withholds && plan.isOwnHistory !== true) return {};
  return { own: { isExact: false, conversation }, withholds: withholds || undefined };
}

/**
 * Whether the program used to send its whole history, and has since left out messages in the
 * middle. Such a program keeps its own history. If it drops its first turns too, its request looks
 * like the log's last turns, but the window must not bring the others back.
 */
function isWithholding(
  plan: WritePlan,
  { messages, before }: Pick<Search, 'messages'> & { readonly before: Receipt | undefined },
): boolean {
  if (plan.wholeCount !== null || plan.needsWindow === true) return false;
  if (before?.withholds === true) return itemsOf(messages).some(({ isAnswer }) => isAnswer);
  return plan.isOwnHistory === true && before?.history !== undefined;
}

/** Throws ApiError context_not_found. */
async function assertUsable(
  call: ModelCall,
  conversation: StoredConversation,
  info: ContextInfo | null,
): Promise<void> {
  if (info === null && call.destination.kind === 'stored')
    throw contextNotFound(conversation.context);
  if (info !== null && !call.isShared) await assertOwn(conversation, info, call);
}

/**
 * Reads as many messages of the log as the request may repeat. If a digest proves that the request
 * begins with the whole log (log-digest.ts), only the last few are read.
 */
async function readLog({ conversation, messages, digests }: Search, info: ContextInfo | null) {
  if (info === null) return { log: EMPTY_LOG };
  const count = messages.length + SLACK;
  const log = await conversation.log.end(digests === null ? count : SLACK);
  if (digests !== null) {
    const match = digests.match(info, log);
    // If the request has more system messages than the log, a short log is stored again behind the
    // new prompt (`withLongerPrompt`). That needs all its messages, so the digest is not enough.
    const hasLongerPrompt = promptOf(messages).length > log.prompt.length;
    const mayMove = hasLongerPrompt && (match?.logLength ?? 0) <= MESSAGES_MAX;
    // The read below would not reach the start of a log that is longer than `count`, so the plan
    // would not treat it as whole. A digest match must not change that.
    if (match !== null && !mayMove && match.logLength < count) return { log, match };
  }
  return { log: await conversation.log.extend(log, count) };
}

async function planIn(conversation: StoredConversation, read: Read, request: RoomRequest) {
  // A room is never rewound over unread messages, which may be other people's.
  const fromSeq = wasShared(request) ? null : (request.afterSeq ?? 1);
  let plan = planCallersTurn(read.log, request);
  while (plan.kind === 'readMore') {
    read.log = await conversation.log.search(read.log, plan.count, fromSeq);
    plan = planCallersTurn(read.log, request);
  }
  return plan;
}

async function waitForAnswer(
  { call, abort: { signal } }: RunningCall,
  { conversation, info }: Omit<Found, 'log'>,
  deadline: number,
): Promise<void> {
  call.body.wait({ isParsed: true });
  while (performance.now() < deadline) {
    if (!(await pause(POLL_MS, signal))) throw signal.reason;
    if (!isBusy(await conversation.openDrafts({ isPolling: true }), call, info)) return;
  }
}

/**
 * Throws ApiError context_not_found if the context has another application or user than the call.
 * A shared context that was one user's admits only those who have written in it.
 */
async function assertOwn(
  conversation: StoredConversation,
  { metadata, retained, shared, people }: ContextInfo,
  { owner }: ModelCall,
) {
  const { context } = conversation;
  const differs = (name: string, stored: unknown) =>
    name in owner && !['', owner[name]].includes(stringFrom(stored ?? ''));
  const refusal = (reason: string) =>
    new ApiError('context_not_found', `The context ${quotedId(context)} ${reason}`);
  if (differs('app', metadata['app']))
    throw refusal("belongs to another application. Use that application's URL.");
  const user = owner['user_id'];
  if (user === undefined || user === stringFrom(metadata['user_id'] ?? retained?.['user_id'] ?? ''))
    return;
  const isGuarded = people?.hadUser === true || differs('user_id', metadata['user_id']);
  if (isGuarded && !(shared && (await conversation.hasWritten(user)))) {
    throw refusal(
      "was begun by another user. To share it, append this user's first message, or call its own URL without Fastpaca-User and name her by a JWT or the request's field user. See docs/rooms.md.",
    );
  }
}
