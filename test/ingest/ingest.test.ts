import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import * as fc from 'fast-check';
import '../support/seed.ts';
import { COMMAND_FORMAT, decodeCommand, RoleKind, FILE_TOKENS } from '../../src/contexts/index.ts';
import { decoded } from '../../src/base/codec.ts';
import { ApiError } from '../../src/base/errors.ts';
import { estimate } from '../../src/ingest/tokenizer/estimate.ts';
import { assertNumbersSurvive } from '../../src/ingest/settings.ts';
import { parseAppend, parseCompact, parseEdit, parseRewind } from '../../src/ingest/messages.ts';
import { makeCommand } from '../../src/ingest/ingest.ts';
import type { MessageDraft, ParsedAppend } from '../../src/ingest/messages.ts';

const [MESSAGES_MAX, PARTS_MAX, CALLS_MAX, TOKEN_COUNT_MAX] = [1000, 10_000, 4096, 10_000_000];
const LIMITS = { messageBytesMax: 1 << 20, depthMax: 64 };
/** Counts characters: enough to see which text was counted. */
const LENGTHS = (text: string): number => text.length;

function append(text: string, limits = LIMITS): ParsedAppend {
  return parseAppend(Buffer.from(text), limits);
}

function only(parsed: ParsedAppend): MessageDraft {
  const [first] = parsed.messages;
  assert.ok(first !== undefined);
  return first;
}

function text(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('utf8');
}

function refusal(run: () => unknown): { code: string; path: unknown } {
  try {
    run();
  } catch (error) {
    assert.ok(error instanceof ApiError, `an ApiError, not ${String(error)}`);
    return { code: error.code, path: error.fields['path'] };
  }
  return assert.fail('was accepted');
}

function tokensOf(parts: string): number[] {
  const messages = estimate(append(`{"message":{"role":"user","parts":${parts}}}`).messages, LENGTHS);
  return messages.flatMap((message) => message.parts.map((part) => part.tokens));
}

test('a message keeps the very bytes of its role, id, parts and metadata', () => {
  const parts = '[ {"type" : "text", "n":123456789012345678901234567890, "text":"a\\u0000\\ud800 \\/ é"} ,\n{"type":"x"}]';
  const metadata = '{ "b":1.50,  "a":"\\"}" }';
  const message = only(append(` { "if_version" : 7, "message" : {"metadata":${metadata} ,"role":"us\\u0065r","id":"i\\n","parts":${parts},"seq":4,"version":9,"inserted_at":"x"} } `));
  assert.equal(text(message.partsText), parts);
  assert.equal(text(message.metadataText), metadata);
  assert.equal(text(message.roleText), '"us\\u0065r"');
  assert.equal(text(message.idText), '"i\\n"');
  assert.equal(message.roleKind, RoleKind.user);
  const [first, second] = message.parts;
  assert.ok(first !== undefined && second !== undefined);
  assert.equal(text(message.partsText.subarray(first.start, first.end)), '{"type" : "text", "n":123456789012345678901234567890, "text":"a\\u0000\\ud800 \\/ é"}');
  assert.equal(text(message.partsText.subarray(second.start, second.end)), '{"type":"x"}');
});

test('roles map to what windows care about', () => {
  const kinds = ['system', 'developer', 'user', 'assistant', 'tool', 'critic'].map((role) => only(append(`{"message":{"role":"${role}","parts":[]}}`)).roleKind);
  assert.deepEqual(kinds, [RoleKind.system, RoleKind.system, RoleKind.user, RoleKind.assistant, RoleKind.tool, RoleKind.other]);
});

