/**
 * One call in a conversation, from its request to the end of its answer:
 *
 *   begin.ts       plans the turn, and stores its question with the first command
 *   attempts.ts    leaves the request as it came or gives it a window, and again after a refusal
 *   reply.ts       gives the program the answer, but for its end
 *   turn-end.ts    stores the answer and its record with the second command
 *
 * Only then does the program see the end.
 */
import type { OutgoingHttpHeaders } from 'node:http';
import { setImmediate } from 'node:timers/promises';
import { ApiError } from '../base/errors.ts';
import { reasonOf } from '../base/job.ts';
import type { JsonObject } from '../base/json.ts';
import { within } from '../base/pause.ts';
import { plainId, type Usage } from '../contexts/index.ts';
import type { CallMeter, CallOutcome, OpenCall, UpstreamAnswer } from '../models/index.ts';
import { AppStart } from './find/in-app.ts';
import { Attempts } from './send/attempts.ts';
import { beginCall, type Beginning } from './find/named.ts';
import { sizedName } from './plan/budgets.ts';
import type { AppCall, ModelCall } from './call.ts';
import { assertWaiting, type GatewayParts } from './parts.ts';
import { RECORD_WAIT_MS, recordWithoutContext } from './pass-on.ts';
import { eventText } from './relay/event-relay.ts';
import { STREAM_HEADERS } from './relay/program-stream.ts';
import type { Relayed } from './relay/relay.ts';
import { Reply } from './relay/reply.ts';
import { StoredConversation } from './find/stored-conversation.ts';
import { storeEnd } from './end/turn-end.ts';
import { turnMeter, type OpenTurn, type Replay } from './begin/turn.ts';

interface FirstAttempt {
  readonly attempts: Attempts;
  readonly reply: Reply;
  /** Members of the response that are ours. */
  readonly own: JsonObject;
  readonly first: Relayed;
}

/** A large request with its own history is kept so long for a cut, unless it is known to need one. */
const REFUSAL_WAIT_MS = 10_000;

export class Exchange {
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #abort: AbortController;
  /** Of the answer. */
  readonly #headers: OutgoingHttpHeaders = {};
  /** Chunks for the call's draft, until the call has begun. */
  #draft: OpenCall | string[] = [];
  /** Set while a cut may need the request's messages. */
  #keeping: NodeJS.Timeout | null = null;

  constructor(parts: GatewayParts, call: ModelCall, abort: AbortController) {
    this.#parts = parts;
    this.#call = call;
    this.#abort = abort;
  }

  /** For a call that names its conversation. Throws ApiError, unless the answer has begun. */
  async run(): Promise<void> {
    return this.#answer(await beginCall(this.#parts, this.#call, this.#abort));
  }

