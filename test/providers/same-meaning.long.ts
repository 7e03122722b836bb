/** A message means the same however its JSON is spelt, and to every reader. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import '../support/seed.ts';
import { FORMATS } from '../../cli/src/export-formats.ts';
import { Transcript } from '../../cli/src/transcript.ts';
import { blocksOf, partsOfRequest } from '../../console/conversations/message-parts.ts';
import type { Message } from '../../sdk/src/index.ts';
import { isObject } from '../../src/base/json.ts';
import { COMMAND_FORMAT, rowLinks } from '../../src/contexts/index.ts';
import { parseAppend } from '../../src/ingest/messages.ts';
import { estimate } from '../../src/ingest/tokenizer/estimate.ts';
import { PROVIDERS } from '../../src/providers/index.ts';
import { append, put } from '../support/contexts-fixture.ts';
import { CURIOSITIES, LAYOUTS, pairOf } from './histories.ts';
import { RULES } from './rules/index.ts';
import { Store } from './simulation/store.ts';

const LIMITS = { messageBytesMax: 1 << 20, depthMax: 64 };
const PNG = 'iVBORw0KGgoAAAANSUhEUg//';

/** Appends each message by itself, as the API does. */
function storeOf(
  messages: readonly object[],
  { spell = (value: unknown) => JSON.stringify(value), format = COMMAND_FORMAT } = {},
): Store {
  const store = new Store();
  store.rows.format = format;
  store.run(put({ tokenBudget: 1_000_000 }));
  for (const message of messages) {
    const drafts = parseAppend(Buffer.from(spell({ message })), LIMITS).messages;
    store.run(append(estimate(drafts, (text) => text.length >> 2)));
  }
  return store;
}

const logOf = (store: Store): Message[] => store.log() as unknown as Message[];

describe('spelling', () => {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  const SPELLINGS: readonly ((value: unknown) => string)[] = [
    (value) => JSON.stringify(value, null, 2),
    (value) => JSON.stringify(value, null, '\t').replaceAll('\n', '\r\n'),
    // As Python and PHP write by default.
    (value) =>
      JSON.stringify(value, null, 1)
        .replace(/\n */g, ' ')
        .replace(/[^ -~]/g, escape),
    (value) => JSON.stringify(value).replaceAll('/', '\\/'),
    (value) => JSON.stringify(value).replace(/[<>&]/g, escape),
  ];
  const inlineData = { mimeType: 'image/png', data: PNG };
  const gemini = (result: object): object[] => [
    { role: 'model', parts: [{ functionCall: { name: 'chart', args: {} } }] },
    { role: 'user', parts: [result] },
  ];
  const response = { name: 'chart', response: { output: 'See <é>.' } };
  const WITH_FILE = gemini({ functionResponse: { ...response, parts: [{ inlineData }] } });
  const image = { image: { format: 'png', source: { bytes: PNG } } };
  const STEPS: readonly (readonly object[])[] = [
    WITH_FILE,
    [
      { role: 'assistant', content: [{ toolUse: { toolUseId: 'b', name: 'chart', input: {} } }] },
      {
        role: 'user',
        content: [{ toolResult: { toolUseId: 'b', content: [image, { json: {} }] } }],
      },
    ],
    ...LAYOUTS.map((layout) => {
      const { call, result } = pairOf(layout, 'c1', 'é/ü', { list: [1, {}, []], text: 'a/é' });
      return [
        { role: 'assistant', parts: [call] },
        { role: 'tool', parts: [result] },
      ];
    }),
    ...CURIOSITIES.flatMap((part) =>
      ['user', 'assistant'].map((role) => [{ role, parts: [part] }]),
    ),
  ];

  /** JSON that a model gets as text keeps its escapes. */
  const unescaped = (request: object): string =>
    JSON.stringify(request)
      .replaceAll('\\\\/', '/')
      .replace(/\\\\u(00[^0].)/g, (_, hex: string) =>
        String.fromCharCode(Number.parseInt(hex, 16)),
      );

  function assertSame(one: Store, other: Store): void {
    for (const provider of PROVIDERS)
      assert.equal(unescaped(one.request(provider)), unescaped(other.request(provider)), provider);
  }

  it('white space and escapes change no window or export', async () => {
    const check = (messages: readonly object[], spell: (value: unknown) => string): void => {
      const [plain, spelt] = [storeOf(messages), storeOf(messages, { spell })];
      assertSame(spelt, plain);
      for (const exported of Object.values(FORMATS))
        assert.deepEqual(exported(logOf(spelt)), exported(logOf(plain)));
    };
    for (const spell of SPELLINGS) check(STEPS.flat(), spell);
    const steps = fc.array(fc.constantFrom(...STEPS), { minLength: 1, maxLength: 5 });
    await fc.assert(
      fc.property(steps, fc.constantFrom(...SPELLINGS), (some, spell) => check(some.flat(), spell)),
      { numRuns: 40 },
    );
  });

  it('Gemini may write each field in snake_case', () => {
    const snake = { inline_data: { mime_type: 'image/png', data: PNG } };
    for (const name of ['functionResponse', 'function_response'])
      for (const file of [snake, { inlineData: snake.inline_data }, { inlineData }])
        assertSame(storeOf(gemini({ [name]: { ...response, parts: [file] } })), storeOf(WITH_FILE));
    assert.match(JSON.stringify(storeOf(WITH_FILE).request('gemini')), /iVBORw0KGgo/);
  });
});

