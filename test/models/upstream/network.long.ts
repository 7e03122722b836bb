/** Real nodes between a program and an upstream: headers, a company's proxy, certificates and the log. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer, request as httpRequest, type IncomingMessage } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { connect, type Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import WebSocket from 'ws';
import { newDirectory } from '../../storage/stores.ts';
import { Authority } from '../../support/certificates.ts';
import { call, startCluster, until } from '../../support/processes.ts';
import { CHAT, listen, startRawUpstream } from './raw-upstream.ts';

const KEY = 'the-key-of-the-store-0123456789';
const directory = newDirectory();
const authority = await Authority.create(directory, 'company');
const pair = await authority.issue('models', { names: 'DNS:models.test,IP:127.0.0.1' });
const tls = { cert: await readFile(pair.cert), key: await readFile(pair.key) };
// It offers HTTP/2, as providers do, and fails a node that accepts.
const secure = await startRawUpstream(
  createTlsServer({ ...tls, ALPNProtocols: ['h2', 'http/1.1'] }),
);
const plain = await startRawUpstream();

/** The targets that the proxy was asked for. It leads only to the two stand-ins. */
const asked: string[] = [];
let isProxyOpen = true;
const proxy = createServer((request, out) => {
  const { method, headers, url = '' } = request;
  asked.push(url);
  const onward = httpRequest(plain.url, { method, headers, path: new URL(url).pathname });
  request.pipe(onward).on('response', (answer) => {
    answer.pipe(out.writeHead(answer.statusCode ?? 502, answer.headers));
  });
}).on('connect', ({ url = '' }: IncomingMessage, socket: Socket) => {
  asked.push(url);
  if (!isProxyOpen) return void socket.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n');
  const inner = connect(secure.port, '127.0.0.1');
  for (const each of [inner, socket]) each.on('error', () => undefined);
  socket.write('HTTP/1.1 200 OK\r\n\r\n');
  socket.pipe(inner).pipe(socket);
});
const proxyUrl = `http://user:proxy-password@127.0.0.1:${await listen(proxy)}`;
const PROXY = { HTTP_PROXY: proxyUrl, HTTPS_PROXY: proxyUrl, NODE_USE_ENV_PROXY: '1' };

async function start(t: TestContext, env: Record<string, string>, count = 1) {
  asked.length = 0;
  const cluster = await startCluster(count, env, t);
  const node = cluster.node(0);
  const chat = (headers = {}, query = '') =>
    call(`${node.url}/v1/contexts/c/chat/completions${query}`, 'POST', CHAT, headers);
  return { node, chat };
}

test('listed headers reach the upstream, and neither a key of the store nor any other', async (t) => {
  const { chat } = await start(t, {
    FASTPACA_API_KEY: KEY,
    FASTPACA_UPSTREAM_URL: plain.url,
    FASTPACA_UPSTREAM_HEADERS: 'X-Team,x-repeated-key',
  });
  const listed = { 'openai-beta': 'a=1', 'thread-id': 't', 'x-team': 'blue' };
  const keys = { authorization: `Bearer ${KEY}`, 'x-repeated-key': KEY, 'api-key': 'other' };
  const others = { cookie: 'a=b', 'x-forwarded-user': 'ada', 'fastpaca-budget': '5000' };
  await chat({ ...listed, ...keys, ...others }, `?key=${KEY}&a=1&access%5Ftoken=t`);
  const { url, headers } = plain.received.at(-1) ?? assert.fail('no call');
  const { host: _host, connection: _connection, 'content-length': _length, ...sent } = headers;
  assert.equal(url, '/v1/chat/completions?a=1');
  const own = { 'content-type': 'application/json', 'accept-encoding': 'identity' };
  assert.deepEqual(sent, { ...listed, ...own });
});

