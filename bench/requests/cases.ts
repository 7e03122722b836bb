/** Requests at the limits, with wide, deep or escaped JSON in each of their places. */
import { ATTACHMENT_BYTES_MAX } from '../../src/contexts/index.ts';
import {
  BODY_VALUES_MAX,
  LIST_LENGTH_MAX,
  LIST_VALUES_MAX,
  PARSED_VALUES_MAX,
} from '../../src/ingest/value-counter.ts';
import { BODY_BYTES_DEFAULT } from '../../src/messages/message-limits.ts';
import { ANSWER } from './model.ts';

/** Left for the rest of a request. */
const SPARE = { bytes: 64 * 1024, values: 100 };
/** A stream that repeats a request twice must stay within the limit of an answer. */
const ECHOED_TWICE = 0.65;
const LEVELS = 50;

export interface Size {
  readonly bytes: number;
  /** Values and keys. */
  readonly values: number;
}

export interface RequestCase {
  readonly title: string;
  /** Below /v1. `ID` stands for an id of the case's own. */
  readonly path: string;
  readonly isStreamed?: boolean;
  /** The bodies of its turns, and the members that a response repeats. */
  readonly make: (share: number) => { turns: string[]; repeated?: string };
  /** It exceeds a limit, so 413 is right. */
  readonly isBeyond?: boolean;
}

function repeat(unit: (i: number) => string, each: Size, size: Size): string {
  const length = Math.floor(Math.min(size.bytes / each.bytes, size.values / each.values));
  return Array.from({ length }, (_, i) => unit(i)).join();
}

const DEEP = `${'['.repeat(LEVELS)}${']'.repeat(LEVELS)}`;
const key = (i: number): string => `"${i.toString(36).padStart(5, '_')}_"`;
const text = (unit: string, { bytes }: Size): string =>
  `"${unit.repeat(Math.min(bytes, ATTACHMENT_BYTES_MAX - SPARE.bytes) / unit.length)}"`;

/** Each makes an object. */
const SHAPES = {
  objects: (size: Size) => `{"a":[${repeat(() => '{}', { bytes: 3, values: 1 }, size)}]}`,
  keys: (size: Size) => `{${repeat((i) => `${key(i)}:1`, { bytes: 11, values: 2 }, size)}}`,
  rows: (size: Size) =>
    `{"a":[${repeat((i) => `{"n":${i % 10}.0}`, { bytes: 10, values: 3 }, size)}]}`,
  deep: (size: Size) =>
    `{"a":[${repeat(() => DEEP, { bytes: 2 * LEVELS + 1, values: LEVELS }, size)}]}`,
  escapes: (size: Size) => `{"a":${escaped(size)}}`,
};
type Shape = keyof typeof SHAPES;

const escaped = (size: Size): string => text(String.raw`\"a\"\n\\ \u00fc`, size);
const sizeOf = (share: number, values = Infinity): Size => ({
  bytes: share * (BODY_BYTES_DEFAULT - SPARE.bytes),
  values: share * (values - SPARE.values),
});

const APIS = {
  chat: { path: '/chat/completions', member: 'messages' },
  responses: { path: '/responses', member: 'input' },
  messages: { path: '/messages', member: 'messages' },
};
type Api = keyof typeof APIS;
const BASES = { app: '/apps/ID', context: '/contexts/ID/v1', none: '' };

const QUESTION = '{"role":"user","content":"Order a lamp."}';
const NEXT = `{"role":"assistant","content":"${ANSWER}"},{"role":"user","content":"And a desk."}`;

interface Call {
  readonly api: Api;
  readonly base: keyof typeof BASES;
  readonly isStreamed?: boolean;
  readonly isBeyond?: boolean;
}

/** Two turns of a chat. `members` end with a comma. */
function chatCase(
  name: string,
  { api, base, isStreamed = false, isBeyond = false }: Call,
  parts: (share: number) => { members?: string; messages?: string },
): RequestCase {
  const make = (share: number) => {
    const { members = '', messages = QUESTION } = parts(
      share * (api === 'responses' && isStreamed ? ECHOED_TWICE : 1),
    );
    const head = `{"model":"gpt-4.1","stream":${isStreamed},${base === 'none' ? '"store":false,' : ''}`;
    const body = (list: string) => `${head}${members}"${APIS[api].member}":[${list}]}`;
    return { turns: [body(messages), body(`${messages},${NEXT}`)], repeated: members };
  };
  const title = `${name}; ${api}${isStreamed ? ', streamed' : ''}, ${BASES[base] || 'passed on'}`;
  return { title, path: BASES[base] + APIS[api].path, isStreamed, isBeyond, make };
}

