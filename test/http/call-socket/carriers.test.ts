/** One table of the rules of a call, over HTTP and over a call socket. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { after, describe, test, type TestContext } from 'node:test';
import { saved } from '../../access/app.ts';
import { Trail } from '../../access/audit-trail.ts';
import { bearer, jwt, keyOf, keysJson, OPERATOR, said, SECRET } from '../../access/setup.ts';
import { newDirectory } from '../../storage/stores.ts';
import { Authority } from '../../support/certificates.ts';
import { serve } from '../../support/http-server.ts';
import { until } from '../../support/mesh.ts';
import { overHttp, RawSocket, startDouble, startNode, watchHttp } from './setup.ts';
import type { Answer, Ask, ConnectOptions } from './setup.ts';

const HELLO = { create: true, message: said('Hello') };
const RATE_LIMIT = 20;
const APP = bearer(keyOf('app'));

const spans: { traceId: string; name: string; status: object; attributes: object[] }[] = [];
const collector = await serve(null, async (request, response) => {
  const { resourceSpans } = JSON.parse(await text(request));
  spans.push(...resourceSpans[0].scopeSpans[0].spans);
  response.end('{}');
});
const trail = new Trail(newDirectory());
// The SDK reads the process's environment, once.
const otel = { OTEL_BSP_SCHEDULE_DELAY: '10', OTEL_BSP_MAX_QUEUE_SIZE: '2048' };
Object.assign(process.env, otel);
const node = await startNode({
  FASTPACA_NODE_NAME: 'one',
  FASTPACA_API_KEY: OPERATOR,
  FASTPACA_JWT_SECRET: SECRET,
  FASTPACA_KEYS_FILE: saved(
    keysJson({
      app: { tenant: 'acme', rights: ['read', 'write'] },
      reader: { tenant: 'acme', rights: ['read'] },
      narrow: { tenant: 'acme', rights: ['read'], contexts: 'elsewhere' },
      rival: { tenant: 'rival', rights: ['read', 'write'] },
      expired: { rights: ['read'], expires_at: '2020-01-01' },
    }),
  ),
  FASTPACA_RATE_LIMIT: String(RATE_LIMIT),
  FASTPACA_TENANT_LIMITS: [
    'acme.requests=1000',
    ...['http', 'socket'].map((name) => `few-${name}.requests=3,few-${name}.contexts=1`),
    ...['http', 'socket'].map((name) => `small-${name}.bytes=100`),
  ].join(),
  FASTPACA_AUDIT: trail.path,
  OTEL_EXPORTER_OTLP_ENDPOINT: collector,
});
for (const name in otel) delete process.env[name];
after(() => node.close());

const json = (answer: Answer) => JSON.parse(answer.text);
const brief = (answer: Answer): string => `${answer.status} ${json(answer).error ?? 'ok'}`;
const inTenant = (tenant: string) => ({ ...bearer(OPERATOR), 'fastpaca-tenant': tenant });
const person = async (sub: string, claims = {}) =>
  bearer(await jwt({ sub, tenant: 'acme', scope: 'read write', ...claims }));

/** `id` names a context that only this run of the row uses. */
type Row = (ask: Ask, run: { id: string; carrier: string }) => Promise<void>;