test('bad bodies are refused with the code and the path of the field', () => {
  const ok = '"role":"user","parts":[]';
  const long = 'x'.repeat(300);
  const table: readonly (readonly [string, string, string | undefined])[] = [
    ['', 'invalid_json', undefined],
    ['{', 'invalid_json', undefined],
    ['{"message":{"role":"a","parts":[]}', 'invalid_json', undefined],
    ['{"message":{"role":"a","parts":[]}} x', 'invalid_json', undefined],
    ['{"message":{"role":"a","parts":[],}}', 'invalid_json', undefined],
    ['{"message":{"role":"a","parts":[1}]}', 'invalid_json', undefined],
    ['{"message":{"role":"a\nb","parts":[]}}', 'invalid_json', undefined],
    ['{"message":{"role":"a","parts":[],"metadata":{"n":01}}}', 'invalid_json', undefined],
    ['\ufeff{}', 'invalid_json', undefined],
    ['[]', 'invalid_request', undefined],
    ['"x"', 'invalid_request', undefined],
    ['{}', 'invalid_request', 'message'],
    ['{"if_version":1}', 'invalid_request', 'message'],
    [`{"message":{${ok}},"messages":[{${ok}}]}`, 'invalid_request', 'messages'],
    [`{"message":{${ok}},"messages":5}`, 'invalid_request', 'messages'],
    [`{"message":{${ok}},"extra":1}`, 'invalid_request', 'extra'],
    [`{"message":{${ok}},"\\u0065xtra":1}`, 'invalid_request', 'extra'],
    [`{"message":{${ok}},"__proto__":{}}`, 'invalid_request', '__proto__'],
    [`{"message":{${ok}},"message":{${ok}}}`, 'invalid_request', 'message'],
    [`{"message":{${ok},"role":"b"}}`, 'invalid_request', 'message.role'],
    [`{"message":{${ok},"r\\u006fle":"b"}}`, 'invalid_request', 'message.role'],
    ['{"message":{"role":"a","parts":[{"type":"t"}],"content":"b"}}', 'invalid_request', 'message.content'],
    ['{"message":null}', 'invalid_request', 'message'],
    ['{"message":[]}', 'invalid_request', 'message'],
    ['{"message":{"parts":[]}}', 'invalid_request', 'message.role'],
    ['{"message":{"role":"","parts":[]}}', 'invalid_request', 'message.role'],
    ['{"message":{"role":7,"parts":[]}}', 'invalid_request', 'message.role'],
    [`{"message":{"role":"${long}","parts":[]}}`, 'invalid_request', 'message.role'],
    ['{"message":{"role":"a"}}', 'invalid_request', 'message.parts'],
    ['{"message":{"role":"a","parts":{}}}', 'invalid_request', 'message.parts'],
    ['{"message":{"role":"a","parts":[{"type":"t"},"x"]}}', 'invalid_request', 'message.parts[1]'],
    ['{"message":{"role":"a","parts":[{"type":"t"},{"kind":"x"}]}}', 'invalid_request', 'message.parts[1].type'],
    ['{"message":{"role":"a","parts":[{"type":null}]}}', 'invalid_request', 'message.parts[0].type'],
    [`{"message":{${ok},"metadata":[1]}}`, 'invalid_request', 'message.metadata'],
    [`{"message":{${ok},"metadata":5}}`, 'invalid_request', 'message.metadata'],
    [`{"message":{${ok},"id":5}}`, 'invalid_request', 'message.id'],
    [`{"message":{${ok},"id":"${long}"}}`, 'invalid_request', 'message.id'],
    [`{"message":{${ok},"token_count":-1}}`, 'invalid_request', 'message.token_count'],
    [`{"message":{${ok},"token_count":1.5}}`, 'invalid_request', 'message.token_count'],
    [`{"message":{${ok},"token_count":"5"}}`, 'invalid_request', 'message.token_count'],
    [`{"message":{${ok},"token_count":${TOKEN_COUNT_MAX + 1}}}`, 'invalid_request', 'message.token_count'],
    [`{"message":{${ok}},"if_version":-1}`, 'invalid_request', 'if_version'],
    [`{"message":{${ok}},"if_version":null}`, 'invalid_request', 'if_version'],
    [`{"message":{${ok}},"if_version":9007199254740991}`, 'invalid_request', 'if_version'],
    [`{"message":{${ok}},"if_version":9007199254740993}`, 'invalid_request', 'if_version'],
    ['{"messages":[]}', 'invalid_request', 'messages'],
    ['{"messages":{}}', 'invalid_request', 'messages'],
    [`{"messages":[{${ok}},3]}`, 'invalid_request', 'messages[1]'],
    [`{"messages":[3,{${ok},"x":1}]}`, 'invalid_request', 'messages[1].x'],
    [`{"messages":[{${ok}},{"role":"a","parts":[{}]}]}`, 'invalid_request', 'messages[1].parts[0].type'],
  ];
  for (const [body, code, path] of table) assert.deepEqual(refusal(() => append(body)), { code, path }, body.slice(0, 120));
});

