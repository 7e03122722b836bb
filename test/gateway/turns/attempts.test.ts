/** The messages of a turn's attempts, and what their ends teach. Each message has 100 tokens. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import { OmissionMemory } from '../../../src/gateway/omit/remembered-refusals.ts';
import { Attempts } from '../../../src/gateway/send/attempts.ts';
import { chatCompletions } from '../../../src/gateway/protocols/chat-completions.ts';
import { completed } from '../../../src/models/index.ts';
import { ModelSizes } from '../../../src/models/model-sizes.ts';
import { readRefusal } from '../../../src/models/refusal.ts';
import { SUMMARY_PREFIX } from '../../../src/reads/index.ts';
import { hmacsDuring } from '../../support/hmac-count.ts';
import { listOf, madeRequest, sentFields } from './made-request.ts';

const HISTORY = Array.from({ length: 41 }, (_, i) => ({
  role: i % 2 ? 'assistant' : 'user',
  content: `${i} ${'abc '.repeat(91)}`,
}));
const M = { tenant: '', model: 'm' };
const BYTES = JSON.stringify(HISTORY).length;
const TOO_LONG = 'The input exceeds the context window.';
const EDITS = { context_management: [{ type: 'compaction' }] };
/** A protocol whose thinking is bound. It notes how many answers keep theirs. */
const THINKING = {
  ...chatCompletions,
  withFreshThinking: (list: readonly object[], fresh: number) => [
    ...list,
    ...listOf([{ role: 'user', fresh }]),
  ],
};

interface Setup {
  readonly request?: object;
  readonly call?: object;
  readonly turn?: object;
  /** Absent: the store keeps the history. */
  readonly own?: { readonly isExact?: boolean; readonly tooLongAt?: number };
  /** Fields of each window. */
  readonly window?: object;
  /** The context's, which its windows fit unless a smaller one is asked for. */
  readonly budget?: number;
  readonly hasSummary?: boolean;
}

async function start({ budget = 5000, ...setup }: Setup = {}) {
  const body = madeRequest({ model: 'm', messages: HISTORY, ...setup.request });
  const conversation = {
    context: 'chat',
    info: async () => null,
    summaries: async () => ({}),
    async window(_format: string, smaller: number | null) {
      const shown = HISTORY.slice(-Math.max(1, Math.floor((smaller ?? budget) / 100)));
      const summary = setup.hasSummary ? [{ role: 'user', content: SUMMARY_PREFIX }] : [];
      const tokens = { used_tokens: 100 * shown.length, token_budget: smaller ?? budget };
      const messages = listOf([...summary, ...shown]);
      return { messages, fields: { version: 7, ...tokens, ...setup.window } };
    },
  };
  const isExact = setup.own?.isExact ?? true;
  const own = setup.own && { isExact, isLogged: isExact, count: 41, conversation, ...setup.own };
  const turn = {
    version: 7,
    budget,
    recording: { keys: [] },
    countedTokens: 4100,
    usedTokens: 4100,
    isWindowWhole: budget >= 4100,
    isRequestWhole: false,
    conversation,
    own,
    ...setup.turn,
  };
  const sizes = new ModelSizes({
    url: '',
    call: async () => ({ data: [{ id: 'm', n_ctx: 5000 }] }),
  });
  await sizes.of(M);
  const call = {
    tenant: '',
    destination: { kind: 'named' },
    headers: {},
    protocol: chatCompletions,
    body,
    cuts: 'aboveBudget',
    ...setup.call,
  };
  const attempts = new Attempts(
    { upstream: { sizes }, omissions: new OmissionMemory(), logger: { warn() {} } } as never,
    call as never,
    turn as never,
  );
  await attempts.prompt.prepare();
  const got = (): { content?: string; fresh?: number }[] =>
    sentFields(body.send({}).pieces).messages;
  const refuse = (words: string, status = 400, signal = new AbortController().signal) =>
    attempts.prepareNext(readRefusal(status, words), signal);
  return { attempts, prompt: attempts.prompt, body, conversation, sizes, got, refuse };
}

const IF_TOO_LONG = { cuts: 'ifTooLong' };

