/** The manual's program with OpenAI's Go package. */
import { test } from 'node:test';
import { assertChatStored, startSite } from './page.ts';

const site = await startSite('go');

test('the gateway stores the chat of openai-go', async () => {
  site.write('gateway/main.go', site.block('go'));
  await assertChatStored(site, await site.run('go run ./gateway'));
});