test('bytes that are not UTF-8 are refused as JSON', () => {
  const body = Buffer.concat([Buffer.from('{"message":{"role":"'), Buffer.from([0xff]), Buffer.from('","parts":[]}}')]);
  assert.equal(refusal(() => parseAppend(body, LIMITS)).code, 'invalid_json');
});

test('sizes are refused from one above the limit on', () => {
  const message = '{"role":"a","parts":[]}';
  const request = { kind: 'append', context: 'c', model: '', idempotencyKey: null, format: COMMAND_FORMAT } as const;
  const make = (text: string) => makeCommand(Buffer.from(`{"message":${text}}`), request, { ...LIMITS, messageBytesMax: message.length }, () => 1);
  make(message);
  assert.deepEqual(refusal(() => make(message.replace('a', 'ab'))), { code: 'payload_too_large', path: 'message' });
  assert.equal(append(`{"messages":[${Array(MESSAGES_MAX).fill(message).join()}]}`).messages.length, MESSAGES_MAX);
  assert.equal(refusal(() => append(`{"messages":[${Array(MESSAGES_MAX + 1).fill(message).join()}]}`)).path, 'messages');
  const parts = (count: number): string => `{"message":{"role":"a","parts":[${Array(count).fill('{"type":""}').join()}]}}`;
  assert.equal(only(append(parts(PARTS_MAX))).parts.length, PARTS_MAX);
  assert.equal(refusal(() => append(parts(PARTS_MAX + 1))).path, 'message.parts');
  const half = `{"role":"user","parts":[${Array(PARTS_MAX / 2).fill('{"type":"x"}').join()}]}`;
  assert.equal(append(`{"messages":[${half},${half}]}`).messages.length, 2);
  assert.deepEqual(refusal(() => append(`{"messages":[${half},${half},{"role":"user","parts":[{"type":"x"}]}]}`)), { code: 'payload_too_large', path: 'messages' });
  const calls = (count: number): string => `{"message":{"role":"user","parts":[${Array.from({ length: count }, (_, i) => `{"type":"tool-${i % 2 ? 'result' : 'call'}","toolCallId":"a"}`).join()}]}}`;
  assert.equal(only(append(calls(CALLS_MAX))).parts.length, CALLS_MAX);
  assert.deepEqual(refusal(() => append(calls(CALLS_MAX + 1))), { code: 'payload_too_large', path: 'message' });
});

test('depth is bounded before anything is parsed, however hostile', () => {
  const nested = (levels: number): string => `{"message":{"role":"a","parts":[],"metadata":{"x":${'['.repeat(levels)}${']'.repeat(levels)}}}}`;
  append(nested(61));
  assert.equal(refusal(() => append(nested(62))).code, 'payload_too_large');
  assert.equal(refusal(() => append('['.repeat(4_000_000))).code, 'payload_too_large');
  assert.equal(refusal(() => append('{"a":'.repeat(1_000_000))).code, 'payload_too_large');
});

test('bad bodies of a compact are refused with the path of the field', () => {
  assert.equal(refusal(() => parseCompact(Buffer.from('{}'), LIMITS)).path, 'replacement');
  assert.equal(refusal(() => parseCompact(Buffer.from('{"replacement":[],"keep_from_seq":0}'), LIMITS)).path, 'keep_from_seq');
  assert.equal(refusal(() => parseCompact(Buffer.from('{"replacement":[{"role":"a","parts":0}]}'), LIMITS)).path, 'replacement[0].parts');
});

test('a role has at most 64 bytes, an id 256 and a type 128, and a path can name every id', () => {
  const fields = (change: object) => JSON.stringify({ message: { role: 'a', parts: [], ...change } });
  const bounds = [
    ['message.role', 64, (role: string) => ({ role })],
    ['message.id', 256, (id: string) => ({ id })],
    ['message.parts[0].type', 128, (type: string) => ({ parts: [{ type }] })],
  ] as const;
  for (const [path, bytes, field] of bounds) {
    const longest = 'é'.repeat(bytes / 2);
    append(fields(field(longest)));
    assert.equal(refusal(() => append(fields(field(`${longest}x`)))).path, path);
  }
  for (const id of ['.', '..', '\ud800']) assert.equal(refusal(() => append(fields({ id }))).path, 'message.id');
  assert.equal(only(append(fields({ id: '' }))).idText.length, 0);
  for (const count of [0, TOKEN_COUNT_MAX]) assert.equal(only(append(fields({ token_count: count }))).tokenCount, count);
});