  /** The same at an application's URL. The model gets the request while the store finds its conversation. */
  async runInApp(call: AppCall): Promise<void> {
    const { protocol, body, isRetry, cuts, app } = call;
    const meter = turnMeter(this.#parts, this.#call);
    const running = { abort: this.#abort, meter };
    const mayBeCut = cuts === 'aboveBudget' || (cuts === 'ifTooLong' && this.#mayBeTooLong);
    // A retry may have its answer already.
    if (isRetry || mayBeCut || app.isLimited) {
      return this.#answer(await new AppStart(this.#parts, call, running).run());
    }
    await assertWaiting(this.#call, this.#abort.signal);
    const beginning = this.#beginSoon(new AppStart(this.#parts, call, running));
    this.#keepRequest();
    await this.#replying(meter, async (reply) => {
      const answer = this.#send();
      const waits = protocol.namesContext || app.isAudited || !protocol.isStreamed(body.fields);
      const placed = waits ? await beginning : null;
      const own = placed === null || placed instanceof Error ? {} : this.#place(placed);
      const first = await reply.relay(await answer, own);
      const turn = await beginning;
      if (turn instanceof Error) return this.#endWithoutContext(first, meter, turn);
      const attempts = new Attempts(this.#parts, this.#call, turn);
      await this.#conclude(turn, { attempts, reply, own, first });
    }).finally(async () => {
      const turn = await beginning;
      if (!(turn instanceof Error)) turn.open.release();
    });
  }

  /** Begins once the request is on its way. A failure ends the call of the model. */
  async #beginSoon(start: AppStart): Promise<OpenTurn | ApiError> {
    try {
      await setImmediate();
      const begun = await start.run();
      if (begun.kind !== 'turn') throw new Error('a call that is no retry has an earlier answer');
      if (Array.isArray(this.#draft)) for (const json of this.#draft) begun.open.show(json);
      this.#draft = begun.open;
      return begun;
    } catch (error) {
      const failure = asApiError(error, this.#parts);
      this.#abort.abort(failure);
      return failure;
    }
  }

  /** The model may have been paid, so the tenant's bill has the call. */
  async #endWithoutContext(
    { outcome, finish }: Relayed,
    meter: CallMeter,
    failure: ApiError,
  ): Promise<void> {
    const recording = { call: this.#call, meter, outcome, mayBeFree: false };
    await within(RECORD_WAIT_MS, recordWithoutContext(this.#parts, recording), undefined);
    finish(failure);
  }

  #answer(beginning: Beginning): Promise<void> {
    switch (beginning.kind) {
      case 'turn':
        return this.#answerTurn(beginning).finally(() => beginning.open.release());
      case 'aside':
        return this.#answerAside(beginning.open, beginning.own).finally(() =>
          beginning.open.release(),
        );
      case 'replay':
        return this.#replay(beginning);
      case 'branch':
        return this.#branch(beginning.atSeq);
    }
  }

  async #answerTurn(turn: OpenTurn): Promise<void> {
    const { open, question } = turn;
    const attempts = new Attempts(this.#parts, this.#call, turn);
    try {
      await attempts.prompt.prepare();
      this.#abort.signal.throwIfAborted();
    } catch (error) {
      await open.cancel(question);
      throw error;
    }
    const own = this.#place(turn);
    this.#headers['fastpaca-version'] = attempts.prompt.version ?? turn.version;
    this.#draft = open;
    if (turn.own !== undefined) this.#keepRequest();
    await this.#replying(open.meter, async (reply) => {
      const first = await reply.relay(await this.#send(), own);
      await this.#conclude(turn, { attempts, reply, own, first });
    });
  }

  /** Repeats a refused attempt, of which the program sees nothing, and then stores the end. */
  async #conclude(turn: OpenTurn, { attempts, reply, own, first }: FirstAttempt): Promise<void> {
    let relayed = first;
    while (relayed.refusal !== undefined && reply.mayRepeat) {
      this.#keeping?.refresh();
      if (!(await attempts.prepareNext(relayed.refusal, this.#abort.signal))) break;
      relayed = await reply.relay(await this.#send(), own);
    }
    const { outcome, finish } = relayed;
    const report = await this.#reportOf(outcome, turn.open, attempts);
    finish(
      await storeEnd(this.#call.protocol, turn, {
        outcome,
        report,
        facts: attempts.prompt.facts(),
      }),
    );
  }

  #answerAside(open: OpenCall, own: JsonObject): Promise<void> {
    this.#name(this.#call.context);
    return this.#replying(open.meter, async (reply) => {
      const { outcome, finish } = await reply.relay(await this.#send(), own);
      await open.end(outcome);
      finish();
    });
  }

  async #replying(meter: CallMeter, work: (reply: Reply) => Promise<void>): Promise<void> {
    const reply = new Reply(this.#call, {
      respond: (status, headers) => this.#respond(status, headers),
      meter,
      signal: this.#abort.signal,
      onChunk: (json) => {
        if (meter.hasOutput) this.#dropRequest();
        if (meter.isAside) return;
        if (Array.isArray(this.#draft)) this.#draft.push(json);
        else this.#draft.show(json);
      },
    });
    meter.start();
    try {
      await work(reply);
    } finally {
      reply.close();
      this.#dropRequest();
    }
  }

  async #replay({ context, last }: Replay): Promise<void> {
    const { protocol, body, client } = this.#call;
    const conversation = new StoredConversation(this.#parts.store, context, client);
    const response = protocol.responseOf(await conversation.answerEndingWith(last));
    const replayed = { 'idempotent-replayed': 'true' };
    this.#name(context);
    if (protocol.isStreamed(body.fields)) {
      const events = protocol.eventsOf(response, body.fields);
      this.#respond(200, { ...replayed, ...STREAM_HEADERS }).end(events.map(eventText).join(''));
    } else {
      this.#respond(200, { ...replayed, 'content-type': 'application/json' }).end(
        JSON.stringify(response),
      );
    }
  }

  async #branch(atSeq: number): Promise<void> {
    const call = this.#call;
    await assertWaiting(call, this.#abort.signal);
    const id = call.newContext();
    await call.creating(id, () =>
      this.#parts.store.fork(call.context, { id, atSeq, metadata: null }, call.client),
    );
    await new Exchange(this.#parts, { ...call, context: id, previous: null }, this.#abort).run();
  }

  /** Its usage calibrates the context only if the model has read the whole window. */
  async #reportOf(outcome: CallOutcome, { meter }: OpenCall, attempts: Attempts): Promise<Usage> {
    const report = await meter.report(outcome, attempts.prompt.version);
    if (outcome.status !== 'completed') return report;
    const { wasTruncated } = await attempts.learn(report.inputTokens);
    return wasTruncated ? meter.report(outcome, null) : report;
  }

  #send(): Promise<UpstreamAnswer | ApiError> {
    const { protocol, body } = this.#call;
    return this.#parts.sender.send(this.#call, {
      path: protocol.path,
      vendor: protocol,
      // At an application's URL the upstream keeps what it would keep without the store.
      changes: 'app' in this.#call ? {} : protocol.changesOf(body.fields),
      usageRequest: protocol.usageRequestOf(body.fields),
      // A second try has a window in place of the messages.
      isNeeded: this.#keeping === null ? (member) => member !== protocol.member : null,
      signal: this.#abort.signal,
    });
  }

