/** Proposes the plan of a turn for the version of its context that was read. */
import { hash } from 'node:crypto';
import { ApiError } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import { MESSAGES_MAX } from '../../base/message-limits.ts';
import type { PutSettings } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import {
  TURN_PREFIX,
  type BeginOutcome,
  type Begun,
  type CallKey,
  type ContextInfo,
  type Ending,
  type StoredMessage,
} from '../../service/index.ts';
import { CallMeter, OpenCall } from '../../models/index.ts';
import type { ModelCall, Turn } from '../call.ts';
import { withReturning } from '../plan/copies.ts';
import { assertWaiting, type GatewayParts } from '../parts.ts';
import type { LogEnd, WritePlan } from '../plan/named.ts';
import { ownPlaces, receiptOf, type Receipt } from '../end/receipt.ts';
import { settingsFor, type CallSettings } from '../plan/settings.ts';
import type { StoredConversation } from '../find/stored-conversation.ts';

/** Of a request whose program keeps the history. */
export interface OwnHistory extends Pick<Receipt, 'tooLongAt'> {
  /** The log has just the request's messages. */
  readonly isExact: boolean;
  /** Messages of the request. */
  readonly count: number;
  /** The one whose window tells how much of the request fits. */
  readonly conversation: StoredConversation;
}

/** A turn whose question is stored. It keeps no message, because it may wait for long. */
export interface OpenTurn extends Pick<Begun, 'version' | 'countedTokens'> {
  readonly kind: 'turn';
  readonly context: string;
  readonly open: OpenCall;
  readonly conversation: StoredConversation;
  /** The seq of the first message that the call stores. */
  readonly firstSeq: number;
  readonly question: Ending['takeBack'];
  readonly budget: number;
  /** Whether the window has all messages, and fits that budget. */
  readonly isWindowWhole: boolean;
  /** The request may go on as it came if the window is whole. */
  readonly isRequestWhole: boolean;
  readonly receipt: Pick<Receipt, 'request' | 'key' | 'isRetry' | 'history' | 'echo'>;
  readonly key: CallKey | null;
  /** Of the answer before. See Receipt. */
  readonly freshCount?: number | undefined;
  /** Absent if the store keeps the history. */
  readonly own?: OwnHistory;
  /** Absent unless later requests find the conversation by this answer. */
  readonly marksOf?: (
    answer: readonly ItemMessage[],
  ) => Pick<Ending, 'marks'> & Pick<Receipt, 'chain'>;
}

/** The request was answered already, and this message ends the answer. */
export interface Replay {
  readonly kind: 'replay';
  readonly context: string;
  readonly last: StoredMessage;
}

interface Running {
  readonly abort: AbortController;
  readonly meter: CallMeter;
  readonly conversation: StoredConversation;
  /** A retry also gets an answer that was removed: a side request may have rewound it. */
  readonly replaysRemoved?: boolean;
}

interface ContextState {
  /** Null: it does not exist. */
  readonly info: ContextInfo | null;
  /** An open draft that gives way. */
  readonly replaces: string | null;
  /** The version when the request arrived. */
  readonly arrivalVersion: number;
  /** Replaces the context's, or that which the request names for a new one. */
  readonly metadata?: JsonObject;
}

export function turnMeter(parts: GatewayParts, { protocol, body }: Turn): CallMeter {
  const model = protocol.modelOf(body.fields);
  return new CallMeter(parts, { prefix: TURN_PREFIX, model, isAside: false });
}

/** The digest of a call's Idempotency-Key. */
export function keyOf({ idempotencyKey: key }: Turn): string | undefined {
  return key === null ? undefined : hash('sha256', key).slice(0, 32);
}

export class TurnStart {
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #running: Running;

  constructor(parts: GatewayParts, call: ModelCall, running: Running) {
    this.#parts = parts;
    this.#call = call;
    this.#running = running;
  }

