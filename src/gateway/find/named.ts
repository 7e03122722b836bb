/**
 * Begins a call in the conversation that it names: reads the log's end, plans, and proposes the plan for the
 * version that was read. If the context has changed meanwhile, nothing is stored and it plans again.
 */
import { ApiError } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import { pause } from '../../base/pause.ts';
import { plainId } from '../../contexts/index.ts';
import { contextNotFound, type ContextInfo, type OpenDraft } from '../../service/index.ts';
import { CallMeter, OpenCall } from '../../models/index.ts';
import { refusedBytes } from '../plan/budgets.ts';
import type { ModelCall } from '../call.ts';
import { assertWaiting, type GatewayParts } from '../parts.ts';
import {
  isSideRequest,
  planTurn,
  type LogEnd,
  type Plan,
  type TurnRequest,
  type WritePlan,
} from '../plan/named.ts';
import { receiptOf } from '../end/receipt.ts';
import { settingsFor } from '../plan/settings.ts';
import { EMPTY_LOG, StoredConversation } from './stored-conversation.ts';
import { keyOf, turnMeter, TurnStart, type OpenTurn, type Replay } from '../begin/turn.ts';
import { prependWindow } from '../prompts/unkept.ts';

/** Messages that are read beyond the number of those in the request. */
const SLACK = 16;
/** A turn waits so long for the answer before it. */
const WAIT_MS_MAX = 60_000;
const POLL_MS = 100;

export type Beginning =
  | OpenTurn
  /** A call that is billed and not stored. `own`: members of its response that are ours. */
  | { readonly kind: 'aside'; readonly open: OpenCall; readonly own: JsonObject }
  | Replay
  | Extract<Plan, { kind: 'branch' }>;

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
    const { protocol, body, context, client, mode, isNamed, isRetry } = call;
    this.#parts = parts;
    this.#call = call;
    this.#abort = abort;
    this.#conversation = new StoredConversation(parts.store, context, client);
    this.#request = {
      messages: protocol.messagesOf(body.fields),
      mode,
      mayBranch: !isNamed,
      digest: body.digest,
      key: keyOf(call),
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
    const { context, mode, isAside, protocol, body, previous, isNamed } = this.#call;
    const conversation = this.#conversation;
    const info = await this.#readInfo();
    if (isAside === true) return this.#beginAside(info);
    if (info !== null && previous !== null && !isNamed && !protocol.stateOf(body.fields).isKept)
      return this.#beginUnkept(info);
    const log =
      info === null ? EMPTY_LOG : await conversation.logEnd(this.#request.messages.length + SLACK);
    if (isAside === null && mode === 'whole' && isSideRequest(log, this.#request))
      return this.#beginAside(info);

    const drafts = info === null ? [] : await conversation.openDrafts();
    if (this.#mustWaitFor(drafts)) return this.#waitForDrafts();

    const plan = await this.#plan(log);
    if (plan.kind === 'replay') return { ...plan, context };
    if (plan.kind === 'branch') return plan;
    const begun = await this.#write(plan, { info, log, drafts });
    return begun?.kind === 'turn' ? this.#withHistory(begun, plan, log) : begun;
  }

  /** Null if the context is still to be created. */
  async #readInfo(): Promise<ContextInfo | null> {
    const info = await this.#conversation.info();
    const isMissing = info === null ? this.#call.mustExist : isOfAnother(info, this.#call);
    if (isMissing) throw contextNotFound(this.#call.context);
    if (!this.#arrival.isKnown) {
      this.#arrival = { isKnown: true, version: info?.version ?? 0, lastSeq: info?.last_seq ?? 0 };
    }
    return info;
  }

  async #write(
    plan: WritePlan,
    { info, log, drafts }: { info: ContextInfo | null; log: LogEnd; drafts: readonly OpenDraft[] },
  ): Promise<Beginning | null> {
    if ((plan.edits.length > 0 || plan.rewindTo !== null) && !this.#call.rights.includes('write')) {
      throw new ApiError('forbidden', 'Changing stored messages needs the right "write".');
    }
    const start = this.#startTurn();
    const copies = await start.copiesOf(plan, { log, lastSeq: info?.last_seq ?? 0 });
    const state = {
      info,
      replaces: drafts[0]?.draft ?? null,
      arrivalVersion: this.#arrival.version,
      ...missingMetadata(info, this.#call),
    };
    return start.begin({ ...plan, copies }, state);
  }

  /** Adds what the last answer has noted, and whether the model gets the request's own history. */
  #withHistory(turn: OpenTurn, { isOwnHistory }: WritePlan, log: LogEnd): OpenTurn {
    const { protocol, body } = this.#call;
    const isLeftToProvider = turn.isRequestWhole && protocol.isEditedByProvider(body.fields);
    const last = receiptOf(log.messages.findLast(receiptOf));
    const freshCount = last?.freshCount;
    if (!isOwnHistory && !isLeftToProvider) return { ...turn, freshCount };
    const count = this.#request.messages.length;
    const tooLongAt = refusedBytes(this.#call, last);
    const own = { isExact: !isOwnHistory, count, tooLongAt, conversation: this.#conversation };
    return { ...turn, freshCount, own };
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
    const { context, client, protocol, body, rights } = this.#call;
    const meter = new CallMeter(this.#parts, {
      prefix: 'gateway-aside-',
      model: protocol.modelOf(body.fields),
      isAside: true,
    });
    const open = await OpenCall.prepare(this.#parts, {
      context,
      client,
      meter,
      abort: this.#abort,
    });
    await assertWaiting(this.#call, this.#abort.signal);
    const begin = () => open.begin({ request: body.digest, rights, create, model: '', turn: null });
    await (create === null ? begin() : this.#call.creating(context, begin));
    return { kind: 'aside', open, own };
  }

  async #beginUnkept(info: ContextInfo): Promise<Beginning> {
    const { protocol, body, context } = this.#call;
    await prependWindow(this.#call, { conversation: this.#conversation, info }, this.#parts.sizes);
    const place = { context: plainId(context), seq: info.last_seq + 1 };
    return this.#beginAside(info, protocol.ownOf(body.fields, place));
  }

  #startTurn(): TurnStart {
    const meter = turnMeter(this.#parts, this.#call);
    const running = { abort: this.#abort, meter, conversation: this.#conversation };
    return new TurnStart(this.#parts, this.#call, running);
  }
}

/** A conversation never crosses an application or a user. */
function isOfAnother({ metadata }: ContextInfo, { owner = {} }: ModelCall): boolean {
  return ['app', 'user_id'].some(
    (name) => name in metadata && name in owner && String(metadata[name]) !== owner[name],
  );
}

/** A conversation of the Conversations API gets its application and its user with its first call. */
function missingMetadata(info: ContextInfo | null, { owner, rights }: ModelCall) {
  if (info === null || owner === undefined || 'app' in info.metadata || !rights.includes('write'))
    return {};
  return { metadata: { ...owner, ...info.metadata } };
}
