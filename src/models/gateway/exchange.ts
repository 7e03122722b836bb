/**
 * One call in a conversation, from its request to the end of its answer:
 *
 *   begin.ts       plans the turn, and stores its question with the first command
 *   sender.ts      sends the request as it came, or with the window in place of its messages
 *   relay.ts       gives the program the answer, but for its end
 *   open-call.ts   stores the answer and its record with the second command
 *
 * Only then does the program see the end.
 */
import type { OutgoingHttpHeaders } from 'node:http';
import { ApiError } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import { plainId } from '../../contexts/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { readReport, type StoredMessage, type WindowFields } from '../../service/index.ts';
import type { CallOutcome } from '../call-meter.ts';
import type { OpenCall } from '../open-call.ts';
import { SHRINK, type TooLong } from '../refusal.ts';
import type { UpstreamAnswer } from '../upstream.ts';
import { beginCall, type OpenTurn } from './begin.ts';
import { afterRefusal } from './budgets.ts';
import type { ModelCall } from './call.ts';
import { assertWaiting, type GatewayParts } from './parts.ts';
import { withReceipt } from './receipt.ts';
import {
  eventText,
  isStream,
  objectIn,
  relayFailure,
  relayRefusal,
  relayStream,
  relayWhole,
  STREAM_HEADERS,
  type Relayed,
} from './relay.ts';
import { StoredConversation } from './stored-conversation.ts';

/** Statuses with which an upstream refuses the messages themselves. */
const REFUSALS = [400, 413, 422];

