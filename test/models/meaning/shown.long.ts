/** Recall by meaning in the command line and the tools. Each test builds on the one before. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { createClient } from '../../../sdk/src/index.ts';
import { recallTools } from '../../../sdk/src/tools.ts';
import { startEmbeddings } from '../../support/model/embeddings.ts';
import { call } from '../../support/processes.ts';
import { execute, ROOT } from '../../support/programs.ts';
import { ABOUT_DOG, PUPPY, RECALLING, SMALL_TALK, startPostgres, startSite } from './site.ts';

const model = await startEmbeddings();
after(() => model.close());
const site = await startSite(1, await startPostgres(), { FASTPACA_EMBEDDING_URL: model.url });
const node = site.cluster.node(0);
const client = createClient({ baseUrl: node.url });
const env = { FASTPACA_URL: node.url };
const cli = (...args: string[]) => execute('cli/fastpaca.js', args, { cwd: ROOT, env });
const search = (...args: string[]) => cli('search', '--context=pets', ...args);

await site.say('pets', [PUPPY, ...SMALL_TALK, 'It is about QX-4471.', ...SMALL_TALK], RECALLING);
await site.embedded('pets');
await site.firstByMeaning('pets', ABOUT_DOG);

test('search shows hits without a matching word, but none for a word that occurs', async () => {
  const near = await search('--json', ABOUT_DOG);
  assert.match(near.out, /Rex/);
  assert.match(near.err, /No word matches/);
  const both = await search('dog QX-4471');
  assert.match(both.out, /^ID.*\n.*QX-4471[^]*Rex/);
  assert.match(both.err, /by words and meaning/);
  for (const word of ['QX-4471', 'about']) {
    assert.equal(JSON.parse((await search('--json', word)).out).seq, 62);
  }
});

test('the tools pass `meaning` on, and their stored result is not recalled', async () => {
  const input = { q: ABOUT_DOG };
  const content = await recallTools(client, { context: 'pets' }).run('recall', input);
  assert.match(content, /Rex.*"meaning":true/);
  const params = { name: 'recall', arguments: input };
  const body = { jsonrpc: '2.0', id: 1, method: 'tools/call', params };
  const accept = 'application/json, text/event-stream';
  const { text } = await call(`${node.url}/mcp?context=pets`, 'POST', body, { accept });
  assert.match(text, /Rex.*meaning\\":true/);

  const message = { role: 'tool', tool_call_id: 'c1', content };
  await site.send('/contexts/copy/messages', 'POST', { create: true, message });
  await site.embedded('copy');
  assert.deepEqual((await site.recall('copy', 'puppy')).passages, []);
  assert.deepEqual(await site.seqsWithVector('copy'), []);
});

test('why embeds the question of a turn once', async () => {
  await site.say('pets', [ABOUT_DOG]);
  for (const content of ['One moment.', 'I know it.']) {
    await client.context('pets').append({ role: 'assistant', content });
  }
  await site.embedded('pets');
  const before = model.timesGot(ABOUT_DOG);
  const { out } = await cli('why', 'pets', 'Rex');
  assert.match(out, /^For 2 answers it depended on recall, which finds it for 2\./);
  assert.match(out, /Recall finds it\. .* message 1\. Recall goes by words and meaning\./);
  assert.equal(model.timesGot(ABOUT_DOG), before + 1);
  assert.match((await cli('why', 'pets', 'my dog')).out, /^The model had it for 2 of 2 answers\./);
  assert.match((await cli('doctor')).out, /Recall by meaning is on\./);
});

test('why begins with the answers that depended on recall', async () => {
  await site.say('mixed', [PUPPY], RECALLING);
  const answer = () => client.context('mixed').append({ role: 'assistant', content: 'I see.' });
  await answer();
  await site.say('mixed', [...SMALL_TALK, '?']);
  await answer();
  const { out } = await cli('why', 'mixed', 'Rex');
  assert.match(out, /^For 1 answer it depended on recall, which finds it for 0[^]*had it for 1/);
});

test('after a restart with a failing model, why does not claim what the model had', async () => {
  model.reply = () => ({ status: 401 });
  await node.restart('SIGTERM');
  await site.untilJobFails(/401/);
  const { out } = await cli('why', 'pets', 'Rex');
  assert.match(
    out,
    /may have got others[^]*Recall misses it\..*alone\. The embedding model failed/,
  );
  assert.doesNotMatch(out, /did not have|without it/i);
  assert.match((await search('--json', 'Rex')).err, /alone\. The embedding model failed/);
  const doctor = await cli('doctor');
  assert.match(doctor.out, /The vectors job is failing.*401.*by their words/);
  assert.equal(doctor.code, 1);
});
