/** Recall by meaning without a stand-in: all-MiniLM-L6-v2 in llama.cpp, and pgvector. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  ABOUT_DOG,
  PUPPY,
  RECALLING,
  startPostgres,
  startSite,
} from '../../models/meaning/site.ts';
import { call, until } from '../../support/processes.ts';
import { serveEmbeddings } from './llama-server.ts';

const CHATTER = [
  'The invoice is due',
  'My sister moves to Lisbon',
  'We baked sourdough bread',
  'The car needs new brakes',
  'I have a dentist appointment',
  'It rained for hours',
  'Our team lost the match',
  'I started a novel about Rome',
  'The deployment failed twice',
  'We painted the kitchen green',
  'My flight leaves at noon',
  'The neighbours gave a party',
].flatMap((news) => ['Monday', 'Tuesday', 'Friday', 'Sunday'].map((day) => `${news} on ${day}.`));
/** One piece, with a token for each character. The server takes 512. */
const CHINESE = '我的家人明天去北京'.repeat(80);

test('recall with a real embedding model', async (t) => {
  const url = `${await serveEmbeddings(t)}/v1`;
  const site = await startSite(1, await startPostgres(), {
    FASTPACA_EMBEDDING_MODEL: 'all-MiniLM-L6-v2',
    FASTPACA_EMBEDDING_URL: url,
  });
  await site.say('chat', CHATTER.toSpliced(8, 0, PUPPY), RECALLING);
  await site.embedded('chat');

  await t.test('finds the puppy by "dog", and not by another question', async () => {
    assert.match(await site.firstByMeaning('chat', ABOUT_DOG), /Rex/);
    const other = await site.firstByMeaning('chat', 'When does the plane depart?');
    assert.match(other, /flight/);
    assert.doesNotMatch(other, /Rex/);
  });

  await t.test('a window quotes the puppy', async () => {
    // On a busy machine a turn can take too long for the meaning, and the next one is tried.
    await until('a turn by meaning', async () => {
      await site.say('chat', [ABOUT_DOG]);
      return (await site.send('/contexts/chat/context')).recalled?.meaning === true;
    });
    const { messages } = await site.send('/contexts/chat/context');
    assert.match(JSON.stringify(messages), /<earlier_messages>.*Rex.*<\/earlier_messages>/);
  });

  await t.test('a text with too many tokens is shortened, and odd texts hold up none', async () => {
    const refusal = await call(`${url}/embeddings`, 'POST', { input: [CHINESE] });
    assert.match(refusal.text, /too large/);
    await site.say('odd', [CHINESE, ' ', '\u200b', 'Half \ud83d, and \0.', PUPPY]);
    await site.embedded('odd');
    assert.deepEqual(await site.seqsWithVector('odd'), [1, 3, 4, 5]);
  });
});