// prettier-ignore
const FIRST: [name: string, setup: Setup, count: number, version: number | null][] = [
  ['a window that others have appended to', { window: { version: 8 } }, 41, 8],
  ["a window above the call's budget", { turn: { budget: 1100 } }, 11, null],
  ["a larger context whose window fits the call's budget", { turn: { budget: 4100 } }, 41, 7],
  ['a window above its own budget', { window: { used_tokens: 6000 } }, 41, 7],
  ['a whole history that the window lacks one message of', { budget: 4000, turn: { isRequestWhole: true } }, 40, 7],
  ['an own history that fits', { own: {} }, 41, 7],
  ['an own history above the budget', { own: {}, budget: 1200 }, 12, 7],
  ['the same, if only a refusal cuts', { own: {}, budget: 1100, call: IF_TOO_LONG }, 41, null],
  ['the same, if the provider edits', { own: {}, budget: 1100, request: EDITS }, 41, null],
  ['a history as large as a refused one', { own: { tooLongAt: BYTES }, budget: 1200, call: IF_TOO_LONG }, 12, 7],
  ['the same, if nothing cuts', { own: { tooLongAt: BYTES }, budget: 1100, call: { cuts: 'never' } }, 41, null],
  ['the same, if it fits by now', { own: { tooLongAt: BYTES, isExact: false } }, 41, null],
  ['a history below a refused one', { own: { tooLongAt: BYTES + 1 }, budget: 1100, call: IF_TOO_LONG }, 41, null],
  ['a changed history above the budget', { own: { isExact: false }, budget: 1200, turn: { isWindowWhole: true } }, 11, null],
  ['a changed history that fits, of a log that does not', { own: { isExact: false }, budget: 1100, turn: { budget: 5000 } }, 41, null],
  ["an own history above the call's budget", { own: {}, budget: 2100, turn: { budget: 1100 } }, 11, null],
  ['a cut with a summary', { own: {}, budget: 1200, hasSummary: true }, 13, 7],
  ["a cut of a changed history, without the log's summary", { own: { isExact: false }, budget: 1200, turn: { budget: 2000 }, hasSummary: true }, 13, null],
];

for (const [name, setup, count, version] of FIRST) {
  test(`the first attempt for ${name}`, async () => {
    const { got, prompt } = await start(setup);
    assert.deepEqual([got().length, prompt.version], [count, version]);
    assert.equal('differs' in prompt.facts(), version === null);
  });
}

// prettier-ignore
const SHORTER: [name: string, words: string, request: object, count: number][] = [
  ['no size', TOO_LONG, {}, 24],
  ['a size', 'context length is 2400', {}, 19],
  ['a size and a count', 'context length is 2400, requested 8200', {}, 9],
  ['a size that the answer counts in', 'context length is 5000, requested 4100', { max_tokens: 4450 }, 5],
  ['a count below the size, without a length of the answer', 'context length is 4200, requested 4100', {}, 34],
  ['a count above the size, with a long answer', 'context length is 4000, requested 4100', { max_tokens: 3900 }, 10],
  ['a size that the messages seem to fit', 'context length is 9000', {}, 24],
  ["a size that the request's tools quote", 'context length is 2400', { tools: ['context length is 2400'] }, 24],
];

for (const [name, words, request, count] of SHORTER) {
  test(`the window after a refusal with ${name}`, async () => {
    const { got, refuse, prompt } = await start({ request });
    assert.equal(await refuse(words), true);
    assert.deepEqual([got().length, prompt.version], [count, null]);
  });
}

test('the receipt counts the messages of the first attempt and of the last', async () => {
  for (const setup of [{}, { own: {} }]) {
    const { got, refuse, prompt } = await start(setup);
    await refuse(TOO_LONG);
    await refuse(TOO_LONG);
    assert.ok(got().length <= 15);
    assert.partialDeepStrictEqual(prompt.facts(), { differs: { sent: 41, kept: got().length } });
  }
});

test('attempts end with the smallest window, whatever the server counts', async () => {
  for (const [setup, words, expected] of [
    [{}, TOO_LONG, 6],
    [{ own: {} }, 'context length is 256, requested 90000', 1],
    [{ request: { max_tokens: 100 } }, 'context length is 4100, requested 4099', 8],
  ] as const) {
    const { refuse } = await start(setup);
    let count = 0;
    while (count < 20 && (await refuse(words))) count++;
    assert.equal(count, expected, words);
  }
});

test('a history that can always be shorter gets twelve shorter attempts', async (t) => {
  const { refuse, prompt } = await start();
  t.mock.method(prompt, 'shorten', async () => true);
  for (let count = 1; count <= 13; count++) assert.equal(await refuse(TOO_LONG), count <= 12);
});

test("a key's rate shortens the call, and is not noted as the model's size", async () => {
  const { refuse, sizes, prompt, attempts } = await start({ own: {} });
  assert.equal(await refuse('Request too large for m: Limit 3000, Requested 4100', 429), true);
  attempts.learn(0);
  assert.deepEqual([(await sizes.of(M)).source, prompt.facts().tooLongAt], ['listed', undefined]);
});

test('a refusal without a size teaches the tokens that were then taken, with the space for the answer', async () => {
  for (const [read, size] of [
    [3000, 3500],
    [0, 2900],
  ] as const) {
    const { refuse, sizes, attempts } = await start({ request: { max_tokens: 500 } });
    await refuse(TOO_LONG);
    attempts.learn(read);
    assert.equal((await sizes.of(M)).tokens, size);
  }
});

test('a refusal teaches no size if a file of unknown size was sent', async () => {
  for (const [block, size] of [
    [{ type: 'text', text: 'A' }, 3000],
    [{ type: 'file', file: { file_id: 'f' } }, 5000],
  ] as const) {
    const messages = [{ role: 'user', content: [block] }, ...HISTORY.slice(1)];
    const { refuse, sizes, attempts } = await start({ own: {}, request: { messages } });
    assert.equal(await refuse(TOO_LONG), true);
    attempts.learn(3000);
    assert.equal((await sizes.of(M)).tokens, size);
  }
});

