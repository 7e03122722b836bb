/**
 * The last check of a prompt: it has every message that follows the last answer in the request. A
 * model that lacks one would answer an earlier prompt again, and the program could not tell.
 *
 * A window may translate a message, join it to others, or shorten a tool's result. So a message
 * that is not there verbatim is looked for by its texts, files and results. Each text or file of
 * the prompt counts for only one message.
 */
import { isDeepStrictEqual } from 'node:util';
import { ApiError } from '../../base/errors.ts';
import { splitMessages, type ModelRequest } from '../../ingest/index.ts';
import { isDirective } from '../../messages/directives.ts';
import { FILE } from '../../messages/item-keys.ts';
import { FILE_NOTES, NOTES, SHORTENING_NOTE } from '../../messages/notes.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { OpenTurn } from '../begin/turn.ts';
import type { ModelCall } from '../call.ts';
import { itemsOf, type Item } from '../plan/history.ts';
import { promptOf } from '../plan/log-changes.ts';
import { isAnswer } from '../../messages/tool-parts.ts';
import { unansweredIn } from './cut-request.ts';

const ROLE = /^\w+: /;
/** A result is recognised by so many characters of its beginning, which shortening keeps. */
const RESULT_CHARS = 24;
/** A window may send a file of such a type as its text. */
const TEXT_FILE = /text\/|application\/json/;

/** The notes of a result that is sent as text. */
const AS_TEXT = [NOTES.orphan, NOTES.later].map(bare);

/** Returns an error if the chosen prompt lacks a message that follows the request's last answer. */
export function leftOutError(
  { protocol, body }: ModelCall,
  { addsOnlyAnswers, outdated }: Pick<OpenTurn, 'addsOnlyAnswers' | 'outdated'>,
): ApiError | undefined {
  if (!body.isWhole || !body.isReplaced) return undefined;
  const request = protocol.messagesOf(body);
  // The request continues a stored answer, so the model has seen the messages before that.
  if (addsOnlyAnswers && request.slice(-1).some(isAnswer)) return undefined;
  // Anthropic's `system` is the first message of `request`, but is not in `body.messages`.
  const first = request.length - body.messages.length;
  // A window may have the system prompt in a member of its own.
  const promptEnd = promptOf(request).length;
  const indexes = unansweredIn(request).filter(
    (index) => index >= promptEnd && !outdated?.includes(index),
  );
  if (indexes.length === 0 || endsVerbatim(body, indexes.length)) return undefined;
  const messages = splitMessages(body.chosenJson).filter((each) => isReadable(protocol, each));
  const prompt = messages.length === 0 ? [] : protocol.messagesOf({ fields: {}, messages });
  // The log may escape a text differently. Searching a large one for its pieces takes seconds.
  const count = request.length - indexes.reduce((a, b) => Math.min(a, b));
  if (isDeepStrictEqual(prompt.slice(-count), request.slice(-count))) return undefined;
  const sent = new Sent(prompt);
  const lost = indexes.findLast((index) => !sent.claim(request.slice(index, index + 1)));
  if (lost === undefined) return undefined;
  return new ApiError(
    'invalid_request',
    `Message ${lost - first} of the request follows the last answer, but the conversation's ` +
      'window lacks it, so the model was not asked. Send fewer messages at once, or raise the ' +
      "budget or the policy's limit.",
  );
}

/**
 * Whether the protocol can parse a message of the prompt. A stored message may have any form that a
 * client gave it, and only the upstream may refuse that.
 */
function isReadable(protocol: ModelCall['protocol'], message: ModelRequest['messages'][number]) {
  try {
    return protocol.messagesOf({ fields: {}, messages: [message] }).at(0) !== undefined;
  } catch (error) {
    if (error instanceof ApiError) return false;
    throw error;
  }
}

/**
 * Whether the prompt ends with the request's last `count` messages, byte for byte. This is the fast
 * path for nearly every call.
 */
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
  /** The prompt's texts that the model did not write, newest first. */
  readonly #texts: readonly string[];
  /** A copy of `#texts`, from which each piece is cut once a request's message has matched it. */
  readonly #unclaimed: string[];
  /** The number of files, and of notes for files, that no message has claimed. */
  #files: number;
  /** The index of the first message after the last answer. */
  readonly #start: number;

  constructor(messages: readonly ItemMessage[]) {
    const items = itemsOf(messages).filter(({ isAnswer }) => !isAnswer);
    const [start = messages.length] = unansweredIn(messages);
    this.#messages = messages;
    this.#results = items.filter(({ callId }) => callId !== undefined);
    this.#texts = items.map(({ key }) => bare(key)).toReversed();
    this.#unclaimed = [...this.#texts];
    const said = items.flatMap(({ callId, key }) => (callId === undefined ? key : [])).join();
    this.#files = said.replaceAll(FILE_NOTES, FILE).split(FILE).length - 1;
    this.#start = start;
  }

  /** Whether the prompt has the message. Call it for the newest message first. */
  claim(message: readonly ItemMessage[]): boolean {
    if (message.some(isDirective) && !this.#messages.some(isDirective)) return false;
    return itemsOf(message)
      .toReversed()
      .every((item) => {
        if (item.isAnswer) return true;
        return item.callId === undefined ? this.#claimText(item, message) : this.#hasResult(item);
      });
  }

  #claimText({ key }: Item, message: readonly ItemMessage[]): boolean {
    if (!ROLE.test(key)) return true;
    const pieces = key.replace(ROLE, '').split(FILE).map(bare).filter(Boolean);
    // A provider's format may move system messages. Claims rely on the order, so for these it is
    // enough that the text occurs somewhere.
    if (!key.startsWith('user: '))
      return pieces.every((piece) => this.#texts.some((text) => text.includes(piece)));
    if (pieces.length > 0) return pieces.toReversed().every((piece) => this.#claimPiece(piece));
    return this.#files-- > 0 || TEXT_FILE.test(JSON.stringify(message));
  }

  #claimPiece(piece: string): boolean {
    const index = this.#unclaimed.findIndex((text) => text.includes(piece));
    const text = this.#unclaimed[index];
    if (text === undefined) return false;
    const at = text.lastIndexOf(piece);
    this.#unclaimed[index] = text.slice(0, at) + FILE + text.slice(at + piece.length);
    return true;
  }

  /**
   * Whether the prompt has this tool result. Its position and id are unreliable: a window moves a
   * result to its call, and a provider's format may change the ids of both.
   */
  #hasResult({ key, callId }: Item): boolean {
    const id = String(callId);
    const [output = ''] = key.slice(`${id}: `.length).split(FILE);
    const start = bare(output).slice(0, RESULT_CHARS);
    const isIdKnown = this.#results.some((result) => result.callId === callId);
    const mayBeIt = (result: Item) =>
      !isIdKnown || result.callId === callId || result.owner >= this.#start;
    const shows = (result: Item) => bare(result.key).includes(start) || isShortened(result.key);
    if (this.#results.some((result) => mayBeIt(result) && shows(result))) return true;
    return this.#texts.some((text) => text.includes(id) && AS_TEXT.some((n) => text.includes(n)));
  }
}

function isShortened(output: string): boolean {
  return (
    output.includes(NOTES.mask) || SHORTENING_NOTE.test(output) || output.search(FILE_NOTES) !== -1
  );
}

/** Without white space, which a translation may change. */
function bare(text: string): string {
  return text.replaceAll(/\s+/g, '');
}
