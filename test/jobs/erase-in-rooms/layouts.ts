/** Messages in the layouts of docs/reference/providers.md, and the ways in which programs spell their JSON. */
import type { Kind } from './oracle.ts';

export interface Layout {
  readonly name: string;
  readonly kind: Kind;
  /** `callId` pairs a tool's call with its result. */
  readonly build: (text: string, callId: string) => object;
}

export interface ToolLayout {
  readonly call: Layout;
  readonly result: Layout;
  /** Only where a result is a message of the role `user`. */
  readonly resultWithText?: Layout;
}

type PartOf = (text: string, callId: string) => object;

const textPart = (text: string) => ({ type: 'text', text });
const untypedText = (text: string) => ({ text });

function plain(kind: Kind, role: string): Layout {
  return { name: `${kind} as ${role}`, kind, build: (content) => ({ role, content }) };
}

function ofParts(kind: Kind, name: string, role: string, parts: readonly PartOf[]): Layout {
  const build = (text: string, id: string) => ({ role, parts: parts.map((of) => of(text, id)) });
  return { name, kind, build };
}

/** The gateway takes this layout too. */
export const PLAIN_QUESTION = plain('question', 'user');
export const PLAIN_ANSWER = plain('answer', 'assistant');
export const POST = plain('post', 'announcement');
export const PROMPTS = [plain('prompt', 'system'), plain('prompt', 'developer')];

export const QUESTIONS = [
  PLAIN_QUESTION,
  plain('question', 'human'),
  ofParts('question', 'question in parts', 'user', [textPart]),
  ofParts('question', 'question of Gemini', 'user', [untypedText]),
  ofParts('question', 'question of Responses', 'user', [(text) => ({ type: 'input_text', text })]),
  ofParts('question', 'question with numbers', 'user', [
    textPart,
    () => ({ type: 'data-order', data: { seats: 1, table: 12 } }),
  ]),
];

export const TEXT_ANSWERS = [
  PLAIN_ANSWER,
  ofParts('answer', 'answer in parts', 'assistant', [textPart]),
];

export const ANSWERS = [
  ...TEXT_ANSWERS,
  plain('answer', 'ai'),
  plain('answer', 'bot'),
  ofParts('answer', 'answer of Gemini', 'model', [untypedText]),
  ofParts('answer', "answer with Anthropic's own tool", 'assistant', [
    (query, id) => ({ type: 'server_tool_use', id, name: 'web_search', input: { query } }),
    (_text, id) => ({ type: 'web_search_tool_result', tool_use_id: id, content: [] }),
    textPart,
  ]),
  ofParts('answer', "answer with OpenAI's own tool", 'assistant', [
    (query, id) => ({ type: 'web_search_call', id, status: 'completed', action: { query } }),
    (text) => ({ type: 'output_text', text, annotations: [] }),
  ]),
  ofParts('answer', 'answer as a UI message with a tool', 'assistant', [
    (output, toolCallId) => {
      return { type: 'tool-find', toolCallId, state: 'output-available', input: {}, output };
    },
    () => ({ type: 'step-start' }),
    textPart,
  ]),
];

interface ToolParts {
  readonly roles: readonly [call: string, result: string];
  readonly call: PartOf;
  readonly result: PartOf;
  /** If set, a line of text precedes the call, and may follow the result. */
  readonly text?: PartOf;
}

function tools(name: string, { roles, call, result, text }: ToolParts): ToolLayout {
  const withText = text && [result, text];
  return {
    call: ofParts('step', `call of ${name}`, roles[0], text ? [text, call] : [call]),
    result: ofParts('step', `result of ${name}`, roles[1], [result]),
    ...(withText && {
      resultWithText: ofParts('result with text', `result and text of ${name}`, 'user', withText),
    }),
  };
}

function chatCall(query: string, id: string): object {
  const called = { name: 'find', arguments: JSON.stringify({ query }) };
  return { role: 'assistant', tool_calls: [{ id, type: 'function', function: called }] };
}

export const TOOLS: readonly ToolLayout[] = [
  {
    call: { name: 'call of Chat Completions', kind: 'step', build: chatCall },
    result: {
      name: 'result of Chat Completions',
      kind: 'step',
      build: (content, id) => ({ role: 'tool', tool_call_id: id, content }),
    },
  },
  tools('Responses', {
    roles: ['assistant', 'tool'],
    call: (query, id) => {
      const input = JSON.stringify({ query });
      return { type: 'function_call', call_id: id, name: 'find', arguments: input };
    },
    result: (output, id) => ({ type: 'function_call_output', call_id: id, output }),
  }),
  tools('Anthropic', {
    roles: ['assistant', 'user'],
    call: (query, id) => ({ type: 'tool_use', id, name: 'find', input: { query, limit: 1 } }),
    result: (content, id) => ({ type: 'tool_result', tool_use_id: id, content }),
    text: textPart,
  }),
  tools('the AI SDK', {
    roles: ['assistant', 'tool'],
    call: (query, toolCallId) => {
      return { type: 'tool-call', toolCallId, toolName: 'find', input: { query, limit: 1 } };
    },
    result: (value, toolCallId) => {
      return { type: 'tool-result', toolCallId, toolName: 'find', output: { type: 'text', value } };
    },
  }),
  tools('Gemini', {
    roles: ['model', 'user'],
    call: (query, id) => ({ functionCall: { id, name: 'find', args: { query } } }),
    result: (output, id) => ({ functionResponse: { id, name: 'find', response: { output } } }),
    text: untypedText,
  }),
  tools('Bedrock', {
    roles: ['assistant', 'user'],
    call: (query, toolUseId) => ({ toolUse: { toolUseId, name: 'find', input: { query } } }),
    result: (text, toolUseId) => ({ toolResult: { toolUseId, content: [{ text }] } }),
    text: untypedText,
  }),
  tools('Pydantic AI', {
    roles: ['assistant', 'user'],
    call: (query, id) => {
      return { part_kind: 'tool-call', tool_name: 'find', tool_call_id: id, args: { query } };
    },
    result: (content, id) => {
      return { part_kind: 'tool-return', tool_name: 'find', tool_call_id: id, content };
    },
  }),
  tools('own parts', {
    roles: ['ai', 'function'],
    call: (query, id) => ({ type: 'tool_call', id, name: 'find', input: { query } }),
    result: (content, id) => ({ type: 'tool_result', tool_call_id: id, content }),
  }),
];

export const SPELLINGS = ['compact', 'spaces', 'escapes', 'reversed keys', 'fractions'] as const;
export type Spelling = (typeof SPELLINGS)[number];

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

/** All spellings are the same JSON value. */
export function spell(value: unknown, spelling: Spelling): string {
  const space = spelling === 'spaces' ? ' ' : '';
  if (typeof value === 'number' && spelling === 'fractions') return value.toFixed(1);
  if (typeof value === 'string' && spelling === 'escapes')
    return JSON.stringify(value).replaceAll(/[éo]/g, escaped);
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  if (Array.isArray(value))
    return `[${value.map((item) => spell(item, spelling)).join(`,${space}`)}]`;
  const fields = Object.entries(value).map(
    ([key, field]) => `${spell(key, spelling)}:${space}${spell(field, spelling)}`,
  );
  if (spelling === 'reversed keys') fields.reverse();
  return `{${fields.join(`,${space}`)}}`;
}

/** No spelling changes a marker. */
export function textOf(marker: string): string {
  return `A note from the café: ${marker}.`;
}

export function markersIn(text: string): string[] {
  return [...new Set(text.match(/mk\d+r\d+w\d+x/g))];
}
