/**
 * One call in a conversation, from its request to the end of its answer:
 *
 *   begin.ts       plans the turn, and stores its question with the first command
 *   attempts.ts    leaves the request as it came or gives it a window, and again after a refusal
 *   reply.ts       gives the program the answer, but for its end
 *   open-call.ts   stores the answer and its record with the second command
 *
 * Only then does the program see the end.
 */
import type { OutgoingHttpHeaders } from 'node:http';
import { ApiError } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import { plainId, type Usage } from '../../contexts/index.ts';
import { headOf, type StoredMessage } from '../../service/index.ts';
import type { CallOutcome } from '../call-meter.ts';
import type { OpenCall } from '../open-call.ts';
import type { UpstreamAnswer } from '../upstream.ts';
import { Attempts } from './attempts.ts';
import { beginCall, type OpenTurn } from './begin.ts';
import type { ModelCall } from './call.ts';
import { eventText } from './relay/event-relay.ts';
import { assertWaiting, type GatewayParts } from './parts.ts';
import { STREAM_HEADERS } from './relay/program-stream.ts';
import type { Answer } from './protocols/protocol.ts';
import { withReceipt } from './receipt.ts';
import type { Relayed } from './relay/relay.ts';
import { Reply } from './relay/reply.ts';
import { StoredConversation } from './stored-conversation.ts';

/** They fit the default limit of a message in any script. */
const PLAIN_CHARS_MAX = 100_000;

export class Exchange {
  readonly #parts: GatewayParts;
  readonly #call: ModelCall;
  readonly #abort: AbortController;

  constructor(parts: GatewayParts, call: ModelCall, abort: AbortController) {
    this.#parts = parts;
    this.#call = call;
    this.#abort = abort;
  }

  /** Throws ApiError, unless the answer has begun. */
  async run(): Promise<void> {
    const beginning = await beginCall(this.#parts, this.#call, this.#abort);
    switch (beginning.kind) {
      case 'turn':
        return this.#answerTurn(beginning).finally(() => beginning.open.release());
      case 'aside':
        return this.#answerAside(beginning.open, beginning.own).finally(() =>
          beginning.open.release(),
        );
      case 'replay':
        return this.#replay(beginning.last);
      case 'branch':
        return this.#branch(beginning.atSeq);
    }
  }

  async #answerTurn(turn: OpenTurn): Promise<void> {
    const { open, question } = turn;
    const attempts = new Attempts(this.#parts, this.#call, turn);
    try {
      await attempts.prepareFirst();
      this.#abort.signal.throwIfAborted();
    } catch (error) {
      await open.cancel(question);
      throw error;
    }
    await this.#replying(open, attempts.version, async (reply) => {
      const { outcome, finish } = await this.#ask(turn, attempts, reply);
      const report = await this.#reportOf(outcome, open, attempts);
      finish(await this.#store(outcome, report, turn).then(() => undefined, notStored));
    });
  }

  #answerAside(open: OpenCall, own: JsonObject): Promise<void> {
    return this.#replying(open, null, async (reply) => {
      const { outcome, finish } = await reply.relay(await this.#send(), own);
      await open.end(outcome);
      finish();
    });
  }

  /** `version`: of the window; null for a call aside. */
  async #replying(
    open: OpenCall,
    version: number | null,
    work: (reply: Reply) => Promise<void>,
  ): Promise<void> {
    const shown = version === null ? {} : { 'fastpaca-version': version };
    const reply = new Reply(this.#call, {
      respond: (status, headers) => this.#respond(status, { ...headers, ...shown }),
      meter: open.meter,
      signal: this.#abort.signal,
      onChunk: (json) => void (version !== null && open.show(json)),
    });
    open.meter.start();
    await work(reply).finally(() => reply.close());
  }

  async #replay(last: StoredMessage): Promise<void> {
    const { protocol, body, context, client } = this.#call;
    const conversation = new StoredConversation(this.#parts.store, context, client);
    const response = protocol.responseOf(await conversation.answerEndingWith(last));
    const replayed = { 'idempotent-replayed': 'true' };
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

  /** The program sees nothing of an attempt that is repeated. */
  async #ask(turn: OpenTurn, attempts: Attempts, reply: Reply): Promise<Relayed> {
    const { protocol, body, context } = this.#call;
    const own = protocol.ownOf(body.fields, { context: plainId(context), seq: turn.firstSeq });
    for (;;) {
      const relayed = await reply.relay(await this.#send(), own);
      if (relayed.refusal === undefined || !reply.mayRepeat) return relayed;
      if (!(await attempts.prepareNext(relayed.refusal, this.#abort.signal))) return relayed;
    }
  }

  /** Its usage calibrates the context only if the model has read the whole window. */
  async #reportOf(outcome: CallOutcome, { meter }: OpenCall, attempts: Attempts): Promise<Usage> {
    const report = await meter.report(outcome, attempts.hasWholeWindow ? attempts.version : null);
    if (outcome.status !== 'completed') return report;
    const { wasTruncated } = await attempts.learn(report.inputTokens);
    return wasTruncated ? meter.report(outcome, null) : report;
  }

  /** Ends the call. Throws ApiError if it has an answer, and that was not stored. */
  async #store({ response, status }: CallOutcome, report: Usage, turn: OpenTurn): Promise<void> {
    const answer = this.#call.protocol.answerOf(response);
    const isComplete = status === 'completed';
    const messages = answer === null ? [] : withReceipt(answer, { ...turn.receipt, isComplete });
    if (answer === null || messages.length === 0) {
      // The question may be the cause, and would then spoil all later turns.
      return turn.open.endWith(report, { takeBack: status === 'stopped' ? null : turn.question });
    }
    return turn.open.endWith(report, {
      messages,
      key: isComplete ? turn.key : null,
      plainer: () => withReceipt(textOnly(answer), { ...turn.receipt, isComplete: false }),
    });
  }

  #send(): Promise<UpstreamAnswer | ApiError> {
    const { protocol, body } = this.#call;
    return this.#parts.sender.send(this.#call, {
      path: protocol.path,
      vendor: protocol,
      changes: protocol.changesOf(body.fields),
      usageRequest: protocol.usageRequestOf(body.fields),
      // A second try has a window in place of the messages.
      isNeeded: (member) => member !== protocol.member,
      signal: this.#abort.signal,
    });
  }

  #respond(status: number, headers: OutgoingHttpHeaders) {
    const { context, respond } = this.#call;
    return respond(status, { ...headers, 'fastpaca-context': encodeURI(plainId(context)) });
  }
}

/** For an answer that is beyond the limits of messages. */
function textOnly({ messages, head: { id } }: Answer): Answer {
  const texts = messages.flatMap(({ parts }) =>
    parts.filter(({ type }) => /^(?:output_)?text$/.test(String(type))),
  );
  const text = headOf(texts.map((part) => part['text']).join(''), PLAIN_CHARS_MAX);
  return { messages: [{ role: 'assistant', parts: [{ type: 'text', text }] }], head: { id } };
}

function notStored(error: unknown): ApiError {
  const { code, message, fields } = error instanceof ApiError ? error : unknownForm();
  return new ApiError(code, `The model's answer could not be stored. ${message}`, fields);
}

function unknownForm(): ApiError {
  return new ApiError('upstream_failed', 'It has an unknown form.');
}