/** The upstream's answer to a turn, or the error of a turn that got none. */
interface Asked {
  readonly answer: UpstreamAnswer | ApiError;
  /** Of the window. */
  readonly version: number;
  /** The model got less than that window, so its usage says nothing about the window's size. */
  readonly isShortened: boolean;
}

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
        return this.#answerAside(beginning.open).finally(() => beginning.open.release());
      case 'replay':
        return this.#replay(beginning.last);
      case 'branch':
        return this.#branch(beginning.atSeq);
    }
  }

  async #answerTurn(turn: OpenTurn): Promise<void> {
    const { protocol, body, context } = this.#call;
    const { open, question } = turn;
    const { answer, version, isShortened } = await this.#ask(turn).catch(async (error: unknown) => {
      await open.cancel(question);
      throw error;
    });
    const own = protocol.ownOf(body.fields, { context: plainId(context), seq: turn.firstSeq });
    const { outcome, finish } = await this.#relay(answer, { open, own, version });
    const messages = this.#messagesOf(outcome, turn);
    // A question that the upstream refuses would spoil all later turns.
    const isSpoilt = outcome.isRefused && REFUSALS.includes(outcome.error?.status ?? 0);
    const closing = { version: isShortened ? null : version, takeBack: isSpoilt ? question : null };
    if (messages instanceof ApiError) {
      await open.end({ ...outcome, status: 'failed' }, closing);
      return finish(notStored(messages));
    }
    const key = outcome.status === 'completed' && messages.length > 0 ? turn.key : null;
    finish(await open.end(outcome, { ...closing, messages, key }).then(() => undefined, notStored));
  }

  async #answerAside(open: OpenCall): Promise<void> {
    open.meter.start();
    const { outcome, finish } = await this.#relay(await this.#send(), {
      open,
      own: {},
      version: null,
    });
    await open.end(outcome);
    finish();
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

  /** Throws only before the model is called. */
  async #ask(turn: OpenTurn): Promise<Asked> {
    const mayPass = turn.wholeCount !== null && turn.isWindowWhole;
    const version = mayPass ? turn.version : await this.#useWindow(turn);
    this.#abort.signal.throwIfAborted();
    turn.open.meter.start();
    const asked = { answer: await this.#send(), version, isShortened: false };
    const refusal = asked.answer instanceof ApiError ? null : asked.answer.error?.refusal;
    if (refusal?.kind !== 'tooLong') return asked;
    // If the store fails now, the program gets the upstream's refusal.
    const answer = await this.#askShorter(turn, refusal).catch(() => null);
    return answer === null ? asked : { answer, version, isShortened: true };
  }

  /** Puts the window into the request, unless it holds all that the request has. Resolves to its version. */
  async #useWindow({ conversation, wholeCount }: OpenTurn): Promise<number> {
    const { protocol, body } = this.#call;
    const window = await conversation.window(protocol.format);
    const holdsAll = wholeCount !== null && windowHolds(window.fields, wholeCount);
    if (!holdsAll) body.replace(protocol.withWindow(body.fields, window));
    return window.fields.version;
  }

  /** Tries once more after "context too long", and lowers the budget. Null if the window cannot be shorter. */
  async #askShorter(turn: OpenTurn, refusal: TooLong): Promise<Asked['answer'] | null> {
    const { context, rights } = this.#call;
    const { isShorter, room } = await this.#shorten(turn, refusal);
    const answer = isShorter ? await this.#send() : null;
    const hasHelped = answer !== null && !(answer instanceof ApiError) && answer.error === null;
    // Other things can be too long too, such as max_tokens, and the budget outlasts this call.
    const isCause = hasHelped || refusal.limit !== null;
    if (isCause && room < turn.budget && rights.includes('write')) {
      await this.#parts.store.put(context, { tokenBudget: room }).catch(() => undefined);
    }
    return answer;
  }

  /** Puts a shorter window into the request. `room`: the budget that the refusal implies. */
  async #shorten({ conversation, budget }: OpenTurn, refusal: TooLong) {
    const { protocol, body, context } = this.#call;
    const refused = await conversation.window(protocol.format);
    const { used_tokens: used, version } = refused.fields;
    const { budget: stated, sent } = afterRefusal(refusal, this.#call);
    const room = Math.min(budget, stated ?? Math.ceil(used * SHRINK));
    // In the tokens that the context assumes, until the report below has corrected them.
    const fitting =
      sent === undefined
        ? Math.min(room, used * SHRINK)
        : (used * room) / Math.max(sent, room / SHRINK);
    const shorter = await conversation.window(protocol.format, Math.max(1, Math.ceil(fitting)));
    if (sent !== undefined) {
      const size = { version, input_tokens: Math.min(sent, 1e9), refused: true };
      await this.#parts.store.usage(context, await readReport(size));
    }
    body.replace(protocol.withWindow(body.fields, shorter));
    return { isShorter: shorter.messages.length < refused.messages.length, room };
  }

  #send(): Promise<Asked['answer']> {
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

  /** `own`: members of the response that are ours. `version`: of the window; null for a call aside. */
  async #relay(
    answer: Asked['answer'],
    { open, own, version }: { open: OpenCall; own: JsonObject; version: number | null },
  ): Promise<Relayed> {
    if (answer instanceof ApiError) return relayFailure(answer);
    const { protocol, body } = this.#call;
    const shown = version === null ? {} : { 'fastpaca-version': version };
    const respond = (status: number, headers: OutgoingHttpHeaders) =>
      this.#respond(status, { ...headers, ...shown });
    const relay = { vendor: protocol, respond, meter: open.meter, signal: this.#abort.signal };
    const refusal = relayRefusal(answer, relay);
    if (refusal !== null) return refusal;
    if (isStream(answer)) {
      const accumulator = protocol.accumulator(body.fields, own);
      const onChunk = (json: string) => void (version !== null && open.show(json));
      return relayStream(answer, { ...relay, protocol, accumulator, onChunk });
    }
    return relayWhole(answer, relay, (bytes) => {
      const given = objectIn(String(bytes));
      if (given === null) {
        throw new ApiError(
          'upstream_failed',
          'The upstream answered without JSON. An operator must check FASTPACA_UPSTREAM_URL.',
        );
      }
      const response = protocol.withOwn(given, own);
      return { response, shown: response === given ? bytes : JSON.stringify(response) };
    });
  }

  /** The messages of the answer, or the reason why it has none that can be stored. */
  #messagesOf({ response, status }: CallOutcome, { receipt }: OpenTurn): ItemMessage[] | ApiError {
    try {
      const answer = this.#call.protocol.answerOf(response);
      return answer === null
        ? []
        : withReceipt(answer, { ...receipt, isComplete: status === 'completed' });
    } catch (error) {
      return error instanceof ApiError ? error : unknownForm();
    }
  }

  #respond(status: number, headers: OutgoingHttpHeaders) {
    const { context, respond } = this.#call;
    return respond(status, { ...headers, 'fastpaca-context': encodeURI(plainId(context)) });
  }
}

/** Whether the window has `count` messages of the log, and nothing else. */
function windowHolds({ segments, truncated }: WindowFields, count: number): boolean {
  if (truncated || segments.some(({ type }) => type !== 'live')) return false;
  return segments.reduce((sum, { from_seq, to_seq }) => sum + to_seq - from_seq + 1, 0) >= count;
}

function notStored(error: unknown): ApiError {
  const { code, message, fields } = error instanceof ApiError ? error : unknownForm();
  return new ApiError(code, `The model's answer could not be stored. ${message}`, fields);
}

function unknownForm(): ApiError {
  return new ApiError('upstream_failed', 'It has an unknown form.');
}
