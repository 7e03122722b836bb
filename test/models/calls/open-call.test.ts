/** The record and the last write of a call, whichever way it ends. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import { resultOf } from '../../../src/contexts/index.ts';
import { brokenOff, completed, type CallOutcome } from '../../../src/models/call-meter.ts';
import { chatCompletions } from '../../../src/gateway/protocols/chat-completions.ts';
import type { Protocol } from '../../../src/gateway/protocols/protocol.ts';
import { receiptOf } from '../../../src/gateway/end/receipt.ts';
import { storeEnd } from '../../../src/gateway/end/turn-end.ts';
import type { OpenTurn } from '../../../src/gateway/begin/turn.ts';
import type { Ending } from '../../../src/service/index.ts';
import { PLAN, prepareCall } from './setup.ts';

const KEY = { key: 'k', digest: Uint8Array.of(1) };
const QUESTION = { fromSeq: 1, toSeq: 1 };
const PARTS = [
  { type: 'reasoning', text: 'Hm' },
  { type: 'text', text: 'A' },
  { type: 'output_text', text: 'B' },
];
const statusOf = (ending?: Ending) => ending?.report && resultOf(ending.report)?.status;

interface Given {
  readonly status?: CallOutcome['status'];
  readonly parts?: typeof PARTS;
  readonly refusals?: readonly ApiError['code'][];
}

/** Ends a turn that has a reader. */
async function endTurn(
  t: TestContext,
  { status = 'completed', parts = PARTS, refusals = [] }: Given,
) {
  const call = await prepareCall(t);
  const { open, meter } = call;
  await open.begin(PLAN);
  call.attend();
  open.show('1');
  call.refusals.push(...refusals.map((code) => new ApiError(code, '')));
  const answerOf = () => ({ messages: [{ role: 'assistant', parts }], head: { id: 'a', big: 1 } });
  const fingerprintsOf = () => ({ marks: ['mark'], chain: 'chain' });
  const turn = { open, key: KEY, question: QUESTION, receipt: { request: 'r' }, fingerprintsOf };
  const outcome = { ...completed({}), status };
  const end = { outcome, report: await meter.report(outcome, 1), facts: { tooLongAt: 9 } };
  const protocol: Protocol = { ...chatCompletions, answerOf };
  const error = await storeEnd(protocol, turn as unknown as OpenTurn, end);
  return { ...call, error, last: call.ends.at(-1) ?? assert.fail() };
}

test('a whole answer is stored with its key, marks, chunks and receipt', async (t) => {
  const { last, listeners } = await endTurn(t, {});
  assert.partialDeepStrictEqual(last, {
    key: KEY,
    marks: ['mark'],
    takeBack: null,
    model: 'of-context',
    chunks: [{ offset: 0 }],
  });
  assert.partialDeepStrictEqual(receiptOf(last.messages[0]), {
    request: 'r',
    chain: 'chain',
    tooLongAt: 9,
    isComplete: true,
  });
  assert.equal(listeners.size, 0);
});

for (const status of ['failed', 'lost', 'stopped'] as const) {
  test(`half an answer of a ${status} call keeps its question, and does not answer its key`, async (t) => {
    const { last } = await endTurn(t, { status });
    assert.deepEqual(
      [last.key, last.takeBack, receiptOf(last.messages[0])?.isComplete],
      [null, null, false],
    );
  });

  test(`a ${status} call without a word keeps its question only if it was stopped`, async (t) => {
    const { last } = await endTurn(t, { status, parts: [] });
    assert.deepEqual(last.takeBack, status === 'stopped' ? null : QUESTION);
  });
}

for (const code of ['invalid_request', 'invalid_json', 'payload_too_large'] as const) {
  test(`after ${code}, the text of an answer is stored, and is not replayed`, async (t) => {
    const { last, error, warnings } = await endTurn(t, { refusals: [code] });
    assert.deepEqual([error, last.key, warnings], [undefined, null, ['answer_stored_as_text']]);
    assert.deepEqual(last.messages[0]?.parts, [{ type: 'text', text: 'AB' }]);
    const { isComplete, head, chain } = receiptOf(last.messages[0]) ?? assert.fail();
    assert.deepEqual([isComplete, head, chain], [false, { id: 'a' }, undefined]);
  });
}

test('an answer that the store refuses leaves a failed record without text or key', async (t) => {
  const { last, error, counted } = await endTurn(t, { refusals: ['context_tombstoned'] });
  assert.deepEqual([last.messages, last.chunks, last.key], [[], [], null]);
  assert.deepEqual(
    [error?.code, statusOf(last), counted.map(({ status }) => status)],
    ['context_tombstoned', 'failed', ['failed']],
  );
  const stopped = await endTurn(t, { status: 'stopped', refusals: ['context_tombstoned'] });
  assert.equal(statusOf(stopped.last), 'stopped');
});

test('a question that cannot be taken back costs neither the record nor an error', async (t) => {
  const { last, error } = await endTurn(t, {
    status: 'failed',
    parts: [],
    refusals: ['invalid_request'],
  });
  assert.deepEqual([error, last.takeBack, statusOf(last)], [undefined, null, 'failed']);
});

