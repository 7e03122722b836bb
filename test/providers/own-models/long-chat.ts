/** A chat with a tool, of ten times the context of a real llama-server, for tests of the gateway. */
import assert from 'node:assert/strict';
import { request } from 'node:http';
import { text as bodyOf } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { serve } from '../../support/http-server.ts';
import { until } from '../../support/processes.ts';
import { MODELS } from './llama-server.ts';
import { post, type Json } from './server-formats.ts';

export const CONTEXT_TOKENS = 1024;
export const MODEL = MODELS.find(({ name }) => name.startsWith('Qwen')) ?? assert.fail();
const COMPLAINT = 'I ordered a chain, a lamp and two tyres, and nothing has arrived yet. ';
export const questions = Array.from(
  { length: 26 },
  (_, i) => `Question ${i}. ${COMPLAINT.repeat(14)}Why?`,
);
export const result = 'The parcel left our store on Monday, and will arrive on Friday.';

function isQuestion({ role, content }: Json): boolean {
  return role === 'user' && content[0].type !== 'tool_result';
}

/**
 * The model calls its tool in every answer. This proxy stops it before the call if it has no tool
 * or a result has come, and records the status of each answer.
 */
export async function steer(t: TestContext, server: string) {
  const statuses: number[] = [];
  const proxy = await serve(t, async (given, out) => {
    const { url, method } = given;
    const body = JSON.parse((await bodyOf(given)) || '{}');
    const stop = url?.startsWith('/v1/messages') ? 'stop_sequences' : 'stop';
    if (!body.tools || !isQuestion((body.messages ?? body.input).at(-1)))
      body[stop] = ['\n<tool_call>'];
    request(server + url, { method }, (answer) => {
      if (method === 'POST') statuses.push(answer.statusCode ?? 0);
      answer.pipe(out.writeHead(answer.statusCode ?? 0, answer.headers));
    }).end(method === 'POST' ? JSON.stringify(body) : undefined);
  });
  return { url: `${proxy}/v1`, server, statuses };
}

type Upstream = Awaited<ReturnType<typeof steer>>;

/** The chat outgrew the model, few calls were refused, and the context at `url` bills the rest. */
export async function assertLongChat(url: string, lines: string[], upstream: Upstream) {
  const { server, statuses } = upstream;
  // A question, a text with two calls, their results, and a text.
  assert.equal(lines.length, 7 * questions.length);
  const { tokens } = await post(`${server}/tokenize`, { content: lines.join('\n') });
  assert.ok(tokens.length >= 10 * CONTEXT_TOKENS, `${tokens.length} tokens`);

  const refusals = statuses.filter((status) => status !== 200).length;
  assert.equal(statuses.length - refusals, 2 * questions.length);
  assert.ok(refusals <= 2, `${refusals} refusals`);
  await until('the bill has each call', async () => {
    const { calls } = await post(`${url}/costs?limit=1000`);
    const measured = calls.filter((one: Json) => one.input_tokens > 0 && one.output_tokens > 0);
    return measured.length === 2 * questions.length;
  });
}
