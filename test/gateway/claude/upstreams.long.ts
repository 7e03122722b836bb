/** A real node in front of an upstream for each API, or of Anthropic's alone. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import Anthropic from '@anthropic-ai/sdk';
import { startNode } from '../../cli/setup.ts';
import { json } from '../../support/model/index.ts';
import { freePort } from '../../support/ports.ts';
import { call, until } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';
import { REQUEST, type Json } from './setup.ts';
import { startUpstreams } from './upstreams.ts';

const OWN = { 'x-api-key': 'of-the-caller', 'content-type': 'application/json' };

async function ask(url: string, model = REQUEST.model) {
  const body = JSON.stringify({ ...REQUEST, model, messages: [user('Hello')] });
  const response = await fetch(url, { method: 'POST', headers: OWN, body });
  return { status: response.status, text: await response.text() };
}

test('each upstream gets its own calls and its own key, and both are reported', async (t) => {
  const { openai, anthropic } = await startUpstreams(t);
  const { node, cli } = await startNode(undefined, { ...openai.env, ...anthropic.env });
  const base = `${node.url}/v1/contexts`;
  assert.match((await ask(`${base}/a/v1/messages`, 'own-24')).text, /Said by anthropic/);
  assert.match((await ask(`${base}/b/chat/completions`, 'gpt-4o')).text, /Said by openai/);
  const { json: context } = await call(`${base}/a`);
  assert.match(JSON.stringify(context['model_fit']), /9024/);

  const report: Json = (await call(`${node.url}/v1/cluster/upstream`)).json;
  assert.deepEqual([report['models'].length, report['anthropic'].models.length], [2, 25]);
  assert.deepEqual(
    [...openai.seen, ...anthropic.seen].map(({ path }) => path),
    ['/v1/chat/completions', '/v1/messages'],
  );
  for (const { seen, lists, key } of [openai, anthropic]) {
    const sent = JSON.stringify([...seen, ...lists].map(({ headers }) => headers));
    assert.deepEqual(new Set(sent.match(/the-key-of-\w+|of-the-caller/g)), new Set([key]));
  }

  const checks = async () => (await node.log()).match(/upstream_checked/g)?.length;
  await until('both checks', async () => (await checks()) === 2);
  anthropic.next.push((seen) => json(seen, { error: { message: `Not ${anthropic.key}` } }, 401));
  assert.match((await ask(`${node.url}/v1/messages`)).text, /Not \*\*\*/);
  anthropic.listStatus = 401;
  const { code, out } = await cli('doctor');
  assert.ok(out.includes(`Upstream ${openai.origin} answers`), out);
  assert.match(out, /Upstream \S+ \(Anthropic's API\) fails: .*FASTPACA_ANTHROPIC_KEY/);
  assert.equal(code, 1);
  assert.doesNotMatch(out + (await node.log()), /the-key-of/);
});

test("a node with only Anthropic's URL passes the caller's key on, and refuses OpenAI's calls", async (t) => {
  const { anthropic } = await startUpstreams(t);
  const { node, cli } = await startNode(undefined, { FASTPACA_ANTHROPIC_URL: anthropic.origin });
  const url = `${node.url}/v1/apps/shop/v1/messages`;
  assert.equal((await ask(url)).status, 200);
  assert.equal(anthropic.seen[0]?.headers['x-api-key'], 'of-the-caller');
  const refused = await ask(`${node.url}/v1/contexts/b/chat/completions`);
  assert.equal(refused.status, 404);
  assert.match(refused.text, /only Anthropic's API.*FASTPACA_UPSTREAM_URL/);
  assert.match((await cli('doctor')).out, /\(Anthropic's API\) answers, and lists 25 models/);
  for (const base of ['', '/v1/apps/shop']) {
    const { models } = new Anthropic({ baseURL: node.url + base, apiKey: 'k', authToken: null });
    const listed = await Array.fromAsync(models.list({ limit: 20 }));
    assert.deepEqual([listed.length, listed.at(-1)?.id], [25, 'own-24']);
  }

  anthropic.next.push(
    ({ out }) => out.writeHead(308).end(),
    ({ out }) => out.end('<html>'),
  );
  assert.match((await ask(url, 'own-1')).text, /answered 308.*FASTPACA_ANTHROPIC_URL/);
  assert.match((await ask(url, 'own-2')).text, /without JSON.*FASTPACA_ANTHROPIC_URL/);
});

test('a connection that fails names the settings of its upstream', async () => {
  const FASTPACA_ANTHROPIC_URL = `http://127.0.0.1:${await freePort()}`;
  const { node } = await startNode(undefined, { FASTPACA_ANTHROPIC_URL });
  const { status, text } = await ask(`${node.url}/v1/messages`);
  assert.equal(status, 502);
  assert.match(text, /--anthropic or FASTPACA_ANTHROPIC_URL/);
});

test("a caller's key for Anthropic's API reaches only a server that is named for that API", async (t) => {
  const { openai } = await startUpstreams(t);
  const upstream = { FASTPACA_UPSTREAM_URL: `${openai.origin}/v1` };
  const { node } = await startNode(undefined, upstream);
  for (const path of ['/apps/shop/v1/messages', '/messages', '/messages/count_tokens']) {
    openai.next.push((seen) => json(seen, { error: { message: 'No key' } }, 401));
    const { status, text } = await ask(`${node.url}/v1${path}`);
    assert.deepEqual([status, /FASTPACA_ANTHROPIC_URL/.test(text)], [401, true], text);
  }
  assert.doesNotMatch(JSON.stringify(openai.seen.map(({ headers }) => headers)), /of-the-caller/);
  await node.restart('SIGTERM', { FASTPACA_ANTHROPIC_URL: upstream.FASTPACA_UPSTREAM_URL });
  await ask(`${node.url}/v1/messages`);
  assert.equal(openai.seen.at(-1)?.headers['x-api-key'], 'of-the-caller');
});
