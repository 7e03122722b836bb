/**
 * The messages of the three APIs, as programs and models write them, and their reading by the
 * oracle. Like all of this folder but the test, it imports nothing of the product.
 */
import {
  encodeChat,
  encodeMessage,
  encodeResponse,
  type Api,
  type Envelope,
  type Wire,
} from '../../support/model/index.ts';

// oxlint-disable-next-line typescript/no-explicit-any
export type Json = Record<string, any>;

export interface Call {
  readonly id: string;
  /** Its outcome comes in a later request. */
  readonly isSlow: boolean;
}

export interface Answer {
  readonly id: string;
  readonly text: string | null;
  readonly calls: readonly Call[];
}

export interface Result {
  readonly id: string;
  readonly text: string;
  readonly status?: 'running' | 'completed';
}

/** The new messages of a request. */
export interface News {
  readonly results: readonly Result[];
  readonly texts: readonly string[];
  readonly directives: readonly Json[];
}

/** A block, item or message of a prompt, without cache marks. */
export interface Piece {
  readonly json: string;
  readonly isAnswer: boolean;
  readonly calls: readonly string[];
  /** The id of the call that it answers. */
  readonly answers?: string | undefined;
  readonly effort?: string | undefined;
}

export interface Dialect {
  readonly path: string;
  readonly member: string;
  /** How it marks a slow call: in the call, in its first result, or not at all. */
  readonly slowCalls: 'async' | 'running' | null;
  /** Directives that name `tool`, and that nothing replaces. */
  toolChanges(tool: string): Json[];
  effortChange?(effort: string): Json;
  systemOf(text: string): { readonly fields?: Json; readonly messages?: Json[] };
  messagesOf(news: News): Json[];
  outputOf(answer: Answer): Json[];
  encode(output: Json[], envelope: Envelope): Wire;
  piecesOf(request: Json): Piece[];
}

const user = (content: unknown) => ({ role: 'user', content });
const textBlock = (text: string) => ({ type: 'text', text });
const jsonOf = (value: unknown) =>
  JSON.stringify(value ?? null, (name, each) => (name === 'cache_control' ? undefined : each));
const headOf = (system: unknown): Piece => ({ json: jsonOf(system), isAnswer: false, calls: [] });

const chat: Dialect = {
  path: 'chat/completions',
  member: 'messages',
  slowCalls: null,
  toolChanges: (name) => [{ role: 'system', tools: [{ type: 'function', function: { name } }] }],
  systemOf: (content) => ({ messages: [{ role: 'system', content }] }),
  messagesOf: ({ results, texts, directives }) => [
    ...results.map(({ id, text }) => ({ role: 'tool', tool_call_id: id, content: text })),
    ...directives,
    ...texts.map(user),
  ],
  outputOf({ text, calls }) {
    const called = { name: 'work', arguments: '{}' };
    const tool_calls = calls.map(({ id }) => ({ id, type: 'function', function: called }));
    return [{ role: 'assistant', content: text, ...(calls.length > 0 && { tool_calls }) }];
  },
  encode: ([message], envelope) => encodeChat(message as never, envelope),
  piecesOf: ({ messages }) =>
    messages.map((message: Json) => ({
      json: jsonOf(message),
      isAnswer: message['role'] === 'assistant',
      calls: (message['tool_calls'] ?? []).map(({ id }: Json) => id),
      answers: message['tool_call_id'],
    })),
};

const responses: Dialect = {
  path: 'responses',
  member: 'input',
  slowCalls: 'async',
  toolChanges: (name) => [
    { type: 'configuration_update', tools: { remove: [{ type: 'function', name }] } },
    { type: 'additional_tools', role: 'developer', tools: [{ type: 'function', name }] },
  ],
  effortChange: (effort) => ({ type: 'configuration_update', reasoning: { effort } }),
  systemOf: (instructions) => ({ fields: { instructions } }),
  messagesOf: ({ results, texts, directives }) => [
    ...results.map(({ id, text }) => ({ type: 'function_call_output', call_id: id, output: text })),
    ...directives,
    ...texts.map(user),
  ],
  outputOf({ id, text, calls }) {
    const content = [{ type: 'output_text', text, annotations: [] }];
    const said = {
      type: 'message',
      id: `msg_${id}`,
      status: 'completed',
      role: 'assistant',
      content,
    };
    const called = { type: 'function_call', status: 'completed', name: 'work', arguments: '{}' };
    return [
      ...(text === null ? [] : [said]),
      ...calls.map((call) => ({
        ...called,
        id: `fc_${call.id}`,
        call_id: call.id,
        ...(call.isSlow && { async: true }),
      })),
    ];
  },
  encode: encodeResponse,
  piecesOf: ({ instructions, input }) => [
    headOf(instructions),
    ...input.map((item: Json) => ({
      json: jsonOf(item),
      isAnswer: item['role'] === 'assistant' || item['type'] === 'function_call',
      calls: item['type'] === 'function_call' ? [item['call_id']] : [],
      answers: item['type'] === 'function_call_output' ? item['call_id'] : undefined,
      effort: item['reasoning']?.effort,
    })),
  ],
};

const messages: Dialect = {
  path: 'v1/messages',
  member: 'messages',
  slowCalls: 'running',
  toolChanges: (name) => [
    { role: 'system', content: [{ type: 'tool_removal', tool: { type: 'tool_reference', name } }] },
  ],
  effortChange: (effort) => ({ role: 'system', content: [], output_config: { effort } }),
  systemOf: (system) => ({ fields: { system } }),
  messagesOf({ results, texts, directives }) {
    const blocks = results.map(({ id, text, status }) => ({
      type: 'tool_result',
      tool_use_id: id,
      content: text,
      ...(status && { status }),
    }));
    const asked =
      blocks.length === 0 ? texts.map(user) : [user([...blocks, ...texts.map(textBlock)])];
    return [...asked, ...directives];
  },
  outputOf({ text, calls }) {
    const uses = calls.map(({ id }) => ({ type: 'tool_use', id, name: 'work', input: {} }));
    return [{ role: 'assistant', content: [...(text === null ? [] : [textBlock(text)]), ...uses] }];
  },
  encode: ([message], envelope) => encodeMessage(message?.['content'], envelope),
  piecesOf: (request) => [headOf(request['system']), ...request['messages'].flatMap(blockPieces)],
};

/** Claude joins neighbouring messages of one role, and reads a string as one block of text. */
function blockPieces({ content, ...rest }: Json): Piece[] {
  const blocks: Json[] = typeof content === 'string' ? [textBlock(content)] : content;
  return (blocks.length === 0 ? [{}] : blocks).map((block: Json) => ({
    json: jsonOf([rest, block]),
    isAnswer: rest['role'] === 'assistant',
    calls: block['type'] === 'tool_use' ? [block['id']] : [],
    answers: block['tool_use_id'],
    effort: rest['output_config']?.effort,
  }));
}

export const DIALECTS: Record<Api, Dialect> = { chat, responses, messages };
