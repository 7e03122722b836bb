/** Rows of `fastpaca import` that several files share, their bills, and a deleted conversation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseMap } from '../../../cli/src/formats/map-option.ts';
import type { ImportOptions } from '../../../cli/src/import/index.ts';
import { Plan, type Conversation } from '../../../cli/src/import/plan.ts';
import { readFile } from '../../../cli/src/import/read-files.ts';
import { Spool } from '../../../cli/src/files/spool.ts';
import { Store } from '../../../cli/src/import/store.ts';
import type { Access } from '../../../sdk/src/index.ts';
import { createClient } from '../../../sdk/src/index.ts';
import { save } from '../files-fixtures.ts';

/** The first conversation of CSV files. */
async function planned(files: readonly string[], options: ImportOptions = {}) {
  const plan = new Plan(options, new Spool(16_384));
  for (const [index, text] of files.entries()) {
    await readFile(save(text, `part${index}`), plan, options);
  }
  const conversation = plan.conversations().next().value as Conversation;
  const texts = [...plan.messages(conversation)].map(({ parts }) => parts[0]?.['text']).join(' ');
  return { plan, conversation, texts };
}

test('rows that two files share are stored once, also if they have one time or seq', async () => {
  const timed = (...texts: string[]): string =>
    `chat_id,role,content,created_at\n${texts.map((text) => `7,user,${text},2025-03-14 09:30\n`).join('')}`;
  assert.equal((await planned([timed('a', 'b', 'b'), timed('a', 'b', 'b', 'c')])).texts, 'a b b c');
  assert.equal((await planned([timed('a', 'b'), timed('c')], { join: true })).texts, 'a b c');
  await assert.rejects(planned([timed('Hi', 'Ada'), timed('Hi', 'Bob')]), /--join/);
  const map = parseMap('question=q,answer=a');
  const pairs = (...seqs: number[]): string =>
    `chat_id,seq,q,a\n${seqs.map((seq) => `7,${seq},q${seq},a${seq}\n`).join('')}`;
  assert.equal((await planned([pairs(1, 2), pairs(2, 3)], { map })).texts, 'q1 a1 q2 a2 q3 a3');
});

test('a long id with a counter is no evidence that two files have one conversation', async () => {
  const files = ['Ada', 'Bob'].map(
    (name, i) => `chat_id,role,content,id\nconversation00000001,user,${name},${i}\n`,
  );
  await assert.rejects(planned(files), /--join/);
});

test('mapped files are joined with one system prompt, which is no shared row', async () => {
  const map = parseMap('question=q,answer=a,system=s');
  const rows = (...seqs: number[]): string[] =>
    seqs.map((seq) => `chat_id,seq,q,a,s\n7,${seq},q${seq},a${seq},S\n`);
  assert.equal((await planned(rows(1, 2), { map })).texts, 'S q1 a1 q2 a2');
  await assert.rejects(planned(rows(1, 5), { map }), /--join/);
});

test('each mapped row is a call of its own, also if "id" names the conversation', async () => {
  const map = parseMap('conversation=id,question=q,answer=a');
  const { conversation } = await planned(['id,q,a,prompt_tokens\n7,q,a,10\n7,q,a,20\n'], { map });
  const calls = [...conversation.calls.values()].flat();
  assert.deepEqual(
    calls.map(({ usage }) => usage['input_tokens']),
    [10, 20],
  );
});

test('a response in a cell has its usage', async () => {
  const cells = [
    { messages: [{ role: 'user', content: 'q' }] },
    { choices: [{ message: { role: 'assistant', content: 'a' } }], usage: { prompt_tokens: 10 } },
  ].map((value) => `"${JSON.stringify(value).replaceAll('"', '""')}"`);
  const map = parseMap('question=q,answer=a');
  const { conversation, texts } = await planned([`q,a\n${cells.join()}\n`], { map });
  assert.deepEqual([texts, conversation.calls.get(1)?.[0]?.usage['input_tokens']], ['q a', 10]);
});

test('the command that brings a deleted conversation back names its tenant', async () => {
  const { plan, conversation } = await planned(['chat_id,role,content\n-my chat,user,Hi\n']);
  const fetch = async () => Response.json({ id: '-my chat', status: 'tombstoned' });
  const client = createClient({ baseUrl: 'http://127.0.0.1', fetch });
  const access: Access = {
    via: 'open',
    name: null,
    tenant: 'acme',
    contexts: ['*'],
    rights: ['read', 'write'],
    operator: true,
    expires_at: null,
    limits: {},
  };
  const store = new Store({ client, access }, plan, {});
  await assert.rejects(
    store.add(conversation, () => {}),
    /fastpaca undelete --tenant acme -- '-my chat'$/,
  );
});
