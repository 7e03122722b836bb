/** Stand-in for OpenAI's Responses API: the rules of ../rules, and those that need to know which items it wrote together. */
import { assertOpenAIResponses } from '../rules/index.ts';
import { check, type Fields, type Request, type Value } from '../rules/json.ts';
import type { Dice } from './dice.ts';

export class Gpt {
  readonly #dice: Dice;
  /** By the id of an item, that of the reasoning that led to it. */
  readonly #reasons = new Map<Value, Value>();
  /** By encrypted reasoning, a name in the item after it. */
  readonly #outputs = new Map<string, string>();

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  /** Throws where the API answers 400. Returns the reasoning in the request, and that which is missing before its output. */
  accept(request: Request): {
    readonly kept: readonly string[];
    readonly missing: readonly string[];
  } {
    assertOpenAIResponses(request);
    const ids = new Set<Value>();
    const kept: string[] = [];
    const texts = request.messages.map((item) => JSON.stringify(item));
    for (const [index, { type, id, encrypted_content: encrypted }] of request.messages.entries()) {
      // Reported: "Item with id … not found", once a stored response has expired.
      check(type !== 'item_reference', 'no item is a reference', id);
      // Reported: "was provided without its required 'reasoning' item".
      check(
        !this.#reasons.has(id) || ids.has(this.#reasons.get(id)),
        'an item with an id follows its reasoning',
        id,
      );
      ids.add(id);
      if (type !== 'reasoning') continue;
      // Reported: "was provided without its required following item".
      const isFollowed =
        texts[index + 1]?.includes(`"${this.#outputs.get(String(encrypted))}"`) === true;
      check(
        id === undefined || isFollowed,
        'reasoning with an id is followed by its own output',
        id,
      );
      kept.push(String(encrypted));
    }
    const sent = texts.join();
    return {
      kept,
      missing: [...this.#outputs].flatMap(([encrypted, output]) =>
        !kept.includes(encrypted) && sent.includes(`"${output}"`) ? [encrypted] : [],
      ),
    };
  }

  answer(): Fields[] {
    const dice = this.#dice;
    const output: Fields[] = [];
    let reason: Value;
    const write = (probability: number, name: string, item: Fields): void => {
      if (dice.chance(probability)) {
        const encrypted = dice.name('enc');
        reason = dice.name('rs');
        output.push({
          type: 'reasoning',
          id: reason,
          summary: dice.chance(0.5) ? [] : [{ type: 'summary_text', text: 'Hm.' }],
          encrypted_content: encrypted,
        });
        this.#outputs.set(encrypted, name);
      }
      if (reason !== undefined) this.#reasons.set(item['id'], reason);
      output.push({ ...item, status: 'completed' });
    };
    if (dice.chance(0.2)) {
      const id = dice.name('ws');
      write(0.8, id, { type: 'web_search_call', id, action: { type: 'search', query: 'x' } });
    }
    const calls = dice.pick([0, 0, 1, 1, 2]);
    if (calls === 0 || dice.chance(0.3)) {
      const text = dice.name('Text');
      const phase = calls === 0 ? 'final_answer' : 'commentary';
      write(0.8, text, {
        type: 'message',
        id: dice.name('msg'),
        role: 'assistant',
        phase,
        content: [{ type: 'output_text', text, annotations: [] }],
      });
    }
    for (let i = 0; i < calls; i++) {
      const id = dice.name('call');
      write(output.length === 0 ? 0.8 : 0.3, id, {
        type: 'function_call',
        id: dice.name('fc'),
        call_id: id,
        name: 'find',
        arguments: `{"n":${i}}`,
      });
    }
    return output;
  }
}
