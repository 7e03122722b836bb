/** The OTEL_* variables, from the environment to the request that a collector receives; and collectors that fail. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { ClientRequest, createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { loadConfig } from '../../src/config/config.ts';
import { Node } from '../../src/node.ts';
import { createLogger } from '../../src/telemetry/log.ts';
import { createMetrics } from '../../src/telemetry/metrics.ts';
import { OtlpTraces } from '../../src/telemetry/tracing.ts';
import { newDirectory } from '../storage/stores.ts';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';

type Env = Record<string, string>;
const ON = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://collector:4318' };

async function openCollector(
  t: TestContext,
  answer = (response: ServerResponse): unknown => response.end(),
) {
  const received: { request: IncomingMessage; body: Buffer }[] = [];
  const port = await freePort();
  const server = createServer(async (request, response) => {
    received.push({ request, body: await buffer(request) });
    answer(response);
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${port}`, first: () => received[0] ?? assert.fail('no export') };
}

function openTraces(t: TestContext, url: string, env: Env = {}, warnings = 0) {
  const given = { OTEL_EXPORTER_OTLP_ENDPOINT: url, OTEL_BSP_SCHEDULE_DELAY: '1', ...env };
  const config = loadConfig(given).traces;
  assert.equal(config.warnings.length, warnings);
  // As src/lifecycle.ts does.
  for (const name of Object.keys(process.env))
    if (name.startsWith('OTEL_')) delete process.env[name];
  Object.assign(process.env, given, config.variables);
  const log: string[] = [];
  const logger = createLogger({ level: 'info', node: null }, { write: (line) => log.push(line) });
  const counters = createMetrics().spans;
  const traces = new OtlpTraces(config.url ?? assert.fail('off'), {
    node: 'node-1',
    logger,
    counters,
  });
  t.after(() => traces.close());
  const count = async (name: 'sent' | 'dropped') =>
    (await counters[name].get()).values[0]?.value ?? 0;
  let total = 0;
  /** Resolves with the counters, once they account for every span. */
  const send = async (spans = 1) => {
    for (let i = 0; i < spans; i++) traces.propose(7).end('applied');
    total += spans;
    await until(
      'the export',
      async () => (await count('sent')) + (await count('dropped')) === total,
      20_000,
    );
    return { sent: await count('sent'), dropped: await count('dropped') };
  };
  return { traces, log, send };
}

test('the endpoint for traces, headers, service name and attributes reach the collector', async (t) => {
  const collector = await openCollector(t);
  const { send, log } = openTraces(t, collector.url, {
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: `${collector.url}/own?tenant=1`,
    OTEL_EXPORTER_OTLP_HEADERS: 'Authorization=Basic%20dTpw==, x-team = all,',
    OTEL_EXPORTER_OTLP_TRACES_HEADERS: 'x-team=chat',
    OTEL_SERVICE_NAME: 'store',
    OTEL_RESOURCE_ATTRIBUTES: 'service.name=other,place=Zürich%2C 100%25',
  });
  assert.deepEqual([await send(), log], [{ sent: 1, dropped: 0 }, []]);
  const {
    request: { url, headers },
    body,
  } = collector.first();
  assert.deepEqual(
    [url, headers.authorization, headers['x-team']],
    ['/own?tenant=1', 'Basic dTpw==', 'chat'],
  );
  const list: { key: string; value: { stringValue: string } }[] = JSON.parse(String(body))
    .resourceSpans[0].resource.attributes;
  const attributes = Object.fromEntries(list.map(({ key, value }) => [key, value.stringValue]));
  assert.deepEqual(attributes, {
    'service.name': 'store',
    'service.instance.id': 'node-1',
    place: 'Zürich, 100%',
  });
});

