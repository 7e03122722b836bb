/** `cache`, `mask` and `max_result_tokens` through the API, for every layout of tool results. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PROVIDERS } from '../../../src/providers/index.ts';
import { RESULT_LAYOUTS } from '../../providers/result-layouts.ts';
import { requestIn, RULES } from '../../providers/rules/index.ts';
import { call, startCluster } from '../../support/processes.ts';

const cluster = await startCluster(1);
const urlOf = (id: string): string => `${cluster.node(0).url}/v1/contexts/${id}`;
const read = async (path: string): Promise<string> => (await fetch(urlOf(path))).text();

const FILLER = 'größer 語 🚲 "word" '.repeat(100);
const long = (tool: string): string =>
  `HEAD_${tool} ${FILLER} MIDDLE_${tool} ${FILLER} TAIL_${tool}`;
const user = (text: string) => ({ role: 'user', parts: [{ type: 'text', text }] });

async function append(id: string, messages: readonly object[], create?: object): Promise<void> {
  // White space around every value.
  const body = JSON.stringify({ messages, create }, null, 1);
  const headers = { 'content-type': 'application/json' };
  const answer = await fetch(urlOf(`${id}/messages`), { method: 'POST', headers, body });
  assert.equal(answer.status, 201, await answer.text());
}

/** The stored window and each provider's, which that provider must accept. */
async function windowsOf(id: string, query = ''): Promise<string[]> {
  const texts = [await read(`${id}/context?${query}`)];
  for (const provider of PROVIDERS) {
    const text = await read(`${id}/context?for=${provider}&${query}`);
    RULES[provider](requestIn(JSON.parse(text)));
    texts.push(text);
  }
  return texts;
}

async function rulesOf(id: string): Promise<string[]> {
  const { messages } = JSON.parse(await read(`${id}/context?explain=true`));
  return messages.flatMap(({ rule }: { rule: string | null }) => rule ?? []);
}

for (const [layout, partsOf] of Object.entries(RESULT_LAYOUTS)) {
  const use = (tool: string): object[] =>
    partsOf(tool, long(tool)).map((part, i) => ({ role: i ? 'tool' : 'assistant', parts: [part] }));

  test(`${layout}: a long result is shown by head and tail, and the log has all of it`, async () => {
    const id = `short-${layout}`;
    const policy = { strategy: 'last_n', config: { max_result_tokens: 200 } };
    await append(id, [user('Look')], { policy });
    await append(id, use('look'));
    const shown = await windowsOf(id);
    for (const text of shown) {
      assert.match(text, /HEAD_look.*characters not shown.*TAIL_look/s);
      assert.doesNotMatch(text, /MIDDLE|\ufffd/);
    }
    assert.match(await read(`${id}/messages`), /MIDDLE_look/);
    assert.deepEqual(await rulesOf(id), ['max_result_tokens']);

    const { version, used_tokens: used, messages } = JSON.parse(shown[0] ?? '');
    const uncounted = messages.map(({ role, parts }: Record<string, unknown>) => ({ role, parts }));
    await append(`${id}-counted`, uncounted, {});
    const { used_tokens: counted } = JSON.parse(await read(`${id}-counted`));
    assert.ok(Math.abs(counted - used) < used / 4, `${used} tokens claimed, ${counted} counted`);

    await append(id, [user('Thanks')]);
    await call(urlOf(id), 'PUT', { policy: { strategy: 'last_n' } });
    await append(id, [user('All of it')]);
    assert.match(await read(`${id}/context?for=openai`), /MIDDLE_look/);
    assert.deepEqual(await windowsOf(id, `at_version=${version}`), shown);
  });

  test(`${layout}: old results become a note, except those of kept tools`, async () => {
    const id = `mask-${layout}`;
    const config = { mask: true, keep_tools: ['plan'], target_ratio: 1 };
    const policy = { strategy: 'skip_parts', config };
    await append(id, [user('Plan'), ...use('plan'), ...use('look')], { trigger_ratio: 1, policy });
    const { used_tokens: used } = JSON.parse(await read(id));
    await call(urlOf(id), 'PUT', { token_budget: used + 300 });
    await append(id, [user('Book'), ...use('book')]);
    await call(urlOf(`${id}/fork`), 'POST', { id: `${id}-copy` });
    for (const text of [...(await windowsOf(id)), ...(await windowsOf(`${id}-copy`))]) {
      assert.match(text, /MIDDLE_plan.*"look".*no longer shown.*MIDDLE_book/s);
      assert.doesNotMatch(text, /HEAD_look/);
    }
    assert.deepEqual(await rulesOf(id), ['mask']);
  });
}

test('a policy with cache has the whole budget, and returns as it was given', async () => {
  for (const cache of ['anthropic', { write: 2, read: 0.1, ttl_seconds: 3600 }]) {
    const policy = { strategy: 'last_n', config: { cache } };
    const { json } = await call(urlOf(`cache-${typeof cache}`), 'PUT', { policy });
    const config = { cache, limit: 10_000, target_ratio: 0.5, pin: true };
    assert.deepEqual([json['trigger_ratio'], json['policy']], [1, { ...policy, config }]);
    await append(`cache-${typeof cache}`, [user('Hi')]);
  }
  const { json } = await call(`${cluster.node(0).url}/v1/contexts?prefix=cache-&order=updated_at`);
  assert.equal((json['contexts'] as unknown[]).length, 2);
});

test('a wrong setting is refused by name', async () => {
  const wrong: [strategy: string, config: object, RegExp][] = [
    ['last_n', { cache: 'claude' }, /cache must be one of anthropic, openai, gemini/],
    ['last_n', { cache: { write: 1.25, read: 0.1 } }, /ttl_seconds is missing/],
    ['last_n', { cache: { write: 0.1, read: 1, ttl_seconds: 1 } }, /must not exceed write/],
    ['last_n', { max_result_tokens: 0 }, /max_result_tokens must be an integer from 1/],
    ['last_n', { mask: true }, /mask is not a known field/],
    ['skip_parts', { keep_tools: ['plan'] }, /keep_tools needs/],
    ['manual', { cache: 'openai' }, /cache is not a known field/],
  ];
  for (const [strategy, config, reason] of wrong) {
    const { status, json } = await call(urlOf('wrong'), 'PUT', { policy: { strategy, config } });
    assert.equal(status, 400);
    assert.match(JSON.stringify(json), reason);
  }
});
