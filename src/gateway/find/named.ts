/**
 * Plans a call whose context is known: by its URL, a header or a previous response, or as a new id.
 * Turns of one conversation run one at a time, so it first waits for an answer that is being
 * written. If a plan cannot be stored, it reads the log and plans again.
 */
import { ApiError } from '../../base/errors.ts';
import { stringFrom } from '../../base/json.ts';
import { pause } from '../../base/pause.ts';
import { quotedId } from '../../contexts/index.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { contextNotFound } from '../../queries/index.ts';
import type { ContextInfo } from '../../service/index.ts';
import type { ModelCall } from '../call.ts';
import { receiptOf } from '../end/receipt.ts';
import type { RunningCall } from '../parts.ts';
import {
  isSideRequest,
  planTurn,
  promptOf,
  type LogEnd,
  type TurnRequest,
} from '../plan/log-changes.ts';
import { replacerOf } from '../plan/replaceable.ts';
import { identityOf } from '../plan/retries.ts';
import type { SentMessage } from '../protocols/spelling.ts';
import { fork } from './family.ts';
import { isBusy, type Findings, type Found } from './finding.ts';
import { LogDigests } from './log-digest.ts';
import { EMPTY_LOG, StoredConversation } from './stored-conversation.ts';

/** Messages that are read beyond the number of those in the request. */
const SLACK = 16;
/** Longest wait of a turn for the answer before it. */
const WAIT_MS_MAX = 60_000;
const POLL_MS = 100;

/** The first read is linearizable, to detect later erasures and retries. Throws ApiError. */
export async function* findNamed(running: RunningCall, context: string): Findings {
  const { parts, call } = running;
  const messages = [...call.protocol.messagesOf(call.body)];
  const { mode, isRetry, previous, isAside } = call;
  const conversation = new StoredConversation(parts, context, call.client);
  const deadline = performance.now() + WAIT_MS_MAX;
  let info = await readInfo(call, conversation);
  if (isAside === true) return yield { kind: 'aside', conversation, info };
  const { version: arrivalVersion, last_seq: arrivalSeq } = info ?? { version: 0, last_seq: 0 };
  const digests = LogDigests.of(running, context, messages);
  const request = {
    messages,
    mode,
    afterSeq: null,
    mayFork: call.destination.kind !== 'named',
    replacer: replacerOf(call),
    ...identityOf(call),
    isRetry,
    arrivalSeq,
  };

  for (; performance.now() < deadline; info = await readInfo(call, conversation)) {
    const { log, match } = await readLog({ conversation, info }, messages, digests);
    const found = { conversation, info, log };
    if (isAside === null && mode === 'whole' && isSideRequest(log, request))
      return yield { kind: 'aside', conversation, info };

    const drafts = info === null ? [] : await conversation.openDrafts();
    if (isBusy(drafts, call, info)) {
      await waitForAnswer(running, found, deadline);
      continue;
    }

    const afterSeq = previous === null ? null : (await conversation.response(previous)).last.seq;
    const plan = await planIn(found, { ...request, afterSeq, match });
    if (plan.kind === 'replay') return yield { ...plan, conversation };
    if (plan.kind === 'fork') {
      const id = call.newContext();
      await fork(running, found, { id, atSeq: plan.atSeq });
      return yield* findNamed({ ...running, call: { ...call, previous: null } }, id);
    }
    yield {
      kind: 'turn',
      ...found,
      plan,
      messages,
      replaces: drafts[0],
      arrivalVersion,
      previous: receiptOf(log.messages.findLast(receiptOf)),
      logDigestOf: digests?.digester(info, plan),
      ...(plan.isOwnHistory && { own: { isExact: false, conversation } }),
    };
  }
}

/** Null if the context is still to be created. */
async function readInfo(call: ModelCall, conversation: StoredConversation) {
  const info = await conversation.info();
  if (info === null && call.destination.kind === 'stored')
    throw contextNotFound(conversation.context);
  if (info !== null && !call.isShared) assertOwn(conversation.context, info, call);
  return info;
}

/** Reads as much of the log as the request may repeat, or only its end if a digest shows the rest. */
async function readLog(
  { conversation, info }: Omit<Found, 'log'>,
  messages: readonly SentMessage[],
  digests: LogDigests | null,
): Promise<{ log: LogEnd } & Pick<TurnRequest, 'match'>> {
  if (info === null) return { log: EMPTY_LOG };
  const count = messages.length + SLACK;
  if (digests !== null) {
    const log = await conversation.logEnd(SLACK);
    const match = digests.match(info, log);
    // A longer prompt moves all messages of a short log.
    const hasLongerPrompt = promptOf(messages).length > log.prompt.length;
    const mayMove = hasLongerPrompt && (match?.logLength ?? 0) <= MESSAGES_MAX;
    // A log beyond `count` is not planned as a whole one.
    if (match !== null && !mayMove && match.logLength < count) return { log, match };
  }
  return { log: await conversation.logEnd(count) };
}

async function planIn({ conversation, log }: Found, request: TurnRequest) {
  let plan = planTurn(log, request);
  while (plan.kind === 'readMore') plan = planTurn(await conversation.logEnd(plan.count), request);
  return plan;
}

async function waitForAnswer(
  { call, abort: { signal } }: RunningCall,
  { conversation, info }: Found,
  deadline: number,
): Promise<void> {
  call.body.wait({ isParsed: true });
  while (performance.now() < deadline) {
    if (!(await pause(POLL_MS, signal))) throw signal.reason;
    if (!isBusy(await conversation.openDrafts({ isPolling: true }), call, info)) return;
  }
}

/** Throws ApiError context_not_found if the context has another application or user than the call. */
function assertOwn(context: string, { metadata }: ContextInfo, { owner }: ModelCall) {
  const differs = (name: string, stored: unknown) =>
    name in owner && !['', owner[name]].includes(stringFrom(stored ?? ''));
  const refusal = (reason: string) =>
    new ApiError('context_not_found', `The context ${quotedId(context)} ${reason}`);
  if (differs('app', metadata['app']))
    throw refusal("belongs to another application. Use that application's URL.");
  if (differs('user_id', metadata['user_id'])) {
    throw refusal(
      "was begun by another user. To share it, call its own URL without Fastpaca-User, and name each speaker by a JWT or the request's field user. See docs/rooms.md.",
    );
  }
}
