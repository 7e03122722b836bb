/** An answer on its way to the program, piece by piece, under a clock that the tests move. */
import assert from 'node:assert/strict';
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { PassThrough, Readable } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { setImmediate as settled } from 'node:timers/promises';
import { ApiError } from '../../../src/base/errors.ts';
import { Pacer } from '../../../src/gateway/pacer.ts';
import { withReaders } from '../../../src/models/answer-body.ts';
import type { CallMeter } from '../../../src/models/call-meter.ts';
import type { Call, Turn } from '../../../src/gateway/call.ts';
import type { GatewayParts } from '../../../src/gateway/parts.ts';
import { passOn } from '../../../src/gateway/pass-on.ts';
import { chatCompletions } from '../../../src/gateway/protocols/chat-completions.ts';
import type { Protocol } from '../../../src/gateway/protocols/protocol.ts';
import { responses } from '../../../src/gateway/protocols/responses.ts';
import { maskedAnswer } from '../../../src/gateway/relay/masked-answer.ts';
import { Reply } from '../../../src/gateway/relay/reply.ts';
import { UpstreamError, type UpstreamAnswer } from '../../../src/models/upstream.ts';
import { reportReader } from '../../../src/prices/index.ts';
import { madeRequest } from '../turns/made-request.ts';

const { signal } = new AbortController();
const [SSE, JSON_TYPE] = ['text/event-stream', 'application/json'];
const data = (value: object) => `data: ${JSON.stringify(value)}\n\n`;
const delta = (content: string, finish_reason: string | null = null) =>
  data({ choices: [{ delta: { content }, finish_reason }] });
const DONE = 'data: [DONE]\n\n';
const NOT_STORED = new ApiError('raft_unavailable', 'Not stored.');

function answerOf(type: string, body: Readable, more = {}): UpstreamAnswer {
  const headers = { 'content-type': type, 'x-request-id': 'r' };
  const withoutSecrets = (text: string) => text.replaceAll('SECRET', '***');
  return {
    status: 200,
    headers,
    body: withReaders(body),
    error: null,
    chargedUsd: null,
    names: {},
    withoutSecrets,
    ...more,
  } as unknown as UpstreamAnswer;
}

const whole = (type: string, ...pieces: string[]) =>
  answerOf(type, Readable.from(pieces.map((piece) => Buffer.from(piece))));

/** The program's side, and the body of an answer that the test writes. */
function startProgram(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  // A timer that is cleared after its test would remove one of the next test.
  t.after(() => settled());
  const got = { text: '', headers: null as OutgoingHttpHeaders | null, isFlushed: false };
  const out = Object.assign(new PassThrough(), { flushHeaders: () => (got.isFlushed = true) });
  out.on('data', (bytes) => (got.text += bytes));
  const respond = (_status: number, headers: OutgoingHttpHeaders) => {
    got.headers = headers;
    return out as unknown as ServerResponse;
  };
  const body = new PassThrough();
  /** Resolves to all that the program has got. */
  const pass = async (ms = 0) => {
    await settled();
    t.mock.timers.tick(ms);
    await settled();
    return got.text;
  };
  return { got, out, respond, body, pass };
}

/** After a second with so many writes, and milliseconds of work. */
function pacerAfter({ writes, active }: Record<'writes' | 'active', number>): Pacer {
  let times = { active: 0, idle: 0 };
  const pacer = new Pacer(() => times);
  for (let i = 0; i < writes; i++) pacer.pace(() => undefined);
  times = { active, idle: 1000 - active };
  return pacer;
}

function startTurn(t: TestContext, stream = true, pacer = pacerAfter({ writes: 0, active: 0 })) {
  const program = startProgram(t);
  const chunks: string[] = [];
  const meter = { noteOutput: t.mock.fn(), noteCharge() {} };
  const call = { protocol: chatCompletions, body: madeRequest({ stream }) } as unknown as Turn;
  const reply = new Reply(call, {
    respond: program.respond,
    signal,
    meter: meter as unknown as CallMeter,
    pacer,
    onChunk: (json) => chunks.push(json),
  });
  return {
    ...program,
    chunks,
    reply,
    outputs: () => meter.noteOutput.mock.callCount(),
    relay: (answer = answerOf(SSE, program.body)) => reply.relay(answer, {}),
  };
}

