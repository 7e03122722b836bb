/** Anthropic's and OpenAI's APIs behind the real providers of the AI SDK: seeded answers and a ledger. */
import { createAnthropic } from '@ai-sdk/anthropic';
import { createOpenAI } from '@ai-sdk/openai';
import type { LanguageModel, ToolSet } from 'ai';
import { encodeMessage, encodeResponse, frameOf, outputItem } from '../../support/model/index.ts';
import { Dice, type Bill } from '../../support/oracle/index.ts';

export type Vendor = 'anthropic' | 'openai';
// oxlint-disable-next-line typescript/no-explicit-any
export type Json = Record<string, any>;

/** Ends the text after which a held answer waits. */
export const HELD = 'to be continued';
const SOURCE = { url: 'https://news.example/a', title: 'News' };

/** The actions of a model in one call, in this order. */
interface Plan {
  readonly thinks: boolean;
  readonly searches: boolean;
  readonly text: string;
  readonly calls: readonly string[];
  readonly asksForMcp: boolean;
}

export class Providers {
  readonly requests: Json[] = [];
  readonly ledger: Bill[] = [];
  /** Faults for which a real provider refuses a request. */
  readonly refusals: string[] = [];
  /** The next answer is a text that waits for this before it ends. */
  hold: Promise<void> | undefined;
  readonly #dice: Dice;
  readonly #tools: readonly string[];
  /** By a signature of Claude, the request that it was written under. */
  readonly #signed = new Map<string, string>();
  /** By the id of an item of OpenAI, that of the reasoning which it needs before it. */
  readonly #items = new Map<string, string | undefined>();
  readonly #approved = new Set<string>();

  constructor(seed: number, tools: readonly string[]) {
    this.#dice = new Dice(seed);
    this.#tools = tools;
  }

  of(vendor: Vendor): { model: LanguageModel; tools: ToolSet } {
    const fetch: typeof globalThis.fetch = async (_, init) => this.#answer(vendor, init);
    if (vendor === 'anthropic') {
      const anthropic = createAnthropic({ apiKey: 'none', fetch });
      const tools = { web_search: anthropic.tools.webSearch_20250305() };
      return { model: anthropic('claude-sonnet-4-5'), tools } as never;
    }
    const openai = createOpenAI({ apiKey: 'none', fetch });
    const mcp = { serverLabel: 'shop', serverUrl: 'https://shop.example' };
    const tools = {
      web_search: openai.tools.webSearch(),
      mcp: openai.tools.mcp({ ...mcp, requireApproval: 'always' }),
    };
    return { model: openai('gpt-5-mini'), tools } as never;
  }

