/** The client's transport: connections to a scripted server, and the waits between attempts. */
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type ServerResponse,
} from 'node:http';
import { createSecureServer } from 'node:http2';
import { after, describe, test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { promisify } from 'node:util';
import { runInNewContext } from 'node:vm';
import { brotliCompressSync, deflateSync, gzipSync } from 'node:zlib';
import { Agent, getGlobalDispatcher, MockAgent, setGlobalDispatcher } from 'undici';
import { quicken } from '../../sdk/src/client/quicken.ts';
import { createClient, type ClientOptions, type FastpacaError } from '../../sdk/src/index.ts';
import { newDirectory } from '../storage/stores.ts';
import { Authority } from '../support/certificates.ts';
import { listen } from '../support/ports.ts';

const JSON_TYPE = { 'content-type': 'application/json' };
const LONG = '€'.repeat(100_000);
const PACKERS = {
  gzip: gzipSync,
  'X-Gzip': gzipSync,
  deflate: deflateSync,
  br: brotliCompressSync,
};
const server = createServer((request, response) => {
  const { url, headers } = request;
  if (url?.includes('/stream')) return void server.emit('stream', request, response);
  if (url === '/v1/silent') return;
  if (url === '/v1/moved') response.writeHead(308, { location: '/v1/echo' }).end();
  else if (url === '/v1/headers') response.writeHead(200, JSON_TYPE).end(JSON.stringify(headers));
  else if (url === '/v1/torn')
    response.writeHead(200, JSON_TYPE).write('1', () => response.destroy());
  else response.writeHead(200, JSON_TYPE).end(JSON.stringify({ ...headers, long: LONG }));
});
after(() => server.close().closeAllConnections());
const baseUrl = `http://127.0.0.1:${await listen(server)}`;
const get = (path: string, options: ClientOptions = {}, signal?: AbortSignal) =>
  createClient({ baseUrl, retries: 0, ...options }).request<Record<string, string>>({
    path,
    signal,
  });

async function serve(t: TestContext, answer: RequestListener): Promise<string> {
  const own = createServer(answer);
  t.after(() => own.close().closeAllConnections());
  return `http://127.0.0.1:${await listen(own)}`;
}

/** Only `fetch` offers more than gzip. */
const usedFetch = async (answer: Promise<Record<string, string>>) =>
  (await answer)['accept-encoding'] !== 'gzip';

test('in Node.js a call goes through undici, with the headers of fetch', async () => {
  const [direct, fetched] = [await get('/echo'), await get('/echo', { fetch })];
  assert.deepEqual(direct, { ...fetched, 'accept-encoding': 'gzip' });
});

test('a fetch that was passed or replaced gets every call, also of a tenant', async (t) => {
  const echo = (options: ClientOptions) =>
    createClient({ baseUrl, ...options })
      .forTenant('acme')
      .request<Record<string, string>>({ path: '/echo' });
  assert.equal(await usedFetch(echo({})), false);
  assert.equal(await usedFetch(echo({ fetch })), true);
  const { mock } = t.mock.method(globalThis, 'fetch');
  await echo({});
  assert.equal(mock.callCount(), 1);
});

test('a fetch from outside a sandbox gets every call', async (t) => {
  // It has the source of Node's own, as in Jest.
  const foreign: typeof fetch = runInNewContext(
    '(function fetch(...all) { return own(...all); })',
    { own: fetch },
  );
  const source = String(fetch);
  const { mock } = t.mock.method(Function.prototype, 'toString', () => source);
  const send = quicken(foreign);
  mock.restore();
  const deadline = { signal: t.signal, onAbort: null };
  const attempt = { method: 'GET', headers: {}, body: null, deadline };
  const answer = await (await send)(`${baseUrl}/v1/headers`, attempt);
  assert.equal(await usedFetch(answer.text().then(JSON.parse)), true);
});

/** Whether the first call of a new process used `fetch`, and whether it stays so. */
async function waysOfProgram(preload: string): Promise<boolean[]> {
  const code = `
    const { createClient } = await import('${import.meta.resolve('../../sdk/src/index.ts')}');
    const client = createClient({ baseUrl: '${baseUrl}' });
    const usedFetch = async () => (await client.request({ path: '/headers' }))['accept-encoding'] !== 'gzip';
    const first = await usedFetch();
    for (let calls = 2; calls < 1000; calls++) await usedFetch();
    console.log(JSON.stringify([first, await usedFetch()]));`;
  const flags = ['--import', `data:text/javascript,${preload}`, '--input-type=module', '-e', code];
  return JSON.parse((await promisify(execFile)(process.execPath, flags)).stdout);
}

test('the first call of a program and its thousandth take the same way', async () => {
  assert.deepEqual(await waysOfProgram(''), [false, false]);
});

test('a wrapper with the name of fetch keeps its calls, also if it is older than the client', async () => {
  const wrap = 'globalThis.fetch = function fetch(...all) { return own(...all); };';
  assert.deepEqual(await waysOfProgram(`const own = fetch; ${wrap}`), [true, true]);
});

test('a Node with another major version of undici keeps its dispatcher, and uses fetch', async () => {
  const other = "Object.defineProperty(process.versions, 'undici', { value: '9.0.0' });";
  assert.deepEqual(await waysOfProgram(other), [true, true]);
});

test('undici declines HTTP/2, whose calls hang behind a stream when a proxy is reloaded', async (t) => {
  const authority = await Authority.create(newDirectory(), 'authority');
  const pair = await authority.issue('proxy');
  const [ca, cert, key] = [authority.cert, pair.cert, pair.key].map((path) => readFileSync(path));
  const proxy = createSecureServer({ cert, key, allowHTTP1: true }, ({ httpVersion }, response) => {
    response.writeHead(200, JSON_TYPE).end(JSON.stringify(httpVersion));
  });
  const [before, agent] = [getGlobalDispatcher(), new Agent({ connect: { ca } })];
  t.after(() => agent.destroy().then(() => proxy.close()));
  t.after(() => setGlobalDispatcher(before));
  setGlobalDispatcher(agent);
  assert.equal(await get('/any', { baseUrl: `https://127.0.0.1:${await listen(proxy)}` }), '1.1');
});

test("the proxy of Node's environment gets the calls through undici", async (t) => {
  const proxy = await serve(t, ({ url, headers }, response) => {
    response.writeHead(200, JSON_TYPE).end(JSON.stringify([url, headers['accept-encoding']]));
  });
  const code = `
    const { createClient } = await import('${import.meta.resolve('../../sdk/src/index.ts')}');
    console.log(JSON.stringify(await createClient({ baseUrl: '${baseUrl}' }).request({ path: '/any' })));`;
  const env = { NODE_USE_ENV_PROXY: '1', HTTP_PROXY: proxy };
  const flags = ['--input-type=module', '-e', code];
  const { stdout } = await promisify(execFile)(process.execPath, flags, { env });
  assert.deepEqual(JSON.parse(stdout), [`${baseUrl}/v1/any`, 'gzip']);
});

for (const [name, way] of Object.entries({ fetch: { fetch }, undici: {} })) {
  describe(`through ${name}`, () => {
    const call: typeof get = (path, options, signal) => get(path, { ...way, ...options }, signal);

    test('a key may end with a line break, as one from a file does', async () => {
      assert.equal((await call('/echo', { apiKey: 'key\n' }))['authorization'], 'Bearer key');
    });

    test('the global dispatcher gets the call', async (t) => {
      const [before, agent] = [getGlobalDispatcher(), new MockAgent()];
      t.after(() => setGlobalDispatcher(before));
      setGlobalDispatcher(agent);
      agent
        .get(baseUrl)
        .intercept({ path: '/v1/echo' })
        .reply(200, { mocked: 1 }, { headers: JSON_TYPE });
      assert.deepEqual(await call('/echo'), { mocked: 1 });
    });

    test('redirects are followed', async () => {
      assert.equal((await call('/moved'))['long'], LONG);
    });

    for (const [status, next] of [
      [302, 'GET'],
      [303, 'GET'],
      [307, 'POST'],
    ] as const) {
      test(`a write that is answered with ${status} is sent once, and followed by a ${next}`, async (t) => {
        const seen: string[] = [];
        const proxy = await serve(t, ({ method, url, headers }, response) => {
          seen.push(`${method} ${url} ${headers.authorization}`);
          if (url === '/next') response.writeHead(200, JSON_TYPE).end('1');
          else response.writeHead(status, { location: '/next' }).end();
        });
        const client = createClient({ baseUrl: proxy, apiKey: 'k', retries: 0, ...way });
        assert.equal(await client.request({ method: 'POST', path: '/first', body: {} }), 1);
        assert.deepEqual(seen, ['POST /v1/first Bearer k', `${next} /next Bearer k`]);
      });
    }

    test('a redirect takes no key to another origin', async (t) => {
      const location = `${baseUrl}/v1/headers`;
      const proxy = await serve(t, (_, response) => response.writeHead(307, { location }).end());
      const seen = await call('/any', { baseUrl: proxy, apiKey: 'k', tenant: 'acme' });
      assert.deepEqual([seen['authorization'], seen['fastpaca-tenant']], [undefined, 'acme']);
    });

    for (const [coding, pack] of Object.entries(PACKERS)) {
      test(`a proxy may compress the answers with ${coding}`, async (t) => {
        const headers = { ...JSON_TYPE, 'content-encoding': coding };
        const packed = pack(JSON.stringify(LONG));
        const proxy = await serve(t, (_, response) => response.writeHead(200, headers).end(packed));
        assert.equal(await call('/any', { baseUrl: proxy }), LONG);
      });
    }

    test('a redirect stays within HTTP', async (t) => {
      const location = 'data:application/json,7';
      const proxy = await serve(t, (_, response) => response.writeHead(302, { location }).end());
      await assert.rejects(call('/any', { baseUrl: proxy }), { code: 'unreachable' });
    });

    test('an empty answer may be called compressed', async (t) => {
      const headers = { 'content-encoding': 'gzip', 'content-length': 0 };
      const proxy = await serve(t, (_, response) => response.writeHead(404, headers).end());
      await assert.rejects(call('/any', { baseUrl: proxy }), { status: 404 });
    });

    test('an interceptor sees each call in the context of its caller', async (t) => {
      const before = getGlobalDispatcher();
      t.after(() => setGlobalDispatcher(before));
      const caller = new AsyncLocalStorage<string>();
      const seen = new Set<boolean>();
      const watching = new Agent().compose((dispatch) => (options, handler) => {
        seen.add(options.path === `/v1/contexts/${caller.getStore()}/messages`);
        return dispatch(options, handler);
      });
      setGlobalDispatcher(watching);
      const proxy = await serve(t, (_, response) => response.writeHead(201, JSON_TYPE).end('{}'));
      const client = createClient({ baseUrl: proxy, ...way });
      const append = (id: string) => client.context(id).append({ role: 'user', content: 'Hi' });
      const ids = Array.from({ length: 300 }, (_, i) => `c${i}`);
      await Promise.all(ids.map((id) => caller.run(id, append, id)));
      assert.deepEqual([...seen], [true]);
    });

    test('a repeated header has all its values', async (t) => {
      const headers = { 'x-request-id': ['a', 'b'] };
      const proxy = await serve(t, (_, response) => response.writeHead(400, headers).end());
      await assert.rejects(call('/any', { baseUrl: proxy }), { requestId: 'a, b' });
    });

    test('a password in the address is refused', async () => {
      const withPassword = baseUrl.replace('//', '//ada:secret@');
      await assert.rejects(call('/echo', { baseUrl: withPassword }), /includes credentials/);
    });

    test("the cause of a broken connection is fetch's error", async (t) => {
      const proxy = await serve(t, (request) => request.destroy());
      const hasCause = ({ cause }: FastpacaError) => String(cause) === 'TypeError: fetch failed';
      await assert.rejects(call('/any', { baseUrl: proxy }), hasCause);
    });

    test('an abort closes the connection', async () => {
      const stop = new AbortController();
      const refused = assert.rejects(call('/silent', {}, stop.signal), /enough/);
      const [{ socket }] = (await once(server, 'request')) as [IncomingMessage];
      stop.abort(new Error('enough'));
      await Promise.all([refused, once(socket, 'close')]);
    });

    test('half an answer and no answer are failures', async () => {
      await assert.rejects(call('/torn'), { code: 'unreachable' });
      await assert.rejects(call('/silent', { timeoutMs: 20 }), /no answer for 20 ms/);
    });

    test('a stream pauses its connection while unread, and closes it', async () => {
      const chunks = createClient({ baseUrl, ...way })
        .context('c')
        .draft('d')
        .stream();
      const first = chunks.next();
      const [request, response] = (await once(server, 'stream')) as [
        IncomingMessage,
        ServerResponse,
      ];
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      let sent = 0;
      const send = () => response.write(`id: ${sent}\ndata: [${sent++}, "${LONG}"]\n\n`);
      send();
      await first;
      // A reader without a bound would take each event within these turns.
      for (let turn = 0; turn < 5000 && sent < 200; turn++) {
        await setImmediate();
        if (response.writableLength === 0) send();
      }
      assert.ok(sent < 200, 'the connection never paused');
      for (let i = 1; i < sent; i++) assert.deepEqual((await chunks.next()).value, [i, LONG]);
      await Promise.all([chunks.return(), once(request.socket, 'close')]);
    });
  });
}

test('a stream outlasts the retries of its client, except at its first connection', async () => {
  const frames = (...types: string[]) => {
    const fetch = async (): Promise<Response> => {
      const type = types.shift();
      if (type === 'down') throw new TypeError('fetch failed');
      const headers = { 'content-type': 'text/event-stream' };
      return new Response(`data: {"type":"${type}","version":1}\n\n`, { headers });
    };
    const stream = createClient({ baseUrl, retries: 0, fetch }).context('c').stream({ cursor: 0 });
    return Array.fromAsync(stream, ({ type }) => type);
  };
  assert.deepEqual(await frames('rewound', 'down', 'down', 'purged'), ['rewound', 'purged']);
  await assert.rejects(frames('down', 'purged'), { code: 'unreachable' });
});

test('a reader leaves a node that hangs while the rest of an ended draft is kept', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', Date.now);
  const headers = { 'content-type': 'text/event-stream' };
  let calls = 0;
  const fetch = async (_url: unknown, { signal }: RequestInit = {}): Promise<Response> => {
    const hang = () => once(signal ?? assert.fail(), 'abort').then(() => assert.fail('aborted'));
    if (++calls === 1) return new Response(new ReadableStream({ pull: hang }), { headers });
    return calls === 2 ? hang() : new Response('id: 0\ndata: 1\n\ndata: [DONE]\n\n', { headers });
  };
  const chunks = Array.fromAsync(createClient({ baseUrl, fetch }).context('c').draft('d').stream());
  for (let seconds = 0; seconds < 55; seconds++) t.mock.timers.tick(await setImmediate(1000));
  assert.equal(calls, 3);
  assert.deepEqual(await chunks, [1]);
});

