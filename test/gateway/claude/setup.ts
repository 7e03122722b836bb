/** A store in front of a stand-in for Claude, which refuses what the documented rules refuse. */
import { hash } from 'node:crypto';
import Anthropic from '@anthropic-ai/sdk';
import { clock } from '../../http/tables.ts';
import { assertAnthropic } from '../../providers/rules/anthropic.ts';
import { encodeMessage, json, refuse, type Seen } from '../../support/model/index.ts';
import { startApps } from '../apps/setup.ts';

// oxlint-disable-next-line typescript/no-explicit-any
export type Json = Record<string, any>;

export const REQUEST = { model: 'claude-haiku-4-5', max_tokens: 100 };
const USAGE = {
  input_tokens: 20,
  cache_read_input_tokens: 300,
  cache_creation_input_tokens: 40,
};
export const MARK = { type: 'ephemeral' } as const;

export const text = (words: string, more = {}) => ({ type: 'text', text: words, ...more });
export const use = (id: string) => ({ type: 'tool_use', id, name: 'read', input: { file: id } });
export const result = (id: string, content: unknown = 'fine') => ({
  type: 'tool_result',
  tool_use_id: id,
  content,
});
export const user = (...content: object[]) => ({ role: 'user', content });
export const assistant = (...content: object[]) => ({ role: 'assistant', content });

export function blocksOf({ content }: Json): Json[] {
  return typeof content === 'string' ? [text(content)] : content;
}

const HEAD = { id: 'msg_1', type: 'message', role: 'assistant', model: REQUEST.model };
export const START = {
  type: 'message_start',
  message: { ...HEAD, content: [], stop_reason: null, usage: { ...USAGE, output_tokens: 1 } },
};

export function ending(stop_reason: string): Json[] {
  const delta = { stop_reason, stop_sequence: null };
  return [
    { type: 'message_delta', delta, usage: { output_tokens: 9, input_tokens: null } },
    { type: 'message_stop' },
  ];
}

export function answer(seen: Seen, content: readonly Json[], stopReason?: string): void {
  const input_tokens = JSON.stringify(seen.body['messages']).length >> 2;
  const tokens = { input_tokens, output_tokens: 9 };
  json(seen, encodeMessage(content, { id: '1', model: REQUEST.model, tokens, stopReason }).body);
}

/** The API joins messages of one role. */
function joined(messages: readonly Json[]): Json[] {
  const all: Json[] = [];
  for (const message of messages) {
    const last = all.at(-1);
    if (last?.['role'] !== message['role'] || last?.['role'] === 'system') all.push({ ...message });
    else if (last !== undefined) last['content'] = [...blocksOf(last), ...blocksOf(message)];
  }
  return all;
}

/** A digest of all that a model reads before the message `end`, but for thinking. */
function prefixOf({ system = '', messages }: Json, end: number): string {
  const blocks = [{ content: system }, ...messages.slice(0, end)].flatMap(blocksOf);
  const read = blocks.filter(({ type }) => type !== 'thinking');
  const bare = JSON.stringify(read, (name, value) =>
    name === 'cache_control' ? undefined : value,
  );
  return hash('sha256', bare).slice(0, 12);
}

/** Thinking that is bound to this request. */
export function thought({ body }: Seen) {
  const signature = prefixOf(body, Number.MAX_SAFE_INTEGER);
  return { type: 'thinking', thinking: 'Let me see.', signature };
}

interface Rules {
  /** Of the request's messages. */
  readonly charsMax?: number;
  /** Newer models refuse thinking whose prefix has changed. */
  readonly binds?: boolean;
}

/** Null if Claude takes the request. */
export function faultOf(
  { body }: Seen,
  { charsMax = 1e9, binds = true }: Rules = {},
): string | null {
  const { system, messages } = body as Json;
  const chars = JSON.stringify(messages).length;
  if (chars > charsMax)
    return `prompt is too long: ${chars >> 2} tokens > ${charsMax >> 2} maximum`;
  try {
    assertAnthropic({ system, messages: joined(messages) } as never);
  } catch (error) {
    return `against the rules: ${(error as Error).message}`;
  }
  const isStale = (message: Json, i: number) =>
    blocksOf(message).some(
      ({ type, signature }) => type === 'thinking' && signature !== prefixOf(body, i),
    );
  if (!binds || !messages.some(isStale)) return null;
  return 'messages.1.content.0: Invalid `signature` in `thinking` block. The block is bound to a different conversation.';
}

export async function startClaude(options: Parameters<typeof startApps>[0] = {}) {
  const apps = await startApps(options);
  const { model, url } = apps;
  const at = (base: string, more = {}) =>
    new Anthropic({
      baseURL: `${url}${base}`,
      apiKey: 'none',
      authToken: null,
      maxRetries: 0,
      ...more,
    });
  return {
    ...apps,
    at,
    /** The body of the last request that the model got. */
    got: () => apps.last().body as Json,
    /** One call, which the model answers by `reply` once it takes the request. `faults`: its refusals. */
    async create(
      base: string,
      request: Json,
      reply: (seen: Seen) => readonly Json[],
      { headers = {}, ...rules }: Rules & { headers?: Record<string, string> } = {},
    ) {
      const faults: string[] = [];
      const script = (seen: Seen): void => {
        // The store tells the appends apart by their times.
        clock.now += 10;
        const fault = faultOf(seen, rules);
        if (fault === null) return answer(seen, reply(seen));
        faults.push(fault);
        model.next.push(script);
        refuse(seen, fault);
      };
      model.next.push(script);
      clock.now += 10;
      try {
        const body = { ...REQUEST, ...request } as never;
        const { content } = await at(base).beta.messages.create(body, { headers });
        return { answer: assistant(...content) as Json, faults };
      } finally {
        model.next.length = 0;
      }
    },
  };
}
