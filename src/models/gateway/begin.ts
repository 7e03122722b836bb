/**
 * Begins a call in its conversation: reads the log's end, plans, and proposes the plan for the
 * version that was read. If the context has changed meanwhile, nothing is stored and it plans again.
 */
import { hash } from 'node:crypto';
import { ApiError } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import { MESSAGES_MAX } from '../../base/message-limits.ts';
import { pause } from '../../base/pause.ts';
import { plainId } from '../../contexts/index.ts';
import {
  contextNotFound,
  TURN_PREFIX,
  type BeginOutcome,
  type Begun,
  type CallKey,
  type ContextInfo,
  type Ending,
  type OpenDraft,
  type StoredMessage,
} from '../../service/index.ts';
import { OpenCall } from '../open-call.ts';
import type { ModelCall } from './call.ts';
import { withReturning } from './copies.ts';
import { assertWaiting, type GatewayParts } from './parts.ts';
import {
  isReference,
  isSideRequest,
  planTurn,
  type LogEnd,
  type Plan,
  type TurnRequest,
  type WritePlan,
} from './plan.ts';
import { receiptOf, type Receipt } from './receipt.ts';
import { settingsFor, type CallSettings } from './settings.ts';
import { EMPTY_LOG, StoredConversation } from './stored-conversation.ts';
import { prependWindow } from './unkept.ts';

/** Messages that are read beyond the number of those in the request. */
const SLACK = 16;
/** A turn waits so long for the answer before it. */
const WAIT_MS_MAX = 60_000;
const POLL_MS = 100;

/** A turn whose question is stored. It keeps no message, because it may wait for long. */
export interface OpenTurn extends Pick<Begun, 'version' | 'countedTokens'> {
  readonly kind: 'turn';
  readonly open: OpenCall;
  readonly conversation: StoredConversation;
  /** The seq of the first message that the call stores. */
  readonly firstSeq: number;
  readonly question: Ending['takeBack'];
  readonly budget: number;
  /** True: the window has all messages, and fits that budget. False: only reading it tells. */
  readonly isWindowWhole: boolean;
  /** The request may go on as it came if the window has so many messages. Null: it may not. */
  readonly wholeCount: number | null;
  readonly receipt: Pick<Receipt, 'request' | 'key' | 'isRetry' | 'history' | 'echo'>;
  readonly key: CallKey | null;
}

export type Beginning =
  | OpenTurn
  /** A call that is billed and not stored. `own`: members of its response that are ours. */
  | { readonly kind: 'aside'; readonly open: OpenCall; readonly own: JsonObject }
  | Extract<Plan, { kind: 'replay' | 'branch' }>;

/** Throws ApiError. */
export function beginCall(
  parts: GatewayParts,
  call: ModelCall,
  abort: AbortController,
): Promise<Beginning> {
  return new CallStart(parts, call, abort).run();
}

class CallStart {
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #abort: AbortController;
  readonly #conversation: StoredConversation;
  readonly #request: Omit<TurnRequest, 'afterSeq' | 'arrivalSeq'>;
  /** The context as the request found it. */
  #arrival = { isKnown: false, version: 0, lastSeq: 0 };
  readonly #deadline = performance.now() + WAIT_MS_MAX;