const ROWS: Record<string, Row> = {
  async 'each call has the rights and the tenant of its own credential'(ask, { id }) {
    const [append, tail] = [`POST ${id}/messages`, `GET ${id}/tail`];
    assert.equal(brief(await ask(append, APP, HELLO)), '201 ok');
    const calls: [string, ...Parameters<Ask>][] = [
      ['200 ok', tail, bearer(keyOf('reader'))],
      ['403 forbidden', append, bearer(keyOf('reader')), HELLO],
      ['403 forbidden', tail, bearer(keyOf('narrow'))],
      ['404 context_not_found', tail, bearer(keyOf('rival'))],
      ['403 forbidden', tail, { ...bearer(keyOf('rival')), 'fastpaca-tenant': 'acme' }],
      ['200 ok', tail, inTenant('acme')],
      ['404 context_not_found', tail, bearer(OPERATOR)],
      ['401 unauthorized', tail],
      ['401 unauthorized', tail, bearer('a-wrong-key')],
      ['401 unauthorized', tail, bearer(keyOf('expired'))],
      ['401 unauthorized', tail, await person('ada', { exp: 1 })],
      ['401 unauthorized', `${tail}?access_token=${keyOf('app')}`],
    ];
    const answers = await Promise.all(calls.map(([, ...call]) => ask(...call)));
    const expected = calls.map(([result]) => result);
    assert.deepEqual(answers.map(brief), expected);
    assert.equal(answers.at(-1)?.headers['www-authenticate'], 'Bearer error="invalid_token"');
  },

  async 'the author is the person of a JWT, or that of Fastpaca-User'(ask, { id }) {
    const append = async (headers: Record<string, string>) =>
      brief(await ask(`POST ${id}/messages`, headers, HELLO));
    const ada = await person('ada', { contexts: [id], email: 'ada@example.com' });
    assert.equal(await append(ada), '201 ok');
    assert.equal(await append({ ...ada, 'fastpaca-user': 'bo' }), '403 forbidden');
    assert.equal(await append({ ...APP, 'fastpaca-user': "UTF-8''zo%C3%AB" }), '201 ok');
    const [first, second] = json(await ask(`GET ${id}/tail`, APP)).messages;
    assert.deepEqual([first.author, second.author], ['ada', 'zoë']);
  },

  async 'the rate limit counts each call'(ask, { id, carrier }) {
    const read = () => ask(`GET ${id}/tail`, inTenant(`rated-${carrier}`));
    for (let left = RATE_LIMIT - 1; left >= 0; left--) {
      const { status, headers } = await read();
      assert.deepEqual([status, headers['x-ratelimit-remaining']], [404, String(left)]);
    }
    const refused = await read();
    assert.equal(brief(refused), '429 rate_limited');
    assert.equal(refused.headers['x-ratelimit-limit'], String(RATE_LIMIT));
    assert.ok(Number(refused.headers['retry-after']) > 0);
  },

  async 'a tenant has its limits, and a refused call is refunded'(ask, { carrier }) {
    const limits: unknown[] = [];
    for (const id of 'abbaaa') {
      const answer = await ask(`POST ${id}/messages`, inTenant(`few-${carrier}`), HELLO);
      limits.push(json(answer).limit ?? answer.status);
    }
    assert.deepEqual(limits, [201, 'contexts', 'contexts', 201, 201, 'requests']);
    const append = (body: object) => ask('POST a/messages', inTenant(`small-${carrier}`), body);
    assert.equal(brief(await append({ message: said('x'.repeat(100)) })), '413 payload_too_large');
    assert.equal(brief(await append(HELLO)), '201 ok');
    assert.equal(json(await append(HELLO)).limit, 'bytes');
  },

  async 'writes and refusals get an audit line'(ask, { id }) {
    await ask(`POST ${id}/messages`, APP, HELLO);
    await ask(`POST ${id}/messages`, bearer(keyOf('reader')), HELLO);
    const all = trail.take().filter(({ context }) => context === id);
    assert.deepEqual(
      all.map((line) => `${line.who} ${line.tenant} ${line.what} ${line.status} ${line.address}`),
      ['app acme appendMessages 201 127.0.0.1', 'reader acme appendMessages 403 127.0.0.1'],
    );
  },

  async 'a call continues its trace'(ask, { id }) {
    const traceId = randomBytes(16).toString('hex');
    const traceparent = `00-${traceId}-0123456789abcdef-01`;
    await ask(`POST ${id}/messages`, { ...APP, traceparent }, HELLO);
    const named = (name: string) => spans.find((s) => s.traceId === traceId && s.name === name);
    const route = 'POST /v1/contexts/:id/messages';
    await until('the spans', () => [route, 'propose', 'commit', 'apply'].every(named));
    assert.deepEqual(named(route)?.status, { code: 0 });
    assert.match(JSON.stringify(named(route)?.attributes), /status_code\D+201/);
  },

  async 'an append with a key is applied once'(ask, { id }) {
    const append = (body: object, more = {}) =>
      ask(`POST ${id}/messages`, { ...APP, 'idempotency-key': 'k', ...more }, body);
    assert.equal((await append(HELLO)).headers['idempotent-replayed'], undefined);
    const again = await append(HELLO, { 'fastpaca-retry-age': '5' });
    assert.deepEqual([json(again).seq, again.headers['idempotent-replayed']], [1, 'true']);
    assert.equal(brief(await append({ message: said('Other') })), '409 idempotency_conflict');
    const badAge = await append(HELLO, { 'fastpaca-retry-age': 'old' });
    assert.deepEqual([badAge.status, json(badAge).path], [400, 'Fastpaca-Retry-Age']);
    await overHttp(node.origin)(`DELETE ${id}?purge=true&keep_id=true`, inTenant('acme'));
    const late = await append(HELLO, { 'fastpaca-retry-age': '60000' });
    assert.equal(brief(late), '409 idempotency_conflict');
    assert.match(late.text, /eras/);
  },

  async 'bad input and an unknown context get their errors'(ask, { id }) {
    const append = `POST ${id}/messages`;
    const calls: [string, ...Parameters<Ask>][] = [
      ['404 context_not_found', append, APP, { message: said('Hello') }],
      ['400 invalid_request', append, APP, { ...HELLO, colour: 'red' }],
      ['400 invalid_json', append, APP, '{'],
      ['415 unsupported_media_type', append, { ...APP, 'content-type': 'text/plain' }, HELLO],
      ['400 invalid_request', `GET ${id}/tail?limit=0`, APP],
      ['400 invalid_context_id', 'GET %ff/tail', APP],
    ];
    for (const [result, line, headers, body] of calls) {
      const answer = await ask(line, { ...headers, 'x-request-id': 'r-1' }, body);
      assert.deepEqual([brief(answer), answer.headers['x-request-id']], [result, 'r-1']);
    }
  },

  async 'a window names its leader, and is not sent again for its ETag'(ask, { id }) {
    await ask(`POST ${id}/messages`, APP, { create: true, message: said('Grüße €') });
    const first = await ask(`GET ${id}/context`, APP);
    const { etag = '', 'fastpaca-node': name, 'fastpaca-leader': leader } = first.headers;
    assert.match(first.text, /Grüße €/);
    assert.deepEqual([name, leader], ['one', 'one']);
    const again = await ask(`GET ${id}/context`, { ...APP, 'if-none-match': etag });
    assert.deepEqual([again.status, again.text, again.headers['etag']], [304, '', etag]);
  },

  async 'the metrics count each call, also for its tenant'(ask, { id, carrier }) {
    const tenant = `counted-${carrier}`;
    const series = [
      'fastpaca_http_requests_total.*status="201"',
      `fastpaca_tenant_requests_total.*"${tenant}"`,
    ];
    const counts = async () => {
      const { text: all } = await node.get('/metrics');
      return series.map((name) =>
        Number(new RegExp(`^${name}.* (\\d+)$`, 'm').exec(all)?.[1] ?? 0),
      );
    };
    const [before = 0] = await counts();
    await ask(`POST ${id}/messages`, inTenant(tenant), HELLO);
    assert.deepEqual(await counts(), [before + 1, 1]);
  },
};

