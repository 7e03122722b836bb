/** Compaction webhook of three nodes: every context is reported, even if nodes are killed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { text as readText } from 'node:stream/consumers';
import { serve } from '../support/http-server.ts';
import { call, startCluster, until } from '../support/processes.ts';

const CONTEXTS = 40;

test('every context that needs compaction is reported although a node is killed', async (t) => {
  const told = new Set<string>();
  const figures = new Set<string>();
  let isTaking = false;
  const origin = await serve(t, async (request, response) => {
    const body = await readText(request);
    const { context_id: id, version, used_tokens: used, token_budget: budget } = JSON.parse(body);
    figures.add(`${version} ${used} ${budget}`);
    if (isTaking) told.add(id);
    response.writeHead(isTaking ? 204 : 503).end();
  });
  const cluster = await startCluster(3, { FASTPACA_COMPACTION_WEBHOOK: `${origin}/`, FASTPACA_COMPACTION_WEBHOOK_SECRET: 'the-key-of-the-webhook' }, t);

  const ids = Array.from({ length: CONTEXTS }, (_, i) => `due-${i}`);
  for (const id of ids) {
    const url = `${cluster.node(1).url}/v1/contexts/${id}`;
    assert.ok((await call(url, 'PUT', { token_budget: 100, policy: { strategy: 'manual' } })).status < 300);
    assert.ok((await call(`${url}/messages`, 'POST', { message: { role: 'user', parts: [{ type: 'text', text: 'x' }], token_count: 90 } })).status < 300);
  }
  // Nothing has been taken so far: what the dead node knew is told by those that lead its groups now.
  await cluster.node(0).kill('SIGKILL');
  isTaking = true;
  await until(`all to be told of, not ${told.size}`, () => told.size === CONTEXTS, 60_000);
  assert.deepEqual([...figures], ['1 90 100']);
});
