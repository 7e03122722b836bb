/** A program at a context's URL that switches to a larger model after a cut. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { json, say, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway, user } from './setup.ts';

const { model, url } = await startGateway();

function serve(seen: Seen): void {
  model.next.push(serve);
  const tokens = Math.floor(seen.text.length / 4);
  const message = `The maximum context length is 3000 tokens. Your messages resulted in ${tokens} tokens.`;
  if (seen.body.model === 'tiny' && tokens > 3000) json(seen, { error: { message } }, 400);
  else say(seen, 'A');
}

test("one model's refusal does not cut the requests for another", async () => {
  model.next.push(serve);
  const messages = Array.from({ length: 40 }, (_, i) => ({
    role: i % 2 === 0 ? 'user' : 'assistant',
    content: `M${i} ${'word '.repeat(150)}`,
  }));
  const isSentWhole = async (name: string): Promise<boolean> => {
    messages.push(user(`Q${messages.length}`));
    const body = { model: name, messages, context_management: [{ type: 'compaction' }] };
    await call(`${url}/v1/contexts/c/chat/completions`, 'POST', body, {
      'fastpaca-budget': '5000',
    });
    const sent = model.seen.at(-1)?.text ?? '';
    const isWhole = messages.every(({ content }) => sent.includes(content));
    messages.push({ role: 'assistant', content: 'A' });
    return isWhole;
  };
  assert.equal(await isSentWhole('tiny'), false);
  assert.equal(await isSentWhole('gpt-4o'), true);
  assert.equal(await isSentWhole('gpt-4o'), true);
});
