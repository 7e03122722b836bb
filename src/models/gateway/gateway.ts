/** The gateway: OpenAI's calls for models, with the conversation in the store. It bounds and ends them. */
import { pipeline } from 'node:stream/promises';
import { MODEL_ANSWERS_MS } from '../../base/constants.ts';
import { ApiError, stopping, type ErrorCode } from '../../base/errors.ts';
import { FairQueue, type ClientName } from '../../base/fair-queue.ts';
import { reasonOf, type JobLog } from '../../base/job.ts';
import { within } from '../../base/pause.ts';
import { failureOf } from '../upstream.ts';
import { Budgets } from './budgets.ts';
import type { Call, ModelCall } from './call.ts';
import { Exchange, type ExchangeParts } from './exchange.ts';
import { headersOf } from './relay.ts';
import { responses } from './responses.ts';
import { receiptOf, StoredConversation } from './stored-conversation.ts';

/** A call may last this many times as long as the upstream may be silent. */
const TOTAL_FACTOR = 6;
/** Time to store what was shown of the answers that a stop has ended. */
const LAST_WRITES_MS = 1500;

export interface GatewayOptions extends Pick<ExchangeParts, 'store' | 'upstream' | 'depthMax'> {
  readonly callsMax: number;
  readonly logger: JobLog;
}

export class Gateway {
  readonly #parts: ExchangeParts;
  readonly #queue: FairQueue;
  readonly #calls = new Set<AbortController>();
  /** Calls, and the writes that follow them. */
  readonly #work = new Set<Promise<unknown>>();

  constructor(options: GatewayOptions) {
    const { callsMax: running, upstream, logger } = options;
    const bounds = { running, runningPerClient: Math.ceil(running / 2) };
    const noWaiting = { waiting: 0, waitingPerClient: 0 };
    this.#queue = new FairQueue({ what: 'calls of the model', ...bounds, ...noWaiting });
    const lost = (error: unknown) =>
      logger.warn(
        { type: 'call_not_billed', reason: reasonOf(error) },
        'a call of the gateway is missing from the costs',
      );
    const later = (work: Promise<unknown>) => void this.#track(work.catch(lost));
    this.#parts = { ...options, budgets: new Budgets(upstream), later };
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

  /** A call without a conversation. Nothing is stored. */
  passOn(path: string, call: Call): Promise<void> {
    return this.#run(call, async ({ signal }) => {
      const { body, credentials } = call;
      const answer = await this.#parts.upstream
        .open(path, { body: body.length === 0 ? null : body, credentials, signal })
        .catch((error: unknown) => Promise.reject(failureOf(error, signal)));
      const out = call.respond(answer.status, headersOf(answer));
      // A failure breaks the connection, which tells the program.
      if (answer.error === null) await pipeline(answer.body, out).catch(() => undefined);
      else out.end(answer.text);
    });
  }

  answer(call: ModelCall): Promise<void> {
    return this.#run(call, async (abort) => {
      const [{ context, client }, { store }] = [call, this.#parts];
      // An older format could not store the bill.
      await store.assertUpgraded();
      const atSeq = await new Exchange(this.#parts, call, abort).run();
      if (atSeq === null) return;
      const id = call.newContext();
      await call.creating(id, () => store.fork(context, { id, atSeq, metadata: null }, client));
      await new Exchange(this.#parts, { ...call, context: id, previous: null }, abort).run();
    });
  }

  /** A stored response. `remove` takes its input too. Throws ApiError not_found. */
  async response(context: string, id: string, client: ClientName) {
    const stored = new StoredConversation(this.#parts.store, context, client);
    const messages = await stored.response(id);
    const response = responses.responseOf(await stored.answerAt(messages, messages.length - 1));
    const outputSeq = messages.at(-(receiptOf(messages.at(-1))?.count ?? 1))?.seq ?? 0;
    return { response, outputSeq, remove: () => stored.remove(messages) };
  }

  async #run(call: Call, work: (abort: AbortController) => Promise<void>): Promise<void> {
    const leave = await this.#queue.enter(call.client);
    const abort = new AbortController();
    const ms = TOTAL_FACTOR * this.#parts.upstream.timeoutMs;
    const end = (code: ErrorCode, message: string) => abort.abort(new ApiError(code, message));
    const late = `The upstream did not end its answer within ${ms / 1000} s.`;
    const timer = setTimeout(() => end('upstream_timeout', late), ms);
    call.onLeave(() => end('invalid_request', 'The client left before the end of its answer.'));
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