test("a node without any key passes on the program's own, and has no WebSocket", async (t) => {
  const { chat, node } = await start(t, { FASTPACA_UPSTREAM_URL: plain.url });
  await chat({ 'api-key': 'of-azure' });
  assert.equal(plain.received.at(-1)?.headers['api-key'], 'of-azure');

  const statusAt = async (path: string): Promise<unknown> => {
    const socket = new WebSocket(`${node.url}${path}`);
    return (await once(socket, 'unexpected-response'))[1].resume().statusCode;
  };
  for (const base of ['/v1', '/v1/contexts/c', '/v1/contexts/c/v1'])
    assert.equal(await statusAt(`${base}/responses?a=1`), 426);
  assert.equal(await statusAt('/v1/models'), 404);
  const withoutUpgrade = { 'sec-websocket-key': 'a' };
  assert.equal(
    (await call(`${node.url}/v1/responses`, 'GET', undefined, withoutUpgrade)).status,
    426,
  );
});

test('an unknown authority gets its remedy and the address, in a 502 and once in the log', async (t) => {
  const address = `https://127.0.0.1:${secure.port}/v1`;
  const { chat, node } = await start(t, { FASTPACA_UPSTREAM_URL: `${address}?code=secret-query` });
  const named = new RegExp(`${address}/chat/completions failed.*NODE_EXTRA_CA_CERTS`);
  for (let i = 0; i < 20; i++) {
    const { status, text } = await chat();
    assert.equal(status, 502);
    assert.match(text, named);
    assert.doesNotMatch(text, /secret-query/);
  }
  await until('the line', async () => named.test(await node.log()));
  const lines = (await node.log()).split('\n');
  assert.equal(lines.filter((line) => named.test(line) && !line.includes('"repeated"')).length, 1);
  assert.doesNotMatch(lines.join(), /secret-query/);
});

test('a private authority is trusted, and without the switch no proxy is used', async (t) => {
  const { chat } = await start(t, {
    HTTPS_PROXY: proxyUrl,
    NODE_EXTRA_CA_CERTS: authority.cert,
    FASTPACA_UPSTREAM_URL: `https://127.0.0.1:${secure.port}/v1`,
  });
  assert.equal((await chat()).status, 200);
  assert.deepEqual(asked, []);
});

test('a cluster calls its upstream through a tunnel, and its nodes each other directly', async (t) => {
  const env = {
    NODE_EXTRA_CA_CERTS: authority.cert,
    FASTPACA_UPSTREAM_URL: 'https://models.test/v1',
  };
  const { chat } = await start(t, { ...PROXY, ...env }, 3);
  assert.equal((await chat()).status, 200);
  assert.deepEqual(new Set(asked), new Set(['models.test:443']));
});

test("a proxy's refusal is named, without its password", async (t) => {
  isProxyOpen = false;
  t.after(() => (isProxyOpen = true));
  const { chat, node } = await start(t, { ...PROXY, FASTPACA_UPSTREAM_URL: 'https://models.test' });
  const { text } = await chat();
  assert.match(text, /models\.test\/chat\/completions failed \(the proxy answered 407\)/);
  assert.doesNotMatch(text + (await node.log()), /proxy-password/);
});

test('plain HTTP needs no tunnel', async (t) => {
  const { chat } = await start(t, { ...PROXY, FASTPACA_UPSTREAM_URL: 'http://models.test/v1' });
  assert.equal((await chat()).status, 200);
  assert.equal(asked.at(-1), 'http://models.test/v1/chat/completions');
});

for (const env of [
  { FASTPACA_UPSTREAM_URL: plain.url, NO_PROXY: '127.0.0.1' },
  { FASTPACA_UPSTREAM_URL: 'echo', NO_PROXY: '' },
]) {
  test(`no proxy is used for ${env.NO_PROXY ? 'a host of NO_PROXY' : 'echo'}`, async (t) => {
    const { chat } = await start(t, { ...PROXY, ...env });
    assert.equal((await chat()).status, 200);
    assert.deepEqual(asked, []);
  });
}
