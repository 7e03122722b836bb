/**
 * One call of the gateway in a conversation: takes the context's turn, stores what is new, calls the
 * upstream with what fits, and stores and bills its answer.
 */
import { hash } from 'node:crypto';
import { ApiError, nullOn } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import { newResponseId } from '../../base/response-ids.ts';
import type { Right } from '../../base/rights.ts';
import { DEFAULT_CONFIG, plainId, POLICY_LIMIT_MAX } from '../../contexts/index.ts';
import { parsePut } from '../../ingest/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { readReport, type ContextService } from '../../service/index.ts';
import { billCall } from '../bill.ts';
import { failureOf, UpstreamError, type Upstream, type UpstreamAnswer } from '../upstream.ts';
import { afterRefusal, type Budgets } from './budgets.ts';
import type { ModelCall } from './call.ts';
import { chatCompletions } from './chat-completions.ts';
import { itemsOf, overlapFrom } from './history.ts';
import { LiveAnswer } from './live-answer.ts';
import type { Protocol } from './protocol.ts';
import {
  eventText,
  headersOf,
  isStream,
  notStored,
  objectIn,
  relayStream,
  STREAM_HEADERS,
} from './relay.ts';
import { responses } from './responses.ts';
import {
  assertMayChange,
  isReference,
  isSystem,
  RECEIPT,
  receiptOf,
  StoredConversation,
  withFreeIds,
} from './stored-conversation.ts';

/** Statuses with which an upstream refuses the messages themselves. */
const REFUSALS = [400, 413, 422];
/** A refusal as too long that names no size leaves this share of the window. */
const SHRINK = 0.6;
const MODEL_NAME = /^[!-~]{1,128}$/;

export interface ExchangeParts {
  readonly store: ContextService;
  readonly upstream: Upstream;
  readonly budgets: Budgets;
  readonly depthMax: number;
  /** Takes work that goes on after the answer. */
  readonly later: (work: Promise<unknown>) => void;
}

type Window = Awaited<ReturnType<StoredConversation['window']>>;

export class Exchange {
  readonly #parts: ExchangeParts;
  readonly #call: ModelCall;
  readonly #protocol: Protocol;
  readonly #abort: AbortController;
  readonly #stored: StoredConversation;
  readonly #live: LiveAnswer;
  readonly #digest: string;
  readonly #key: string | undefined;
  /** Members of the response that are ours. */
  #own: JsonObject = {};
  #history: number | undefined;
  #budget = Infinity;
  /** The policy shows messages as they are. */
  #isTransparent = true;

  constructor(parts: ExchangeParts, call: ModelCall, abort: AbortController) {
    const { context, client, idempotencyKey } = call;
    this.#parts = parts;
    this.#call = call;
    this.#protocol = call.api === 'chat' ? chatCompletions : responses;
    this.#abort = abort;
    this.#digest = hash('sha256', call.body).slice(0, 32);
    this.#key = idempotencyKey === null ? undefined : hash('sha256', idempotencyKey).slice(0, 32);
    this.#stored = new StoredConversation(parts.store, context, client);
    this.#live = new LiveAnswer({ ...call, store: parts.store, digest: this.#digest, abort });
  }