test('the options of a write arrive as they were sent, and absent ones ask for nothing', () => {
  const message = { role: 'user', content: 'a', id: 'm', inserted_at: '2026-01-05T00:00:00Z' };
  const body = (fields: object) => Buffer.from(JSON.stringify(fields));
  const options = ({ ifVersion, many, upsert, create, rewindTo, window }: ParsedAppend) => [ifVersion, many, upsert, create !== null, rewindTo, window];
  assert.deepEqual(options(parseAppend(body({ message, create: false }), LIMITS)), [-1, false, false, false, -1, undefined]);
  assert.deepEqual(options(parseAppend(body({ messages: [message], if_version: 0, upsert: true, create: true, window: true }), LIMITS)), [0, true, true, true, -1, true]);
  assert.deepEqual(options(parseRewind(body({ to_seq: 0, if_version: 3, window: true }), LIMITS)), [3, true, false, false, 0, true]);
  assert.equal(refusal(() => parseAppend(body({ message, create: 1 }), LIMITS)).path, 'create');
  const edited = parseEdit(body({ message, if_version: 3 }), LIMITS);
  assert.deepEqual([edited.ifVersion, edited.message.givenMs], [3, undefined]);
  assert.deepEqual(parseCompact(body({ replacement: [] }), LIMITS), { replacement: [], ifVersion: -1, keepFromSeq: 0, claim: null });
  const { replacement, ...rest } = parseCompact(body({ replacement: [message, message], if_version: 3, keep_from_seq: 1, claim: 'mine' }), LIMITS);
  assert.deepEqual([replacement.map(({ givenMs }) => givenMs), rest], [[undefined, undefined], { ifVersion: 3, keepFromSeq: 1, claim: 'mine' }]);
  assert.equal(refusal(() => parseCompact(body({ replacement: [], claim: 1 }), LIMITS)).path, 'claim');
});

test('a chat template shows neither the id of a call nor JSON around a plain result', () => {
  const parts = [{ type: 'tool_call', id: 'abcdef' }, { type: 'tool_result', id: 'abcdef', content: 'ok' }, { type: 'tool_result', id: 'abcdef', output: 'yes' }];
  const counts = (model: string) => estimate(append(JSON.stringify({ message: { role: 'assistant', parts } })).messages, LENGTHS, model)[0]?.parts.map(({ tokens }) => tokens);
  assert.deepEqual(counts('qwen3'), ['{"type":"tool_call","id"}'.length, 2, 3]);
  assert.deepEqual(counts('gpt-4o'), parts.map((part) => JSON.stringify(part).length));
});

test('encrypted content counts one token for 5 characters or fewer, in both spellings', () => {
  for (const [type, name] of [['compaction', 'encrypted_content'], ['reasoning', 'encryptedContent']]) {
    const part = (content: string): string => `{"type":"${type}","${name}":"${content}"}`;
    assert.deepEqual(tokensOf(`[${part('A'.repeat(11))}]`), [part('').length + 3]);
  }
});

test('a text part counts its text, media a figure, anything else its compact JSON', () => {
  assert.deepEqual(tokensOf('[{"type":"text","text":"abc","cache_control":{"type":"ephemeral"}}]'), [3]);
  assert.deepEqual(tokensOf('[{"type":"thinking","thinking":"abcd","signature":"xxxxxxxx"},{"type":"reasoning","text":"ab"}]'), [4, 2]);
  assert.deepEqual(tokensOf(`[{"type":"image","data":"${'A'.repeat(9000)}"},{"type":"input_file"}]`), [FILE_TOKENS, FILE_TOKENS]);
  assert.deepEqual(tokensOf('[{"type":"tool_call" ,  "input":{ "a" : [1, 2] }}]'), ['{"type":"tool_call","input":{"a":[1,2]}}'.length]);
  assert.deepEqual(tokensOf('[{"type":"text","text":5}]'), ['{"type":"text","text":5}'.length]);
  assert.deepEqual(tokensOf(`[{"type":"reasoning","encrypted_content":"${'A'.repeat(5000)}"}]`), ['{"type":"reasoning","encrypted_content":""}'.length + 1000]);
});

