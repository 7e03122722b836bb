/** The AI SDK adapter beside AI SDK 6. */
import assert from 'node:assert/strict';
import { registerHooks } from 'node:module';
import { test } from 'node:test';
import { createChatStore } from '../../sdk/src/ai-sdk.ts';
import { createClient } from '../../sdk/src/index.ts';

const VERSION_6 = 'data:text/javascript,export function streamText() {}';

test('answer names the version that it needs, before it stores the question', async (t) => {
  const hooks = registerHooks({
    resolve: (name, context, next) => next(name === 'ai' ? VERSION_6 : name, context),
  });
  t.after(() => hooks.deregister());
  const fetch = t.mock.fn(async () => Response.json({}, { status: 400 }));
  const answer = createChatStore(createClient({ baseUrl: 'http://127.0.0.1', fetch })).answer({
    id: 'chat',
    model: 'unused',
    message: { id: 'q', role: 'user', parts: [{ type: 'text', text: 'Hello' }] },
  });
  await assert.rejects(answer, /needs AI SDK 7.*npm install ai@7/);
  assert.equal(fetch.mock.callCount(), 0);
});
