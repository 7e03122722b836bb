/**
 * Leaves out of one turn's request the earlier texts and files that its model refuses. The log keeps
 * them. Receipts name them by encrypted checksums, so an erasure leaves no trace of them there.
 */
import { crc32 } from 'node:zlib';
import type { JsonObject } from '../../base/json.ts';
import { keyedSum } from '../../base/parts/keyed-sums.ts';
import { splitMessages, type MessageList } from '../../ingest/index.ts';
import type { ContentRefusal } from '../../models/index.ts';
import type { OpenTurn } from '../begin/turn.ts';
import type { ModelCall } from '../call.ts';
import type { Receipt } from '../end/receipt.ts';
import { sizedName } from '../plan/budgets.ts';
import type { Prompt } from '../prompts/prompt.ts';
import {
  contentsOf,
  isDeclined,
  newestQuestion,
  unanswered,
  without,
} from '../protocols/contents.ts';
import { sumCount, type OmissionMemory } from './memory.ts';
import {
  isFile,
  isWellFormed,
  NOTHING_REFUSED,
  OmissionSearch,
  type SearchState,
  type Suspect,
} from './search.ts';

/** In one receipt. With more, each call searches anew. */
const SUMS_MAX = 4096;

interface Options {
  readonly call: ModelCall;
  readonly turn: OpenTurn;
  readonly prompt: Prompt;
  readonly memory: OmissionMemory;
}

export class Omissions {
  readonly #options: Options;
  readonly #model: string;
  /** In the memory. */
  readonly #key: string;
  readonly #before: SearchState;
  /** Null while the attempts are made without regard to refusals. */
  #search: OmissionSearch | null = null;
  /** Of the last attempt. */
  #sums: ReadonlySet<number> = new Set();

  constructor(options: Options) {
    const { call, turn, memory } = options;
    this.#options = options;
    this.#model = sizedName(call);
    this.#key = `${turn.conversation.context} ${turn.previous?.request} ${this.#model}`;
    const stored = turn.previous?.omitted;
    const known = memory.unanswered.get(this.#key) ?? (stored?.model === this.#model && stored);
    this.#before = known && isWellFormed(known) && call.cuts !== 'never' ? known : NOTHING_REFUSED;
  }

  /** Before an attempt, once its messages are chosen. Throws ApiError. */
  apply(): void {
    if (this.#search === null && this.#before === NOTHING_REFUSED) return;
    const { call, prompt } = this.#options;
    const chosen = splitMessages(call.body.chosenJson);
    const leftOut = this.#begunSearch().leftOut(this.#suspectsIn(chosen));
    this.#sums = new Set(leftOut.map(({ sum }) => sum));
    if (leftOut.length === 0) return prompt.omit(null);
    const texts = leftOut.filter((content) => !isFile(content));
    const changed = new Set(leftOut.map(({ index }) => index));
    prompt.omit({
      kept: without(chosen, leftOut),
      dropped: chosen.filter((_, i) => changed.has(i)),
      withFiles: without(chosen, texts),
      counts: { texts: texts.length, files: leftOut.length - texts.length },
    });
  }

  /** False if no other attempt can help. Throws ApiError. */
  afterRefusal(refusal: ContentRefusal): boolean {
    const { body, cuts } = this.#options.call;
    if (cuts === 'never' || !body.isWhole) return false;
    if (this.#wasSentEarly) return true;
    return this.#begunSearch().afterRefusal(
      refusal,
      this.#suspectsIn(splitMessages(body.chosenJson)),
    );
  }

  /** For the answer's receipt. */
  afterResponse(response: JsonObject): Receipt['omitted'] {
    const { call, memory } = this.#options;
    if (call.cuts === 'never') return undefined;
    const hasDeclined = isDeclined(response, this.#model);
    const state = hasDeclined
      ? this.#afterDecline(response)
      : this.#search?.afterAnswer(this.#sums);
    if (hasDeclined && state) memory.unanswered.keep(this.#key, state);
    else if (this.#before !== NOTHING_REFUSED && call.protocol.hasOutput(response))
      memory.unanswered.delete(this.#key);
    if (state === undefined || sumCount(state) === 0 || sumCount(state) > SUMS_MAX)
      return undefined;
    if (call.destination.kind === 'sought') memory.noteScope(call.destination.app.scope);
    return { ...state, model: this.#model };
  }

  /** The request has left before its conversation was known, with contents that were refused before. */
  get #wasSentEarly(): boolean {
    return this.#search === null && this.#before !== NOTHING_REFUSED;
  }

  #begunSearch(): OmissionSearch {
    return (this.#search ??= new OmissionSearch(this.#before, Date.now()));
  }

  #afterDecline(response: JsonObject): SearchState {
    if (this.#wasSentEarly) return this.#before;
    const { protocol, body } = this.#options.call;
    const question = contentsOf(unanswered(body.messages)).map(({ value }) => value);
    const parts = protocol.answerOf(response)?.messages.flatMap((message) => message.parts) ?? [];
    const words = parts.flatMap(({ text }) => (typeof text === 'string' ? text.trim() : []));
    const turn = [...question, ...words].map(this.#summing());
    return this.#begunSearch().afterDecline(turn, this.#suspectsIn(splitMessages(body.chosenJson)));
  }

  #suspectsIn(chosen: MessageList): Suspect[] {
    const sumOf = this.#summing();
    // A window may join the question with older messages, so its place there does not tell.
    const asked = contentsOf(unanswered(this.#options.call.body.messages));
    const values = new Set([newestQuestion(chosen), ...asked.map(({ value }) => value)]);
    const start = chosen.length - unanswered(chosen).length;
    return contentsOf(chosen).map((content) => ({
      ...content,
      sum: sumOf(content.value),
      // Equal screenshots count against a limit, so only the newest is safe.
      isNew: values.has(content.value) && (content.index >= start || !isFile(content)),
    }));
  }

  #summing(): (value: string) => number {
    const encrypt = keyedSum(this.#options.turn.recording.keys);
    return (value) => encrypt(crc32(value));
  }
}