test('a receipt keeps the refused size only while that cuts its requests', async () => {
  for (const [budget, before, after] of [
    [1100, 900, 900],
    [5000, 900, undefined],
    [1100, BYTES + 1, undefined],
  ] as const) {
    const { prompt } = await start({ own: { tooLongAt: before }, budget });
    assert.equal(prompt.facts().tooLongAt, after);
  }
});

// prettier-ignore
const TRUNCATIONS: [name: string, setup: Setup, read: number, wasTruncated: boolean][] = [
  ['far fewer tokens than it got', {}, 1024, true],
  ['so few that a cache may have the rest', {}, 1023, false],
  ['nearly all words, by another tokenizer', {}, 3600, false],
  ['a history that its provider edits', { request: EDITS }, 2000, false],
  ['a cut whole', { own: {}, budget: 2100 }, 2100, false],
];

for (const [name, setup, read, wasTruncated] of TRUNCATIONS) {
  test(`a model that reads ${name} has ${wasTruncated ? '' : 'not '}truncated`, async () => {
    assert.deepEqual((await start(setup)).attempts.learn(read), { wasTruncated });
  });
}

test('a store that fails leaves the program its refusal or its answer', async () => {
  const { conversation, refuse, attempts } = await start();
  conversation.window = () => Promise.reject(new ApiError('raft_unavailable', 'No quorum.'));
  assert.equal(await refuse(TOO_LONG), false);
  assert.deepEqual(attempts.learn(4100), { wasTruncated: false });
  conversation.info = () => Promise.reject(new TypeError('a fault'));
  await attempts.refit(completed({}));
});

test('a dropped request is not cut, and still shows a truncation', async () => {
  for (const setup of [{}, { own: {} }]) {
    const { body, refuse, attempts } = await start(setup);
    body.drop();
    assert.equal(await refuse(TOO_LONG), false);
    assert.deepEqual(attempts.learn(2000), { wasTruncated: true });
  }
});

test('a crowded server is not asked again for a program that has left', async () => {
  assert.equal(
    await (await start()).refuse('Context size has been exceeded.', 500, AbortSignal.abort()),
    false,
  );
});

test('refused thinking is dropped once, if the gateway may have outdated it', async () => {
  const call = { protocol: THINKING };
  for (const [setup, isDropped] of [
    [{ call }, true],
    [{ call, own: {}, budget: 1100 }, true],
    [{ call, own: {}, turn: { previous: { freshCount: 3 } } }, true],
    [{ call, own: {} }, false],
    [{}, false],
    [{ own: {}, budget: 1100 }, false],
  ] as const) {
    const { refuse, got, prompt } = await start(setup);
    const stale = 'thinking.signature: Field required';
    assert.deepEqual([await refuse(stale), await refuse(stale)], [isDropped, false]);
    assert.deepEqual(
      [got().at(-1)?.fresh, prompt.facts().freshCount],
      isDropped ? [0, 1] : [undefined, undefined],
    );
  }
});

test('thinking that was dropped stays out of a later whole history', async () => {
  const { got, prompt } = await start({
    call: { protocol: THINKING },
    turn: { previous: { freshCount: 3 }, isRequestWhole: true },
  });
  assert.deepEqual([got().at(-1)?.fresh, prompt.facts().freshCount], [3, 4]);
});

test('a content that a receipt names by an XTEA checksum is still left out', async () => {
  const omitted = { model: 'm', refused: [2521686820], groups: [], declined: 0 };
  const recording = { keys: ['0123456789abcdef0123456789abcdef'] };
  const { attempts, got } = await start({ own: {}, turn: { recording, previous: { omitted } } });
  assert.equal(attempts.version, 7);
  attempts.omissions.apply();
  assert.match(got()[2]?.content ?? '', /^\[Left out/);
  assert.equal(attempts.version, null);
  const facts = attempts.finish({ choices: [{ message: { content: 'Yes' } }] });
  assert.partialDeepStrictEqual(facts, { omitted, leftOut: { texts: 1, files: 0 } });
});

test('further attempts of a turn compute no HMAC of its contents again', async () => {
  const { refuse } = await start({ own: {} });
  const filter = async () => assert.ok(await refuse('Your input was flagged.'));
  assert.ok((await hmacsDuring(filter)) >= HISTORY.length);
  // The key and the digest of the attempt's record.
  assert.equal(await hmacsDuring(filter), 2);
});

test('a write that is repeated computes no HMAC of its record again', async () => {
  const { prompt } = await start({ own: {} });
  const record = prompt.checksumsOf(listOf(HISTORY));
  const write = () => JSON.stringify(record);
  assert.equal(await hmacsDuring(write), HISTORY.length);
  assert.equal(await hmacsDuring(write), 0);
});
