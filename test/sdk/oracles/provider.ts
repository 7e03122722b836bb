/**
 * OpenAI's Responses and Chat Completions behind a `fetch`, streamed or not. An answer follows from
 * the seed and the request, so that equal requests get equal answers in any order.
 */
import { createHash } from 'node:crypto';
import type { Settings } from '../../../sdk/src/index.ts';
import { encodeChat, encodeResponse, toResponse, type Fields } from '../../support/model/index.ts';
import { Dice, type Bill } from '../../support/oracle/index.ts';

export interface ProviderRequest {
  readonly model: string;
  readonly input?: readonly Fields[];
  readonly messages?: readonly Fields[];
  readonly tools?: readonly Fields[];
  readonly include?: readonly string[];
  readonly context_management?: unknown;
  readonly stream?: boolean;
}

const WORDS = ['order', 'Größe', '注文', '🦙', '"quoted"', 'line\nbreak', '<b>', '\\', '{"lc":1}'];
const status = 'completed';

export function textOf(dice: Dice): string {
  const length = dice.chance(0.2) ? 120 : dice.between(1, 12);
  return Array.from({ length }, () => dice.pick(WORDS)).join(' ');
}

/** Base64 of an image. A large one becomes an attachment in the store. */
export function imageOf(dice: Dice): string {
  const pixels = Buffer.alloc(dice.chance(0.03) ? 70_000 : 40, dice.between(0, 255));
  return Buffer.concat([Buffer.from('iVBORw0KGgoA', 'base64'), pixels]).toString('base64');
}

export const PDF = Buffer.from('%PDF-1.4\n%%EOF\n').toString('base64');

export function smallBudgetOf(dice: Dice): Settings {
  const strategy = dice.pick(['last_n', 'skip_parts'] as const);
  return { budget: dice.pick([60, 300, 1200]), policy: { strategy } };
}

export class Provider {
  readonly ledger: Bill[] = [];
  usesChat = false;
  readonly #seed: number;
  readonly #requests: ProviderRequest[] = [];
  readonly #repeats = new Map<string, number>();

  constructor(seed: number) {
    this.#seed = seed;
  }

  /** The requests since the last call. */
  takeRequests(): ProviderRequest[] {
    return this.#requests.splice(0);
  }

  readonly fetch: typeof fetch = async (_url, init) => {
    const request: ProviderRequest = JSON.parse(String(init?.body));
    this.#requests.push(request);
    this.usesChat = request.messages !== undefined;
    const id = this.#idOf(request);
    const dice = new Dice(Number.parseInt(id.slice(0, 8), 16));
    const bill = {
      model: request.model,
      input_tokens: dice.between(2000, 900_000),
      cached_tokens: dice.pick([0, 1024]),
      cache_write_tokens: dice.pick([0, 512]),
      output_tokens: dice.between(1, 900),
    };
    this.ledger.push(bill);
    const answer = { request, dice, id };
    const envelope = { id, model: request.model, tokens: bill };
    const wire = this.usesChat
      ? encodeChat(messageOf(answer), envelope)
      : encodeResponse(outputOf(answer), envelope);
    return toResponse(wire, request.stream);
  };

  #idOf(request: ProviderRequest): string {
    const sorted = (_: string, value: unknown): unknown =>
      value?.constructor === Object
        ? Object.fromEntries(Object.entries(value).sort(byName))
        : value;
    const hash = (text: string): string => createHash('sha1').update(text).digest('hex');
    const key = hash(JSON.stringify(request, sorted));
    const repeats = this.#repeats.get(key) ?? 0;
    this.#repeats.set(key, repeats + 1);
    return hash(`${this.#seed} ${key} ${repeats}`).slice(0, 16);
  }
}

function byName([a]: [string, unknown], [b]: [string, unknown]): number {
  return a < b ? -1 : 1;
}

interface Answer {
  readonly request: ProviderRequest;
  readonly dice: Dice;
  readonly id: string;
}

/** The tools that an answer calls; each once. */
function toolsOf({ request, dice }: Answer): Fields[] {
  const { tools = [] } = request;
  const last = (request.input ?? request.messages)?.at(-1);
  if (tools.length === 0 || !dice.chance(last?.['role'] === 'user' ? 0.75 : 0.3)) return [];
  return [...new Set(Array.from({ length: dice.pick([1, 1, 2, 3]) }, () => dice.pick(tools)))];
}

function callOf(name: unknown, dice: Dice): Fields {
  const isHandoff = String(name).startsWith('transfer_to');
  return { name, arguments: isHandoff ? '{}' : `{"input": ${JSON.stringify(textOf(dice))}}` };
}

