/** `fastpaca archive status` against a node that cannot compare, or does not finish starting. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import { run } from './setup.ts';

/** Its comparison fails. */
async function statusOf(t: TestContext, state: string) {
  const answers: Record<string, object> = {
    '/v1/access': { rights: ['admin'], prefixes: [] },
    '/v1/cluster/archive': { state, message: 'the reason', nodes: [{ node: 'n1', state }] },
  };
  let polls = 0;
  const server = createServer(({ url }, response) => {
    if (url === '/v1/cluster/archive') polls++;
    const answer = answers[url ?? ''];
    response.writeHead(answer === undefined ? 409 : 200, { 'content-type': 'application/json' });
    response.end(JSON.stringify(answer ?? { error: 'conflict', message: 'No.' }));
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const FASTPACA_URL = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { code, out } = await run(['archive', 'status'], { FASTPACA_URL });
  return { code, out, polls };
}

test('the state is printed before the conversations are compared', async (t) => {
  const { code, out } = await statusOf(t, 'behind');
  assert.deepEqual([code, out], [1, 'Archive: behind. The reason.\n']);
});

test('a node that is still starting is reported after a few polls', async (t) => {
  const { code, out, polls } = await statusOf(t, 'starting');
  assert.deepEqual([code, out, polls <= 10], [1, 'Archive: starting. The reason.\n', true]);
});
