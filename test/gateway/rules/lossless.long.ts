/** Directives, long numbers and the providers' headers reach the model, in each way through the gateway. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { json as reply, say, type Script, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { gateway, rule, type Chat } from './ways.ts';

const { rawJSON } = JSON as unknown as { rawJSON: (source: string) => unknown };
const ID = '1234567890123456789';
const user = (content: string) => ({ role: 'user', content });
const got = () => gateway.model.seen.at(-1)?.text ?? '';

async function post({ name, way }: Chat, list: object[], script: Script, headers = {}) {
  const body = { model: 'gpt-4o', stream: way.stream, [way.member]: list };
  gateway.model.next.splice(0, Infinity, script);
  const url = `${gateway.url}/v1/${way.url}/${name}/${way.path}`;
  const response = await call(url, 'POST', body, headers);
  assert.equal(response.status, 200, response.text);
  return response;
}

function effortOf({ way }: Chat, effort: string): object {
  if (way.api === 'responses') return { type: 'configuration_update', reasoning: { effort } };
  return { role: 'system', content: [], output_config: { effort } };
}

function toolChangeOf({ way }: Chat): object {
  const tools = [{ type: 'function', name: 'refund' }];
  if (way.api === 'responses') return { type: 'additional_tools', role: 'developer', tools };
  if (way.api === 'chat') return { role: 'system', tools };
  const tool = { type: 'tool_reference', name: 'refund' };
  return { role: 'system', content: [{ type: 'tool_removal', tool }] };
}

for (const strategy of ['last_n', 'skip_parts', 'manual']) {
  rule(`directives in force outlast the cuts of ${strategy}`, async (chat) => {
    const isApp = chat.way.url === 'apps';
    if (chat.way.padding !== '' || (isApp && strategy !== 'last_n')) return;
    const settings = { token_budget: 1500, policy: { strategy } };
    if (!isApp) await call(`${gateway.url}/v1/contexts/${chat.name}`, 'PUT', settings);
    const history: object[] = [];
    for (let turn = 0; turn < 10; turn++) {
      const added: object[] = [user(`Question ${turn}`)];
      if (turn === 0) added.unshift({ role: 'system', content: 'The rules.' });
      if (turn === 1) added.unshift(effortOf(chat, 'high'));
      if (turn === 2) added.push(toolChangeOf(chat));
      if (turn === 3) added.unshift(effortOf(chat, 'low'));
      history.push(...added);
      const content = `Answer ${turn} ${'abc '.repeat(400)}.`;
      const budget = { 'fastpaca-budget': '1500' };
      await post(chat, isApp ? history : added, (seen) => say(seen, content), budget);
      history.push({ role: 'assistant', content });
      assert.match(got(), /The rules/);
      if (turn >= 2) assert.ok(got().includes(JSON.stringify(toolChangeOf(chat))), `tool ${turn}`);
      if (turn >= 3) assert.match(got(), /"effort":"low"/);
    }
    assert.doesNotMatch(got(), /Answer 4|"effort":"high"/);
  });
}

rule('a question that is asked again with another effort is stored with it', async (chat) => {
  const texts = ['Plan the move of the office.', `The plan of ${chat.name} has three steps.`];
  await chat.ask(texts.slice(0, 1), texts[1] ?? '');
  for (const effort of ['low', 'high']) {
    const list = [...chat.messagesOf(texts), effortOf(chat, effort), user('Go on.')];
    await post(chat, list, (seen) => say(seen, 'Done.'));
    const [context] = await chat.contexts();
    const log = await call(`${gateway.url}/v1/contexts/${context}/tail`);
    assert.ok(log.text.includes(`"effort":"${effort}"`), log.text);
  }
});

rule('a long number keeps its digits in requests, answers, replays and the log', async (chat) => {
  const numbers = [ID, '0.12345678901234567890123', '1e400'];
  const order = numbers.map((literal) => rawJSON(literal));
  const text = { type: 'text', text: 'Find it.', order, cache_control: { type: 'ephemeral' } };
  const list = [{ role: 'user', content: [text], order }];
  const script = (seen: Seen) => say(seen, { name: 'find', arguments: { order } });
  const key = { 'idempotency-key': chat.name };
  const texts = [(await post(chat, list, script, key)).text, got()];
  texts.push((await post(chat, list, script, key)).text);
  const [context] = await chat.contexts();
  texts.push((await call(`${gateway.url}/v1/contexts/${context}/tail`)).text);
  if (chat.way.url === 'contexts') {
    await post(chat, [user('And now?')], (seen) => say(seen, 'Shipped.'));
    texts.push(got());
  }
  for (const each of texts) {
    assert.ok(each.includes(numbers.join()), each);
    assert.doesNotMatch(each, /1234567890123456800/);
  }
});

rule("the providers' headers are passed on, unless they choose an account", async (chat) => {
  const passed = { 'anthropic-user-profile-id': 'p', 'openai-safety-identifier': 's' };
  const withheld = { 'anthropic-organization-id': 'o', 'openai-api-key': 'k', 'x-user': 'u' };
  await chat.ask(['Hi'], 'Hello', { ...passed, ...withheld });
  const headers = gateway.model.seen.at(-1)?.headers ?? {};
  const names = Object.keys({ ...passed, ...withheld }).filter((name) => name in headers);
  assert.deepEqual(names, Object.keys(passed));
});

test('Fastpaca-Context may be in Latin-1', async () => {
  gateway.model.next.splice(0, Infinity, (seen) => say(seen, 'Hello'));
  const body = { model: 'gpt-4o', messages: [user('Hi')] };
  await call(`${gateway.url}/v1/chat/completions`, 'POST', body, { 'fastpaca-context': 'café' });
  assert.deepEqual(await gateway.stored('café'), ['Hi', 'Hello']);
});

test('an item of a conversation keeps a long number', async () => {
  const items = [{ type: 'tool_search_call', call_id: 'c', arguments: { id: rawJSON(ID) } }];
  const { json } = await call(`${gateway.url}/v1/conversations`, 'POST', { items });
  const { text } = await call(`${gateway.url}/v1/conversations/${json['id']}/items`);
  assert.ok(text.includes(`"id":${ID}`), text);
});

test("directives follow Claude's own summary, and leave the system prompt alone", async () => {
  const effort = { role: 'system', content: [], output_config: { effort: 'low' } };
  const removal = { role: 'system', content: [{ type: 'tool_removal', tool: { name: 'a' } }] };
  const summary = {
    role: 'assistant',
    content: [{ type: 'compaction', content: 'So far.', signature: 's' }],
  };
  const url = `${gateway.url}/v1/contexts/compacted/v1/messages`;
  const ask = async (messages: object[], more = {}) => {
    await call(url, 'POST', { model: 'claude', messages, ...more });
    assert.match(got(), /The rules/);
    return gateway.model.seen.at(-1)?.body['messages'];
  };
  gateway.model.next.splice(
    0,
    Infinity,
    (seen) => reply(seen, summary),
    (seen) => say(seen, 'Yes'),
  );
  await ask([effort, user('Hi'), removal], { system: 'The rules.' });
  const text = { type: 'text', text: 'Go on.', cache_control: { type: 'ephemeral' } };
  const marked = { role: 'user', content: [text] };
  assert.deepEqual(await ask([user('Go on.')]), [summary, effort, marked, removal]);
});
