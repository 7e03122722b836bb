/** Parts that a node loads on demand, and that a build could lose (TEST_PROGRAM). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { consoleFiles, LIBRARIES } from '../../src/http/routes/console-files.ts';
import { postMcp, toolCall } from '../support/mcp.ts';
import { call, startCluster } from '../support/processes.ts';

const cluster = await startCluster(1);
const { url } = cluster.node(0);

async function append(id: string, text: string): Promise<void> {
  const message = { role: 'user', parts: [{ type: 'text', text }] };
  const answer = await call(`${url}/v1/contexts/${id}/messages`, 'POST', { message });
  assert.equal(answer.status, 201, answer.text);
}

test('every file of the console is served', async () => {
  assert.match((await call(`${url}/console/`)).text, /modulepreload" href="lib\/preact\.mjs"/);
  for (const [path, read] of consoleFiles()) {
    if (path === 'index.html') continue;
    const { status, text } = await call(`${url}/console/${path}`);
    // An installed package may have newer libraries than the lock file.
    assert.ok(path in LIBRARIES ? status === 200 && text !== '' : text.includes(read()), path);
  }
});

test('the OpenAPI document and the metrics are served', async () => {
  assert.match((await call(`${url}/openapi.json`)).text, /"\/v1\/contexts"/);
  assert.match((await call(`${url}/metrics`)).text, /^fastpaca_/m);
});

test('every tokenizer loads', async () => {
  for (const model of ['gpt-4o', 'gpt-4', 'p50k_base', 'p50k_edit', 'r50k_base', 'gpt2']) {
    const created = await call(`${url}/v1/contexts/${model}`, 'PUT', { model });
    assert.ok(created.status < 300, created.text);
    await append(model, 'Hello');
  }
});

test('MCP loads, and its recall finds a stem', async () => {
  await call(`${url}/v1/contexts/trip`, 'PUT', { token_budget: 1000 });
  await append('trip', 'Two flights to Lisbon');
  const { text } = await postMcp(`${url}/mcp?context=trip`, toolCall('recall', { q: 'flight' }));
  assert.match(text, /Two flights to Lisbon/);
});

test('worker threads take large messages and read a large window', async () => {
  await call(`${url}/v1/contexts/large`, 'PUT', { token_budget: 1_000_000 });
  const text = 'conversation '.repeat(70_000);
  for (let count = 0; count < 6; count++) await append('large', text);
  const window = await call(`${url}/v1/contexts/large/context?for=openai`);
  assert.equal(window.text.split(text).length - 1, 6, window.text.slice(0, 300));
});