test('the end of a stream waits for the store, and followers get each chunk as one line', async (t) => {
  const { relay, pass, chunks, got, outputs } = startTurn(t);
  const first = delta('A').replace(':[', ':\ndata: [');
  const { finish } = await relay(whole(SSE, ': hi\n\n', first, delta('', 'stop'), DONE));
  assert.equal(await pass(), `: hi\n\n${first}`);
  assert.deepEqual(
    chunks.map((json) => json.includes('\n')),
    [false, false],
  );
  finish();
  assert.equal(await pass(), `: hi\n\n${first}${delta('', 'stop')}${DONE}`);
  assert.partialDeepStrictEqual(got.headers, { 'x-request-id': 'r', 'x-accel-buffering': 'no' });
  assert.ok(outputs() > 0);
});

test('a busy node sends the first output and the end at once, and the rest every 50 ms', async (t) => {
  const { relay, body, pass } = startTurn(t, true, pacerAfter({ writes: 2000, active: 900 }));
  const shown = (texts: string) => [...texts].map((text) => delta(text)).join('');
  const relayed = relay();
  for (const text of 'ABC') {
    body.write(delta(text));
    assert.equal(await pass(), shown('A'));
  }
  assert.deepEqual([await pass(49), await pass(1)], [shown('A'), shown('ABC')]);
  body.end(delta('D') + DONE);
  (await relayed).finish();
  assert.deepEqual([await pass(), await pass(50)], [shown('ABCD') + DONE, shown('ABCD') + DONE]);
});

const UNPACED = {
  'has few streams': { writes: 500, active: 900, text: 'A' },
  'has time to spare': { writes: 2000, active: 100, text: 'A' },
  'would keep too much': { writes: 2000, active: 900, text: 'A'.repeat(20_000) },
};
for (const [name, { text, ...load }] of Object.entries(UNPACED)) {
  test(`a node that ${name} delays no event`, async (t) => {
    const { relay, body, pass } = startTurn(t, true, pacerAfter(load));
    void relay();
    for (const count of [1, 2]) {
      body.write(delta(text));
      assert.equal(await pass(), delta(text).repeat(count));
    }
  });
}

test('a character may be split between two pieces', async (t) => {
  const bytes = Buffer.from(delta('é', 'stop'));
  const { outcome } = await startTurn(t).relay(
    answerOf(SSE, Readable.from([...bytes].map((byte) => Buffer.of(byte)))),
  );
  assert.match(JSON.stringify(outcome.response), /"é"/);
});

const ENDINGS: Record<string, [text: string, expected: object]> = {
  'words and [DONE] are an answer': [delta('A') + DONE, { status: 'completed' }],
  'an empty answer with a reason is one': [delta('', 'stop'), { status: 'completed' }],
  '[DONE] alone is no answer': [DONE, { status: 'failed', isRefused: false }],
  'the first error counts': [
    data({ error: { code: 'a' } }) + data({ error: { code: 'b' } }),
    { error: { code: 'a' }, isRefused: true, mayRetry: true },
  ],
  'an error stays one after a finish reason': [
    data({ error: { code: 'a' } }) + delta('', 'stop'),
    { status: 'failed' },
  ],
  'an error after words is no refusal': [
    delta('A') + data({ error: {} }),
    { isRefused: false, mayRetry: false },
  ],
  'an error with counted tokens is billed': [
    data({ error: {}, usage: { prompt_tokens: 1, completion_tokens: 0 } }),
    { isRefused: false, mayRetry: true },
  ],
  'an error with a usage of zero is not billed': [
    data({ error: {}, usage: { prompt_tokens: 0 } }),
    { isRefused: true },
  ],
  'an event named error needs no such member': [
    'event: error\ndata: {"code":"a"}\n\n',
    { error: { code: 'a' } },
  ],
  'a field named error may have JSON': ['error: {"code":"a"}\n\n', { error: { code: 'a' } }],
  'a field named error may have words': ['error: Oh no\n\n', { error: { status: 200 } }],
  'another unknown field is ignored': [
    `other: a\n\n${delta('A', 'stop')}`,
    { status: 'completed' },
  ],
  'events after [DONE] are not read': [
    delta('A') + DONE + data({ error: {} }),
    { status: 'completed' },
  ],
};
for (const [name, [text, expected]] of Object.entries(ENDINGS)) {
  test(`in a stream, ${name}`, async (t) => {
    const { outcome, refusal } = await startTurn(t).relay(whole(SSE, text));
    assert.partialDeepStrictEqual({ ...outcome, mayRetry: refusal !== undefined }, expected);
  });
}