  /** After a rewind, its own or that of a refused question, a turn may bring removed messages back. */
  async copiesOf(plan: WritePlan, { log, lastSeq }: { log: LogEnd; lastSeq: number }) {
    const current = [...log.prompt, ...log.messages];
    const followsRewind = plan.rewindTo !== null || lastSeq > (current.at(-1)?.seq ?? 0);
    if (!followsRewind || plan.messages.length === 0) return plan.copies;
    const removed = await this.#running.conversation.removedMessages(lastSeq);
    return withReturning(plan.copies, plan.messages, { removed, current });
  }

  /** Null: the context has changed, and nothing is stored. Throws ApiError. */
  async begin(plan: WritePlan, state: ContextState): Promise<OpenTurn | Replay | null> {
    const call = this.#call;
    const { context, client, body, isRetry } = call;
    const { abort, meter, conversation } = this.#running;
    const { info, replaces, arrivalVersion } = state;
    const settings = await settingsFor(call, info, this.#parts.sizes);
    const open = await OpenCall.prepare(this.#parts, { context, client, meter, abort });
    const { edits, rewindTo } = plan;
    const change =
      info === null || state.metadata === undefined
        ? settings.change
        : withMetadata(settings.change ?? {}, state);
    const changes = { replaces, key: this.#key, settings: change, edits, rewindTo };
    const turn = { ifVersion: info?.version ?? 0, arrivalVersion, ...changes, ...batchOf(plan, 0) };
    const create = settings.create && withMetadata(settings.create, state);
    // The program was still waiting after the log was read, and the command needs the log unchanged.
    // So a request that has lain in a frozen node cannot undo what its program has done since.
    await assertWaiting(call, abort.signal);
    const hasOwnId = call.ownIds.includes(context);
    const propose = () =>
      open.begin({ ...this.#caller, create, hasOwnId, model: settings.model, turn });
    const outcome = await (create === null ? propose() : call.creating(context, propose));
    if (outcome.kind === 'overtaken') return null;
    if (outcome.kind === 'answered')
      return { kind: 'replay', context, last: await this.#answerAt(outcome) };
    const firstSeq = (info?.last_seq ?? 0) + 1;
    const begun = await this.#storeRest(open, outcome, { plan, settings, firstSeq });
    const { version, lastSeq, countedTokens } = begun;
    conversation.reached(version);
    const key = keyOf(call);
    return {
      kind: 'turn',
      context,
      open,
      conversation,
      version,
      countedTokens,
      isWindowWhole: begun.isWindowWhole && begun.usedTokens <= settings.budget,
      firstSeq,
      question: questionOf(plan, { firstSeq, lastSeq }),
      budget: settings.budget,
      isRequestWhole:
        settings.isTransparent && plan.needsWindow !== true && plan.wholeCount !== null,
      receipt: {
        request: body.digest,
        key,
        isRetry: (isRetry && key === undefined) || undefined,
        history: plan.wholeCount ?? undefined,
        echo: ownPlaces(plan.echo, info),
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
    const { conversation, replaysRemoved = false } = this.#running;
    await conversation.info();
    const last =
      (await conversation.message(seq)) ??
      (replaysRemoved ? await conversation.removedMessage(seq) : null);
    if (last === null || receiptOf(last)?.key !== keyOf(this.#call)) throw error;
    return last;
  }

  get #caller() {
    return { request: this.#call.body.digest, rights: this.#call.rights };
  }

  get #key(): CallKey | null {
    const key = keyOf(this.#call);
    if (key === undefined) return null;
    return { key: `${TURN_PREFIX}${key}`, digest: Buffer.from(this.#call.body.digest, 'hex') };
  }
}

function withMetadata(settings: PutSettings, { metadata }: ContextState): PutSettings {
  if (metadata === undefined) return settings;
  return { ...settings, metadataText: Uint8Array.from(Buffer.from(JSON.stringify(metadata))) };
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
