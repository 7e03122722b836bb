/** Real programs talk to a real llama-server through the gateway, for ten times its context. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { startCluster } from '../../support/processes.ts';
import { ROOT } from '../../support/programs.ts';
import { tool } from '../../support/tools.ts';
import { PROGRAMS } from './gateway-programs.ts';
import { serveModel, TEXT } from './llama-server.ts';
import { assertLongChat, CONTEXT_TOKENS, MODEL, questions, result, steer } from './long-chat.ts';
import { post, type Json } from './server-formats.ts';

/** The texts, calls and results of a conversation in any layout, without prompt and reasoning. */
function linesOf(value: Json, role = ''): string[] {
  if (Array.isArray(value)) return value.flatMap((each) => linesOf(each, role));
  if (typeof value === 'string') return [`${role}: ${value.trim()}`];
  if (!value || value.role === 'system' || value.type === 'reasoning') return [];
  const id = ['call_id', 'callId', 'toolCallId', 'tool_call_id']
    .map((name) => value[name])
    .find(Boolean);
  const output = value.output ?? value.content ?? value.text;
  if (id && output) return linesOf(output, id);
  if (id || value.function) return [`call ${id ?? value.id}`];
  const inner = [value.text ?? value.value ?? value.content ?? value.parts, value.tool_calls];
  return linesOf(inner, value.role ?? role);
}

test('programs that change only their URL', async (t) => {
  const server = await serveModel(t, MODEL, CONTEXT_TOKENS);
  const upstream = await steer(t, server);
  const cluster = await startCluster(1, { FASTPACA_UPSTREAM_URL: upstream.url }, t);

  for (const [i, [name, program]] of Object.entries(PROGRAMS).entries()) {
    await t.test(name, async () => {
      const baseURL = `${cluster.node(0).url}/v1/contexts/chat-${i}`;
      upstream.statuses.length = 0;
      const lines = linesOf(await program({ baseURL, model: MODEL.name, questions, result }));
      assert.deepEqual(linesOf((await post(`${baseURL}/messages?limit=1000`)).messages), lines);
      await assertLongChat(baseURL, lines, upstream);
    });
  }

  await t.test('the samples of docs/gateway.md run as printed, in one conversation', async () => {
    const { url } = cluster.node(0);
    const page = readFileSync(join(ROOT, 'docs/gateway.md'), 'utf8');
    for (const [sample, program, ...options] of [
      [/^```python\n(.*?)^```/ms, tool('python', 'python'), '-c'],
      [/^```sh\n(curl .*?)^```/ms, 'bash', '-c'],
    ] as const) {
      const code = sample.exec(page)?.[1]?.replace('localhost:4000', new URL(url).host) ?? '';
      const { stdout } = await promisify(execFile)(program, [...options, code], { cwd: ROOT });
      assert.ok(stdout.includes(TEXT), stdout);
    }
    const lines = linesOf((await post(`${url}/v1/contexts/chat-17/messages`)).messages);
    assert.deepEqual([lines.length, lines[0]], [6, 'user: My name is Ada.']);
  });
});
