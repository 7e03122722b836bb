/**
 * The entry point for model calls. It picks the upstream, limits the number and the duration of
 * calls, and ends them when the node stops.
 */
import { MODEL_ANSWERS_MS } from '../base/constants.ts';
import { ApiError, stopping } from '../base/errors.ts';
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import type { JsonObject } from '../base/json.ts';
import { Pacer } from './pacer.ts';
import { LruCache } from '../base/lru-cache.ts';
import { within } from '../base/pause.ts';
import { contextNotFound } from '../queries/index.ts';
import type { AppUpstreams, Upstream } from '../models/index.ts';
import type { App, Call, ModelCall } from './call.ts';
import { chatCompletions } from './protocols/chat-completions.ts';
import { messages } from './protocols/messages.ts';
import { Exchange } from './exchange.ts';
import { OmissionMemory } from './omit/remembered-refusals.ts';
import { programLeft, type GatewayParts } from './parts.ts';
import { passOn } from './pass-on.ts';
import type { Protocol } from './protocols/protocol.ts';
import { receiptOf } from './end/receipt.ts';
import { responses, WITHOUT_STATE } from './protocols/responses.ts';
import { Sender } from './send/sender.ts';
import { AppSearch } from './find/in-app.ts';
import { StoredConversation } from './find/stored-conversation.ts';
import { prependWindow } from './prompts/unstored-prompt.ts';

const PROTOCOLS = [chatCompletions, responses, messages];
/** The limit on a call's total duration, as a multiple of the upstream's idle timeout. */
const TOTAL_FACTOR = 6;
/** Time reserved at shutdown to store the partial answers of the calls that were aborted. */
const LAST_WRITES_MS = 1500;
/** Longest search for the conversation of a history that the provider is to compact. */
const SEARCH_WAIT_MS = 3000;
const CHECKPOINTS_MAX = 4096;
const PAUSES_MAX = 4096;

type OwnParts = 'upstream' | 'sender' | 'pacer' | 'checkpoints' | 'pauses' | 'omissions' | 'later';

export interface GatewayOptions extends Omit<GatewayParts, OwnParts> {
  /** One upstream for each API. If OpenAI's is the only one, it serves Anthropic's API too. */
  readonly upstreams: readonly Upstream[];
  readonly appUpstreams?: AppUpstreams;
  readonly callsMax: number;
}

export class Gateway {
  readonly #options: GatewayOptions;
  readonly #parts = new Map<Upstream, GatewayParts>();
  readonly #queue: FairQueue;
  readonly #calls = new Set<AbortController>();
  /** Running calls, and the writes that outlast them. `close` waits for both. */
  readonly #work = new Set<Promise<unknown>>();
  /**
   * Set by `close`. A call can still arrive on an open connection after the upstreams are closed,
   * and is then refused with 503.
   */
  #isClosed = false;

  constructor(options: GatewayOptions) {
    const { callsMax: running } = options;
    const bounds = { running, runningPerClient: Math.ceil(running / 2) };
    const noWaiting = { waiting: 0, waitingPerClient: 0 };
    this.#queue = new FairQueue({ what: 'calls of the model', ...bounds, ...noWaiting });
    this.#options = options;
  }

  /** Lets calls finish, ends those that take too long, and closes the upstreams. Never rejects. */
  async close(): Promise<void> {
    const settled = async (): Promise<void> => {
      while (this.#work.size > 0) await Promise.allSettled(this.#work);
    };
    await within(MODEL_ANSWERS_MS - LAST_WRITES_MS, settled(), undefined);
    this.#isClosed = true;
    for (const abort of this.#calls) abort.abort(stopping());
    await within(LAST_WRITES_MS, settled(), undefined);
    for (const upstream of this.#options.upstreams) await upstream.close();
    await this.#options.appUpstreams?.close();
  }

  /**
   * Whether the operator has configured a key for the upstream of a call, and has named that
   * upstream for the call's API. Throws ApiError not_found.
   */
  upstreamOf({ api, endpoint }: Pick<Call, 'api' | 'endpoint'>): {
    hasKey: boolean;
    isNamed: boolean;
  } {
    if (endpoint !== undefined) return { hasKey: endpoint.key !== null, isNamed: true };
    const upstream = this.#upstreamFor(api);
    return { hasKey: upstream.hasKey, isNamed: upstream.api === api };
  }

  /** The provider that the call's record will name. Throws ApiError not_found. */
  async providerOf(call: Call): Promise<string> {
    const { upstream } = await this.#partsOf(call);
    return upstream.provider();
  }

  /** Null for a path whose calls have no conversation. */
  protocolAt(path: string): Protocol | null {
    return PROTOCOLS.find((protocol) => protocol.path === path) ?? null;
  }

  /** Forwards a call to the upstream without storing its messages (pass-on.ts). */
  passOn(path: string, call: Call, changes: JsonObject = {}, source?: string): Promise<void> {
    const protocol = this.protocolAt(path);
    return this.#run(call, (parts, { signal }) =>
      passOn(parts, call, { path, protocol, changes, signal, source }),
    );
  }

  /**
   * Forwards a request to compact a history at an application's URL. It is answered even if the
   * store cannot tell the history's conversation.
   */
  compact(path: string, call: ModelCall, app: App): Promise<void> {
    return this.#run(call, async (parts, abort) => {
      const search = async () => new AppSearch({ parts, call, abort }, app).findRelative();
      const finding = search().catch(() => undefined);
      const source = await within(SEARCH_WAIT_MS, finding, undefined);
      await passOn(parts, call, {
        path,
        protocol: null,
        changes: {},
        signal: abort.signal,
        source,
      });
    });
  }

