/** The model gets a request's credentials. The store keeps none, and builds no prompt that needs one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startGateway, user } from '../gateway/calls/setup.ts';
import { outputItem, respond } from '../support/model/index.ts';
import { call } from '../support/processes.ts';
import { readAll, SECRETS, sendAllSecrets, TOOL_ITEMS } from './credential-places.ts';

const { model, url, get } = await startGateway();
const sent = () => model.seen.at(-1)?.text ?? '';
const PUBLIC = { type: 'mcp', server_label: 'docs', server_url: 'https://docs.example' };
const serverWith = (key: string) => ({
  type: 'mcp',
  server_label: 'mail',
  server_url: `https://mcp.example/s/${key}`,
});
const adding = (...tools: object[]) => ({ type: 'additional_tools', role: 'developer', tools });

async function ask(base: string, body: object) {
  const answer = await call(`${url}/v1/${base}/responses`, 'POST', { model: 'gpt-4o', ...body });
  assert.equal(answer.status, 200, answer.text);
  return { ...(answer.json as { id: string; output: object[] }), headers: answer.headers };
}

test('no read or export has a credential of any place', async () => {
  for (const id of await sendAllSecrets({ url, model })) {
    const text = await readAll(url, id);
    assert.match(text, /\[redacted\]/, id);
    assert.equal(text.match(SECRETS), null, id);
  }
});

for (const [kind, itemsOf] of Object.entries(TOOL_ITEMS)) {
  test(`a prompt from the log omits the servers of ${kind}`, async () => {
    await ask(`contexts/${kind}`, { input: [user('First'), ...itemsOf(() => 's3cr3t1x')] });
    await ask(`contexts/${kind}`, { input: 'Second' });
    const window = JSON.stringify(await get(`${kind}/context?for=openai-responses`));
    for (const prompt of [sent(), window]) {
      assert.match(prompt, /First.*Second/);
      assert.doesNotMatch(prompt, /s3cr3t|redacted|server_label|additional_tools/);
    }
  });
}

test('a server that has lost nothing stays in the prompt', async () => {
  const { id } = await ask('apps/mixed', { input: [adding(serverWith('k'), PUBLIC), user('Q')] });
  await ask('apps/mixed', { previous_response_id: id, input: 'More' });
  assert.partialDeepStrictEqual(JSON.parse(sent()).input[0], { type: 'additional_tools' });
  assert.deepEqual(JSON.parse(sent()).input[0].tools, [PUBLIC]);
});

test('the call that brings a server has it in a prompt from the log', async () => {
  await ask('contexts/later', { input: 'First' });
  await ask('contexts/later', { input: [adding(serverWith('new')), user('Second')] });
  assert.match(sent(), /First.*mcp\.example\/s\/new.*Second/);
});

test("a server that a search has loaded returns as the request's tools name it", async () => {
  const found = { type: 'tool_search_output', id: 'tso_1', tools: [serverWith('old')] };
  const search = { type: 'tool_search_call', id: 'tsc_1', execution: 'server', arguments: {} };
  model.next.push((seen) => respond(seen, [search, found, outputItem('Found', '1')]));
  await ask('contexts/found', { input: 'First', tools: [serverWith('old')] });
  await ask('contexts/found', { input: 'Second', tools: [serverWith('new')] });
  const { input } = JSON.parse(sent()) as { input: { type: string; tools: object[] }[] };
  assert.deepEqual(input.find(({ type }) => type === found.type)?.tools, [serverWith('new')]);
});

test('a history whose credential was renewed is the same history', async () => {
  for (const base of ['contexts/renewed', 'apps/renewed']) {
    const start = (key: string) => [adding(serverWith(key)), user('Any new mail for Ada?')];
    const first = await ask(base, { input: start('old') });
    const second = await ask(base, { input: [...start('new'), ...first.output, user('More')] });
    assert.match(sent(), /s\/new/);
    const id = first.headers.get('fastpaca-context') ?? 'renewed';
    assert.equal(second.headers.get('fastpaca-context') ?? 'renewed', id);
    assert.partialDeepStrictEqual(await get(id), { last_seq: 5, version: 5 });
  }
});

test('a function whose schema mentions redaction stays in later prompts', async () => {
  const parameters = { type: 'object', properties: { mask: { enum: ['[redacted]'] } } };
  await ask('contexts/masks', {
    input: [adding({ type: 'function', name: 'hide', parameters }), user('First')],
  });
  await ask('contexts/masks', { input: 'Second' });
  assert.match(sent(), /"name":"hide"/);
});

test('twenty ordinary labels come back as they were sent', async () => {
  const names = `env environment auth auth_method author authority secretary cookie_banner headers
    password_reset tokenizer max_tokens token_budget first_token access_token_ttl key api_key_id
    bearer_bonds credentials_checked page_url`.split(/\s+/);
  assert.equal(names.length, 20);
  for (const some of [names.slice(0, 10), names.slice(10)]) {
    const value = 'https://shop.example/lamps?keyword=red&author=ada';
    const metadata = Object.fromEntries(some.map((name) => [name, value]));
    const { id } = await ask('contexts/labels', { input: some.join(), metadata });
    const record = await get(`labels/calls/${id}`);
    assert.partialDeepStrictEqual(record, { labels: metadata, request: { metadata } });
  }
});