test('a field named error may arrive in pieces', async (t) => {
  const pieces = [delta('A'), 'err', 'or: {"code"', ':"a"}', '\n\n', DONE];
  const { outcome } = await startTurn(t).relay(whole(SSE, ...pieces));
  assert.partialDeepStrictEqual(outcome, { error: { code: 'a' } });
});

test('an opening is shown after two seconds, and not again by the next attempt', async (t) => {
  const { relay, body, pass, reply, got } = startTurn(t);
  const relayed = relay();
  body.write(delta(''));
  assert.deepEqual([await pass(1999), await pass(1), reply.mayRepeat], ['', delta(''), true]);
  body.end(data({ error: {} }));
  await relayed;
  await relay(whole(SSE, delta(''), delta('A'), delta('')));
  await pass();
  assert.deepEqual([got.text, reply.mayRepeat], [delta('') + delta('A') + delta(''), false]);
});

test('a refused attempt shows nothing, and is ended if the upstream keeps it open', async (t) => {
  const { relay, body, pass, got, chunks } = startTurn(t);
  const relayed = relay();
  await pass(1500);
  body.write(delta('') + data({ error: {} }));
  await pass(1000);
  assert.deepEqual([body.destroyed, got.headers, chunks], [true, null, []]);
  assert.ok((await relayed).refusal);
});

test('the last event ends the wait, and the upstream has a second to end its response', async (t) => {
  const { relay, body, pass } = startTurn(t);
  body.write(delta('A') + DONE);
  await relay();
  await pass(999);
  assert.equal(body.destroyed, false);
  await pass(1);
  assert.equal(body.destroyed, true);
});

test('a program that is behind holds the upstream back until it reads again', async (t) => {
  const { relay, body, pass, out } = startTurn(t);
  void relay();
  out.pause();
  body.write(delta('a'.repeat(200_000)));
  await pass();
  assert.equal(body.isPaused(), true);
  out.resume();
  await pass();
  assert.equal(body.isPaused(), false);
});

test("a broken stream that cannot be stored ends with the store's error, after its opening", async (t) => {
  const { relay, pass } = startTurn(t);
  (await relay(whole(SSE, delta('')))).finish(NOT_STORED);
  assert.match(await pass(), /choices.*raft_unavailable/s);
});

test('a whole answer is masked only if it is an error, and is withheld if it is not stored', async (t) => {
  const { relay, outputs, pass, got } = startTurn(t, false);
  const failed = await relay(whole(JSON_TYPE, '{"error":"SECRET"}'));
  assert.deepEqual([failed.outcome.response, outputs()], [{ error: '***' }, 0]);
  assert.equal((await relay(whole(JSON_TYPE, '{"error":"No","output":["A"]}'))).refusal, undefined);
  assert.equal((await relay(whole(JSON_TYPE, '<html>'))).outcome.isRefused, false);
  const { finish } = await relay(whole('text/plain', '{ "a": "SECRET" }'));
  assert.throws(() => finish(NOT_STORED), NOT_STORED);
  finish();
  assert.deepEqual(
    [await pass(), outputs(), got.headers?.['content-length']],
    ['{ "a": "SECRET" }', 1, 17],
  );
});

const refusalOf = (text: string) => ({
  ...whole(JSON_TYPE),
  status: 500,
  text,
  error: new UpstreamError('', { status: 500, body: text }),
});
const LATE: Record<string, [UpstreamAnswer, RegExp, ApiError?]> = {
  'a refusal with a bare message': [
    refusalOf('{"message":"No"}'),
    /"upstream_failed","message":"No"/,
  ],
  'a refusal without JSON': [refusalOf('<html>'), /The upstream answered 500/],
  'an error with status 200': [
    whole(JSON_TYPE, '{"error":{"code":"a","message":"No"}}'),
    /"a","message":"No"/,
  ],
  'an answer that is not stored': [whole(JSON_TYPE, '{}'), /Not stored/, NOT_STORED],
};
for (const [name, [answer, expected, failure]] of Object.entries(LATE)) {
  test(`a stream that has begun ends with an event for ${name}`, async (t) => {
    const { relay, pass } = startTurn(t);
    await pass(15_000);
    (await relay(answer)).finish(failure);
    assert.match(await pass(), expected);
  });
}

test('a reply that is closed sends no comment', async (t) => {
  const { reply, pass } = startTurn(t);
  reply.close();
  assert.equal(await pass(15_000), '');
});

