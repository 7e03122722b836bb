/** A cut keeps what the user asked, in each way through the gateway. Each chat has a model of its own. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ModelSizes } from '../../../src/models/model-sizes.ts';
import { json, say, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { SEED } from '../../support/seed.ts';
import { tooLong } from '../calls/setup.ts';
import { gateway, rule, type Chat } from './ways.ts';

type Way = Pick<Chat['way'], 'url' | 'path' | 'member' | 'stream'>;
type Sent = Awaited<ReturnType<ReturnType<typeof agent>>>;

const words = (count: number) => 'abc '.repeat(count).trim();
const namesIn = (text: string): string[] => text.match(/(?:TASK|OUT)-\d+/g) ?? [];
const tasksIn = (text: string) => namesIn(text).filter((name) => name.startsWith('TASK'));

/** An agent that sends its outputs as user messages, to a model of `size` tokens. */
function agent(
  name: string,
  { url, path, member, stream }: Way,
  size: number,
  { hasKeys = false, budget = '' } = {},
) {
  const history: object[] = [];
  const answer = () => `This is step ${history.length} of the work of ${name}.`;
  const serve = (seen: Seen): void => {
    gateway.model.next.push(serve);
    const sent = Math.ceil(seen.text.length / 4);
    if (sent > size) json(seen, { error: { message: tooLong(size, sent) } }, 400);
    else say(seen, answer(), { tokens: { input_tokens: sent, output_tokens: 9 } });
  };
  gateway.model.next.splice(0, Infinity, serve);
  return async (...texts: string[]) => {
    for (const content of texts) {
      if (history.length > 0) history.push({ role: 'assistant', content: answer() });
      history.push({ role: 'user', content });
    }
    const body = { model: name, stream, [member]: history };
    const key = { 'idempotency-key': `${name}-${history.length}` };
    const response = await call(`${gateway.url}/v1/${url}/${name}/${path}`, 'POST', body, {
      ...(hasKeys && key),
      ...(budget && { 'fastpaca-budget': budget }),
    });
    const got = gateway.model.seen.splice(0).at(-1)?.text ?? '';
    const asked = JSON.stringify(history);
    return { ...response, got, asked };
  };
}

/** Asserts that the model has the newest task, no task without the later ones, and the last message. */
function assertTask({ status, headers, got, asked }: Sent): void {
  const [names, all] = [namesIn(got), namesIn(asked)];
  assert.equal(status, 200);
  assert.deepEqual(tasksIn(got), tasksIn(asked).slice(-Math.max(1, tasksIn(got).length)));
  assert.equal(names.at(-1), all.at(-1));
  assert.equal(headers.get('fastpaca-cut'), names.length < all.length ? 'true' : null);
}

rule('an agent has its newest task', async ({ name, way }) => {
  const size = way.padding === '' ? 3000 : 18_000;
  const send = agent(name, way, size);
  const out = (i: number) => `OUT-${i} ${words(size / 6)}`;
  const requests = [
    { texts: ['TASK-1', out(1), 'TASK-2'], isCut: false },
    { texts: [2, 3, 4, 5, 6, 7].map(out), isCut: true },
    { texts: [out(8)], isCut: true },
    { texts: [`TASK-3 ${words(size / 8)}`, out(9)], isCut: true },
  ];
  for (const { texts, isCut } of requests) {
    const sent = await send(...texts);
    assertTask(sent);
    assert.equal(sent.headers.has('fastpaca-cut'), isCut);
  }
});

rule('a chat of one template is cut, and a replay tells of the cut', async ({ name, way }) => {
  const send = agent(name, way, 3000, { hasKeys: true });
  await send(...[5, 500, 20, 500, 500, 500, 500, 500, 500].map((n) => `Context: ${words(n)}`));
  const { headers } = await send();
  assert.equal(headers.get('idempotent-replayed'), 'true');
  assert.equal(headers.get('fastpaca-cut'), 'true');
});

rule('a budget that was set holds, and the task stays if it fits', async (chat) => {
  const steps = [1, 2, 3, 4].flatMap((i) => [
    `Step ${i} of ${chat.name}`,
    `OUT-${i} ${words(500)}`,
  ]);
  const texts = ['TASK-1', ...steps];
  await chat.ask(texts, 'Done', { 'fastpaca-budget': '1000' });
  // With its padding, the task alone exceeds the budget.
  const kept = chat.way.padding === '' ? ['TASK-1', 'OUT-4'] : ['OUT-4'];
  assert.deepEqual(namesIn(gateway.model.seen.at(-1)?.text ?? ''), kept);
  assert.deepEqual(await chat.stored(), [[...texts, 'Done']]);
});

rule('a chat that looks like an agent goes on', async ({ name, way }) => {
  const send = agent(name, way, 3000);
  const page = (i: number) => `Translate this: OUT-${i} ${words(500)}`;
  // The first call learns the model's size from a refusal, and the second call knows it.
  for (const texts of [['TASK-1', ...[1, 2, 3, 4, 5, 6, 7].map(page)], [page(8)]])
    assertTask(await send(...texts));
});

rule('an agent keeps a long task beside outputs that begin differently', async ({ name, way }) => {
  const send = agent(name, way, way.padding === '' ? 4000 : 18_000);
  const output = (word: string, i: number) => `${word} OUT-${i} ${words(way.padding ? 2500 : 400)}`;
  await send(`TASK-1 ${words(way.padding === '' ? 1100 : 5000)}`);
  const openings = 'one two three four five six seven eight nine ten'.split(' ');
  for (const text of openings.map(output)) assertTask(await send(text));
});

rule('a failure to learn costs no answer', async (chat, t) => {
  for (const lesson of ['took', 'stated', 'refused', 'truncated'] as const)
    t.mock.method(ModelSizes.prototype, lesson, () => assert.fail('a fault in learning'));
  await chat.ask(['Question'], 'Answer');
  assert.deepEqual(await chat.stored(), [['Question', 'Answer']]);
});

for (const url of ['apps', 'contexts'] as const) {
  test(`generated agents get the newest tasks behind a stable beginning (${url})`, async () => {
    const apis = fc.constantFrom(
      ...([
        { path: 'chat/completions', member: 'messages' },
        { path: 'responses', member: 'input' },
        { path: 'v1/messages', member: 'messages' },
      ] as const),
    );
    const outputs = fc.array(fc.integer({ min: 210, max: 350 }), { maxLength: 3 });
    const tasks = fc.array(fc.tuple(fc.nat(85), outputs), { minLength: 25, maxLength: 30 });
    let runs = 0;
    const property = fc.property(apis, tasks, async (api, given) => {
      const send = agent(`made-${url}-${++runs}`, { url, ...api, stream: false }, 4000);
      const texts = given.flatMap(([length, sizes], i) => [
        `TASK-${i} ${words(length)}`,
        ...sizes.map((size, j) => `OUT-${10 * i + j} ${words(size)}`),
      ]);
      let before = '';
      let misses = 0;
      for (const text of texts) {
        const sent = await send(text);
        const { got, asked } = sent;
        assertTask(sent);
        assert.ok(namesIn(got).length >= Math.min(4, namesIn(asked).length));
        if (!namesIn(got).join().startsWith(before)) misses++;
        before = namesIn(got).join();
      }
      assert.ok(misses <= texts.length / 5, `${misses} new beginnings in ${texts.length} calls`);
    });
    await fc.assert(property, { numRuns: 2, seed: SEED, endOnFailure: true });
  });
}