const MEMBERS = {
  tools: (json: string) =>
    `"tools":[{"type":"function","name":"order","description":"See https://shop.example.","parameters":${json}}],`,
  response_format: (json: string) => `"response_format":{"json_schema":{"schema":${json}}},`,
  'text.format': (json: string) => `"text":{"format":{"schema":${json}}},`,
  metadata: (json: string) => `"metadata":${json},`,
  'an unknown member': (json: string) => `"vendor_options":${json},`,
};

function inMember(name: keyof typeof MEMBERS, shape: Shape, call: Call): RequestCase {
  return chatCase(`${shape} in ${name}`, call, (share) => ({
    members: MEMBERS[name](SHAPES[shape](sizeOf(share))),
  }));
}

/** A call of a tool with these arguments, and its result. */
const STEPS: Record<Api, (json: string, id: string) => string> = {
  chat: (json, id) =>
    `{"role":"assistant","tool_calls":[{"id":"${id}","type":"function","function":{"name":"order","arguments":${JSON.stringify(json)}}}]},{"role":"tool","tool_call_id":"${id}","content":"Done."}`,
  responses: (json, id) =>
    `{"type":"function_call","call_id":"${id}","name":"order","arguments":${JSON.stringify(json)}},{"type":"function_call_output","call_id":"${id}","output":"Done."}`,
  messages: (json, id) =>
    `{"role":"assistant","content":[{"type":"tool_use","id":"${id}","name":"order","input":${json}}]},{"role":"user","content":[{"type":"tool_result","tool_use_id":"${id}","content":"Done."}]}`,
};

/** In Anthropic's API arguments are values. In the others they are a text, with twice the bytes at most. */
function inArguments(shape: Shape, call: Call): RequestCase {
  const isText = call.api !== 'messages';
  const name = `${shape} in arguments${call.isBeyond ? ', beyond the limit' : ''}`;
  return chatCase(name, call, (share) => {
    const size = sizeOf(
      isText ? share / 3 : share,
      isText || call.isBeyond ? Infinity : PARSED_VALUES_MAX,
    );
    return { messages: `${QUESTION},${STEPS[call.api](SHAPES[shape](size), 'call_1')}` };
  });
}

function inManyArguments(shape: Shape, call: Call): RequestCase {
  const count = 50;
  return chatCase(`${shape} in the arguments of ${count} calls`, call, (share) => {
    const json = SHAPES[shape](
      sizeOf(share / count / (call.api === 'messages' ? 1 : 2), LIST_VALUES_MAX - 30 * count),
    );
    const steps = Array.from({ length: count }, (_, i) => STEPS[call.api](json, `call_${i}`));
    return { messages: `${QUESTION},${steps}` };
  });
}

function manyMessages(call: Call): RequestCase {
  const message = (i: number) => `{"role":"${i % 2 ? 'user' : 'assistant'}","content":${key(i)}}`;
  return chatCase(`many messages${call.isBeyond ? ', beyond the limit' : ''}`, call, (share) => {
    const size = sizeOf(share, call.isBeyond ? Infinity : 5 * LIST_LENGTH_MAX);
    return {
      messages: `${QUESTION},${repeat(message, { bytes: 42, values: 5 }, size)},${QUESTION}`,
    };
  });
}

function restCase(title: string, path: string, body: (share: number) => string, isBeyond = false) {
  return { title, path, isBeyond, make: (share: number) => ({ turns: [body(share)] }) };
}

const APPEND = '/contexts/ID/messages';
const appendOf = (json: string) =>
  `{"create":true,"message":{"role":"user","parts":[{"type":"data","data":${json}}]}}`;

/** The measure for all others. */
export const PLAIN_APPEND: RequestCase = restCase('a plain append', APPEND, (share) => {
  const message = `{"role":"user","content":${text('Order a lamp. ', sizeOf(share / 1000 - 1e-6))}}`;
  return `{"create":true,"messages":[${Array.from({ length: 1000 }, () => message)}]}`;
});

