/** Refusals of a browser's EventSource. test/deploy/nginx/nginx-failures.long.ts has the real browser. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterProcesses, until } from '../support/processes.ts';

const CLIENT = { accept: 'text/event-stream', 'user-agent': 'Mozilla/5.0' };
const EVENT_SOURCE = { ...CLIENT, 'cache-control': 'no-cache' };

test('an EventSource gets an empty stream in place of 503 and 429, and other clients get the status', async (t) => {
  // One node of three has no quorum.
  const cluster = await ClusterProcesses.create(3, {
    FASTPACA_REQUEST_TIMEOUT_MS: '200',
    FASTPACA_RATE_LIMIT: '20',
  });
  t.after(() => cluster.stop());
  const node = cluster.node(0);
  node.start();
  await until('the node to listen', async () => (await node.readiness()).status === 503);
  const ask = async (path: string, headers: Record<string, string>): Promise<string> => {
    const answer = await fetch(`${node.url}/v1/contexts/c${path}`, { headers });
    return `${answer.status} ${answer.headers.get('content-type')} ${await answer.text()}`;
  };
  for (const path of ['/stream', '/drafts/d/stream']) {
    assert.match(
      await ask(path, EVENT_SOURCE),
      /^200 text\/event-stream : \{"error":"raft_unavailable".*\n$/,
    );
    assert.match(await ask(path, CLIENT), /^503 application\/json/);
    assert.match(await ask(path, { ...EVENT_SOURCE, 'user-agent': 'node' }), /^503 /);
    assert.match(await ask(path, { ...EVENT_SOURCE, 'fastpaca-tenant': 'no name' }), /^400 /);
  }
  await until('the rate limit', async () => (await ask('/stream', CLIENT)).startsWith('429'));
  assert.match(
    await ask('/stream', EVENT_SOURCE),
    /^200 text\/event-stream : \{"error":"rate_limited"/,
  );
});
