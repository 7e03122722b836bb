/** An upstream may put any JSON where a text or a number belongs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SUMMARY_APIS } from '../../../src/models/summaries/summary-apis.ts';
import { say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway, user } from '../calls/setup.ts';

const { model, url, get } = await startGateway();
const ODD = { toString: 1 };
let count = 0;

/** The record of a call whose stream begins with this event. */
async function recordAfter(path: string, first: object) {
  const id = `odd-${++count}`;
  model.next.push((seen) => {
    seen.out.writeHead(200, { 'content-type': 'text/event-stream' });
    seen.out.write(`data: ${JSON.stringify(first)}\n\n`);
    say(seen, 'Hello');
  });
  const member = path === 'responses' ? 'input' : 'messages';
  const body = { model: 'gpt-4o', stream: true, [member]: [user('Hi')] };
  await call(`${url}/v1/contexts/${id}/${path}`, 'POST', body);
  const { calls } = await get(`${id}/costs`);
  return (calls as object[])[0];
}

test('an odd event does not end its stream', async () => {
  for (const [path, first] of [
    ['responses', { type: ODD }],
    ['chat/completions', { type: ODD, choices: [{ index: ODD, delta: {} }] }],
  ] as const) {
    assert.partialDeepStrictEqual(await recordAfter(path, first), { status: 'completed' });
  }
});

test('an odd error is recorded under its code', async () => {
  const error = { type: 'own_fault', code: ODD, message: ODD };
  const record = await recordAfter('chat/completions', { error, usage: { prompt_tokens: ODD } });
  assert.match(JSON.stringify(record), /own_fault/);
});

test('a summary with an odd end is read', () => {
  const content = [{ type: 'text', text: 'Gist' }];
  const answer = { content, stop_reason: ODD, usage: { input_tokens: ODD } };
  assert.match(JSON.stringify(SUMMARY_APIS.anthropic.completionOf(answer)), /Gist/);
});