describe('parallel calls', () => {
  const step = fc.record({
    layout: fc.constantFrom(...LAYOUTS.filter((one) => one !== 'ui'), 'message' as const),
    ids: fc.constantFrom('distinct', 'equal', 'empty', 'missing'),
    count: fc.integer({ min: 1, max: 4 }),
    areCallsApart: fc.boolean(),
    areResultsApart: fc.boolean(),
    /** An earlier call of the same id was never answered. */
    hasLostCall: fc.boolean(),
  });
  type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

  /** The call with the mark `qN` is answered by `aN`. */
  function messagesOf(given: Step, first: number): object[] {
    const { layout, ids, count, areCallsApart, areResultsApart, hasLostCall } = given;
    const pair = (n: number): { call: object; result: object } => {
      const id = { distinct: `id${n}`, equal: 'id', empty: '', missing: '' }[ids];
      if (layout !== 'message') return pairOf(layout, id, `q${n}`, `a${n}`);
      const { call } = pairOf('chat', id, `q${n}`, '');
      const texts = [`a${n}`, 'more'].map((text) => ({ type: 'text', text }));
      const content = n % 2 === 0 ? texts : `a${n}`;
      const named = ids === 'missing' ? undefined : id;
      return { call: { ...call, id: named }, result: { content, tool_call_id: named } };
    };
    const pairs = Array.from({ length: count }, (_, i) => pair(first + i));
    const grouped = (parts: object[], areApart: boolean): object[][] =>
      areApart ? parts.map((part) => [part]) : [parts];
    const calling = (parts: object[]): object =>
      layout === 'message' ? { role: 'assistant', tool_calls: parts } : { role: 'model', parts };
    const [calls, results] = [pairs.map(({ call }) => call), pairs.map(({ result }) => result)];
    const answering =
      layout === 'message'
        ? results.map((fields) => ({ role: 'tool', ...fields }))
        : grouped(results, areResultsApart || layout === 'chat').map((parts) => ({
            role: 'tool',
            parts,
          }));
    return [
      ...(hasLostCall ? [calling([pair(0).call])] : []),
      { role: 'user', content: 'Go on.' },
      ...grouped(calls, areCallsApart).map(calling),
      ...answering,
    ];
  }

  const conversation = fc.array(step, { minLength: 1, maxLength: 3 }).map((steps) => ({
    messages: steps.flatMap((one, i) => messagesOf(one, 10 * (i + 1))),
    count: steps.reduce((sum, one) => sum + one.count, 0),
  }));

  /** Checks the calls of a request or export that have a result, and returns their number. */
  function countPairs(messages: readonly unknown[], what: string): number {
    const blocks = messages.filter(isObject).flatMap((one) => blocksOf(partsOfRequest(one)));
    const open = blocks.filter((block) => block.type === 'call');
    let count = 0;
    for (const block of blocks) {
      const result = block.type === 'call' ? block.output : block;
      if (result?.type !== 'result') continue;
      // Only Gemini repeats an id, and it pairs in order.
      const [call] = open.splice(
        open.findIndex(({ id }) => id === result.id),
        1,
      );
      const asked = /q(\d+)/.exec(JSON.stringify(call?.input))?.[1];
      const answered = /\ba(\d+)/.exec(JSON.stringify(result.blocks))?.[1] ?? '0';
      assert.equal(answered, asked, `${what}: ${JSON.stringify(messages)}`);
      if (asked !== '0') count++;
    }
    return count;
  }

  it('get their own results in every window and export, also under the previous format', async () => {
    await fc.assert(
      fc.property(
        conversation,
        fc.constantFrom(5, COMMAND_FORMAT),
        ({ messages, count }, format) => {
          const store = storeOf(messages, { format });
          for (const provider of PROVIDERS) {
            RULES[provider](store.request(provider));
            assert.doesNotMatch(store.text({ provider }), /without its call/);
            assert.equal(countPairs(store.request(provider).messages, provider), count, provider);
          }
          for (const name of ['openai', 'responses', 'ai-sdk'] as const)
            assert.equal(countPairs(FORMATS[name](logOf(store)), `export ${name}`), count, name);
          const transcript = new Transcript();
          for (const { input, results } of logOf(store)
            .map((one) => transcript.add(one))
            .flatMap((turn) => turn.calls))
            assert.equal(/\ba(\d+)/.exec(results.join())?.[1] ?? '0', /q(\d+)/.exec(input)?.[1]);
        },
      ),
      { numRuns: 150 },
    );
  });

  it('keep their own results at every budget', async () => {
    await fc.assert(
      fc.property(conversation, fc.nat(400), ({ messages }, budget) => {
        const last = { role: 'user', content: 'And now?' };
        const request = storeOf([...messages, last]).request('openai', {
          budgetTokens: budget + 1,
        });
        countPairs(request.messages, `budget ${budget}`);
      }),
      { numRuns: 150 },
    );
  });

  it('are linked in order from command format 6 on, and in reverse by older log entries', () => {
    const given = { layout: 'gemini', ids: 'empty', count: 2, hasLostCall: false } as const;
    const messages = messagesOf({ ...given, areCallsApart: true, areResultsApart: true }, 1);
    const targets = (format: number): number[] =>
      storeOf(messages, { format })
        .rows.window(null, true)
        .elements.flatMap(({ row }) => rowLinks(row).map(({ target }) => target));
    assert.deepEqual(targets(6), [2, 3]);
    assert.deepEqual(targets(5), [3, 2]);
  });
});

