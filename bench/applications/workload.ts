/** Messages of a turn in OpenAI's format: a question, then a tool call, its result and a text. */
import { textOf } from '../load/text.ts';

export const BUDGET_TOKENS = 8000;
export const TURN_MESSAGES = 4;
/** Characters of a tool call beside its query. */
const CALL_BYTES = 40;
const HISTORIES = 8;

export interface ChatMessage {
  readonly role: 'user' | 'assistant' | 'tool';
  readonly content: string | null;
  readonly tool_call_id?: string;
  readonly tool_calls?: readonly {
    readonly id: string;
    readonly type: 'function';
    readonly function: { readonly name: string; readonly arguments: string };
  }[];
}

export class Workload {
  readonly #bytes: number;
  readonly #histories: ChatMessage[][] = [];
  #count = 0;
  #fills = 0;

  constructor(messageBytes: number) {
    this.#bytes = messageBytes;
  }

  /** No text repeats, so no cache of token counts can answer for it. */
  text(): string {
    return textOf(this.#count++, this.#bytes);
  }

  query(): { query: string } {
    return { query: textOf(this.#count++, this.#bytes - CALL_BYTES) };
  }

  question(): ChatMessage {
    return { role: 'user', content: this.text() };
  }

  answer(): ChatMessage[] {
    const id = `call_${crypto.randomUUID().slice(0, 12)}`;
    const call = { name: 'search', arguments: JSON.stringify(this.query()) };
    return [
      { role: 'assistant', content: null, tool_calls: [{ id, type: 'function', function: call }] },
      { role: 'tool', tool_call_id: id, content: this.text() },
      { role: 'assistant', content: this.text() },
    ];
  }

  /** Whole turns for filling. Conversations share a few histories, which keeps filling short. */
  history(length: number): ChatMessage[] {
    const messages = (this.#histories[this.#fills++ % HISTORIES] ??= []);
    while (messages.length < length) messages.push(this.question(), ...this.answer());
    return messages.slice(0, Math.ceil(length / TURN_MESSAGES) * TURN_MESSAGES);
  }
}

export function batches<T>(list: readonly T[], size = 1000): T[][] {
  const length = Math.ceil(list.length / size);
  return Array.from({ length }, (_, i) => list.slice(i * size, (i + 1) * size));
}