test('protocol, compression, delay and timeout apply to the export', async (t) => {
  const collector = await openCollector(t);
  const timers = t.mock.method(globalThis, 'setTimeout').mock;
  const timeouts = t.mock.method(ClientRequest.prototype, 'setTimeout').mock;
  await openTraces(t, `${collector.url}/otlp/`, {
    OTEL_BSP_SCHEDULE_DELAY: '13',
    OTEL_EXPORTER_OTLP_TIMEOUT: '1',
    OTEL_EXPORTER_OTLP_TRACES_TIMEOUT: '54321',
    OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc',
    OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: 'HTTP/protobuf',
    OTEL_EXPORTER_OTLP_COMPRESSION: 'gzip',
  }).send();
  const { request, body } = collector.first();
  assert.deepEqual(
    [request.url, request.headers['content-type']],
    ['/otlp/v1/traces', 'application/x-protobuf'],
  );
  assert.ok(gunzipSync(body).includes('\x2a\x07propose'), 'field 5 of a span is its name');
  assert.ok(timers.calls.some((call) => call.arguments[1] === 13));
  assert.equal(timeouts.calls[0]?.arguments[0], 54_321);
});

test("each sampler decides by the trace id, the caller's decision, or neither", async (t) => {
  const { url } = await openCollector(t);
  // A low id that its caller did not sample, and a high one that it did.
  const parents = [
    `00-${'1'.padStart(32, '0')}-00000000000000ab-00`,
    `00-${'f'.padEnd(32, '0')}-00000000000000ab-01`,
  ];
  const expected = {
    always_on: [true, true],
    ALWAYS_OFF: [false, false],
    traceidratio: [true, false],
    parentbased_always_on: [false, true],
    parentbased_always_off: [false, true],
    parentbased_traceidratio: [false, true],
  };
  for (const [sampler, decisions] of Object.entries(expected)) {
    const { traces } = openTraces(t, url, {
      OTEL_TRACES_SAMPLER: sampler,
      OTEL_TRACES_SAMPLER_ARG: '.5',
    });
    const sampled: boolean[] = [];
    for (const traceparent of parents) {
      const request = traces.begin({ method: 'GET', route: '/', contextId: null, traceparent });
      request.run(() => sampled.push(traces.propose(1).context !== null));
    }
    assert.deepEqual(sampled, decisions, sampler);
  }
});

test('values arrive whole that the SDK alone would cut or drop, and an unsupported one does no harm', async (t) => {
  const collector = await openCollector(t);
  const env = {
    OTEL_EXPORTER_OTLP_HEADERS: 'cookie=a=1; b=2,x-share=5%',
    OTEL_EXPORTER_OTLP_TRACES_HEADERS: 'key=line%0A',
    OTEL_EXPORTER_OTLP_COMPRESSION: 'GZIP',
    OTEL_RESOURCE_ATTRIBUTES: `args=--port=1,long=${'a'.repeat(300)}`,
  };
  assert.deepEqual(await openTraces(t, collector.url, env, 1).send(), { sent: 1, dropped: 0 });
  const { request, body } = collector.first();
  assert.deepEqual([request.headers.cookie, request.headers['x-share']], ['a=1; b=2', '5%']);
  assert.match(String(gunzipSync(body)), /"--port=1".*"a{300}".*"fastpaca"/);
});

test('an endpoint alone gives the documented defaults', () => {
  const { url, variables } = loadConfig(ON).traces;
  assert.equal(url, 'http://collector:4318/v1/traces');
  assert.partialDeepStrictEqual(variables, {
    OTEL_EXPORTER_OTLP_TIMEOUT: '5000',
    OTEL_BSP_SCHEDULE_DELAY: '1000',
    OTEL_BSP_MAX_QUEUE_SIZE: '4096',
  });
});

test('either endpoint turns traces on, and either switch off', () => {
  const url = 'http://collector/own';
  assert.equal(loadConfig({ OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: url }).traces.url, url);
  for (const env of [
    {},
    { ...ON, OTEL_SDK_DISABLED: 'True' },
    { ...ON, OTEL_TRACES_EXPORTER: 'none' },
  ]) {
    const { url: found, warnings } = loadConfig(env).traces;
    assert.deepEqual([found, warnings], [null, []]);
  }
  assert.match(
    loadConfig({ OTEL_TRACES_EXPORTER: 'otlp' }).traces.warnings.join(),
    /without OTEL_EXPORTER_OTLP_ENDPOINT/,
  );
});

