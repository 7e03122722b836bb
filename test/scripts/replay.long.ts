/** `npm run replay` against a real node, behind a proxy that can fail or change its answers. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { serve } from '../support/http-server.ts';
import { startCluster } from '../support/processes.ts';
import { execute } from '../support/programs.ts';

const KEY = 'a-key-of-the-replay-test-0123456789';
const LINE = '{"id":"a","messages":[{"role":"user","parts": [ {"type":"t","n":1.50} ]}]}';

const cluster = await startCluster(1, { FASTPACA_API_KEY: KEY });

function replay(url: string, ...args: string[]) {
  const file = join(cluster.dir, 'chats.jsonl');
  writeFileSync(file, LINE);
  return execute('scripts/replay.ts', [file, '--url', url, '--api-key', KEY, ...args], {
    cwd: cluster.dir,
    env: {},
  });
}

/** Passes calls to the node. `change` gives the status and text of the answer. */
async function proxy(
  t: TestContext,
  change: (method: string, answer: [number, string]) => [number, string],
): Promise<string> {
  return serve(t, async (request, response) => {
    const { method = '', url } = request;
    const { connection: _connection, ...headers } = request.headers as Record<string, string>;
    const body = (await text(request)) || null;
    const answer = await fetch(cluster.node(0).url + url, { method, headers, body });
    const [status, changed] = change(method, [answer.status, await answer.text()]);
    response.writeHead(status, { 'content-type': 'application/json' }).end(changed);
  });
}

const UNAVAILABLE: [number, string] = [503, '{"error":"unavailable","message":"No leader."}'];

test('an append whose answer is lost is sent again, and stored once', async (t) => {
  let appends = 0;
  const url = await proxy(t, (method, answer) =>
    method === 'POST' && ++appends <= 2 ? UNAVAILABLE : answer,
  );
  const { code, out } = await replay(url);
  assert.match(out, /retries: 2 writing, 0 reading\n1 messages written, 0 lost, 0 changed, 0 r/);
  assert.equal(code, 0);
});

test('another node reads back, and other bytes of equal JSON are a change', async (t) => {
  const reader = await proxy(t, (_, [status, body]) => [status, body.replace('1.50', '1.5')]);
  const { code, out } = await replay(`${cluster.node(0).url},${reader}`);
  assert.match(out, /1 messages written, 0 lost, 1 changed/);
  assert.equal(code, 1);
});

test('retries end at the deadline', async (t) => {
  const url = await proxy(t, (method, answer) => (method === 'POST' ? UNAVAILABLE : answer));
  const { code, out } = await replay(url, '--deadline', '1');
  assert.match(out, /POST \/v1\/\S+ found no answer within 1 s; last: .*No leader/);
  assert.equal(code, 1);
});

test('a refusal and a prefix that is in use are named', async () => {
  const { url } = cluster.node(0);
  assert.match((await replay(url, '--api-key', 'wrong')).out, /a: PUT answered 401 /);
  assert.equal((await replay(url, '--prefix', 'p-', '--token-budget', '500')).code, 0);
  assert.match((await replay(url, '--prefix', 'p-')).out, /p-a: .* choose another --prefix/);
});