test('a body that is passed on is masked from its error on, however it is split', async () => {
  const text = '{"error":"SECRET"}\nSECRET\nSECRET';
  for (const pieces of [[...text], [text.slice(0, 22), text.slice(22)]])
    assert.equal(
      await maskedAnswer(whole(SSE, ...pieces)).body.text(),
      text.replaceAll('SECRET', '***'),
    );
  const sound = '{"error": null,"text":"SECRET"}';
  assert.equal(await maskedAnswer(whole(SSE, sound)).body.text(), sound);
});

/** A call without a conversation. Its record is written once `stored` resolves. */
async function startPassing(
  t: TestContext,
  type: string,
  protocol: Protocol | null,
  stored?: Promise<void>,
) {
  const reader = await reportReader('http://127.0.0.1/v1');
  const program = startProgram(t);
  const [ledger, counted, later]: [object[], object[], unknown[]] = [[], [], []];
  const write = async (report: object, { tenant }: { tenant: string }) => {
    await stored;
    ledger.push({ tenant, ...report });
  };
  const parts = {
    upstream: { reader },
    metrics: { modelCalled: (each: object) => counted.push(each) },
    unbilled: { write },
    later: (work: unknown) => later.push(work),
    logger: { warn() {} },
    sender: { send: async () => answerOf(type, program.body) },
  };
  const call = {
    tenant: 't',
    body: madeRequest({ model: 'asked' }),
    hasLeft: async () => false,
    respond: program.respond,
  };
  const done = passOn(parts as unknown as GatewayParts, call as unknown as Call, {
    path: '/x',
    protocol,
    changes: {},
    signal,
  });
  await program.pass();
  return { ...program, ledger, counted, later, done };
}

test('a stream that is passed on begins at once, and holds back only [DONE] for its record', async (t) => {
  const stored = Promise.withResolvers<void>();
  const { body, pass, got, ledger, later, done } = await startPassing(
    t,
    SSE,
    chatCompletions,
    stored.promise,
  );
  await pass(1);
  assert.equal(got.isFlushed, true);
  body.end(delta('A', 'stop') + DONE);
  assert.equal(await pass(), delta('A', 'stop'));
  await done;
  assert.equal(await pass(), delta('A', 'stop') + DONE);
  stored.resolve();
  await later[0];
  assert.deepEqual([later.length, ledger.length], [1, 1]);
});

test('a stream that is passed on keeps the bytes of its events, and counts without a usage', async (t) => {
  const { body, pass, done, ledger } = await startPassing(t, SSE, responses);
  const text = 'data: { "type": "response.completed", "response": {} }\n\n';
  body.end(text);
  await done;
  assert.deepEqual([await pass(), ledger.length], [text, 1]);
});

test('a body that breaks off breaks the connection of the program, and is billed', async (t) => {
  const { body, out, got, done, ledger } = await startPassing(t, JSON_TYPE, chatCompletions);
  body.destroy(new Error('broken'));
  await done;
  assert.deepEqual(
    [got.isFlushed, out.destroyed, out.writableEnded, ledger.length],
    [true, true, false, 1],
  );
});

const RECORDS: Record<string, [type: string, body: string, record: object, status: string]> = {
  'the model that answered': [
    JSON_TYPE,
    ' {"model":"real","service_tier":"flex","usage":{"total_tokens":3}}',
    { tenant: 't', details: { model: 'real', billing: { tier: 'flex' } }, inputTokens: 3 },
    'completed',
  ],
  'its input beside a total': [
    JSON_TYPE,
    '{"usage":{"prompt_tokens":1,"completion_tokens":2,"total_tokens":3}}',
    { inputTokens: 1 },
    'completed',
  ],
  'an error in its body': [
    JSON_TYPE,
    '{"error":{},"usage":{"prompt_tokens":1}}',
    { inputTokens: 1 },
    'failed',
  ],
  'a usage before an error in an unended event': [
    SSE,
    `${data({ usage: { prompt_tokens: 1 } })}${data({ usage: null })}data: {"error":{}}`,
    { inputTokens: 1 },
    'failed',
  ],
};
for (const [name, [type, text, record, status]] of Object.entries(RECORDS)) {
  test(`a call that is passed on is recorded with ${name}`, async (t) => {
    const { body, done, ledger, counted } = await startPassing(t, type, null);
    body.end(text);
    await done;
    assert.partialDeepStrictEqual([ledger, counted], [[record], [{ status }]]);
    assert.doesNotMatch(JSON.stringify(counted), /"firstTokenMs":null/);
  });
}
