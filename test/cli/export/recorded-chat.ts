/** Calls through the gateway, for the tests that export their records. */
import assert from 'node:assert/strict';
import type { Client } from '../../../sdk/src/index.ts';
import { json, say, type startModel } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';

export const KEY = 'the-key-of-this-test-of-exports';
export const SEED = '9223372036854775807';

export const [system, user, assistant] = ['system', 'user', 'assistant'].map(
  (role) => (content: string) => ({ role, content }),
) as [Speaker, Speaker, Speaker];
type Speaker = (content: string) => { role: string; content: string };
export const tool = (name: string) => ({
  type: 'function',
  function: { name, description: `About ${name}`, parameters: { type: 'object' } },
});
export const linesOf = (text: string) =>
  text.split('\n').flatMap((line) => (line ? JSON.parse(line) : []));

/** The function takes the `answer` as a text or a message of Chat Completions, and returns its id. */
export function asking(
  nodeUrl: string,
  model: Awaited<ReturnType<typeof startModel>>,
  idPrefix = 'chatcmpl',
) {
  let answers = 0;
  return async (path: string, body: object, answer: string | object, headers = {}) => {
    const message = typeof answer === 'string' ? assistant(answer) : answer;
    const usage = { prompt_tokens: 20, completion_tokens: 5 };
    const response = {
      id: `${idPrefix}-${++answers}`,
      choices: [{ message, finish_reason: 'stop' }],
      usage,
    };
    const isChat = !/\/(responses|messages)$/.test(path);
    model.next.push((seen) => (isChat ? json(seen, response) : say(seen, String(answer))));
    const url = `${nodeUrl}/v1/${path}${isChat ? '/chat/completions' : ''}`;
    const answered = await call(
      url,
      'POST',
      { model: 'gpt-4o', ...body },
      { authorization: `Bearer ${KEY}`, ...headers },
    );
    assert.equal(answered.status, 200, answered.text);
    return String(answered.json['id']);
  };
}

export async function recordsOf(client: Client, id: string) {
  const records = await Array.fromAsync(client.context(id).calls());
  return records.map(
    ({ version: _v, cause: _c, extra_tokens: _e, answer_seqs: _s, ...rest }) => rest,
  );
}

export const tools = [tool('find')];
export const first = [system('Old rules'), user('One')];
export const second = [system('New rules'), user('One'), assistant('First'), user('Two')];
export const firstAnswer = { ...assistant('First'), refusal: null, annotations: [] };

/** Writes `chat`, whose prompt changes and whose second answer is regenerated. Returns the answers' ids. */
export async function recordChat(ask: ReturnType<typeof asking>): Promise<string[]> {
  return [
    await ask('contexts/chat', { messages: first, tools, seed: JSON.rawJSON(SEED) }, firstAnswer, {
      'fastpaca-labels': 'prompt=v1',
    }),
    await ask('contexts/chat', { messages: second, tools }, 'Poor', {
      'fastpaca-labels': 'prompt=v2',
    }),
    await ask('contexts/chat', { messages: second, tools }, 'Good', {
      'fastpaca-labels': 'prompt=v2',
    }),
  ];
}