test('a resuming stream waits twice as long after each timeout, up to that of its client', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', Date.now);
  const script = ['rewound', 'hang', 'down', 'hang', 'hang', 'hang', 'rewound', 'hang', 'purged'];
  const waitedSeconds: number[] = [];
  const fetch = async (_url: unknown, { signal }: RequestInit = {}): Promise<Response> => {
    const [type, sentAt] = [script.shift(), Date.now()];
    if (type === 'hang') {
      await once(signal ?? assert.fail(), 'abort');
      waitedSeconds.push((Date.now() - sentAt) / 1000);
    }
    if (type === 'hang' || type === 'down') throw new TypeError('fetch failed');
    const headers = { 'content-type': 'text/event-stream' };
    return new Response(`data: {"type":"${type}","version":1}\n\n`, { headers });
  };
  const frames = Array.fromAsync(
    createClient({ baseUrl, fetch }).context('c').stream({ cursor: 0 }),
  );
  while (script.length > 0) t.mock.timers.tick(await setImmediate(1000));
  await frames;
  assert.deepEqual(waitedSeconds, [6, 12, 24, 30, 6]);
});

for (const status of [429, 503]) {
  test(`after ${status} another node is asked at once, and the same after Retry-After`, async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
    t.mock.method(performance, 'now', Date.now);
    const seconds: number[] = [];
    const refusing = async (): Promise<Response> =>
      seconds.push(Date.now() / 1000) > 2
        ? Response.json({})
        : Response.json(
            { error: 'overloaded', message: 'Later.' },
            { status, headers: { 'retry-after': '3' } },
          );
    const nodes = [`${baseUrl}/a`, `${baseUrl}/b`];
    const answer = get('/echo', { baseUrl: nodes, retries: 1, fetch: refusing });
    while (seconds.length < 3 && Date.now() < 5000) t.mock.timers.tick(await setImmediate(10));
    assert.deepEqual(seconds.map(Math.floor), [0, 0, 3]);
    await answer;
  });
}

test('a write whose first attempt may have been applied is repeated with its age', async () => {
  const ages: (string | null)[] = [];
  const fetch: typeof globalThis.fetch = async (_url, request) => {
    ages.push(new Headers(request?.headers).get('fastpaca-retry-age'));
    if (ages.length === 1) throw new TypeError('the connection broke');
    return Response.json({ seq: 1, version: 1 });
  };
  await createClient({ baseUrl, fetch }).context('c').append({ role: 'user', content: 'hi' });
  assert.match(ages.join(), /^,\d+$/);
});
