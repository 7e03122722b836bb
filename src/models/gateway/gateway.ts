/** The gateway: calls for models, with the conversation in the store. It bounds and ends them. */
import { MODEL_ANSWERS_MS } from '../../base/constants.ts';
import { ApiError, stopping } from '../../base/errors.ts';
import { FairQueue, type ClientName } from '../../base/fair-queue.ts';
import type { JsonObject } from '../../base/json.ts';
import { within } from '../../base/pause.ts';
import { contextNotFound } from '../../service/index.ts';
import type { AppCall, Call, ModelCall } from './call.ts';
import { chatCompletions } from './protocols/chat-completions.ts';
import { Exchange } from './exchange.ts';
import { programLeft, type GatewayParts } from './parts.ts';
import { passOn } from './pass-on.ts';
import type { Protocol } from './protocols/protocol.ts';
import { receiptOf } from './receipt.ts';
import { responses, WITHOUT_STATE } from './protocols/responses.ts';
import { Sender } from './sender.ts';
import { ModelSizes } from './sizes.ts';
import { StoredConversation } from './stored-conversation.ts';
import { prependWindow } from './unkept.ts';

const PROTOCOLS = [chatCompletions, responses];
/** A call may last this many times as long as the upstream may be silent. */
const TOTAL_FACTOR = 6;
/** Time to store what was shown of the answers that a stop has ended. */
const LAST_WRITES_MS = 1500;

export interface GatewayOptions extends Omit<GatewayParts, 'sender' | 'sizes'> {
  readonly callsMax: number;
}

export class Gateway {
  readonly #parts: GatewayParts;
  readonly #queue: FairQueue;
  readonly #calls = new Set<AbortController>();
  /** Calls, and the writes that follow them. */
  readonly #work = new Set<Promise<unknown>>();

  constructor(options: GatewayOptions) {
    const { callsMax: running, upstream } = options;
    const bounds = { running, runningPerClient: Math.ceil(running / 2) };
    const noWaiting = { waiting: 0, waitingPerClient: 0 };
    this.#queue = new FairQueue({ what: 'calls of the model', ...bounds, ...noWaiting });
    this.#parts = { ...options, sender: new Sender(upstream), sizes: new ModelSizes(upstream) };
  }

  /** Lets calls finish, and ends those that take too long. Never rejects. */
  async close(): Promise<void> {
    const settled = async (): Promise<void> => {
      while (this.#work.size > 0) await Promise.allSettled(this.#work);
    };
    await within(MODEL_ANSWERS_MS - LAST_WRITES_MS, settled(), undefined);
    for (const abort of this.#calls) abort.abort(stopping());
    await within(LAST_WRITES_MS, settled(), undefined);
    await this.#parts.upstream.close();
  }

  /** Null for a path whose calls have no conversation. */
  protocolAt(path: string): Protocol | null {
    return PROTOCOLS.find((protocol) => protocol.path === path) ?? null;
  }

  /** A call without a conversation. */
  passOn(path: string, call: Call, changes: JsonObject = {}): Promise<void> {
    const later = (work: Promise<unknown>) => void this.#track(work);
    return this.#run(call, ({ signal }) =>
      passOn(this.#parts, call, { path, protocol: this.protocolAt(path), changes, signal, later }),
    );
  }

  /** A call such as for a count of tokens that names a stored conversation. The upstream gets its window. */
  async passOnAfter(path: string, call: ModelCall): Promise<void> {
    const conversation = new StoredConversation(this.#parts.store, call.context, call.client);
    const info = await conversation.info();
    if (info === null) throw contextNotFound(call.context);
    await prependWindow(call, { conversation, info }, this.#parts.sizes);
    return this.passOn(path, call, WITHOUT_STATE);
  }

  answer(call: ModelCall): Promise<void> {
    return this.#run(call, async (abort) => {
      // An older format could not store the bill.
      await this.#parts.store.assertUpgraded();
      await new Exchange(this.#parts, call, abort).run();
    });
  }

  /** A call at an application's URL. */
  answerInApp(call: AppCall): Promise<void> {
    return this.#run(call, async (abort) => {
      if ((await this.#parts.store.atomicCalls()) === null) {
        throw new ApiError(
          'raft_unavailable',
          "An application's URL needs a newer version on every node. Finish the upgrade first.",
        );
      }
      await new Exchange(this.#parts, call, abort).runInApp(call);
    });
  }

  /** A stored response of the Responses API. `remove` takes its input too. Throws ApiError not_found. */
  async response(context: string, id: string, client: ClientName) {
    const { store } = this.#parts;
    const conversation = new StoredConversation(store, context, client);
    const { last, seqs } = await conversation.response(id);
    const response = responses.responseOf(await conversation.answerEndingWith(last));
    // Oldest first, so that a repeated call still finds the receipt.
    const remove = async (): Promise<void> => {
      for (const seq of seqs)
        await store.removeMessage(context, { seq, id: '' }, { ifVersion: -1, erase: false });
    };
    return { response, outputSeq: seqs.at(-(receiptOf(last)?.count ?? 1)) ?? 0, remove };
  }

  async #run(call: Call, work: (abort: AbortController) => Promise<void>): Promise<void> {
    const leave = await this.#queue.enter(call.client);
    const abort = new AbortController();
    const ms = TOTAL_FACTOR * this.#parts.upstream.timeoutMs;
    const late = `The upstream did not end its answer within ${ms / 1000} s.`;
    const timer = setTimeout(() => abort.abort(new ApiError('upstream_timeout', late)), ms);
    call.onLeave(() => abort.abort(programLeft()));
    this.#calls.add(abort);
    try {
      await this.#track(work(abort));
    } finally {
      clearTimeout(timer);
      this.#calls.delete(abort);
      leave();
    }
  }

  #track(work: Promise<unknown>): Promise<unknown> {
    this.#work.add(work);
    return work.finally(() => this.#work.delete(work));
  }
}