  get #mayBeTooLong(): boolean {
    const { protocol, body } = this.#call;
    return this.#parts.sizes.mayBeTooLong(sizedName(this.#call), body.bytesOf(protocol.member));
  }

  #keepRequest(): void {
    const ms = this.#mayBeTooLong ? this.#parts.upstream.timeoutMs : REFUSAL_WAIT_MS;
    this.#keeping = setTimeout(() => this.#dropRequest(), ms);
  }

  #dropRequest(): void {
    if (this.#keeping === null) return;
    const { protocol, body } = this.#call;
    clearTimeout(this.#keeping);
    this.#keeping = null;
    body.shrink((member) => member !== protocol.member);
  }

  /** Returns the members of the response that are ours. */
  #place({ context, firstSeq: seq }: OpenTurn): JsonObject {
    const { protocol, body } = this.#call;
    this.#name(context);
    return protocol.ownOf(body.fields, { context: plainId(context), seq });
  }

  #name(context: string): void {
    this.#headers['fastpaca-context'] = encodeURI(plainId(context));
  }

  #respond(status: number, headers: OutgoingHttpHeaders) {
    return this.#call.respond(status, { ...headers, ...this.#headers });
  }
}

function asApiError(error: unknown, { logger }: GatewayParts): ApiError {
  if (error instanceof ApiError) return error;
  logger.warn({ type: 'call_not_stored', reason: reasonOf(error) }, 'a call could not be stored');
  return new ApiError('internal', 'The call could not be stored.');
}
