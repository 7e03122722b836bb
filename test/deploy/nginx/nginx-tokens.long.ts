/** Tokens of pages through a real nginx: they reach the node, and no log. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Agent, fetch as fetchWith } from 'undici';
import { WebSocket } from 'ws';
import { LIST_TOOLS, MCP_HEADERS } from '../../support/mcp.ts';
import { call, ClusterProcesses, until } from '../../support/processes.ts';
import { startNginx } from './nginx.ts';

const KEY = 'key-of-the-operator';
const PAGE = { origin: 'https://chat.example.com' };
const EVENT_SOURCE = {
  ...PAGE,
  accept: 'text/event-stream',
  'cache-control': 'no-cache',
  'user-agent': 'Mozilla/5.0',
};

test('preflights and tokens pass, and no log has a token, also while the nodes are down', async (t) => {
  const cluster = await ClusterProcesses.start(1, { FASTPACA_API_KEY: KEY });
  t.after(() => cluster.stop());
  const node = cluster.node(0);
  const nodes = [node.port, node.port, node.port];
  const port = await startNginx(t, { nodes, logs: cluster.dir });
  const dispatcher = new Agent({ connect: { rejectUnauthorized: false } });
  t.after(() => dispatcher.destroy());
  const context = `https://127.0.0.1:${port}/v1/contexts/a`;
  const ask = async (url: string, headers: Record<string, string>, method = 'GET') => {
    const answer = await fetchWith(url, { method, headers, dispatcher });
    await answer.body?.cancel();
    return [answer.status, answer.headers.get('access-control-allow-origin')];
  };

  const operator = { authorization: `Bearer ${KEY}` };
  await call(`${node.url}/v1/contexts/a`, 'PUT', {}, operator);
  const signed = await call(`${node.url}/v1/tokens`, 'POST', { contexts: ['a'] }, operator);
  const token = String(signed.json['token']);
  const stream = `${context}/stream?access_token=${token}`;
  const preflight = { ...PAGE, 'access-control-request-headers': 'authorization' };
  for (const url of [context, `${context}/messages`, `${context}/stream`]) {
    assert.deepEqual(await ask(url, preflight, 'OPTIONS'), [204, '*'], url);
  }
  assert.deepEqual(await ask(context, { ...PAGE, authorization: `Bearer ${token}` }), [200, '*']);
  const mcp = await fetchWith(`https://127.0.0.1:${port}/mcp`, {
    method: 'POST',
    headers: { ...MCP_HEADERS, authorization: `Bearer ${token}` },
    body: JSON.stringify(LIST_TOOLS),
    dispatcher,
  });
  assert.match(await mcp.text(), /"name":"recall"/);
  assert.deepEqual(await ask(stream, EVENT_SOURCE), [200, '*']);
  assert.equal((await ask(`${stream}x`, EVENT_SOURCE))[0], 401);
  const feed = `https://127.0.0.1:${port}/v1/changes?prefix=a&access_token=${token}`;
  const socket = new WebSocket(stream.replace('https', 'wss'), { rejectUnauthorized: false });
  await once(socket, 'open');
  socket.terminate();

  await node.kill('SIGKILL');
  assert.deepEqual(await ask(stream, EVENT_SOURCE), [200, '*'], 'an EventSource reconnects');
  assert.deepEqual(await ask(feed, EVENT_SOURCE), [200, '*'], 'also that of the feed');
  await ask(`${context}/attachments/f?access_token=${token}`, { referer: stream });
  const log = (name: string): string => readFileSync(join(cluster.dir, name), 'utf8');
  await until('the last log line', () => /attachments\/f.* 502 /.test(log('access.log')));
  assert.match(log('access.log'), /"GET \/v1\/contexts\/a\/stream HTTP\/2.0" 401 /);
  for (const name of ['access.log', 'error.log']) assert.ok(!log(name).includes(token), name);
});