test('media inside a tool result count the figure, short file entries their JSON', () => {
  const shot = `{"type":"image","source":{"type":"base64","data":"${'A'.repeat(100_000)}"}}`;
  const [withShot] = tokensOf(`[{"type":"tool_result","tool_use_id":"x","content":[${shot},{"type":"text","text":"ok"}]}]`);
  assert.ok(withShot !== undefined && withShot > FILE_TOKENS && withShot < FILE_TOKENS + 200, String(withShot));
  const listing = `{"type":"tool_result","content":[${Array(500).fill('{"type":"file","name":"a"}').join()}]}`;
  assert.deepEqual(tokensOf(`[${listing}]`), [listing.length]);
});

test('nested media are measured once, however deep they are', (t) => {
  const nested = (depth: number, inner: string): string => `${'{"type":"file","content":'.repeat(depth)}${inner}${'}'.repeat(depth)}`;
  const parts = `[{"type":"x","all":[${Array(20).fill(nested(50, `"${'A'.repeat(2000)}"`)).join()}]}]`;
  const { stringify } = JSON;
  let written = 0;
  t.mock.method(JSON, 'stringify', (...given: Parameters<typeof stringify>) => {
    const text = stringify(...given);
    written += text.length;
    return text;
  });
  const [tokens] = tokensOf(parts);
  t.mock.restoreAll();
  assert.equal(tokens, parts.length - 2, 'each block is short by itself, so all of it is text');
  assert.ok(written <= 2 * parts.length, `${written} characters were written to measure ${parts.length}`);
});

test("a client's token_count stands, next to the parts' own estimates", () => {
  const [message] = estimate(append('{"message":{"role":"a","parts":[{"type":"text","text":"abc"}],"token_count":90}}').messages, LENGTHS);
  assert.ok(message !== undefined);
  assert.deepEqual([message.tokens, message.tokensGiven, message.parts[0]?.tokens], [90, true, 3]);
});

test('the token_count of a message that was read is not used, since its text may have changed', () => {
  const [message] = estimate(append('{"message":{"role":"a","parts":[{"type":"text","text":"abc"}],"token_count":90,"inserted_at":"2026-01-05T09:30:00.000Z"}}').messages, LENGTHS);
  assert.deepEqual([message?.tokens, message?.tokensGiven], [3, false]);
});

/** JSON text of a value with white space, key escapes and number spellings that JSON.stringify would not choose. */
function spelled(value: unknown, pick: () => number): string {
  const space = (): string => ['', '', ' ', '\n\t', '\r\n  '][pick() % 5] ?? '';
  const string = (raw: string): string =>
    pick() % 2 === 0 ? JSON.stringify(raw) : `"${[...Array(raw.length).keys()].map((i) => `\\u${raw.charCodeAt(i).toString(16).padStart(4, '0')}`).join('')}"`;
  if (Array.isArray(value)) return `[${space()}${value.map((item) => spelled(item, pick) + space()).join(`,${space()}`)}]`;
  if (typeof value === 'object' && value !== null) {
    return `{${space()}${Object.entries(value).map(([key, item]) => `${string(key)}${space()}:${space()}${spelled(item, pick)}${space()}`).join(`,${space()}`)}}`;
  }
  return typeof value === 'string' ? string(value) : JSON.stringify(value);
}

test('for any JSON, spans equal what JSON.parse sees, and the stored text is a slice of the body', async () => {
  const part = fc.dictionary(fc.string({ unit: 'binary' }), fc.jsonValue({ maxDepth: 4 }), { maxKeys: 3 }).map((rest) => ({ ...rest, type: 'x' }));
  const message = fc.record({ role: fc.constantFrom('user', 'é"\\'), parts: fc.array(part, { maxLength: 3 }), metadata: fc.dictionary(fc.string(), fc.jsonValue({ maxDepth: 3 }), { maxKeys: 3 }) });
  await fc.assert(
    fc.property(fc.array(message, { minLength: 1, maxLength: 4 }), fc.array(fc.nat(), { minLength: 50, maxLength: 50 }), (messages, picks) => {
      let next = 0;
      const pick = (): number => picks[next++ % picks.length] ?? 0;
      const body = spelled({ messages }, pick);
      const parsed = append(body);
      assert.equal(parsed.messages.length, messages.length);
      parsed.messages.forEach((draft, i) => {
        const wanted = messages[i];
        assert.ok(wanted !== undefined);
        const plain: unknown = JSON.parse(JSON.stringify(wanted));
        assert.deepEqual({ role: JSON.parse(text(draft.roleText)), parts: JSON.parse(text(draft.partsText)), metadata: JSON.parse(text(draft.metadataText)) }, plain);
        assert.ok(body.includes(text(draft.partsText)) && body.includes(text(draft.metadataText)));
        draft.parts.forEach((info) => {
          const slice = text(draft.partsText.subarray(info.start, info.end));
          assert.deepEqual(JSON.parse(slice), info.value);
          assert.equal(slice.trim(), slice);
        });
      });
    }),
    { numRuns: 100 },
  );
});

