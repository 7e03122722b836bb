/** A cut at an application's URL has a summary of the rest if a header asks for one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { say, startModel, type Seen } from '../../support/model/index.ts';
import { call, startCluster, until } from '../../support/processes.ts';
import { textsOf, user } from '../calls/setup.ts';
import { assistant, system, telling } from './setup.ts';

test('a cut has the summary after the system prompt, and else only messages of the request', async (t) => {
  const model = await startModel();
  const cluster = await startCluster(1, { FASTPACA_UPSTREAM_URL: model.url }, t);
  let turns = 0;
  let gist = 'The gist.';
  const serve = (seen: Seen): void => {
    model.next.push(serve);
    const text = seen.text.includes('<new_messages>') ? gist : telling(`A${turns}`);
    say(seen, text, { tokens: undefined });
  };
  model.next.push(serve);
  const headers = { 'fastpaca-budget': '2000', 'fastpaca-policy': 'summary' };
  const messages = [system('S')];
  const ask = async () => {
    messages.push(user(`Q${++turns} ${'word '.repeat(200)}`));
    const body = { model: 'gpt-4o', chat: true, messages };
    await call(`${cluster.node(0).url}/v1/apps/gist/chat/completions`, 'POST', body, headers);
    const got = textsOf(model.seen.findLast((seen) => seen.body['chat'])?.body['messages']);
    messages.push(assistant(telling(`A${turns}`)));
    return got;
  };
  await until('the model gets a summary', async () => {
    const got = await ask();
    const others = got.filter((text) => !textsOf(messages).includes(text));
    if (others.length === 0) return false;
    assert.deepEqual(others, [got[1]]);
    assert.match(got[1] ?? '', /^Summary.*The gist\.$/s);
    return true;
  });

  gist = 'The new gist.';
  messages.splice(3, 2);
  await until('the model gets a summary of the changed history', async () => {
    const got = await ask();
    assert.ok(!got.some((text) => text.endsWith('The gist.')));
    return got[1]?.endsWith(gist) === true;
  });
});
