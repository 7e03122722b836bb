/** Floor, calibration, earlier versions and cache marks through the API, with default settings. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { test } from 'node:test';
import { call, startCluster } from '../../support/processes.ts';

const cluster = await startCluster(1);

async function context(id: string, settings: object = {}) {
  const url = `${cluster.node(0).url}/v1/contexts/${id}`;
  const send = async (path: string, body?: object, headers: Record<string, string> = {}) =>
    JSON.parse((await call(url + path, body ? 'POST' : 'GET', body, headers)).text);
  await call(url, 'PUT', settings);
  return { send, append: (...messages: object[]) => send('/messages', { messages }) };
}

const say = (role: string, tokens = 20) => ({ role, content: 'Text', token_count: tokens });
const seqsOf = ({ messages }: { messages: { seq: number }[] }) => messages.map(({ seq }) => seq);

test('an agent keeps its task, and sees head and tail of a result beyond the budget', async () => {
  const { send, append } = await context('agent');
  await append({ role: 'system', content: 'RULES' }, { role: 'human', content: 'TASK' });
  for (let step = 1; step <= 12; step++) {
    const [id, text] = [`c${step}`, `HEAD ${'line '.repeat(step === 12 ? 50_000 : 600)}END${step}`];
    await append(
      { role: 'assistant', parts: [{ type: 'function', id, function: { name: 'f' } }] },
      { role: 'tool', parts: [{ type: 'text', text, tool_call_id: id }] },
    );
    const { messages, used_tokens: used } = await send('/context?for=openai');
    assert.match(JSON.stringify(messages), new RegExp(`RULES.*TASK.*HEAD.*END${step}"`));
    assert.ok(used <= 8000);
  }
  assert.match(JSON.stringify(await send('/context?for=anthropic')), /characters not shown/);
  assert.deepEqual((await send('/context?turns=true')).turns, [2]);
  assert.equal((await send('/context?turns=true&for=openai')).path, 'turns');
});

test('a model that needs five times our count is not sent too much', async () => {
  const { send, append } = await context('bengali', { token_budget: 4000, trigger_ratio: 1 });
  for (let turn = 1; turn <= 40; turn++) {
    await append(say('user'));
    const { messages, version } = await send('/context');
    assert.ok(messages.length * 100 <= 4400, `turn ${turn}`);
    await send('/usage', { version, input_tokens: messages.length * 100 });
    await append(say('assistant'));
  }
  assert.equal((await send('')).calibration, 5);
});

test('a report that would cut the window counts only if the next one agrees', async () => {
  const { send, append } = await context('alarm');
  await append(say('user', 3000));
  assert.equal((await send('/usage', { version: 1, input_tokens: 7000 })).changed, false);
  await append(say('assistant'), say('user'));
  assert.equal((await send('/usage', { version: 3, input_tokens: 7040 })).fixed_tokens, 4000);
});

test('a refusal is no bill, and cannot be sent as one', async () => {
  const { send, append } = await context('refused');
  await append(say('user', 1500), say('assistant', 1500), say('user', 1500));
  const refusal = { version: 3, input_tokens: 9000, refused: true };
  assert.equal((await send('/usage', { ...refusal, step: 1 })).path, 'refused');
  assert.equal((await send('/usage', refusal)).changed, true);
  assert.ok(!seqsOf(await send('/context')).includes(1));
  assert.deepEqual((await send('/costs')).calls, []);
});

test('a report that the next one contradicts is forgotten', async () => {
  const { send, append } = await context('contradicted');
  await append(say('user', 1000));
  await send('/usage', { version: 1, input_tokens: 9000 });
  await append(say('assistant', 2600));
  const learned = await send('/usage', { version: 2, input_tokens: 3600 });
  assert.deepEqual(learned, { calibration: 1, fixed_tokens: 0, changed: false });
});

test('two reports with the same ratio prove a high factor before a third call overflows', async () => {
  const { send, append } = await context('two', { token_budget: 1900 });
  await append(say('user', 110));
  await send('/usage', { version: 1, input_tokens: 570 });
  await append(say('assistant', 220));
  assert.equal((await send('/usage', { version: 2, input_tokens: 1670 })).calibration, 5);
});

test('costs show the model, step and cache writes of a call', async () => {
  const { send, append } = await context('details');
  await append(say('user'));
  const report = { version: 1, input_tokens: 30, model: 'm', step: 2, cache_write_tokens: 9 };
  await send('/usage', report);
  assert.partialDeepStrictEqual((await send('/costs')).calls, [report]);
  assert.equal((await send('/usage', { ...report, cached_tokens: 22 })).path, 'cache_write_tokens');
});

test('a usage report changes neither at_version nor the window of a repeated write', async () => {
  const { send } = await context('past', { token_budget: 1000, trigger_ratio: 1 });
  const messages = Array.from({ length: 9 }, (_, i) => say(i % 2 ? 'assistant' : 'user', 100));
  const ask = () => send('/messages', { messages, window: true }, { 'idempotency-key': 'k' });
  const { window: sent } = await ask();
  await send('/usage', { version: 9, input_tokens: 1200, tool_tokens: 300 });
  const later = await send('/context');
  assert.notDeepEqual(seqsOf(later), seqsOf(sent));
  assert.deepEqual((await ask()).window, sent);
  await send('/messages', { message: say('assistant') });
  assert.deepEqual(await send('/context?at_version=9'), sent);
  assert.deepEqual(await send('/context?at_version=9&config_revision=1'), later);
  const refused = await send('/context?at_version=9&config_revision=2');
  assert.match(refused.message, /version 9 had revisions 0 to 1/);
});

test('a policy with cache follows marks for one hour', async () => {
  const cache = { write: 1.25, read: 0.05, ttl_seconds: 1 };
  const policy = { strategy: 'last_n', config: { cache, target_ratio: 0.25 } };
  const rulesAfter = async (marks: string): Promise<string[]> => {
    const { send, append } = await context(`marks-${marks}`, { token_budget: 32_000, policy });
    await append(...Array.from({ length: 18 }, (_, i) => say(i % 2 ? 'assistant' : 'user', 500)));
    await send('/messages', { message: say('user'), window: { for: 'anthropic', cache: marks } });
    await append(say('assistant'));
    // The lifetime of the policy's cache.
    await sleep(1100);
    await append(say('user'));
    return (await send('/compactions')).compactions.map(({ rule }: { rule: string }) => rule);
  };
  const [short, long] = await Promise.all(['5m', '1h'].map(rulesAfter));
  assert.deepEqual([short?.at(-1), long], ['cache_expired', []]);
});