/** Items of a tool. `isServed`: the provider has run it. */
function itemsOf(tool: Fields, id: string, dice: Dice): { items: Fields[]; isServed?: boolean } {
  const call = (type: string, prefix: string, fields: Fields): Fields[] => [
    { type, id: `${prefix}_${id}`, call_id: `call_${id}`, status, ...fields },
  ];
  const served = (type: string, prefix: string, fields: Fields) => ({
    items: [{ type, id: `${prefix}_${id}`, status, ...fields }],
    isServed: true,
  });
  switch (tool['type']) {
    case 'function':
      return { items: call('function_call', 'fc', callOf(tool['name'], dice)) };
    case 'shell':
      return { items: call('shell_call', 'sh', { action: { commands: ['ls'], timeout_ms: 5 } }) };
    case 'apply_patch': {
      const operation = { type: 'delete_file', path: 'a' };
      return { items: call('apply_patch_call', 'apc', { operation }) };
    }
    case 'mcp': {
      const request = { server_label: tool['server_label'], name: 'find', arguments: '{}' };
      return { items: [{ type: 'mcp_approval_request', id: `mcpr_${id}`, ...request }] };
    }
    case 'code_interpreter': {
      const outputs = [{ type: 'logs', logs: textOf(dice) }];
      return served('code_interpreter_call', 'ci', { code: '1', container_id: 'c', outputs });
    }
    case 'image_generation':
      return served('image_generation_call', 'ig', { result: imageOf(dice) });
    default:
      return served('web_search_call', 'ws', { action: { type: 'search', query: textOf(dice) } });
  }
}

function outputOf(answer: Answer): Fields[] {
  const { request, dice, id } = answer;
  const output: Fields[] = [];
  if (request.context_management !== undefined && dice.chance(0.15))
    output.push({ type: 'compaction', id: `cmp_${id}`, encrypted_content: id });
  if (dice.chance(0.6)) {
    const summary = dice.chance(0.5) ? [{ type: 'summary_text', text: textOf(dice) }] : [];
    const isAsked = request.include?.includes('reasoning.encrypted_content');
    const secret = isAsked && { encrypted_content: `secret${id}` };
    output.push({ type: 'reasoning', id: `rs_${id}`, summary, ...secret });
  }
  const { approve, approval_request_id } = request.input?.at(-1) ?? {};
  if (approve === true) {
    const call = { server_label: 'shop', name: 'find', arguments: '{}', output: textOf(dice) };
    output.push({ type: 'mcp_call', id: `mcp_${id}`, approval_request_id, ...call });
  }
  const used = toolsOf(answer).map((tool, i) => itemsOf(tool, `${id}${i}`, dice));
  const calls = used.flatMap(({ items, isServed }) => (isServed ? [] : items));
  output.push(...used.flatMap(({ items, isServed }) => (isServed ? items : [])));
  if (calls.length === 0 || dice.chance(0.3)) {
    const source = { type: 'url_citation', url: 'https://example.com', title: 'A' };
    const annotations = dice.chance(0.3) ? [{ ...source, start_index: 0, end_index: 1 }] : [];
    const content = [{ type: 'output_text', text: textOf(dice), annotations }];
    const phase = calls.length === 0 ? 'final_answer' : 'commentary';
    output.push({ type: 'message', id: `msg_${id}`, role: 'assistant', status, phase, content });
  }
  return [...output, ...calls];
}

function messageOf(answer: Answer) {
  const { dice, id } = answer;
  const calls = toolsOf(answer).map((tool, index) => ({
    id: `call_${id}${index}`,
    type: 'function',
    function: callOf((tool['function'] as Fields)['name'], dice),
    // As Gemini signs its calls.
    ...(dice.chance(0.3) && { extra_content: { google: { thought_signature: id } } }),
  }));
  return {
    role: 'assistant',
    content: calls.length === 0 || dice.chance(0.3) ? textOf(dice) : null,
    ...(dice.chance(0.3) && { [dice.pick(['reasoning', 'reasoning_content'])]: textOf(dice) }),
    ...(calls.length > 0 && { tool_calls: calls }),
  };
}

/** Throws if a call has no result or a result no call, or if reasoning has lost its item. */
export function assertPaired({ input = [], messages = [] }: ProviderRequest): void {
  const [calls, results]: [unknown[], unknown[]] = [[], []];
  for (const [i, item] of input.entries()) {
    const { type = 'message', call_id, id, approval_request_id } = item;
    if (call_id !== undefined) (String(type).endsWith('_output') ? results : calls).push(call_id);
    const isAsked = input.some((other) => other['id'] === approval_request_id);
    if (type === 'mcp_approval_response' && !isAsked) throw new Error('approval without request');
    const next = input[i + 1];
    if (type === 'reasoning' && id !== undefined && (next === undefined || next['role'] === 'user'))
      throw new Error(`${id} was sent without its item`);
  }
  for (const { tool_calls = [], tool_call_id } of messages) {
    calls.push(...(tool_calls as Fields[]).map(({ id }) => id));
    if (tool_call_id !== undefined) results.push(tool_call_id);
  }
  if (String(calls.sort()) !== String(results.sort()))
    throw new Error(`the calls ${calls} have the results ${results}`);
}