async function connect(t: TestContext, carrier: string, origin: string, options?: ConnectOptions) {
  if (carrier === 'http') return overHttp(origin, options);
  return (await RawSocket.open(t, origin, options)).ask;
}

for (const carrier of ['http', 'socket']) {
  describe(`over ${carrier}`, () => {
    for (const [index, [name, row]] of Object.entries(ROWS).entries()) {
      test(name, async (t) => {
        const byHttp = watchHttp(t);
        await row(await connect(t, carrier, node.origin), { id: `${carrier}-${index}`, carrier });
        const turns = byHttp.filter((url) => /\/(messages|tail|context)\b/.test(url));
        assert.equal(turns.length > 0, carrier === 'http');
      });
    }
  });
}

test('over both carriers, a node without keys serves only its own names', async (t) => {
  const { origin } = await startDouble(t, { FASTPACA_ALLOWED_HOSTS: 'ours.example.com' });
  for (const carrier of ['http', 'socket']) {
    const read = async (host: string) => {
      const ask = await connect(t, carrier, origin, { headers: { host } });
      return (await ask('GET c/tail', { host: 'localhost' })).status;
    };
    assert.deepEqual([await read('ours.example.com'), await read('other.example.com')], [200, 400]);
  }
});

test('over both carriers, a call needs the client certificate that the node demands', async (t) => {
  const authority = await Authority.create(newDirectory(), 'authority');
  const pair = await authority.issue('node');
  const without = { ca: readFileSync(authority.cert) };
  const certified = { ...without, cert: readFileSync(pair.cert), key: readFileSync(pair.key) };
  const env = { FASTPACA_TLS_CERT: pair.cert, FASTPACA_TLS_KEY: pair.key };
  const demand = { FASTPACA_TLS_CA: authority.cert, FASTPACA_TLS_CLIENT_AUTH: 'require' };
  const { origin, close } = await startNode({ ...env, ...demand }, without);
  t.after(close);
  for (const carrier of ['http', 'socket']) {
    const append = async (options: ConnectOptions) =>
      brief(await (await connect(t, carrier, origin, options))('POST c/messages', {}, HELLO));
    assert.equal(await append(certified), '201 ok', carrier);
    assert.equal(await append(without), '401 unauthorized', carrier);
  }
});