  constructor(parts: GatewayParts, call: ModelCall, abort: AbortController) {
    const { protocol, body, context, client, mode, isNamed, isRetry, idempotencyKey } = call;
    this.#parts = parts;
    this.#call = call;
    this.#abort = abort;
    this.#conversation = new StoredConversation(parts.store, context, client);
    const key = idempotencyKey === null ? undefined : hash('sha256', idempotencyKey).slice(0, 32);
    this.#request = {
      messages: protocol.messagesOf(body.fields),
      mode,
      mayBranch: !isNamed,
      digest: body.digest,
      key,
      isRetry,
    };
  }

  async run(): Promise<Beginning> {
    for (;;) {
      const beginning = await this.#attempt();
      if (beginning !== null) return beginning;
      this.#assertInTime();
    }
  }

  /** Null: the context has changed, so the next attempt reads it again. */
  async #attempt(): Promise<Beginning | null> {
    const { context, mustExist, mode, isAside } = this.#call;
    const conversation = this.#conversation;
    const info = await conversation.info();
    if (info === null && mustExist) throw contextNotFound(context);
    if (!this.#arrival.isKnown) {
      this.#arrival = { isKnown: true, version: info?.version ?? 0, lastSeq: info?.last_seq ?? 0 };
    }
    if (isAside === true) return this.#beginAside(info);
    const { protocol, body, previous, isNamed } = this.#call;
    if (info !== null && previous !== null && !isNamed && !protocol.stateOf(body.fields).isKept)
      return this.#beginUnkept(info);
    const log =
      info === null ? EMPTY_LOG : await conversation.logEnd(this.#request.messages.length + SLACK);
    if (isAside === null && mode === 'whole' && isSideRequest(log, this.#request))
      return this.#beginAside(info);

    const drafts = info === null ? [] : await conversation.openDrafts();
    if (this.#mustWaitFor(drafts)) return this.#waitForDrafts();

    const plan = await this.#plan(log);
    if (plan.kind !== 'write') return plan;
    const copies = await this.#copiesOf(plan, { log, lastSeq: info?.last_seq ?? 0 });
    return this.#beginTurn({ ...plan, copies }, { info, replaces: drafts[0]?.draft ?? null });
  }

  /** After a rewind, its own or that of a refused question, a turn may bring removed messages back. */
  async #copiesOf(plan: WritePlan, { log, lastSeq }: { log: LogEnd; lastSeq: number }) {
    const current = [...log.prompt, ...log.messages];
    const followsRewind = plan.rewindTo !== null || lastSeq > (current.at(-1)?.seq ?? 0);
    if (!followsRewind || plan.messages.length === 0) return plan.copies;
    const removed = await this.#conversation.removedMessages(lastSeq);
    return withReturning(plan.copies, plan.messages, { removed, current });
  }

  async #plan(first: LogEnd): Promise<Exclude<Plan, { kind: 'readMore' }>> {
    const { previous } = this.#call;
    const conversation = this.#conversation;
    const afterSeq = previous === null ? null : (await conversation.response(previous)).last.seq;
    const request = { ...this.#request, afterSeq, arrivalSeq: this.#arrival.lastSeq };
    let plan = planTurn(first, request);
    while (plan.kind === 'readMore')
      plan = planTurn(await conversation.logEnd(plan.count), request);
    return plan;
  }

  /** A retry does not wait for its first attempt, but takes its place. */
  #mustWaitFor(drafts: readonly OpenDraft[]): boolean {
    const { isRetry, digest } = this.#request;
    const isFirstAttempt = isRetry && drafts[0]?.metadata['request'] === digest;
    return drafts.length > (isFirstAttempt ? 1 : 0);
  }

  async #waitForDrafts(): Promise<null> {
    const { signal } = this.#abort;
    for (;;) {
      if (!(await pause(POLL_MS, signal))) throw signal.reason;
      const drafts = await this.#conversation.openDrafts({ isPolling: true });
      if (!this.#mustWaitFor(drafts)) return null;
      this.#assertInTime();
    }
  }

  #assertInTime(): void {
    if (performance.now() < this.#deadline) return;
    throw new ApiError(
      'conflict',
      'Another answer is being written in this conversation. Retry when it has ended.',
    );
  }

  /** A title may be asked for before the first question, and its record needs the context. */
  async #beginAside(info: ContextInfo | null, own: JsonObject = {}): Promise<Beginning> {
    const { create } =
      info === null ? await settingsFor(this.#call, null, this.#parts.sizes) : { create: null };
    const open = await this.#prepare({ prefix: 'gateway-aside-', isAside: true });
    await this.#begin(open, { create, model: '', turn: null });
    return { kind: 'aside', open, own };
  }

  async #beginUnkept(info: ContextInfo): Promise<Beginning> {
    const { protocol, body, context } = this.#call;
    await prependWindow(this.#call, { conversation: this.#conversation, info }, this.#parts.sizes);
    const place = { context: plainId(context), seq: info.last_seq + 1 };
    return this.#beginAside(info, protocol.ownOf(body.fields, place));
  }

  async #beginTurn(
    plan: WritePlan,
    { info, replaces }: { info: ContextInfo | null; replaces: string | null },
  ): Promise<Beginning | null> {
    const call = this.#call;
    if ((plan.edits.length > 0 || plan.rewindTo !== null) && !call.rights.includes('write')) {
      throw new ApiError('forbidden', 'Changing stored messages needs the right "write".');
    }
    const settings = await settingsFor(call, info, this.#parts.sizes);
    const open = await this.#prepare({ prefix: TURN_PREFIX, isAside: false });
    const { edits, rewindTo } = plan;
    const changes = { replaces, key: this.#key, settings: settings.change, edits, rewindTo };
    const versions = { ifVersion: info?.version ?? 0, arrivalVersion: this.#arrival.version };
    const turn = { ...versions, ...changes, ...batchOf(plan, 0) };
    const outcome = await this.#begin(open, {
      create: settings.create,
      model: settings.model,
      turn,
    });
    if (outcome.kind === 'overtaken') return null;
    if (outcome.kind === 'answered') return { kind: 'replay', last: await this.#answerAt(outcome) };
    const firstSeq = (info?.last_seq ?? 0) + 1;
    const begun = await this.#storeRest(open, outcome, { plan, settings, firstSeq });
    const { version, lastSeq, countedTokens } = begun;
    this.#conversation.reached(version);
    const { digest, key, isRetry } = this.#request;
    const mayPass = settings.isTransparent && !this.#request.messages.some(isReference);
    return {
      kind: 'turn',
      open,
      conversation: this.#conversation,
      version,
      countedTokens,
      isWindowWhole: begun.isWindowWhole && begun.usedTokens <= settings.budget,
      firstSeq,
      question: questionOf(plan, { firstSeq, lastSeq }),
      budget: settings.budget,
      wholeCount: mayPass ? (plan.whole?.stored ?? null) : null,
      receipt: {
        request: digest,
        key,
        isRetry: (isRetry && key === undefined) || undefined,
        history: plan.whole?.sent,
        echo: plan.echo,
      },
      key: this.#key,
    };
  }

  /** A command has at most MESSAGES_MAX messages. Further ones follow while the call is open. */
  async #storeRest(
    open: OpenCall,
    first: Begun,
    { plan, settings, firstSeq }: { plan: WritePlan; settings: CallSettings; firstSeq: number },
  ): Promise<Begun> {
    const unchanged = { replaces: null, key: null, settings: null, edits: [], rewindTo: null };
    let begun = first;
    try {
      for (let at = MESSAGES_MAX; at < plan.messages.length; at += MESSAGES_MAX) {
        const versions = { ifVersion: begun.version, arrivalVersion: first.version };
        const turn = { ...unchanged, ...versions, ...batchOf(plan, at) };
        const outcome = await open.begin({
          ...this.#caller,
          create: null,
          model: settings.model,
          turn,
        });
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
      throw error;
    }
  }

  /** The answer of an earlier call with this key, which the log's end lacks. */
  async #answerAt({
    seq,
    error,
  }: Extract<BeginOutcome, { kind: 'answered' }>): Promise<StoredMessage> {
    await this.#conversation.info();
    const last = await this.#conversation.message(seq);
    if (last === null || receiptOf(last)?.key !== this.#request.key) throw error;
    return last;
  }

  #prepare(kind: { prefix: string; isAside: boolean }): Promise<OpenCall> {
    const { context, client, protocol, body } = this.#call;
    const model = protocol.modelOf(body.fields);
    return OpenCall.prepare(this.#parts, { ...kind, context, client, model, abort: this.#abort });
  }

  /**
   * The program was still waiting after the log was read, and the command needs the log unchanged.
   * So a request that has lain in a frozen node cannot undo what its program has done since.
   */
  async #begin(
    open: OpenCall,
    plan: Omit<Parameters<OpenCall['begin']>[0], 'request' | 'rights'>,
  ): Promise<BeginOutcome> {
    const call = this.#call;
    await assertWaiting(call, this.#abort.signal);
    const begin = () => open.begin({ ...this.#caller, ...plan });
    return plan.create === null ? begin() : call.creating(call.context, begin);
  }

  get #caller() {
    return { request: this.#call.body.digest, rights: this.#call.rights };
  }

  get #key(): CallKey | null {
    const { key, digest } = this.#request;
    return key === undefined
      ? null
      : { key: `${TURN_PREFIX}${key}`, digest: Buffer.from(digest, 'hex') };
  }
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

/** The seqs of the question, as far as it is stored. */
function questionOf(
  plan: WritePlan,
  { firstSeq, lastSeq }: Record<'firstSeq' | 'lastSeq', number>,
): Ending['takeBack'] {
  const fromSeq = firstSeq + plan.messages.length - plan.questionCount;
  return fromSeq > lastSeq ? null : { fromSeq, toSeq: lastSeq };
}
