/** Runs the steps of one call in a conversation (index.ts), from its request to its answer's end. */
import type { OutgoingHttpHeaders } from 'node:http';
import { setImmediate } from 'node:timers/promises';
import { ApiError } from '../base/errors.ts';
import { reasonOf } from '../base/job.ts';
import type { JsonObject } from '../base/json.ts';
import { within } from '../base/pause.ts';
import { plainId, type Usage } from '../contexts/index.ts';
import { CallMeter } from '../models/index.ts';
import type { CallOutcome, OpenCall, UpstreamAnswer } from '../models/index.ts';
import { TURN_PREFIX } from '../service/index.ts';
import { beginCall, findingsOf, type OpenAside } from './begin/begin.ts';
import type { OpenTurn } from './begin/turn.ts';
import type { ModelCall } from './call.ts';
import { receiptOf } from './end/receipt.ts';
import { storeEnd } from './end/turn-end.ts';
import type { Findings, Replay } from './find/finding.ts';
import { Omissions } from './omit/omissions.ts';
import { assertWaiting, type GatewayParts } from './parts.ts';
import { RECORD_WAIT_MS, recordWithoutContext } from './pass-on.ts';
import { sizeKeyOf } from './plan/budgets.ts';
import { eventText } from './relay/event-relay.ts';
import { STREAM_HEADERS } from './relay/program-stream.ts';
import type { Relayed } from './relay/relay.ts';
import { Reply } from './relay/reply.ts';
import { Attempts } from './send/attempts.ts';

type AttemptedTurn = OpenTurn & { readonly attempts: Attempts; readonly omissions: Omissions };

/** How the store has taken a call that goes to the model. */
type Start = AttemptedTurn | OpenAside | { readonly kind: 'unstored'; readonly error: ApiError };

export class Exchange {
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #abort: AbortController;
  /** Of the answer. */
  readonly #headers: OutgoingHttpHeaders = {};
  /** Chunks for the call's draft, until the call has begun. */
  #draft: OpenCall | string[] = [];
  /** The request, and then the prompt of its turn. */
  #sent: { readonly isCut: boolean };

  constructor(parts: GatewayParts, call: ModelCall, abort: AbortController) {
    this.#parts = parts;
    this.#call = call;
    this.#abort = abort;
    this.#sent = call.body;
  }

