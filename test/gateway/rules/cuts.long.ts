/** A cut keeps what the user asked, in each way through the gateway. Each chat has a model of its own. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ModelSizes } from '../../../src/models/model-sizes.ts';
import { SUMMARY_PREFIX } from '../../../src/reads/index.ts';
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

/** Asserts that the model has the newest task and all after it, or has refused the whole request. */
function assertTaskOrRefusal({ status, text, headers, got, asked }: Sent): void {
  const [names, all] = [namesIn(got), namesIn(asked)];
  assert.deepEqual(names, all.slice(-names.length));
  assert.equal(tasksIn(got).at(-1), tasksIn(asked).at(-1));
  assert.equal(headers.get('fastpaca-cut'), names.length < all.length ? 'true' : null);
  if (status === 200) return;
  assert.equal(status, 400);
  assert.match(text, /maximum context length/);
}

rule('an agent has its newest task, or is refused', async ({ name, way }) => {
  const size = way.padding === '' ? 3000 : 18_000;
  const send = agent(name, way, size);
  const out = (i: number) => `OUT-${i} ${words(size / 6)}`;
  const requests = [
    { texts: ['TASK-1', out(1), 'TASK-2'], status: 200, isCut: false },
    { texts: [2, 3, 4, 5, 6, 7].map(out), status: 400, isCut: false },
    { texts: [out(8)], status: 400, isCut: false },
    { texts: [`TASK-3 ${words(size / 8)}`, out(9)], status: 200, isCut: true },
  ];
  for (const { texts, status, isCut } of requests) {
    const sent = await send(...texts);
    assertTaskOrRefusal(sent);
    assert.deepEqual([sent.status, sent.headers.has('fastpaca-cut')], [status, isCut]);
  }
});

rule('a chat of one template is cut, and a replay tells of the cut', async ({ name, way }) => {
  const send = agent(name, way, 3000, { hasKeys: true });
  await send(...[5, 500, 20, 500, 500, 500, 500, 500, 500].map((n) => `Context: ${words(n)}`));
  const { headers } = await send();
  assert.equal(headers.get('idempotent-replayed'), 'true');
  assert.equal(headers.get('fastpaca-cut'), 'true');
});

rule('a budget that was set holds, with a warning if it may cost a task', async (chat) => {
  const steps = [1, 2, 3, 4].flatMap((i) => [
    `Step ${i} of ${chat.name}`,
    `OUT-${i} ${words(500)}`,
  ]);
  const texts = ['TASK-1', ...steps];
  const keyed = { 'fastpaca-budget': '1000', 'idempotency-key': chat.name };
  const { headers } = await chat.ask(texts, 'Done', keyed);
  assert.match(headers.get('fastpaca-warning') ?? '', /agent's task/);
  assert.deepEqual(namesIn(gateway.model.seen.at(-1)?.text ?? ''), ['OUT-4']);
  const replay = await chat.send(texts, () => assert.fail('the model was asked again'), keyed);
  gateway.model.next.length = 0;
  assert.equal(replay.headers.get('fastpaca-warning'), headers.get('fastpaca-warning'));
  assert.deepEqual(await chat.stored(), [[...texts, 'Done']]);
});

rule('a budget that was set allows that cut for a smaller model too', async ({ name, way }) => {
  const send = agent(name, way, 3000, { budget: '50000' });
  const page = (i: number) => `Translate this: OUT-${i} ${words(500)}`;
  // The first call learns the model's size from a refusal, and the second call knows it.
  for (const texts of [['TASK-1', ...[1, 2, 3, 4, 5, 6, 7].map(page)], [page(8)]]) {
    const { status, headers } = await send(...texts);
    assert.equal(status, 200);
    assert.match(headers.get('fastpaca-warning') ?? '', /agent's task/);
  }
});

rule("a summary stands for an agent's task", async (chat) => {
  const step = (i: number) => [`Step ${i} of ${chat.name}`, `OUT-${i} ${words(500)}`];
  const texts = ['TASK-1', ...[1, 2, 3, 4].flatMap(step)];
  const budget = { 'fastpaca-budget': '3000' };
  const { headers } = await chat.ask(texts, `Step 5 of ${chat.name}`, budget);
  const text = `${SUMMARY_PREFIX}the files are half counted.`;
  const context = `${gateway.url}/v1/contexts/${headers.get('fastpaca-context')}`;
  const replacement = [{ role: 'user', parts: [{ type: 'text', text }] }];
  assert.equal((await call(`${context}/compact`, 'POST', { replacement })).status, 200);

  const gets = async (...steps: number[]) => {
    const next = `Step ${5 + steps.length} of ${chat.name}`;
    const answer = await chat.ask([...texts, ...steps.flatMap(step)], next, budget);
    assert.ok(!answer.headers.has('fastpaca-warning'));
    return gateway.model.seen.at(-1)?.text ?? '';
  };
  const got = await gets(5);
  assert.deepEqual(namesIn(got), ['OUT-5']);
  assert.ok(got.includes(text));

  // The question of a failed call is taken back, and leaves a gap in the seqs.
  const fail = (seen: Seen) => json(seen, { error: { message: 'Overloaded' } }, 500);
  await chat.send([...texts, ...[5, 6].flatMap(step)], fail, budget);
  assert.deepEqual(namesIn(await gets(5, 6)), ['OUT-5', 'OUT-6']);
  // These push out messages that the summary does not cover.
  const later = [5, 6, 7, 8, 9, 10, 11, 12].flatMap(step);
  const warned = await chat.ask([...texts, ...later], 'Done', budget);
  assert.ok(warned.headers.has('fastpaca-warning'));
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
        const { status, got, asked } = sent;
        assertTaskOrRefusal(sent);
        assert.equal(status, 200);
        assert.ok(namesIn(got).length >= Math.min(4, namesIn(asked).length));
        if (!namesIn(got).join().startsWith(before)) misses++;
        before = namesIn(got).join();
      }
      assert.ok(misses <= texts.length / 5, `${misses} new beginnings in ${texts.length} calls`);
    });
    await fc.assert(property, { numRuns: 2, seed: SEED, endOnFailure: true });
  });
}