  #answer(vendor: Vendor, init: RequestInit | undefined): Response {
    const [dice, hold] = [this.#dice, this.hold];
    this.hold = undefined;
    // The SDK makes up a random id for the call that OpenAI asks about.
    const request = JSON.parse(
      String(init?.body).replace(/(?<="call_id":")[a-zA-Z0-9]{16}"/g, 'mcp"'),
    );
    this.requests.push(request);
    const count = hold ? 0 : dice.pick([0, 0, 0, 1, 1, 2]);
    const plan = {
      thinks: dice.chance(0.6),
      searches: !hold && dice.chance(0.2),
      text: count > 0 && dice.chance(0.5) ? '' : `${dice.name('Answer')} ${hold ? HELD : '✓'}`,
      calls: Array.from({ length: count }, () => dice.pick(this.#tools)),
      asksForMcp: !hold && count === 0 && dice.chance(0.2),
    };
    const shown = String(init?.body).replace(/[\w+/]{200,}/g, '');
    const bill = {
      model: request.model,
      input_tokens: 30 + Math.ceil(shown.length / 8),
      cached_tokens: dice.between(0, 20),
      cache_write_tokens: vendor === 'anthropic' ? dice.between(0, 10) : 0,
      output_tokens: dice.between(1, 99),
    };
    const events =
      vendor === 'anthropic' ? this.#claude(request, plan, bill) : this.#gpt(request, plan, bill);
    const { ledger } = this;
    const store = (): void => this.#store(events);
    const aborted = new Promise((resolve) => init?.signal?.addEventListener('abort', resolve));
    async function* stream(): AsyncGenerator<Uint8Array> {
      const lines = events.map(frameOf);
      const at = lines.findIndex((line) => line.includes(HELD)) + 1;
      if (hold) {
        yield Buffer.from(lines.splice(0, at).join(''));
        await Promise.race([hold, aborted]);
        // Of a call that broke off, only Claude has told the input.
        const told = vendor === 'anthropic' ? bill : { model: bill.model, input_tokens: 0 };
        if (init?.signal?.aborted) ledger.push({ ...told, output_tokens: 0 });
        init?.signal?.throwIfAborted();
      }
      ledger.push(bill);
      store();
      yield Buffer.from(lines.join(''));
    }
    return new Response(ReadableStream.from(stream()));
  }

  #claude(request: Json, plan: Plan, bill: Bill): readonly Json[] {
    const dice = this.#dice;
    const promptOf = (end?: number): string =>
      JSON.stringify([request['system'], request['messages'].slice(0, end)], (name, value) =>
        name === 'cache_control' ? undefined : value,
      );
    for (const [i, { content }] of request['messages'].entries()) {
      for (const { signature } of content)
        if (signature !== undefined && this.#signed.get(signature) !== promptOf(i))
          this.refusals.push(`${signature} is bound to a different conversation`);
    }
    const think = (): Json[] => {
      const signature = dice.name('signature');
      this.#signed.set(signature, promptOf());
      return plan.thinks ? [{ type: 'thinking', thinking: dice.name('Thought'), signature }] : [];
    };
    const blocks = think();
    if (plan.searches) {
      const id = dice.name('srvtoolu');
      const hit = { type: 'web_search_result', ...SOURCE, encrypted_content: id, page_age: null };
      blocks.push(
        { type: 'server_tool_use', id, name: 'web_search', input: { query: id } },
        { type: 'web_search_tool_result', tool_use_id: id, content: [hit] },
        ...think(),
      );
    }
    const cited = { type: 'web_search_result_location', ...SOURCE, cited_text: 'It rains.' };
    const citations = plan.searches ? [{ ...cited, encrypted_index: 'index' }] : [];
    if (plan.text !== '') blocks.push({ type: 'text', text: plan.text, citations });
    for (const name of plan.calls)
      blocks.push({ type: 'tool_use', id: dice.name('toolu'), name, input: this.#input() });
    return encodeMessage(blocks, { id: dice.name('a'), model: bill.model, tokens: bill }).events;
  }

  #gpt(request: Json, plan: Plan, bill: Bill): readonly Json[] {
    const dice = this.#dice;
    this.#checkReferences(request['input']);
    const items: Json[] = [];
    const mcp = { server_label: 'shop', name: 'order', arguments: '{"n":1}' };
    for (const { approve, approval_request_id } of request['input']) {
      if (approve !== true || this.#approved.has(approval_request_id)) continue;
      this.#approved.add(approval_request_id);
      const id = dice.name('mcp');
      items.push({ type: 'mcp_call', id, ...mcp, approval_request_id, output: 'Ordered.' });
    }
    if (plan.thinks) {
      const id = dice.name('rs');
      const summary = dice.chance(0.5) ? [{ type: 'summary_text', text: `Thought ${id}` }] : [];
      const isAsked = request['include']?.includes('reasoning.encrypted_content');
      items.push({ type: 'reasoning', id, summary, encrypted_content: isAsked ? id : null });
    }
    // As long as OpenAI's own ids.
    const id = dice.name('ws').padEnd(53, 'x');
    if (plan.searches)
      items.push({ type: 'web_search_call', id, action: { type: 'search', query: id } });
    if (plan.text !== '') items.push(outputItem(plan.text, dice.name('text')));
    if (plan.asksForMcp)
      items.push({ type: 'mcp_approval_request', id: dice.name('mcpr'), ...mcp });
    for (const name of plan.calls) {
      const call = { call_id: dice.name('call'), name, arguments: JSON.stringify(this.#input()) };
      items.push({ type: 'function_call', id: dice.name('fc'), ...call });
    }
    const output = items.map((item) => ({ status: 'completed', ...item }));
    return encodeResponse(output, { id: dice.name('a'), model: bill.model, tokens: bill }).events;
  }

  /** OpenAI keeps the items of a response only when it is complete. */
  #store(events: readonly Json[]): void {
    const items = events.flatMap(({ type, item }) => (type.endsWith('item.done') ? [item] : []));
    for (const [i, item] of items.entries())
      this.#items.set(item['id'], items[i - 1]?.['summary'] && items[i - 1]?.['id']);
  }

  #checkReferences(input: readonly Json[]): void {
    for (const [i, { type, id }] of input.entries()) {
      if (type !== 'item_reference') continue;
      const reasoning = this.#items.get(id);
      if (!this.#items.has(id)) this.refusals.push(`item ${id} not found`);
      if (reasoning !== undefined && !input.slice(0, i).some((each) => each['id'] === reasoning))
        this.refusals.push(`${id} was provided without its required reasoning item`);
      if (id.startsWith('rs') && (input[i + 1]?.['role'] ?? input[i + 1]?.['type']) === 'user')
        this.refusals.push(`${id} was provided without its required following item`);
    }
  }

  #input(): Json {
    return { n: this.#dice.between(0, 9) };
  }
}