  /** Throws ApiError, unless the answer has begun. */
  async run(): Promise<void> {
    const model = this.#call.protocol.modelOf(this.#call.body.fields);
    const meter = new CallMeter(this.#parts, { prefix: TURN_PREFIX, model, isAside: false });
    const findings = findingsOf(this.#running);
    if (this.#mayAskFirst()) {
      await assertWaiting(this.#call, this.#abort.signal);
      return this.#answer(meter, this.#beginMeanwhile(findings, meter));
    }
    const start = await this.#begin(findings, meter);
    if (start.kind === 'replay') return this.#replay(start);
    if (start.kind === 'turn') await this.#preparePrompt(start);
    return this.#answer(start.open.meter, Promise.resolve(start));
  }

  get #running() {
    return { parts: this.#parts, call: this.#call, abort: this.#abort };
  }

  /** Whether the model may get the request while the store finds its conversation. */
  #mayAskFirst(): boolean {
    const { destination, isAside, isRetry, cuts } = this.#call;
    if (destination.kind !== 'sought' || isAside) return false;
    // The model would be paid for an answer that the program does not get.
    if (destination.app.isLimited || this.#parts.mayRefuseWrites()) return false;
    // It may have its answer already.
    if (isRetry) return false;
    if (cuts !== 'ifTooLong') return cuts === 'never';
    if (this.#parts.omissions.hasScope(destination.app.scope)) return false;
    const { sizes } = this.#parts.upstream;
    return !sizes.mayBeTooLong(sizeKeyOf(this.#call), this.#call.body.messageBytes);
  }

  /** Whether the answer must not begin before its conversation is known. */
  #needsConversation(): boolean {
    const { destination, protocol, body } = this.#call;
    if (destination.kind !== 'sought' || destination.app.isAudited) return true;
    return protocol.namesContext || !protocol.isStreamed(body.fields);
  }

  async #begin(findings: Findings, meter: CallMeter): Promise<AttemptedTurn | OpenAside | Replay> {
    const begun = await beginCall(this.#running, findings, meter);
    this.#headers['fastpaca-context'] = encodeURI(plainId(begun.conversation.context));
    if (begun.kind !== 'turn') return begun;
    if (Array.isArray(this.#draft)) for (const json of this.#draft) begun.open.show(json);
    this.#draft = begun.open;
    const attempts = new Attempts(this.#parts, this.#call, begun);
    const { prompt } = attempts;
    const memory = this.#parts.omissions;
    this.#sent = prompt;
    return {
      ...begun,
      attempts,
      omissions: new Omissions({
        call: this.#call,
        turn: begun,
        prompt,
        memory,
        logger: this.#parts.logger,
      }),
    };
  }

  /** Begins once the request is on its way. A failure ends the call of the model. */
  async #beginMeanwhile(findings: Findings, meter: CallMeter): Promise<Start> {
    try {
      await setImmediate();
      const start = await this.#begin(findings, meter);
      if (start.kind === 'replay') throw new Error('a call that is no retry has an earlier answer');
      return start;
    } catch (cause) {
      const error = asApiError(cause, this.#parts);
      this.#abort.abort(error);
      return { kind: 'unstored', error };
    }
  }

  async #preparePrompt({
    open,
    question,
    attempts,
    omissions,
    version,
  }: AttemptedTurn): Promise<void> {
    try {
      await attempts.prompt.prepare();
      omissions.apply();
      this.#abort.signal.throwIfAborted();
    } catch (error) {
      await open.cancel(question);
      throw error;
    }
    this.#headers['fastpaca-version'] = attempts.prompt.version ?? version;
  }

  async #answer(meter: CallMeter, starting: Promise<Start>): Promise<void> {
    const reply = this.#replyOf(meter);
    meter.start();
    try {
      const answer = this.#send();
      void starting.then(() => this.#call.body.wait());
      const members = this.#needsConversation() ? membersOf(await starting) : {};
      const first = await reply.relay(await answer, members);
      const start = await starting;
      const last = start.kind === 'turn' ? await this.#repeat(start, reply, first) : first;
      last.finish(await this.#end(start, meter, last.outcome));
    } finally {
      reply.close();
      const start = await starting;
      if (start.kind !== 'unstored') start.open.release();
    }
  }

  /** Repeats a refused attempt, of which the program sees nothing. */
  async #repeat({ attempts, omissions, members }: AttemptedTurn, reply: Reply, first: Relayed) {
    let relayed = first;
    while (relayed.refusal !== undefined && reply.mayRepeat) {
      const { refusal, outcome } = relayed;
      // An attempt that was paid is not repeated on a guess.
      const mayHelp =
        refusal.kind === 'content'
          ? outcome.isRefused && omissions.afterRefusal(refusal)
          : await attempts.prepareNext(refusal, this.#abort.signal);
      if (!mayHelp || !this.#call.body.isWhole) break;
      omissions.apply();
      relayed = await reply.relay(await this.#send(), members);
    }
    return relayed;
  }

  /** Resolves to the error for the program if the call was not stored. */
  async #end(start: Start, meter: CallMeter, outcome: CallOutcome): Promise<ApiError | undefined> {
    switch (start.kind) {
      case 'turn': {
        const report = await this.#reportOf(outcome, start.open, start.attempts);
        const omitted = start.omissions.afterResponse(outcome.response);
        const facts = { ...start.attempts.prompt.facts(), omitted };
        const error = await storeEnd(this.#call.protocol, start, { outcome, report, facts });
        await start.attempts.refit();
        return error;
      }
      case 'aside':
        await start.open.end(outcome);
        return undefined;
      case 'unstored': {
        // The model may have been paid, so the tenant's bill has the call.
        const recording = { call: this.#call, meter, outcome, mayBeFree: false };
        await within(RECORD_WAIT_MS, recordWithoutContext(this.#parts, recording), undefined);
        return start.error;
      }
    }
  }

  #replyOf(meter: CallMeter): Reply {
    return new Reply(this.#call, {
      respond: (status, headers) => this.#respond(status, headers),
      meter,
      signal: this.#abort.signal,
      pacer: this.#parts.pacer,
      onChunk: (json) => {
        if (meter.isAside) return;
        if (Array.isArray(this.#draft)) this.#draft.push(json);
        else this.#draft.show(json);
      },
    });
  }

  async #replay({ conversation, last }: Replay): Promise<void> {
    const { protocol, body } = this.#call;
    const response = protocol.responseOf(await conversation.answerEndingWith(last));
    this.#headers['idempotent-replayed'] = 'true';
    if (receiptOf(last)?.isCut) this.#headers['fastpaca-cut'] = 'true';
    if (protocol.isStreamed(body.fields)) {
      const events = protocol.eventsOf(response, body.fields);
      this.#respond(200, STREAM_HEADERS).end(events.map(eventText).join(''));
    } else {
      this.#respond(200, { 'content-type': 'application/json' }).end(JSON.stringify(response));
    }
  }

  /** Its usage calibrates the context only if the model has read the whole window. */
  async #reportOf(outcome: CallOutcome, { meter }: OpenCall, attempts: Attempts): Promise<Usage> {
    const report = await meter.report(outcome, attempts.prompt.version);
    if (outcome.status !== 'completed') return report;
    const { wasTruncated } = attempts.learn(report.inputTokens);
    return wasTruncated ? meter.report(outcome, null) : report;
  }

  #send(): Promise<UpstreamAnswer | ApiError> {
    const { protocol, body } = this.#call;
    return this.#parts.sender.send(this.#call, {
      path: protocol.path,
      vendor: protocol,
      // At an application's URL the upstream keeps what it would keep without the store.
      changes: this.#call.destination.kind === 'sought' ? {} : protocol.changesOf(body.fields),
      usageRequest: protocol.usageRequestOf(body.fields),
      signal: this.#abort.signal,
    });
  }

  #respond(status: number, headers: OutgoingHttpHeaders) {
    if (this.#sent.isCut) this.#headers['fastpaca-cut'] = 'true';
    return this.#call.respond(status, { ...headers, ...this.#headers });
  }
}

function membersOf(start: Start): JsonObject {
  return start.kind === 'unstored' ? {} : start.members;
}

function asApiError(error: unknown, { logger }: GatewayParts): ApiError {
  if (error instanceof ApiError) return error;
  logger.warn({ type: 'call_not_stored', reason: reasonOf(error) }, 'a call could not be stored');
  return new ApiError('internal', 'The call could not be stored.');
}
