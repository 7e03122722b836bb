/** A conversation of the Messages API that outgrows its model: each request stays one that Claude takes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call } from '../../support/processes.ts';
import {
  assistant,
  blocksOf,
  MARK,
  result,
  startClaude,
  text,
  thought,
  use,
  user,
  type Json,
} from './setup.ts';

const { url, got, create, stored, contextsOf } = await startClaude();
const STEPS = 24;
const CHARS_MAX = 12_000;
const TASK = text('Read all files of the project, one after the other.');
const MACHINE = { role: 'system', content: 'The directory is /src.' };
const filler = (name: string) => `${name} ${'some more words about the weather '.repeat(30)}`;
const blocksGot = (): Json[] => got()['messages'].flatMap(blocksOf);
const countGot = (type: string) => blocksGot().filter((block) => block['type'] === type).length;
const marksGot = () => JSON.stringify(got()).split('"cache_control"').length - 1;

function withMark(message: Json): Json {
  const blocks = blocksOf(message);
  return { ...message, content: blocks.with(-1, { ...blocks.at(-1), cache_control: MARK }) };
}

const PROGRAMS = {
  'an application': { base: '/v1/apps', sendsAll: true },
  'a context, with the whole history': { base: '/v1/contexts', sendsAll: true },
  'a context, with only what is new': { base: '/v1/contexts', sendsAll: false },
};

for (const [i, [name, { base, sendsAll }]] of Object.entries(PROGRAMS).entries()) {
  for (const binds of [true, false]) {
    test(`an agent that thinks finishes its turn at ${name}, if thinking is ${binds ? 'bound' : 'free'}`, async () => {
      const id = `agent-${i}-${binds}`;
      const system = [text('You change code.', { cache_control: MARK })];
      let history: Json[] = [];
      let added: Json[] = base === '/v1/apps' ? [user(TASK), MACHINE] : [user(TASK)];
      const refusals: string[] = [];
      const thoughts: number[] = [];
      for (let step = 1; step <= STEPS; step++) {
        const messages = [
          ...(sendsAll ? history : []),
          ...added.with(-1, withMark(added.at(-1) ?? {})),
        ];
        const { answer, faults } = await create(
          `${base}/${id}`,
          { model: id, system, messages },
          (seen) => [thought(seen), use(`toolu_${step}`)],
          { charsMax: CHARS_MAX, binds },
        );
        refusals.push(...faults);
        thoughts.push(countGot('thinking'));
        assert.deepEqual([got()['system'], blocksGot()[0]?.['text']], [system, TASK.text]);
        assert.deepEqual(got()['messages'].at(-1), messages.at(-1));
        if (base === '/v1/apps' && step > 1) assert.deepEqual(got()['messages'][1], MACHINE);
        history = [...history, ...added, answer];
        added = [user(result(`toolu_${step}`, filler(`File ${step}`)))];
      }
      assert.deepEqual(
        refusals.filter((fault) => fault.startsWith('against')),
        [],
      );
      assert.ok(refusals.length > 0 && refusals.length < STEPS / 3, refusals.join('\n'));
      // Thinking that was written after a cut returns until the next one.
      assert.ok(
        thoughts.slice(STEPS / 2).filter((count) => count > 0).length > STEPS / 4,
        thoughts.join(),
      );
      const logs =
        base === '/v1/apps' ? (await contextsOf(id)).map(({ texts }) => texts) : [await stored(id)];
      assert.deepEqual(
        logs.map(({ length }) => length),
        [history.length + 1],
      );
    });
  }
}

test("a refusal of the program's own thinking reaches it", async () => {
  const forged = assistant({ type: 'thinking', thinking: 'Hm', signature: 'other' }, text('A'));
  const messages = [user(text('Q')), forged, user(text('More'))];
  await assert.rejects(
    create('/v1/apps/forged', { messages }, () => []),
    /bound to a different/,
  );
  const { faults } = await create('/v1/contexts/forged', { messages }, () => [text('B')]);
  assert.deepEqual([faults.length, countGot('thinking')], [1, 0]);
});

test('a cut has no citation of a document that it lacks, and system messages only in their places', async () => {
  const source = { type: 'text', media_type: 'text/plain', data: filler('Terms').repeat(3) };
  const document = { type: 'document', source, citations: { enabled: true } };
  const citation = {
    type: 'char_location',
    cited_text: 'Terms',
    document_index: 0,
    document_title: null,
    start_char_index: 0,
    end_char_index: 5,
  };
  for (const base of ['/v1/apps/cited', '/v1/contexts/cited']) {
    let history: Json[] = [user(text('Hi')), MACHINE, assistant(text('Hello'))];
    for (let turn = 1; turn <= 10; turn++) {
      const question =
        turn === 1
          ? user(document, text('Read it.'))
          : user(text(filler(`${String.fromCodePoint(64 + turn)}:`)));
      const messages = [...history, question, { role: 'system', content: `Turn ${turn}.` }];
      const reply = () => [
        text(`A${turn}`, countGot('document') > 0 ? { citations: [citation] } : {}),
      ];
      const { answer, faults } = await create(base, { messages }, reply, {
        headers: { 'fastpaca-budget': '2000' },
      });
      assert.deepEqual(faults, []);
      history = [...messages, answer];
    }
    assert.equal(countGot('document'), 0);
  }
});

test('a window has at most four cache marks, in the order of their lifetimes', async () => {
  const base = '/v1/contexts/marks';
  const system = [text('Be brief.', { cache_control: { ...MARK, ttl: '1h' } })];
  for (let step = 1; step <= 6; step++) {
    const marked = text(`Q${step}`, { cache_control: MARK });
    const asked = step === 1 ? marked : result(`toolu_${step - 1}`, [marked]);
    await create(base, { system, messages: [user(asked)] }, () => [use(`toolu_${step}`)]);
    assert.equal(marksGot(), Math.min(4, step + 1));
  }
  const long = user({ ...result('toolu_6'), cache_control: { ...MARK, ttl: '1h' } });
  await create(base, { system, messages: [long] }, () => [text('Done')]);
  assert.equal(marksGot(), 2);
  await create(
    base,
    { system: [text('Be brief.', { cache_control: MARK })], messages: [user(text('More'))] },
    () => [text('No')],
  );
  assert.doesNotMatch(JSON.stringify(got()), /"1h"/);
});

test("the provider's own editing comes before a cut, but not that of thinking", async () => {
  const messages = Array.from({ length: 21 }, (_, i) =>
    (i % 2 ? assistant : user)(text(filler(`M${i}`))),
  );
  const headers = { 'fastpaca-budget': '1000' };
  for (const base of ['/v1/apps', '/v1/contexts']) {
    for (const [type, isWhole] of Object.entries({
      compact_20260112: true,
      clear_thinking_20251015: false,
    })) {
      const request = { messages, context_management: { edits: [{ type }] } };
      await create(`${base}/${type}`, request, () => [text('A')], { headers });
      assert.equal(got()['messages'].length === messages.length, isWhole, `${base} ${type}`);
    }
    const request = {
      model: `edited${base}`,
      messages,
      context_management: { edits: [{ type: 'clear_tool_uses_20250919' }] },
    };
    const { faults } = await create(`${base}/refused`, request, () => [text('A')], {
      charsMax: CHARS_MAX,
    });
    assert.match(faults.join(), /too long/);
  }
});

test('a provider that edits gets more of a stored history than its model takes', async () => {
  const counts: number[] = [];
  for (const edits of [[], [{ type: 'compact_20260112' }]]) {
    const base = `/v1/contexts/stored-${edits.length}`;
    const messages = Array.from({ length: 40 }, (_, i) =>
      (i % 2 ? assistant : user)(text(filler(`M${i}`))),
    );
    await call(`${url}${base}/messages`, 'POST', { messages, create: { token_budget: 100_000 } });
    await create(
      base,
      { model: 'small', messages: [user(text('Q'))], context_management: { edits } },
      () => [text('A')],
    );
    counts.push(got()['messages'].length);
  }
  assert.ok(Number(counts[0]) < 30 && counts[1] === 41, counts.join());
});

test('a signed compaction opens the request, and stays in a cut', async () => {
  const compaction = {
    type: 'compaction',
    content: 'Ada wants a refund for her order of wool.',
    signature: 's',
  };
  for (const base of ['/v1/apps/compacted', '/v1/contexts/compacted']) {
    const { answer } = await create(base, { messages: [user(text('Q'))], compaction: {} }, () => [
      compaction,
    ]);
    let history = [answer];
    for (let turn = 1; turn <= (base.includes('apps') ? 12 : 2); turn++) {
      const messages = [...history, user(text(filler(`Q${turn}`)))];
      const next = await create(base, { messages }, () => [text(`A${turn}`)], {
        headers: { 'fastpaca-budget': '1500' },
      });
      assert.deepEqual([next.faults, got()['messages'][0]], [[], answer]);
      history = [...messages, next.answer];
    }
  }
});