it('a result without an id answers a waiting call, and is text if none waits', () => {
  const call = (city: string, id?: string): object => ({
    role: 'model',
    parts: [{ functionCall: { id, name: 'w', args: { city } } }],
  });
  const answer = (output: string): object => ({
    role: 'user',
    parts: [{ functionResponse: { name: 'w', response: { output } } }],
  });
  const store = storeOf([
    call('Oslo'),
    answer('snow'),
    call('Cairo', 'c2'),
    answer('heat'),
    { role: 'tool', content: '42' },
  ]);
  for (const request of [
    store.request('openai').messages,
    FORMATS.openai(logOf(store)),
    FORMATS.responses(logOf(store)),
  ]) {
    const text = JSON.stringify(request);
    assert.match(text, /Oslo.*snow.*Cairo.*heat.*42/);
    assert.equal(text.match(/"role":"tool"|function_call_output/g)?.length, 2, text);
  }
});

it('Bedrock gets no document in a message with results', () => {
  const { call, result } = pairOf('bedrock', 'a', 'q', 'a');
  const document = { format: 'csv', name: 'orders', source: { bytes: btoa('a,b\n') } };
  const store = storeOf([
    { role: 'user', content: 'Go.' },
    { role: 'assistant', content: [call] },
    { role: 'user', content: [result, { text: 'My orders.' }, { document }] },
  ]);
  const kinds = store
    .request('bedrock')
    .messages.map(({ content }) => (content as object[]).flatMap(Object.keys).join());
  assert.deepEqual(kinds, ['text', 'toolUse', 'toolResult', 'text', 'text,document']);
});
