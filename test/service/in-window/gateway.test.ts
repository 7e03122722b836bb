/** The header Fastpaca-Recall. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  blocksOf,
  MARK,
  result,
  text,
  thought,
  use,
  user,
  type Json,
} from '../../gateway/claude/setup.ts';
import { DOG, filler, OPENING, QUESTION, said, startStore } from './setup.ts';

const { got, post, client, create, send, contextsOf } = await startStore();
const headers = { 'fastpaca-budget': '1200', 'fastpaca-recall': '300' };
// The first question stays in every window.
const HISTORY = [...filler(1), said('user', DOG), said('assistant', 'A fine name.'), ...filler(20)];
const lastTexts = (member = 'messages') =>
  got()
    [member].slice(-2)
    .map((message: Json) => blocksOf(message)[0]?.['text']);

function assertRecalled([passages, question]: string[]): void {
  assert.ok(passages?.startsWith(OPENING) && passages.includes(DOG), String(passages));
  assert.equal(question, QUESTION);
}

test("at a context's URL it sets the policy, which holds until it is changed", async () => {
  const openai = client('chat');
  await openai.chat.completions.create(
    { model: 'gpt-4o', messages: [...HISTORY, said('user', QUESTION)] as never },
    { headers },
  );
  assertRecalled(lastTexts());
  await openai.responses.create(
    { model: 'gpt-4o', input: QUESTION },
    { headers: { 'fastpaca-policy': 'skip_parts' } },
  );
  assertRecalled(lastTexts('input'));
  await openai.responses.create(
    { model: 'gpt-4o', input: QUESTION },
    { headers: { 'fastpaca-recall': '0' } },
  );
  assert.doesNotMatch(JSON.stringify(got()), /Rex/);
  assert.equal((await send('GET', 'chat'))['policy'].config.recall_tokens, undefined);
  const refused = openai.responses.create(
    { model: 'gpt-4o', input: 'Hi' },
    { headers: { 'fastpaca-recall': 'many' } },
  );
  await assert.rejects(refused, /Fastpaca-Recall/);
});

test("at an application's URL a cut gets passages, but none of a history that the program has changed", async () => {
  const messages = [...HISTORY, said('user', QUESTION)];
  const { json } = await post('asks', { messages }, headers);
  assertRecalled(lastTexts());
  const answer = (json['choices'] as Json[])[0]?.['message'];
  await post(
    'asks',
    { messages: [...messages.toSpliced(2, 2), answer, said('user', QUESTION)] },
    headers,
  );
  assert.doesNotMatch(JSON.stringify(got()), /Rex/);
  assert.ok(!(await contextsOf('asks')).some(({ texts }) => texts.join().includes(OPENING)));
});

for (const base of ['/v1/contexts/claude', '/v1/apps/claude']) {
  test(`Claude takes each step of an agent that thinks, at ${base}`, async () => {
    let history: Json[] = HISTORY;
    const refusals: string[] = [];
    for (const [turn, question] of [QUESTION, 'Is the dog a beagle?', 'Is Rex a dog?'].entries()) {
      let added = text(question) as Json;
      for (const reply of [use(`toolu_${turn}`), text('Yes.')]) {
        const messages = [...history, user({ ...added, cache_control: MARK })];
        const { answer, faults } = await create(
          base,
          { messages },
          (seen) => [thought(seen), reply],
          { headers },
        );
        refusals.push(...faults);
        const blocks: Json[] = got()['messages'].flatMap(blocksOf);
        const at = blocks.findIndex((block) => block['text']?.startsWith(OPENING));
        assert.equal(blocks[at + 1]?.['text'], question);
        if (reply.type === 'tool_use') assert.deepEqual(blocks[at - 1]?.['cache_control'], MARK);
        else assert.equal(blocks[at + 2]?.['type'], 'thinking');
        history = [...history, user(added), answer];
        added = result(`toolu_${turn}`);
      }
    }
    assert.ok(refusals.length <= (base.includes('apps') ? 1 : 0), refusals.join());
  });
}
