/**
 * Stand-in for Anthropic's Messages API: the rules of ../rules, and the prefix check (platform.claude.com, "Prefix checks on
 * thinking blocks"). It sees requests only, and knows nothing of the store.
 */
import { hash } from 'node:crypto';
import { assertAnthropic } from '../rules/index.ts';
import { check, isFields, objects, type Fields, type Request, type Value } from '../rules/json.ts';
import type { Dice } from './dice.ts';

/** The record in a signature. */
interface Binding {
  /** Fingerprint of `system` and of all blocks before it other than thinking. */
  readonly prefix: string;
  /** Signature of the thinking block before it. */
  readonly previous: string | null;
}

interface Placed extends Binding {
  readonly role: Value;
  readonly block: Fields;
  /** Null for other blocks than thinking. */
  readonly signature: string | null;
}

export class Claude {
  readonly #dice: Dice;
  readonly #bindings = new Map<string, Binding>();
  /** The block that each thinking block led to. */
  readonly #outputs = new Map<string, string>();

  readonly #hasServerTools: boolean;

  constructor(dice: Dice, { hasServerTools = true } = {}) {
    this.#dice = dice;
    this.#hasServerTools = hasServerTools;
  }

  /** Throws where the API answers 400. Returns the signatures in the request, and those that it would have accepted as well. */
  accept(request: Request): {
    readonly kept: readonly string[];
    readonly missing: readonly string[];
  } {
    assertAnthropic(request);
    const blocks = placed(request);
    const kept: string[] = [];
    for (const { signature, prefix, previous } of blocks) {
      if (signature === null) continue;
      const binding = this.#bindings.get(signature);
      check(binding?.prefix === prefix, 'a thinking block is bound to its conversation', signature);
      check(
        previous === null || previous === binding.previous,
        'thinking blocks are an unbroken run',
        signature,
      );
      kept.push(signature);
    }
    const missing = [...this.#bindings].filter(([signature, { prefix, previous }]) => {
      const at = kept.includes(signature)
        ? undefined
        : blocks.find((one) => one.prefix === prefix && one.signature === null);
      if (at === undefined || nameOf(at.block) !== this.#outputs.get(signature)) return false;
      const next = kept[at.previous === null ? 0 : kept.indexOf(at.previous) + 1];
      return (
        (at.previous === null || at.previous === previous) &&
        (next === undefined || this.#bindings.get(next)?.previous === signature)
      );
    });
    return { kept, missing: missing.map(([signature]) => signature) };
  }

  /** Content of an answer to a request that was accepted. */
  answer(request: Request): Fields[] {
    const before = placed(request).map(({ block }) => block);
    const open = before.filter(
      ({ type, id }) =>
        type === 'server_tool_use' && !before.some((block) => block['tool_use_id'] === id),
    );
    const content = this.#write(open);
    const written = placed({
      ...request,
      messages: [...request.messages, { role: 'assistant', content }],
    }).slice(before.length);
    for (const [index, { signature, prefix, previous }] of written.entries()) {
      if (signature === null) continue;
      this.#bindings.set(signature, { prefix, previous });
      const output = written.slice(index).find((one) => one.signature === null);
      if (output !== undefined) this.#outputs.set(signature, nameOf(output.block));
    }
    return content;
  }

  #write(open: readonly Fields[]): Fields[] {
    const dice = this.#dice;
    const content = open.map(searchResult);
    const think = (probability: number): void => {
      if (dice.chance(probability))
        content.push({
          type: 'thinking',
          thinking: dice.pick(['', 'Hm.']),
          signature: dice.name('sig'),
        });
      if (dice.chance(probability / 10))
        content.push({ type: 'redacted_thinking', data: dice.name('sig') });
    };
    const search = (): Fields => ({
      type: 'server_tool_use',
      id: dice.name('srvtoolu'),
      name: 'web_search',
      input: { query: 'x' },
    });
    think(0.85);
    // max_tokens
    if (content.length > 0 && dice.chance(0.02)) return content;
    if (this.#hasServerTools && dice.chance(0.2)) {
      const call = search();
      // pause_turn
      if (dice.chance(0.3)) return [...content, call];
      content.push(call, searchResult(call));
      think(0.7);
      const citation = {
        type: 'web_search_result_location',
        cited_text: 'x',
        encrypted_index: 'E',
        title: 't',
        url: `https://example.com/${call['id']}`,
      };
      content.push({ type: 'text', text: `${dice.name('Found')} `, citations: [citation] });
    }
    const calls = dice.pick([0, 0, 1, 1, 2]);
    if (calls === 0 || dice.chance(0.4))
      content.push({ type: 'text', text: dice.name('Text') + dice.pick(['', '', '', '\n\n']) });
    if (calls > 0 && this.#hasServerTools && dice.chance(0.05)) content.push(search());
    for (let i = 0; i < calls; i++) {
      if (i > 0) think(0.5);
      content.push({
        type: 'tool_use',
        id: dice.name('toolu'),
        name: 'find',
        input: { n: i },
        ...(this.#hasServerTools && dice.chance(0.3) ? { caller: { type: 'direct' } } : {}),
      });
    }
    return content;
  }
}

function searchResult({ id = '' }: Fields): Fields {
  const page = {
    type: 'web_search_result',
    url: `https://example.com/${id}`,
    title: 't',
    encrypted_content: 'E',
    page_age: null,
  };
  return { type: 'web_search_tool_result', tool_use_id: id, content: [page] };
}

function nameOf({ id, text }: Fields): string {
  return String(id ?? text).trim();
}

/** Cache marks are no part of the prompt. */
function blocksOf(content: Value): readonly Fields[] {
  return typeof content === 'string'
    ? [{ type: 'text', text: content }]
    : objects(content ?? [], 'content').map(({ cache_control: _, ...block }) => block);
}

function placed({ system, messages }: Request): Placed[] {
  const blocks: Placed[] = [];
  let prefix = canonical(blocksOf(system));
  let previous: string | null = null;
  for (const { role, content } of messages) {
    for (const block of blocksOf(content)) {
      const signature = String(block['type']).endsWith('thinking')
        ? String(block['signature'] ?? block['data'])
        : null;
      blocks.push({ role, block, signature, prefix, previous });
      if (signature !== null) previous = signature;
      else
        prefix = hash(
          'sha1',
          `${prefix} ${role} ${canonical(block['type'] === 'tool_result' ? { ...block, content: blocksOf(block['content']) } : block)}`,
        );
    }
  }
  return blocks;
}

/** The API compares parsed JSON. */
function canonical(value: Value): string {
  if (Array.isArray(value)) return `[${value.map(canonical).join()}]`;
  return isFields(value)
    ? `{${Object.keys(value)
        .sort()
        .map((name) => `${name}:${canonical(value[name])}`)
        .join()}}`
    : JSON.stringify(value);
}