test('a record that cannot be stored is logged and left to expire, unless a purge has it', async (t) => {
  const lost = await endTurn(t, { refusals: ['conflict', 'conflict'] });
  assert.deepEqual([lost.warnings, lost.counted[0]?.status], [['call_not_billed'], null]);
  const purged = await endTurn(t, { refusals: ['context_purged', 'context_purged'] });
  assert.deepEqual([purged.warnings, purged.counted[0]?.status], [[], 'failed']);
});

test('a call aside stays completed if its first end is refused', async (t) => {
  const { open, refusals, ends } = await prepareCall(t, { isAside: true });
  await open.begin(PLAN);
  refusals.push(new ApiError('conflict', ''));
  await open.end(completed({}));
  assert.deepEqual(ends.map(statusOf), ['completed', 'completed']);
  assert.partialDeepStrictEqual(ends[1], {
    report: { details: { billing: { isAside: true } } },
  });
});

test('a call_begin with an unknown outcome is ended without a record, and a refused one is not', async (t) => {
  const { open, refusals, ends } = await prepareCall(t);
  refusals.push(new ApiError('timeout', ''), new ApiError('timeout', '', { outcome: 'unknown' }));
  await assert.rejects(open.begin(PLAN));
  assert.equal(ends.length, 0);
  await assert.rejects(open.begin(PLAN));
  assert.deepEqual(
    ends.map(({ report }) => report),
    [null],
  );
});

test('a cancelled call takes its question back and stops listening, also after two beginnings', async (t) => {
  const { open, ends, listeners, counted } = await prepareCall(t);
  await open.begin(PLAN);
  await open.begin(PLAN);
  await open.cancel(QUESTION);
  assert.partialDeepStrictEqual(ends, [{ report: null, takeBack: QUESTION }]);
  assert.deepEqual([listeners.size, counted], [0, []]);
});

test('a call that has expired may be retried, and one that was ended may not', async (t) => {
  const endedBy = async (refusal: ApiError) => {
    const { open, refusals, attend, abort } = await prepareCall(t);
    await open.begin(PLAN);
    refusals.push(refusal);
    attend();
    await once(abort.signal, 'abort', { signal: AbortSignal.timeout(5000) });
    return [abort.signal.reason.code, abort.signal.reason.fields.reason];
  };
  const ended = (reason: 'expired' | 'deleted') => new ApiError('draft_ended', '', { reason });
  assert.deepEqual(await endedBy(ended('expired')), ['raft_unavailable', undefined]);
  assert.deepEqual(await endedBy(ended('deleted')), ['draft_ended', 'deleted']);
  assert.deepEqual(await endedBy(new ApiError('draft_not_found', '')), ['draft_ended', 'erased']);
});

test('a call that broke off is free only if the model cannot have worked', () => {
  const outcome = (code: ApiError['code'], response: {} | null, fields = {}) => {
    const { status, isRefused } = brokenOff(new ApiError(code, '', fields), response);
    return `${status}${isRefused ? ', free' : ''}`;
  };
  assert.deepEqual(
    [
      outcome('upstream_failed', null),
      outcome('upstream_failed', {}),
      outcome('upstream_failed', null, { outcome: 'unknown' }),
      outcome('upstream_timeout', null),
      outcome('raft_unavailable', null),
      outcome('draft_ended', null),
    ],
    ['failed, free', 'failed', 'failed', 'lost', 'lost', 'stopped'],
  );
  assert.deepEqual(brokenOff(new ApiError('draft_ended', ''), { usage: 1 }).response, { usage: 1 });
});

test("a record has the answer's model and tier, and the metrics have the requested model", async (t) => {
  const { meter, counted } = await prepareCall(t);
  const usage = {
    prompt_tokens: 20,
    completion_tokens: 5,
    prompt_tokens_details: { cached_tokens: 8 },
  };
  const report = await meter.report(completed({ model: 'dated', service_tier: 'flex', usage }), 7);
  assert.partialDeepStrictEqual(report, {
    version: 7,
    details: { model: 'dated', billing: { tier: 'flex' } },
  });
  meter.count(report);
  const tokens = { inputTokens: 20, cachedTokens: 8, outputTokens: 5 };
  assert.deepEqual(counted, [
    { model: 'asked', status: 'completed', ...tokens, firstTokenMs: null },
  ]);
  const odd = await meter.report(completed({ model: '', usage: { prompt_tokens: 'many' } }), 7);
  assert.deepEqual(
    [odd.details?.model, odd.inputTokens, resultOf(odd)?.status],
    ['asked', 0, 'completed'],
  );
});

test('a call that may be recorded as lost has the time of its beginning', async (t) => {
  const { meter } = await prepareCall(t);
  const before = Date.now();
  assert.ok(((await meter.unmeasured()).details?.atMs ?? 0) >= before);
});

test('times count from the start of the request, and to its first output', async (t) => {
  const { meter } = await prepareCall(t);
  let now = 1000;
  const clock = t.mock.method(performance, 'now', () => now);
  meter.start();
  for (now of [1010, 1030]) meter.noteOutput();
  const report = meter.report(completed({}), null);
  clock.mock.restore();
  assert.partialDeepStrictEqual(resultOf(await report), { firstTokenMs: 10, durationMs: 30 });
});