  /**
   * Forwards a call that refers to a stored conversation but adds nothing to it, such as a token
   * count. The conversation's window is put before the request's messages.
   */
  async passOnAfter(path: string, call: ModelCall, context: string): Promise<void> {
    const conversation = new StoredConversation(this.#options, context, call);
    const info = await conversation.info();
    if (info === null) throw contextNotFound(context);
    const { upstream } = await this.#partsOf(call);
    await prependWindow(call, { conversation, info }, upstream.sizes);
    return this.passOn(path, call, WITHOUT_STATE, context);
  }

  answer(call: ModelCall): Promise<void> {
    return this.#run(call, (parts, abort) => new Exchange(parts, call, abort).run());
  }

  /**
   * Reads a stored response of the Responses API. The returned `remove` deletes the response's
   * input messages as well as its output. `withRequest`: the response has the instructions and tools
   * of its record. Throws ApiError not_found.
   */
  async response(context: string, id: string, client: ClientName, { withRequest = false } = {}) {
    const { store } = this.#options;
    const conversation = new StoredConversation(this.#options, context, { client });
    const { last, seqs } = await conversation.response(id);
    const repeated = withRequest ? responses.repeated : [];
    const response = responses.responseOf(await conversation.answerEndingWith(last, repeated));
    // The receipt that identifies the response is on its last message. Remove that message last, so
    // that a retry of an interrupted removal still finds the response.
    const remove = async (): Promise<void> => {
      for (const seq of seqs)
        await store.removeMessage(context, { seq, id: '' }, { ifVersion: -1, erase: false });
    };
    return { response, outputSeq: seqs.at(-(receiptOf(last)?.count ?? 1)) ?? 0, remove };
  }

  async #run(
    call: Call,
    work: (parts: GatewayParts, abort: AbortController) => Promise<void>,
  ): Promise<void> {
    const parts = await this.#partsOf(call);
    const ms = TOTAL_FACTOR * parts.upstream.timeoutMs;
    const leave = await this.#queue.enter(call.client);
    const abort = new AbortController();
    const late = `The upstream did not end its answer within ${ms / 1000} s.`;
    const timer = setTimeout(() => abort.abort(new ApiError('upstream_timeout', late)), ms);
    call.onLeave(() => abort.abort(programLeft()));
    this.#calls.add(abort);
    try {
      if (this.#isClosed) throw stopping({ outcome: 'not_applied' });
      await this.#track(work(parts, abort));
    } finally {
      clearTimeout(timer);
      this.#calls.delete(abort);
      leave();
    }
  }

  async #partsOf({ api, endpoint }: Call): Promise<GatewayParts> {
    const upstream = endpoint
      ? await this.#options.appUpstreams?.at(endpoint)
      : this.#upstreamFor(api);
    if (upstream === undefined) throw new Error('the gateway lacks the upstreams of applications');
    return this.#parts.getOrInsertComputed(upstream, () => ({
      ...this.#options,
      upstream,
      later: (work) => void this.#track(work),
      checkpoints: new LruCache(CHECKPOINTS_MAX),
      pauses: new LruCache(PAUSES_MAX),
      sender: new Sender(upstream),
      pacer: new Pacer(),
      omissions: new OmissionMemory(),
    }));
  }

  #upstreamFor(api: Call['api']): Upstream {
    const { upstreams } = this.#options;
    const serving = (wanted: Call['api']) => upstreams.find((each) => each.api === wanted);
    const upstream = serving(api) ?? serving('openai');
    if (upstream !== undefined) return upstream;
    const served =
      upstreams.length > 0
        ? "Anthropic's API"
        : 'applications with an upstream in FASTPACA_APPS_FILE';
    throw new ApiError(
      'not_found',
      `This node serves only ${served}. An operator must set FASTPACA_UPSTREAM_URL.`,
    );
  }

  #track(work: Promise<unknown>): Promise<unknown> {
    this.#work.add(work);
    return work.finally(() => this.#work.delete(work));
  }
}