test('an unsupported value counts as unset, and is named without its secrets', () => {
  const base = { ...ON, OTEL_TRACES_SAMPLER: 'parentbased_traceidratio' };
  const unsupported = {
    OTEL_SDK_DISABLED: 'yes',
    OTEL_TRACES_EXPORTER: 'zipkin',
    OTEL_PROPAGATORS: 'b3',
    OTEL_TRACES_SAMPLER: 'xray',
    OTEL_TRACES_SAMPLER_ARG: '0,5',
    OTEL_RESOURCE_ATTRIBUTES: 'team:chat',
    OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc',
    OTEL_EXPORTER_OTLP_TIMEOUT: '10s',
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'user:hunter2@collector',
    OTEL_EXPORTER_OTLP_HEADERS: 'Authorization: Basic hunter2==',
    OTEL_EXPORTER_OTLP_TRACES_HEADERS: 'key=hunter2%0A',
  };
  for (const [name, value] of Object.entries(unsupported)) {
    const { url, variables, warnings } = loadConfig({ ...base, [name]: value }).traces;
    const unset = loadConfig({ ...base, [name]: '' }).traces;
    assert.deepEqual([url, variables], [unset.url, unset.variables], name);
    assert.ok(name in variables, 'it replaces the value in the environment');
    assert.match(warnings.join('\n'), new RegExp(`^${name} is ignored: .*; allowed: .*$`));
    assert.doesNotMatch(warnings.join(), /hunter2/);
  }
});

test('a failing collector is logged once with the reason, and each lost span is counted', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const failures = [
    [/ECONNREFUSED/, `http://127.0.0.1:${await freePort()}`, '700'],
    [
      /HTTP 401/,
      (await openCollector(t, (response) => response.writeHead(401, 'hunter2').end())).url,
      '',
    ],
    [
      /not HTTP\/1/,
      (await openCollector(t, (response) => response.socket?.end('\0\0\0\x04\0\0\0\0\0'))).url,
      '',
    ],
    [/timed out/, (await openCollector(t, () => undefined)).url, '50'],
  ] as const;
  for (const [reason, url, timeout] of failures) {
    const { send, log } = openTraces(t, url.replace('//', '//user:hunter2@'), {
      OTEL_EXPORTER_OTLP_TIMEOUT: timeout,
    });
    await send(3);
    assert.deepEqual([await send(2), log.length], [{ sent: 0, dropped: 5 }, 1]);
    assert.match(log.join(), reason);
    assert.doesNotMatch(log.join(), /hunter2/);
  }
});

test('spans beyond the queue are counted, and later ones are sent', async (t) => {
  const { send, log } = openTraces(t, (await openCollector(t)).url, {
    OTEL_BSP_MAX_QUEUE_SIZE: '10',
  });
  // Ten are on their way while ten wait.
  assert.deepEqual(await send(100), { sent: 20, dropped: 80 });
  assert.deepEqual(await send(5), { sent: 25, dropped: 80 });
  assert.match(log.join(), /"traces_dropped".*the queue is full/);
});

test('a node with traces weighs a packed command by its unpacked size when it applies it', async (t) => {
  const config = loadConfig({
    OTEL_EXPORTER_OTLP_ENDPOINT: (await openCollector(t)).url,
    FASTPACA_HOST: '127.0.0.1',
    PORT: String(await freePort()),
    FASTPACA_RAFT_DATA_DIR: newDirectory(),
    FASTPACA_BALLAST_BYTES: '0',
  });
  const logger = createLogger({ level: 'error', node: null }, { write: () => undefined });
  const node = await Node.start(config, logger, { fatal: assert.ifError, restart: assert.fail });
  t.after(() => node.close());
  assert.ok(node['base'].traces instanceof OtlpTraces);
  const url = `http://127.0.0.1:${config.port}`;
  await until('readiness', async () => (await call(`${url}/health/ready`)).status === 200);
  const weighed = t.mock.method(node['cluster'].machine, 'bytesOf').mock;
  const content = 'word '.repeat(1800);
  const body = { create: true, message: { role: 'user', content } };
  assert.equal((await call(`${url}/v1/contexts/c/messages`, 'POST', body)).status, 201);
  const append = weighed.calls.find(({ result = 0 }) => result > content.length);
  assert.ok(append !== undefined, 'the append was weighed');
  assert.ok(append.arguments[0].data.length < content.length, 'the append was packed');
});
