/** Four users talk at once to a real llama-server whose slots share one context. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import OpenAI from 'openai';
import { call, startCluster } from '../../support/processes.ts';
import { serveModel, SMOLLM, TEXT } from './llama-server.ts';

const SLOT_TOKENS = 2048;
const TURNS = 50;
const BROKEN_OFF = 'Error: Context size has been exceeded.';
const COMPLAINT = 'I ordered a chain, a lamp and two tyres, and nothing has arrived yet. ';
const PIXEL =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
const IMAGE = [
  { type: 'image_url' as const, image_url: { url: `data:image/png;base64,${PIXEL}` } },
];

test('no refusal costs a user a later turn, or his budget', async (t) => {
  const server = await serveModel(t, SMOLLM, SLOT_TOKENS, ['--parallel', '4', '--kv-unified']);
  const cluster = await startCluster(1, { FASTPACA_UPSTREAM_URL: `${server}/v1` }, t);

  const talk = async (number: number): Promise<void> => {
    const baseURL = `${cluster.node(0).url}/v1/contexts/user-${number}`;
    const client = new OpenAI({ baseURL, apiKey: 'none' });
    const ask = async (content: string | typeof IMAGE) => {
      const request = { model: SMOLLM.name, messages: [{ role: 'user' as const, content }] };
      const { completions } = client.chat;
      const answer = await (number % 2
        ? completions.stream(request).finalChatCompletion()
        : completions.create(request));
      return answer.choices[0]?.message.content;
    };
    for (let turn = 0; turn < TURNS; turn++) {
      if (turn === 10 + number) await assert.rejects(ask(IMAGE), /image input is not supported/);
      if (turn === 20 + number)
        await assert.rejects(ask(COMPLAINT.repeat(300)), /exceeds the available context size/);
      // The server may run out of space in the middle of an answer. Its first words are then stored.
      const answer = await ask(`Question ${turn}. ${COMPLAINT.repeat(6)}`).catch(String);
      const mayBreakOff = number % 2 === 1;
      if (!mayBreakOff || answer !== BROKEN_OFF) assert.equal(answer, TEXT);
    }
    const { token_budget: budget, message_count: count } = (await call(baseURL)).json;
    assert.equal(count, 2 * TURNS);
    assert.ok(Number(budget) >= 0.8 * SLOT_TOKENS && Number(budget) < SLOT_TOKENS, `${budget}`);
  };
  await Promise.all([0, 1, 2, 3].map(talk));
});
