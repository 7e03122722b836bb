/** The client of an upstream: its headers, the secrets that it hides, and its account of failures. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { UPSTREAM_SETTINGS } from '../../../src/config/upstream-settings.ts';
import { explainFailure } from '../../../src/models/connection.ts';
import { checkUpstreams } from '../../../src/models/upstream-check.ts';
import {
  errorWithin,
  failureOf,
  Upstream,
  UpstreamError,
  type UpstreamSettings,
} from '../../../src/models/upstream.ts';
import { answering, startRawUpstream } from './raw-upstream.ts';

const { url, next, received } = await startRawUpstream();
const { signal } = new AbortController();

function client(settings: Partial<UpstreamSettings> = {}): Upstream {
  const upstream = new Upstream({ url, key: null, timeoutMs: 60_000, ...settings });
  after(() => upstream.close());
  return upstream;
}

async function refusal(upstream: Upstream, status: number, headers = {}) {
  next.push((out) => out.writeHead(status, headers).end());
  return (await upstream.open('/x', { body: null, signal })).error ?? assert.fail('no error');
}

test('a key is hidden in each spelling, but neither a version nor a placeholder', async () => {
  const mask = async (upstream: Upstream, text: string) => {
    const answer = await upstream.open('/x', { body: null, signal });
    await answer.body.text();
    return answer.withoutSecrets(text);
  };
  const keyed = client({ url: `${url}?api-version=2024-10&code=s%20cret`, key: 'ab/cd' });
  assert.equal(
    await mask(keyed, 'ab/cd ab/cd ab\\/cd s cret 2024-10 ?api-version=2024-10&code=s%20cret'),
    '*** *** *** *** 2024-10 ?***',
  );
  assert.equal(await mask(client({ key: 'none' }), 'none'), 'none');
});

test("only a call of Anthropic's API has its key header and a version", async () => {
  const upstream = client({ key: 'k' });
  const sent = async (api: 'openai' | 'anthropic', given = {}) => {
    await (await upstream.open('/x', { api, headers: given, body: null, signal })).body.text();
    return ['authorization', 'x-api-key', 'anthropic-version'].map(
      (name) => received.at(-1)?.headers[name],
    );
  };
  assert.deepEqual(await sent('openai'), ['Bearer k', undefined, undefined]);
  assert.deepEqual(await sent('anthropic'), ['Bearer k', 'k', '2023-06-01']);
  assert.deepEqual(await sent('anthropic', { 'anthropic-version': 'own' }), [
    'Bearer k',
    'k',
    'own',
  ]);
});

test('Retry-After has seconds or a date, and counts for at most an hour', async () => {
  const upstream = client();
  const rows = {
    '1.5': 1500,
    '7200': 3_600_000,
    never: 0,
    'Fri, 01 Jan 2100 00:00:00 GMT': 3_600_000,
    'Sat, 01 Jan 2000 00:00:00 GMT': 0,
  };
  for (const [header, ms] of Object.entries(rows))
    assert.equal(
      (await refusal(upstream, 429, { 'retry-after': header })).retryAfterMs,
      ms,
      header,
    );
});

test('a status comes with the setting to check', async () => {
  const upstream = client();
  const rows = {
    300: /redirects to$/,
    400: /has its \/v1$/,
    403: /_KEY$/,
    422: /has its \/v1$/,
    500: /\(FASTPACA_UPSTREAM_URL\)$/,
  };
  for (const [status, advice] of Object.entries(rows))
    assert.match((await refusal(upstream, Number(status))).message, advice);
  assert.match(
    (await refusal(client({ api: 'anthropic' }), 404)).message,
    /and FASTPACA_ANTHROPIC_URL$/,
  );
});

test('a call of the store fails on an error with status 200, on a page, and on a broken body', async () => {
  const upstream = client();
  next.push(
    answering({ error: { code: 'busy' } }),
    (out) => out.end('<html>'),
    (out) => out.write('{', () => out.destroy()),
  );
  await assert.rejects(upstream.call('/x'), { status: 200, code: 'busy', message: /_URL/ });
  await assert.rejects(upstream.call('/x'), /without JSON/);
  await assert.rejects(upstream.call('/x'), { status: 0, mayHaveWorked: true, message: /\/v1\/x/ });
});

test('the code of an error is a name or a number, and never a text', () => {
  const errors = [
    { code: 'a', type: 'b' },
    { code: 400, type: 'b' },
    { code: 'my words' },
    { code: 'a'.repeat(65) },
  ];
  assert.deepEqual(
    errors.map((error) => errorWithin(error).code),
    ['a', 'b', '', ''],
  );
  assert.equal(errorWithin({ message: 'Context size has been exceeded.' }).isOutage, true);
});

test('a failed connection gets its remedy, and counts if the upstream had the request', () => {
  const explain = (code: string) => explainFailure({ code }, UPSTREAM_SETTINGS.openai);
  const remedies = {
    DEPTH_ZERO_SELF_SIGNED_CERT: /not trust/,
    UNABLE_TO_GET_ISSUER_CERT: /not trust/,
    CERT_UNTRUSTED: /not trust/,
    ERR_TLS_CERT_ALTNAME_INVALID: /another host/,
    UND_ERR_PRX_TLS: /another host/,
    CERT_HAS_EXPIRED: /not valid now/,
    CERT_NOT_YET_VALID: /not valid now/,
    ERR_SSL_WRONG_VERSION_NUMBER: /not speak TLS/,
    ERR_SSL_PACKET_LENGTH_TOO_LONG: /not speak TLS/,
  };
  for (const [code, remedy] of Object.entries(remedies)) {
    assert.match(String(explain(code).remedy), remedy);
    assert.equal(explain(code).mayHaveWorked, false);
  }
  for (const code of 'ECONNRESET EPIPE ETIMEDOUT Z_DATA_ERROR ERR__ERROR_FORMAT ZSTD_error UND_ERR_RES_EXCEEDED_MAX_SIZE'.split(
    ' ',
  ))
    assert.ok(explain(code).mayHaveWorked, code);
  assert.equal(
    explainFailure(new Error('Proxy response (403)'), UPSTREAM_SETTINGS.openai).mayHaveWorked,
    false,
  );
  for (const code of ['UND_ERR_HEADERS_TIMEOUT', 'UND_ERR_BODY_TIMEOUT'])
    assert.equal(failureOf({ code }, signal).code, 'upstream_timeout');
});

test('the check passes a server without a list, and a demand for a key only if the node has none', async () => {
  const isOk = async (status: number, key: string | null) => {
    const call = () => Promise.reject(new UpstreamError('refused', { status }));
    return (await checkUpstreams([Object.assign(client({ key }), { call })])).ok;
  };
  assert.deepEqual(
    await Promise.all([isOk(403, null), isOk(405, 'k'), isOk(401, 'k'), isOk(500, null)]),
    [true, true, false, false],
  );
});

test('the check shows three names, short and without control characters', async () => {
  const data = ['a\u001b', 'b'.repeat(60), 'c'.repeat(61)].map((id) => ({ id }));
  const { summary } = await checkUpstreams([
    Object.assign(client(), { call: async () => ({ data }) }),
  ]);
  assert.match(summary, /3 models: a\?, b{60}, c{60}…$/);
});

test('at most two encodings are undone', async () => {
  const upstream = client();
  const twice = gzipSync(gzipSync('{"a":1}'));
  next.push(
    (out) => out.writeHead(200, { 'content-encoding': 'x-gzip, gzip' }).end(twice),
    (out) => out.writeHead(200, { 'content-encoding': 'gzip, gzip, gzip' }).end(gzipSync(twice)),
  );
  assert.deepEqual(await upstream.call('/x'), { a: 1 });
  await assert.rejects(upstream.call('/x'), /without JSON/);
});

test('a charge in a header makes up no usage', async () => {
  next.push(answering({}, { 'x-litellm-response-cost': '1' }));
  assert.deepEqual(await client().call('/x'), {});
});
