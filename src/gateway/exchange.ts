/** Runs the steps of one call in a conversation (see index.ts), from request to response. */
import type { OutgoingHttpHeaders } from 'node:http';
import type { ApiError } from '../base/errors.ts';
import type { JsonObject } from '../base/json.ts';
import { ByteSlices, yieldToIo } from '../base/pause.ts';
import { CallMeter, SHRINK, type Refusal, type UpstreamAnswer } from '../models/index.ts';
import { redactedEvent } from '../requests/index.ts';
import { TURN_PREFIX } from '../service/index.ts';
import type { ModelCall } from './call.ts';
import { receiptOf } from './end/receipt.ts';
import type { Replay } from './find/finding.ts';
import { assertWaiting, type GatewayParts } from './parts.ts';
import { StoreWait } from './store-wait.ts';
import { CHARS_PER_TOKEN, sizeKeyOf } from './plan/budgets.ts';
import { alternatingMembers } from './prompts/alternating-roles.ts';
import { cutAlone } from './prompts/cut-alone.ts';
import { leftOutError } from './prompts/unanswered-messages.ts';
import { eventText } from './relay/event-relay.ts';
import { STREAM_HEADERS } from './relay/program-stream.ts';
import type { Relayed } from './relay/relay.ts';
import { Reply } from './relay/reply.ts';
import { StoredCall, type Start } from './stored-call.ts';

export class Exchange {
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #abort: AbortController;
  readonly #meter: CallMeter;
  readonly #storeWait: StoreWait;
  readonly #stored: StoredCall;
  #turn: Parameters<typeof leftOutError>[1] = { addsOnlyAnswers: false };
  /** Later attempts are sent with alternating roles. */
  #alternates = false;

  constructor(parts: GatewayParts, call: ModelCall, abort: AbortController) {
    const model = call.protocol.modelOf(call.body.fields);
    this.#parts = parts;
    this.#call = call;
    this.#abort = abort;
    this.#meter = new CallMeter(parts, { prefix: TURN_PREFIX, model, isAside: false });
    this.#storeWait = new StoreWait({ parts, call, abort });
    this.#stored = new StoredCall({ parts, call, abort }, this.#meter, this.#storeWait);
  }