export const REQUEST_CASES: readonly RequestCase[] = [
  inMember('tools', 'rows', { api: 'chat', base: 'app' }),
  inMember('tools', 'keys', { api: 'messages', base: 'context', isStreamed: true }),
  inMember('tools', 'objects', { api: 'responses', base: 'app' }),
  inMember('tools', 'deep', { api: 'responses', base: 'context', isStreamed: true }),
  inMember('tools', 'escapes', { api: 'chat', base: 'context' }),
  inMember('tools', 'keys', { api: 'responses', base: 'none' }),
  inMember('tools', 'rows', { api: 'responses', base: 'none', isStreamed: true }),
  inMember('response_format', 'deep', { api: 'chat', base: 'context', isStreamed: true }),
  inMember('text.format', 'keys', { api: 'responses', base: 'app', isStreamed: true }),
  inMember('metadata', 'rows', { api: 'chat', base: 'app' }),
  inMember('metadata', 'keys', { api: 'chat', base: 'app', isBeyond: true }),
  inMember('metadata', 'escapes', { api: 'responses', base: 'context' }),
  inMember('an unknown member', 'objects', { api: 'messages', base: 'app' }),
  chatCase(
    'many members, beyond the limit',
    { api: 'chat', base: 'app', isBeyond: true },
    (share) => ({
      members: `${SHAPES.keys(sizeOf(share)).slice(1, -1)},`,
    }),
  ),
  chatCase(
    'escapes in instructions',
    { api: 'responses', base: 'app', isStreamed: true },
    (share) => ({
      members: `"instructions":${escaped(sizeOf(share))},`,
    }),
  ),
  chatCase('escapes in system', { api: 'messages', base: 'app' }, (share) => ({
    members: `"system":${escaped(sizeOf(share))},`,
  })),
  chatCase('escapes in a question', { api: 'chat', base: 'context' }, (share) => ({
    messages: `{"role":"user","content":${escaped(sizeOf(share))}}`,
  })),
  inArguments('keys', { api: 'chat', base: 'app' }),
  inArguments('objects', { api: 'responses', base: 'context' }),
  inArguments('escapes', { api: 'messages', base: 'app' }),
  inArguments('keys', { api: 'messages', base: 'context' }),
  inArguments('deep', { api: 'messages', base: 'app', isStreamed: true }),
  inArguments('objects', { api: 'messages', base: 'app', isBeyond: true }),
  inManyArguments('keys', { api: 'messages', base: 'app' }),
  inManyArguments('rows', { api: 'messages', base: 'context' }),
  inManyArguments('escapes', { api: 'chat', base: 'app' }),
  manyMessages({ api: 'chat', base: 'app' }),
  manyMessages({ api: 'responses', base: 'context' }),
  manyMessages({ api: 'messages', base: 'app', isBeyond: true }),
  restCase('tokens for embeddings', '/apps/ID/embeddings', (share) => {
    const tokens = repeat(() => '[1,2]', { bytes: 6, values: 3 }, sizeOf(share));
    return `{"model":"text-embedding-3-small","input":[${tokens}]}`;
  }),
  restCase('objects in an append', APPEND, (share) =>
    appendOf(SHAPES.objects(sizeOf(share, BODY_VALUES_MAX))),
  ),
  restCase('keys in an append', APPEND, (share) =>
    appendOf(SHAPES.keys(sizeOf(share, BODY_VALUES_MAX))),
  ),
  restCase('escapes in an append', APPEND, (share) => appendOf(SHAPES.escapes(sizeOf(share)))),
  restCase(
    'deep in an append, beyond the limit',
    APPEND,
    (share) => appendOf(SHAPES.deep(sizeOf(share))),
    true,
  ),
  restCase(
    'keys in items, beyond the limit',
    '/conversations',
    (share) => `{"items":[{"type":"data","data":${SHAPES.keys(sizeOf(share))}}]}`,
    true,
  ),
  restCase(
    'keys in items',
    '/conversations',
    (share) =>
      `{"items":[{"type":"data","data":${SHAPES.keys(sizeOf(share, PARSED_VALUES_MAX))}}]}`,
  ),
];
