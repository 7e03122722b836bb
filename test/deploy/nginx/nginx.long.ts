/** The nginx configuration, in a real nginx in front of a node. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { once } from 'node:events';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { Agent, fetch as fetchWith } from 'undici';
import { WebSocket } from 'ws';
import { BASE_URLS } from '../../../src/base/base-urls.ts';
import { VARIABLES } from '../../../src/config/config.ts';
import { routeOf, UPSTREAM_CALLS } from '../../../src/http/upstream-calls.ts';
import { CLIENT_HEARTBEAT } from '../../../src/streams/sinks.ts';
import { user } from '../../gateway/calls/setup.ts';
import { delta, endChat, startModel, type Seen } from '../../support/model/index.ts';
import { freePort } from '../../support/ports.ts';
import { ClusterProcesses } from '../../support/processes.ts';
import { ROOT } from '../../support/programs.ts';
import { startNginx } from './nginx.ts';

const JSON_TYPE = { 'content-type': 'application/json' };

test('appends, events and WebSocket pass through, dead nodes are skipped, and peer and metrics paths are blocked', async (t) => {
  const model = await startModel();
  const cluster = await ClusterProcesses.start(1, { FASTPACA_OPEN: 'true', FASTPACA_UPSTREAM_URL: model.url });
  t.after(() => cluster.stop());
  // One of the nodes is not there.
  const port = await startNginx(t, { nodes: [await freePort(), cluster.node(0).port, cluster.node(0).port] });

  const offer = connect({ host: '127.0.0.1', port, rejectUnauthorized: false, ALPNProtocols: ['h2', 'http/1.1'] });
  await once(offer, 'secureConnect');
  assert.equal(offer.alpnProtocol, 'h2');
  offer.destroy();

  const dispatcher = new Agent({ allowH2: true, connect: { rejectUnauthorized: false } });
  t.after(() => dispatcher.close());
  const url = `https://127.0.0.1:${port}`;
  const call = (path: string, method = 'GET', body?: string): ReturnType<typeof fetchWith> => fetchWith(`${url}${path}`, { method, headers: { ...JSON_TYPE, origin: url }, dispatcher, ...(body === undefined ? {} : { body }) });
  const append = async (text: string): Promise<number> => (await call('/v1/contexts/a/messages', 'POST', JSON.stringify({ message: { role: 'user', parts: [{ type: 'text', text }] } }))).status;

  // The calls come from a page of this site, whose origin has the port.
  // Each node in its turn, so the dead one too; what was never sent to it goes to another.
  assert.equal((await call('/v1/contexts/a', 'PUT', '{}')).status, 201);
  for (const text of ['one', 'two', 'three', 'four']) assert.equal(await append(text), 201, text);

  const events = await fetchWith(`${url}/v1/contexts/a/stream`, { headers: { accept: 'text/event-stream' }, dispatcher });
  assert.equal(events.status, 200);
  const socket = new WebSocket(`wss://127.0.0.1:${port}/v1/contexts/a/stream`, { rejectUnauthorized: false, origin: url });
  t.after(() => socket.terminate());
  await once(socket, 'open');
  const first = once(socket, 'message', { signal: AbortSignal.timeout(5000) });
  assert.equal(await append('five'), 201);
  const [frame] = await first;
  assert.match(String(frame), /"type":"message".*"five"/s);
  assert.match(await readUntil(events.body, /"five"/), /event|data/);

  // Events arrive at once only in the location of the streams, which also has the long timeout.
  const slashed = '/v1/contexts/team%2Fa';
  await call(slashed, 'PUT', '{}');
  await call(`${slashed}/drafts`, 'POST', '{"id":"d"}');
  await call(`${slashed}/drafts/d`, 'POST', '{"offset":0,"chunks":["six"]}');
  for (const path of ['/stream?drafts=true', '/drafts/d/stream']) {
    const stream = await fetchWith(`${url}${slashed}${path}`, { headers: { accept: 'text/event-stream' }, dispatcher, signal: AbortSignal.timeout(10_000) });
    assert.match(await readUntil(stream.body, /"six"/), /"six"/, path);
  }

  model.next.push((seen) => delta(seen, { content: 'seven' }));
  const answer = await call(`${slashed}-2/chat/completions`, 'POST', JSON.stringify({ messages: [user('Q')], stream: true }));
  assert.match(await readUntil(answer.body, /"seven"/), /"seven"/);
  endChat(model.seen[0] as Seen);

  assert.match(await (await call('/_peer/stream')).text(), /nginx/);
  assert.equal((await call('/metrics')).status, 404);
  assert.equal((await call('/_peer/hello', 'POST', '{}')).status, 404);
  const large = await call('/v1/contexts/a/messages', 'POST', `"${'x'.repeat(48 * 1024 * 1024 + 100)}"`);
  assert.deepEqual([large.status, /"error":"payload_too_large"/.test(await large.text())], [413, true], 'refused by the node, in its words');
});

test('timeouts exceed those of the server, POST is not repeated, and exports are not buffered', () => {
  const text = readFileSync(join(ROOT, 'deploy/nginx/fastpaca.conf'), 'utf8').replace(/^\s*#.*\n/gm, '');
  const location = (path: string): string => text.split(`location ${path} {`)[1]?.split('}')[0] ?? assert.fail(`no location ${path}`);
  const seconds = (name: string, block: string): number => Number(new RegExp(`${name} (\\d+)s;`).exec(block)?.[1]);
  const server = text.split('location ')[0] ?? '';
  assert.ok(seconds('proxy_read_timeout', server) * 1000 > Number(VARIABLES.FASTPACA_REQUEST_TIMEOUT_MS.defaultText), 'the node answers 503 with the outcome first');
  const streams = location('~ (/stream|^/v1/changes)$');
  for (const name of ['proxy_read_timeout', 'proxy_send_timeout']) assert.ok(seconds(name, streams) * 1000 > 2 * CLIENT_HEARTBEAT.pingMs, name);
  // nginx takes the first expression that matches.
  const patterns = [...text.matchAll(/location ~ (\S+) \{/g)].map(([, pattern = '']) => pattern);
  const locationOf = (path: string): string => location(`~ ${patterns.find((pattern) => new RegExp(pattern).test(path))}`);
  const gateway = locationOf('/v1/responses');
  const calls = UPSTREAM_CALLS.map(({ path }) => path.slice(1).replace(':model', '.+')).filter((path) => path !== 'messages');
  assert.equal(patterns[1], `(/v1/messages|^/v1/apps/.+/messages|/(${calls.join('|')}))$`);
  // nginx sees ids decoded.
  for (const base of BASE_URLS.map((route) => `/v1${route}`)) {
    const routes = UPSTREAM_CALLS.flatMap(({ path }) => [routeOf(base, path), `${base}/v1${path}`]);
    for (const route of routes) assert.equal(locationOf(route.replaceAll(/:\w+/g, 'team/a')), gateway, route);
  }
  for (const path of ['/v1/contexts/a/stream', '/v1/changes']) assert.equal(locationOf(path), streams, path);
  assert.equal(locationOf('/v1/contexts/a/messages'), location('~ /messages$'));
  assert.ok(seconds('proxy_read_timeout', gateway) * 1000 > Number(VARIABLES.FASTPACA_UPSTREAM_TIMEOUT_MS.defaultText) + 60_000);
  for (const block of [streams, gateway, location('~ /messages$')]) assert.match(block, /proxy_buffering off;/);
  assert.match(server, /keepalive_requests \d{9};\s+keepalive_time \d+d;/, 'a GOAWAY would fail requests under way');
  assert.doesNotMatch(text, /non_idempotent/, 'nginx would send an append twice');
  assert.match(server, /proxy_http_version 1\.1;/, 'connections to the nodes are kept');
});

/** Response text up to a match, within five seconds. A buffering proxy would delay it. */
async function readUntil(body: AsyncIterable<Uint8Array> | null, wanted: RegExp): Promise<string> {
  if (body === null) throw new Error('no body');
  let text = '';
  const reading = (async () => {
    for await (const chunk of body) {
      text += Buffer.from(chunk).toString();
      if (wanted.test(text)) return;
    }
  })();
  await Promise.race([reading, new Promise((_, reject) => setTimeout(reject, 5000, new Error('nothing came within 5 s')).unref())]);
  return text;
}