  /** Throws ApiError only before the response has begun. Later errors are sent in the stream. */
  async run(): Promise<void> {
    if (this.#call.body.isHeavy) await readAhead(this.#call);
    if (this.#mayAskFirst()) {
      await assertWaiting(this.#call, this.#abort.signal);
      return this.#answer(this.#meter, this.#stored.beginMeanwhile());
    }
    const start = await this.#stored.begin();
    if (start.kind === 'replay') return this.#replay(start);
    if (start.kind === 'unstored') this.#cutToBudget();
    if (start.kind === 'turn') this.#turn = start;
    if (this.#call.body.isHeavy) await yieldToIo();
    const meter = start.kind === 'aside' ? start.open.meter : this.#meter;
    const answering = this.#answer(meter, async () => start);
    // It frees the parsed messages, so it follows the check of the first attempt, which needs them.
    this.#call.body.wait();
    return answering;
  }

  /** Whether the model may get the request while the store finds its conversation. */
  #mayAskFirst(): boolean {
    const { destination, isAside, isRetry, cuts, protocol, body } = this.#call;
    if (destination.kind !== 'sought' || isAside) return false;
    // If the store then refused the call for its quota, the model's answer would be paid for and
    // discarded.
    if (destination.app.isLimited) return false;
    if (!this.#storeWait.isBounded && this.#parts.mayRefuseWrites()) return false;
    // The answer to a retry may be stored already.
    if (isRetry) return false;
    if (cuts !== 'ifTooLong') return cuts === 'never';
    // This request resumes a paused turn. If the paused request was cut, this one needs the same
    // cut, which only the conversation knows (prompts/paused-turns.ts).
    if (protocol.resumeTokenIn?.(body.fields) !== undefined) return false;
    if (this.#parts.omissions.hasScope(destination.app.scope)) return false;
    const { sizes } = this.#parts.upstream;
    return !sizes.mayBeTooLong(sizeKeyOf(this.#call), body.messageBytes);
  }

  #cutToBudget(): void {
    const { protocol, body, settings } = this.#call;
    if (settings.token_budget === undefined || protocol.isEditedByProvider(body.fields)) return;
    cutAlone(this.#call, settings.token_budget * CHARS_PER_TOKEN);
  }

  async #answer(meter: CallMeter, started: () => Promise<Start>): Promise<void> {
    const reply = this.#replyOf(meter);
    meter.start();
    try {
      const answer = await this.#send();
      // The answer's headers name its conversation.
      const start = await started();
      const first = await reply.relay(answer, membersOf(start));
      const last = await this.#repeat(start, reply, first);
      last.finish(await this.#stored.end(start, last.outcome));
    } finally {
      reply.close();
      const start = await started();
      if (start.kind !== 'unstored') start.open.release();
    }
  }

  /**
   * Retries while the upstream refuses and a remedy exists. The program sees only the last attempt.
   */
  async #repeat(start: Start, reply: Reply, first: Relayed): Promise<Relayed> {
    let relayed = first;
    while (relayed.refusal !== undefined && reply.mayRepeat) {
      // The remedy for these is only a guess, so do not retry if the upstream may have charged for
      // the attempt.
      const isGuess = ['content', 'refused'].includes(relayed.refusal.kind);
      if (isGuess && !relayed.outcome.isRefused) break;
      if (!(await this.#prepareNext(start, relayed.refusal)) || !this.#call.body.isWhole) break;
      relayed = await reply.relay(await this.#send(), membersOf(start));
    }
    return relayed;
  }

  /** Changes the request, or waits, for a retry after `refusal`. False if no retry can help. */
  async #prepareNext(start: Start, refusal: Refusal): Promise<boolean> {
    if (this.#mayNeedAlternation(refusal)) {
      this.#alternates = true;
      return true;
    }
    switch (start.kind) {
      case 'turn':
        return start.attempts.prepareNext(refusal, this.#abort.signal);
      case 'aside':
        return false;
      case 'unstored':
        if (start.error !== undefined || refusal.kind !== 'tooLong') return false;
        return cutAlone(this.#call, SHRINK * this.#call.body.sentJson.length);
    }
  }

  /** Whether the model may have refused an order of roles that the gateway has made. */
  #mayNeedAlternation({ kind }: Refusal): boolean {
    const { body } = this.#call;
    // Servers word this refusal in many ways, so any unexplained refusal of a cut is suspect.
    const isSuspect = kind === 'roleOrder' ? body.isReplaced : kind === 'refused' && body.isCut;
    return isSuspect && !this.#alternates && alternatingMembers(this.#call) !== undefined;
  }

  #replyOf(meter: CallMeter): Reply {
    const { protocol } = this.#call;
    return new Reply(this.#call, {
      respond: (status, headers) => this.#respond(status, headers),
      meter,
      signal: this.#abort.signal,
      pacer: this.#parts.pacer,
      onChunk: (json) => {
        if (!meter.isAside) this.#stored.show(redactedEvent(protocol.forReaders?.(json) ?? json));
      },
    });
  }

  async #replay({ conversation, last }: Replay): Promise<void> {
    const { protocol, body } = this.#call;
    // Include the members that repeat the request, as the first attempt's response did.
    const answer = await conversation.answerEndingWith(last, protocol.repeated);
    const response = protocol.responseOf(answer);
    this.#stored.headers['idempotent-replayed'] = 'true';
    if (receiptOf(last)?.isCut) this.#stored.headers['fastpaca-cut'] = 'true';
    if (protocol.isStreamed(body.fields)) {
      const events = protocol.eventsOf(response, body.fields);
      this.#respond(200, STREAM_HEADERS).end(events.map(eventText).join(''));
    } else {
      this.#respond(200, { 'content-type': 'application/json' }).end(JSON.stringify(response));
    }
  }

  /** Sends one attempt to the upstream. All attempts of all APIs pass through here. */
  #send(): Promise<UpstreamAnswer | ApiError> {
    const { protocol, body } = this.#call;
    const error = leftOutError(this.#call, this.#turn);
    if (error !== undefined) return Promise.resolve(error);
    return this.#parts.sender.send(this.#call, {
      path: protocol.path,
      vendor: protocol,
      // At an application's URL the program must behave as it would without the store, so the
      // request keeps the members that ask the upstream to store state, such as `store`.
      changes: {
        ...(this.#call.destination.kind !== 'sought' && protocol.changesOf(body.fields)),
        ...(this.#alternates && alternatingMembers(this.#call)),
      },
      usageRequest: protocol.usageRequestOf(body.fields),
      signal: this.#abort.signal,
    });
  }

  #respond(status: number, headers: OutgoingHttpHeaders) {
    if (this.#call.body.isPartial) this.#stored.headers['fastpaca-cut'] = 'true';
    return this.#call.respond(status, { ...headers, ...this.#stored.headers });
  }
}

/** Parses and converts the messages in slices. Those of other requests are read on demand, and mostly never. */
async function readAhead({ protocol, body }: ModelCall): Promise<void> {
  const slices = new ByteSlices();
  await yieldToIo();
  const { messages } = body;
  const sent = protocol.messagesOf(body);
  for (const [i, message] of messages.entries()) {
    await slices.spend(message.json.length);
    void message.value;
    await slices.spend(message.json.length);
    sent.at(i - messages.length);
  }
  await yieldToIo();
  void body.digest;
  await yieldToIo();
}

function membersOf(start: Start): JsonObject {
  return start.kind === 'unstored' ? {} : start.members;
}
