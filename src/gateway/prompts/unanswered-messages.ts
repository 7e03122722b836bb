/**
 * The last check of a prompt: it has every message that follows the last answer in the request. A
 * model that lacks one would answer an earlier prompt again, and the program could not tell.
 *
 * A window may translate a message, join it to others, or shorten a tool's result. So a message
 * that is not there verbatim is looked for by its texts and results.
 */
import { ApiError } from '../../base/errors.ts';
import { splitMessages, type ModelRequest } from '../../ingest/index.ts';
import { isDirective } from '../../messages/directives.ts';
import { FILE } from '../../messages/item-keys.ts';
import { NOTES } from '../../messages/notes.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { ModelCall } from '../call.ts';
import { itemsOf, type Item } from '../plan/history.ts';
import { promptOf } from '../plan/log-changes.ts';
import { unansweredIn } from './cut-request.ts';

const ROLE = /^\w+: /;
/** A result is recognised by so many characters of its beginning, which shortening keeps. */
const RESULT_CHARS = 24;
/** The notes of a masked or shortened result, and of a file that a format cannot take. */
const SHORTENED = /no longer shown|not shown|in the next message/;

/** The notes of a result that is sent as text. */
const AS_TEXT = [NOTES.orphan, NOTES.later].map(bare);

/** The error for the program if the chosen prompt lacks such a message. */
export function leftOutError({ protocol, body }: ModelCall): ApiError | undefined {
  if (!body.isWhole || !body.isReplaced) return undefined;
  const request = protocol.messagesOf(body);
  // Anthropic's `system` is the first message of `request`, but is not in `body.messages`.
  const first = request.length - body.messages.length;
  // A window may have the system prompt in a member of its own.
  const promptEnd = promptOf(request).length;
  const indexes = unansweredIn(request).filter((index) => index >= promptEnd);
  if (indexes.length === 0 || endsVerbatim(body, indexes.length)) return undefined;
  const messages = splitMessages(body.chosenJson).filter((each) => isReadable(protocol, each));
  const sent = new Sent(messages.length === 0 ? [] : protocol.messagesOf({ fields: {}, messages }));
  const lost = indexes.find((index) => !sent.has(request.slice(index, index + 1)));
  if (lost === undefined) return undefined;
  return new ApiError(
    'invalid_request',
    `Message ${lost - first} of the request follows the last answer, but the conversation's ` +
      'window lacks it, so the model was not asked. Send fewer messages at once, or raise the ' +
      "budget or the policy's limit.",
  );
}

/** A stored message keeps any spelling that a client gave it. Only the upstream may refuse that. */
function isReadable(protocol: ModelCall['protocol'], message: ModelRequest['messages'][number]) {
  try {
    return protocol.messagesOf({ fields: {}, messages: [message] }).at(0) !== undefined;
  } catch (error) {
    if (error instanceof ApiError) return false;
    throw error;
  }
}

/** Fast path for nearly every call. */
function endsVerbatim({ messages, chosenJson }: ModelRequest, count: number): boolean {
  let end = chosenJson.length - 1;
  for (const { json } of messages.slice(-count).toReversed()) {
    const start = end - json.length;
    if (start < 0 || !chosenJson.subarray(start, end).equals(json)) return false;
    end = start - 1;
  }
  return true;
}

/** The contents of a prompt. */
class Sent {
  readonly #messages: readonly ItemMessage[];
  readonly #results: readonly Item[];
  /** The texts of all but the model. */
  readonly #texts: readonly string[];
  /** The index of the first message after the last answer. */
  readonly #start: number;

  constructor(messages: readonly ItemMessage[]) {
    const items = itemsOf(messages).filter(({ isAnswer }) => !isAnswer);
    const [start = messages.length] = unansweredIn(messages);
    this.#messages = messages;
    this.#results = items.filter(({ callId }) => callId !== undefined);
    this.#texts = items.map(({ key }) => bare(key)).toReversed();
    this.#start = start;
  }

  has(message: readonly ItemMessage[]): boolean {
    if (message.some(isDirective) && !this.#messages.some(isDirective)) return false;
    return itemsOf(message).every((item) => {
      if (item.isAnswer) return true;
      return item.callId === undefined ? this.#hasText(item) : this.#hasResult(item);
    });
  }

  #hasText({ key }: Item): boolean {
    if (!ROLE.test(key)) return true;
    const pieces = key.replace(ROLE, '').split(FILE).map(bare);
    return pieces.every(
      (piece) => piece === '' || this.#texts.some((text) => text.includes(piece)),
    );
  }

  /** A window moves a result to its call, and a dialect may change the ids of both. */
  #hasResult({ key, callId }: Item): boolean {
    const id = String(callId);
    const [output = ''] = key.slice(`${id}: `.length).split(FILE);
    const start = bare(output).slice(0, RESULT_CHARS);
    const isIdKnown = this.#results.some((result) => result.callId === callId);
    const mayBeIt = (result: Item) =>
      !isIdKnown || result.callId === callId || result.owner >= this.#start;
    const shows = (result: Item) => bare(result.key).includes(start) || SHORTENED.test(result.key);
    if (this.#results.some((result) => mayBeIt(result) && shows(result))) return true;
    return this.#texts.some((text) => text.includes(id) && AS_TEXT.some((n) => text.includes(n)));
  }
}

/** Without white space, which a translation may change. */
function bare(text: string): string {
  return text.replaceAll(/\s+/g, '');
}