  /** Resolves to the seq at which a fork must take the call, if it branches off; else to null. */
  async run(): Promise<number | null> {
    const [call, stored] = [this.#call, this.#stored];
    const given = this.#protocol.messagesOf(call.fields);
    if (call.isAside ?? (call.mode === 'whole' && (await this.#isAside(given)))) {
      // A title may be asked for before the first question, and its bill needs the context.
      await this.#parts.store
        .get(stored.context, 'linearizable')
        .catch((error: unknown) => this.#createAfter(error));
      await this.#relay(await this.#send(null), null);
      return null;
    }
    try {
      const lastSeq = await this.#begin(given.length);
      if (await this.#replays()) return null;
      const sent = await stored.resolve(given);
      const afterSeq =
        call.previous === null ? undefined : (await stored.response(call.previous)).at(-1)?.seq;
      if (afterSeq !== undefined && !call.isNamed && this.#branches(sent, afterSeq))
        return afterSeq;
      await stored.store(sent, call, afterSeq);
      if (stored.isSentWhole)
        this.#history = sent.length - sent.findIndex((message) => !isSystem(message));
      if (this.#protocol.member === 'input') {
        const { previous_response_id = null, conversation, store = true } = call.fields;
        const named = conversation == null ? {} : { conversation: { id: plainId(stored.context) } };
        this.#own = {
          id: newResponseId(plainId(stored.context), lastSeq + 1),
          previous_response_id,
          store,
          ...named,
        };
      }
      const mayPass = stored.isSentWhole && this.#isTransparent && !given.some(isReference);
      await this.#answer(mayPass ? stored.count : Infinity);
      return null;
    } finally {
      await this.#live.close();
    }
  }

  /** A program that always sends its history, and now sends none, asks for something else, such as a title. */
  async #isAside(sent: readonly ItemMessage[]): Promise<boolean> {
    const items = itemsOf(sent.filter((message) => !isSystem(message)));
    if (items.some(({ isAnswer }) => isAnswer)) return false;
    await this.#stored.read(sent.length).catch(nullOn('context_not_found'));
    const log = itemsOf(this.#stored.log);
    const isRepeated =
      log.every((item, i) => item.key === items[i]?.key) ||
      (this.#call.isRetry && receiptOf(this.#stored.log.at(-1))?.request === this.#digest);
    return !isRepeated;
  }

  /** Takes the turn, and reads the context, which it creates or adjusts. Resolves to its last seq. */
  async #begin(count: number): Promise<number> {
    const { store, budgets } = this.#parts;
    const { fields, settings, rights } = this.#call;
    const mayChange = rights.includes('write');
    const { context } = this.#stored;
    const model = this.#model;
    await this.#live.open().catch(async (error: unknown) => {
      await this.#createAfter(error);
      await this.#live.open();
    });
    const [{ body }] = await Promise.all([
      store.get(context, 'linearizable'),
      this.#stored.read(count),
    ]);
    const info = JSON.parse(String(body));
    // The Conversations API creates a context before its model is known.
    const isUnsized = !info.model && info.token_budget === DEFAULT_CONFIG.tokenBudget;
    const takesSize = isUnsized && info.policy.strategy === 'last_n' && !!fields['conversation'];
    const policy = {
      strategy: 'last_n',
      config: { ...info.policy.config, limit: POLICY_LIMIT_MAX },
    };
    const changes = {
      ...(takesSize && { token_budget: await budgets.of(fields), trigger_ratio: 1, policy }),
      ...(model !== undefined && model !== info.model && { model }),
      ...(settings.token_budget !== undefined &&
        settings.token_budget !== info.token_budget && { token_budget: settings.token_budget }),
      ...(settings.policy !== undefined &&
        settings.policy.strategy !== info.policy.strategy && { policy: settings.policy }),
    };
    if (mayChange && Object.keys(changes).length > 0) await this.#put(changes);
    this.#budget = (mayChange && changes.token_budget) || info.token_budget;
    const { strategy, config } = (mayChange && changes.policy) || info.policy;
    this.#isTransparent = strategy !== 'skip_parts' && !config?.mask && !config?.max_result_tokens;
    return info.last_seq;
  }

  get #model(): unknown {
    const { model } = this.#call.fields;
    return MODEL_NAME.test(String(model ?? '')) ? model : undefined;
  }

  /** Throws the error, unless it says that a context is missing which this call may create. */
  async #createAfter(error: unknown): Promise<void> {
    const { fields, settings, rights, creating, mustExist } = this.#call;
    if (mustExist) throw error;
    nullOn('context_not_found')(error);
    const user = fields['user'] ?? fields['safety_identifier'];
    const metadata = typeof user === 'string' ? { user_id: user } : {};
    const token_budget = settings.token_budget ?? (await this.#parts.budgets.of(fields));
    // Refused if another call has just created it.
    await creating(this.#stored.context, () =>
      this.#put(
        { trigger_ratio: 1, model: this.#model, metadata, ...settings, token_budget },
        rights.filter((right) => right !== 'write'),
      ).catch(nullOn('forbidden')),
    );
  }

  #put(settings: object, rights?: readonly Right[]): Promise<unknown> {
    const { store, depthMax } = this.#parts;
    return store.put(
      this.#stored.context,
      parsePut(Buffer.from(JSON.stringify(settings)), { depthMax }),
      rights,
    );
  }

  /** Answers a retry of a call that has finished. One that broke off loses what it has stored. */
  async #replays(): Promise<boolean> {
    const [{ fields, isRetry }, stored] = [this.#call, this.#stored];
    const { log } = stored;
    const index =
      this.#key === undefined
        ? log.length - 1
        : log.findLastIndex((message) => receiptOf(message)?.key === this.#key);
    const receipt = isRetry ? receiptOf(log[index]) : undefined;
    if (receipt === undefined) return false;
    if (receipt.request !== this.#digest && this.#key !== undefined) {
      throw new ApiError(
        'idempotency_conflict',
        'This Idempotency-Key was used with another request. Use a new key for each call.',
      );
    }
    if (receipt.request !== this.#digest) return false;
    if (!receipt.isComplete) {
      if (index < log.length - 1) return false;
      // A receipt proves nothing, because every append can write one.
      assertMayChange(this.#call);
      await stored.remove(log.splice(-receipt.count));
      return false;
    }
    const response = this.#protocol.responseOf(await stored.answerAt(log, index));
    await this.#live.close();
    const headers = {
      'idempotent-replayed': 'true',
      ...(fields['stream'] === true ? STREAM_HEADERS : { 'content-type': 'application/json' }),
    };
    const out = this.#respond(200, headers, null);
    out.end(
      fields['stream'] === true
        ? this.#protocol.eventsOf(response, fields).map(eventText).join('')
        : JSON.stringify(response),
    );
    return true;
  }

  /** Whether the log has gone on from this message otherwise than the request does. */
  #branches(sent: readonly ItemMessage[], afterSeq: number): boolean {
    const later = this.#stored.log.filter(({ seq }) => seq > afterSeq);
    const log = itemsOf(later);
    return later.some(receiptOf) || overlapFrom(log, itemsOf(sent), 0).kept < log.length;
  }

  /** The request goes on as it came if the window has `count` messages, all of the log. */
  async #answer(count: number): Promise<void> {
    const stored = this.#stored;
    let window = await stored.window(this.#protocol);
    const { segments, truncated } = window.fields;
    const shown = segments.reduce(
      (sum, { type, from_seq, to_seq }) =>
        sum + (type === 'live' ? to_seq - from_seq + 1 : -Infinity),
      0,
    );
    const fits = !truncated && shown >= count;
    let answer = await this.#send(fits ? null : window);
    let version: number | undefined = window.fields.version;
    if (answer.error?.isTooLong === true) {
      const { error } = answer;
      const { shorter, room } = await this.#shorten(error, window);
      if (shorter.messages.length < window.messages.length)
        [window, answer, version] = [shorter, await this.#send(shorter), undefined];
      // Other things can be too long too, such as max_tokens, and the budget outlasts this call.
      const isCause = answer.error === null || error.mentions(/context|prompt is too long/i);
      if (isCause && room < this.#budget && this.#call.rights.includes('write'))
        await this.#put({ token_budget: room }).catch(() => undefined);
    }
    if (REFUSALS.includes(answer.status)) await stored.takeBack();
    if (answer.error !== null) await this.#live.close();
    await this.#relay(answer, { version, shown: window.fields.version });
  }

  async #shorten(error: UpstreamError, { fields }: Window) {
    const { budget, sent } = afterRefusal(error, this.#call.fields);
    const { used_tokens: used, version } = fields;
    const room = Math.min(this.#budget, budget ?? Math.ceil(used * SHRINK));
    // In the tokens that the context assumes, until the report below has corrected them.
    const fitting = Math.ceil(
      sent === undefined
        ? Math.min(room, used * SHRINK)
        : (used * room) / Math.max(sent, room / SHRINK),
    );
    const shorter = await this.#stored.window(this.#protocol, Math.max(1, fitting));
    if (sent !== undefined) {
      const report = await readReport({
        version,
        input_tokens: Math.min(sent, 1e9),
        refused: true,
      });
      await this.#parts.store.usage(this.#stored.context, report);
    }
    return { shorter, room };
  }

  /** `window` null: the request's own messages. */
  async #send(
    window: Window | null,
    changes = this.#protocol.changesOf(this.#call.fields),
  ): Promise<UpstreamAnswer> {
    const { texts, fields, credentials } = this.#call;
    const { member, path } = this.#protocol;
    const members = new Map<string, Buffer | string | undefined>(texts);
    for (const [name, value] of Object.entries(changes)) members.set(name, JSON.stringify(value));
    if (window !== null) members.set(member, window.messages);
    if (window?.fields.instructions) {
      const own = typeof fields['instructions'] === 'string' ? [fields['instructions']] : [];
      members.set(
        'instructions',
        JSON.stringify([...own, window.fields.instructions].join('\n\n')),
      );
    }
    const pieces = [...members].flatMap(([name, text]) =>
      text === undefined ? [] : [',', `${JSON.stringify(name)}:`, text],
    );
    const body = Buffer.concat(
      ['{', ...pieces.slice(1), '}'].map((piece) =>
        typeof piece === 'string' ? Buffer.from(piece) : piece,
      ),
    );
    const { signal } = this.#abort;
    signal.throwIfAborted();
    const opening = this.#parts.upstream.open(path, { body, credentials, signal });
    // The model may have worked until the program left.
    const answer = await opening.catch((error: unknown) => this.#fail(error, signal.aborted));
    const refusesOptions = 'stream_options' in changes && answer.error?.mentions(/stream_options/);
    return refusesOptions ? this.#send(window, {}) : answer;
  }

  /** `window` null: a call aside, which is not stored. `version`: of the window, if it was sent whole. */
  async #relay(
    answer: UpstreamAnswer,
    window: { version: number | undefined; shown: number } | null,
  ): Promise<void> {
    const [protocol, { signal }] = [this.#protocol, this.#abort];
    const respond = () => this.#respond(answer.status, headersOf(answer), window?.shown ?? null);
    if (answer.error !== null) return void respond().end(answer.text);
    const keep = async (response: JsonObject, isComplete: boolean): Promise<void> => {
      try {
        if (window !== null) await this.#keep(response, isComplete);
      } finally {
        this.#bill(response, window?.version, window === null);
        await this.#live.close();
      }
    };
    if (isStream(answer)) {
      const out = respond();
      out.flushHeaders();
      const accumulator = protocol.accumulator(this.#call.fields, this.#own);
      const onChunk = (json: string) => window && this.#live.add(json);
      return relayStream(answer, out, { protocol, accumulator, signal, onChunk, keep });
    }
    const text = await answer.body.text().catch((error: unknown) => this.#fail(error, true));
    const given = objectIn(text);
    if (given === null)
      throw new ApiError(
        'upstream_failed',
        'The upstream answered without JSON. An operator must check FASTPACA_UPSTREAM_URL.',
      );
    const response = protocol.withOwn?.(given, this.#own) ?? given;
    await keep(response, !given['error']).catch((error: unknown) =>
      Promise.reject(error instanceof ApiError ? notStored(error) : error),
    );
    respond().end('id' in this.#own ? JSON.stringify(response) : text);
  }

  async #keep(response: JsonObject, isComplete: boolean): Promise<void> {
    const answer = this.#protocol.answerOf(response);
    if (
      answer === null ||
      (!isComplete && answer.messages.every(({ parts }) => parts.length === 0))
    )
      return;
    const { head } = answer;
    const messages =
      answer.messages.length > 0 ? answer.messages : [{ role: 'assistant', parts: [] }];
    const receipt = {
      request: this.#digest,
      key: this.#key,
      history: this.#history,
      count: messages.length,
      isComplete,
      head,
    };
    const marked = messages.map((message, i) =>
      i < messages.length - 1
        ? message
        : { ...message, metadata: { ...message.metadata, [RECEIPT]: receipt } },
    );
    await withFreeIds(marked, (list) => this.#live.finish(list));
  }

  #fail(error: unknown, isBilled: boolean): never {
    if (isBilled) this.#bill({});
    throw failureOf(error, this.#abort.signal);
  }

  #bill(response: JsonObject, version?: number, isAside = false): void {
    const { context, fields } = this.#call;
    const by = isAside ? 'gateway-aside' : 'gateway';
    const call = { by, context, model: String(fields['model'] ?? ''), version, isAside };
    this.#parts.later(billCall(this.#parts, call, response));
  }

  #respond(status: number, headers: object, version: number | null) {
    const named = { ...headers, 'fastpaca-context': encodeURI(plainId(this.#call.context)) };
    const shown = version === null ? {} : { 'fastpaca-version': version };
    return this.#call.respond(status, { ...named, ...shown });
  }
}