test('strings of every length and ending are followed exactly', () => {
  for (let length = 0; length < 80; length++) {
    for (const ending of ['', '\\\\', '\\"', '\\\\\\"', '\\\\\\\\', '{[', '\\"\\"\\\\']) {
      const literal = `"${'x'.repeat(length)}${ending}"`;
      const parts = `[{"type":"text","text":${literal}},{"type":"b"}]`;
      const message = only(append(`{"message":{"role":"a","parts":${parts},"metadata":{"k":${literal}}}}`));
      assert.equal(text(message.partsText), parts);
      assert.equal(message.parts.length, 2);
      assert.equal(text(message.metadataText), `{"k":${literal}}`);
    }
  }
});

test('garbage never brings anything but an ApiError', async () => {
  const valid = '{"messages":[{"role":"user","parts":[{"type":"text","text":"a\\"b"},{"type":"x","n":[1,{"y":null}]}],"metadata":{"k":"v"},"id":"1","token_count":3}],"if_version":2}';
  const attempt = (body: Buffer): void => {
    for (const parse of [parseAppend, parseCompact]) {
      try {
        parse(body, { messageBytesMax: 500, depthMax: 8 });
      } catch (error) {
        assert.ok(error instanceof ApiError, String(error));
        assert.notEqual(error.code, 'internal', body.toString());
      }
    }
  };
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => attempt(Buffer.from(bytes))), { numRuns: 800 });
  await fc.assert(fc.property(fc.string({ unit: fc.constantFrom(...'{}[]",:\\ \n"messagesrolepartstype1e-u'), maxLength: 60 }), (body) => attempt(Buffer.from(body))), { numRuns: 800 });
  // One edit away from valid is where a scanner goes wrong.
  const edits = [...'{}[]",:\\ 0', ''];
  for (let at = 0; at < valid.length; at++) {
    for (const edit of edits) {
      attempt(Buffer.from(valid.slice(0, at) + edit + valid.slice(at + 1)));
      attempt(Buffer.from(valid.slice(0, at) + edit + valid.slice(at)));
    }
    attempt(Buffer.from(valid.slice(0, at)));
  }
});

test('numbers a double would change are refused with their path, others pass', () => {
  assertNumbersSurvive('{"a":[0,-1,1.5e300,9007199254740992,0.1],"b":"9007199254740993","c":{"9007199254740993":1}}', 'metadata');
  assert.equal(refusal(() => assertNumbersSurvive('{"a":1,"b":{"x y":[1,[2],9007199254740993]}}', 'metadata')).path, 'metadata.b.x y[2]');
  assert.equal(refusal(() => assertNumbersSurvive('[[1,2],[{"a":1e400}]]', 'm')).path, 'm[1][0].a');
  assertNumbersSurvive('[-0,-9007199254740992,123456789012345680000]', 'm');
  // Exact as doubles, but printed with other digits after a merge patch.
  for (const literal of ['1152921504606846976', '-1152921504606846976', '1000000000000000000000', '9'.repeat(400)]) {
    assert.equal(refusal(() => assertNumbersSurvive(`[${literal}]`, 'm')).path, 'm[0]', literal);
  }
  assert.equal(refusal(() => assertNumbersSurvive(`{"n":-${'9'.repeat(400)}}`, 'm')).path, 'm.n');
});

test('the digest of a keyed append is the first half of the SHA-256 of its body', () => {
  const body = Buffer.from('{"message":{"role":"user","content":"Grüße"}}');
  const request = { kind: 'append', context: 'c', model: '', idempotencyKey: 'k', format: COMMAND_FORMAT } as const;
  const command = decoded(decodeCommand(makeCommand(body, request, LIMITS, LENGTHS).command), 'a command');
  assert.ok(command.type === 'append');
  assert.deepEqual(Buffer.from(command.idempotency?.digest ?? []), createHash('sha256').update(body).digest().subarray(0, 16));
});
