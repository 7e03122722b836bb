/** Traces of real nodes, sent to a plain HTTP server. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { freePort } from '../support/ports.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { refusal, StreamClient, streamUrl } from '../support/stream-client.ts';

interface Span {
  traceId: string;
  spanId: string;
  parentSpanId: string;
  name: string;
  kind: number;
  start: bigint;
  end: bigint;
  attributes: Record<string, string | number>;
  node: string;
  isError: boolean;
}

interface Attribute {
  key: string;
  value: { stringValue?: string; intValue?: number | string };
}

const attributes = (list: readonly Attribute[]): Record<string, string | number> => Object.fromEntries(list.map(({ key, value }) => [key, value.stringValue ?? Number(value.intValue)]));

const spans: Span[] = [];
const spansOf = (traceId: string): Span[] => spans.filter((span) => span.traceId === traceId);

/** OTLP/HTTP in JSON, as far as spans go. */
const collector = createServer(async (request, response) => {
  assert.equal(request.url, '/v1/traces');
  for (const { resource, scopeSpans } of JSON.parse(await text(request).catch(() => '{}')).resourceSpans ?? []) {
    const node = attributes(resource.attributes)['service.instance.id'];
    for (const span of scopeSpans[0].spans) {
      spans.push({ ...span, node, attributes: attributes(span.attributes), start: BigInt(span.startTimeUnixNano), end: BigInt(span.endTimeUnixNano), isError: span.status.code === 2 });
    }
  }
  response.setHeader('content-type', 'application/json').end('{}');
});

describe('traces', () => {
  let cluster: ClusterProcesses;
  let requests = 0;

  before(async () => {
    const port = await freePort();
    await once(collector.listen(port, '127.0.0.1'), 'listening');
    cluster = await ClusterProcesses.start(3, { OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${port}/`, OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc' });
  });
  after(async () => {
    await cluster.stop();
    collector.close().closeAllConnections();
  });

  /** Calls as part of a trace of the caller's own. */
  const traced = async (node: number, path: string, method = 'GET', body?: unknown, flags = '01'): Promise<{ traceId: string; status: number }> => {
    const traceId = String(++requests).padStart(32, 'a');
    const { status } = await call(`${cluster.node(node).url}${path}`, method, body, { traceparent: `00-${traceId}-00000000000000ab-${flags}` });
    return { traceId, status };
  };

  test('an append is one trace from the request through the leader to its application, on any node', async () => {
    const path = '/v1/contexts/traced%2F1';
    assert.equal((await traced(0, path, 'PUT', {})).status, 201);
    const leaders = new Set<string>();
    for (let node = 0; node < 3; node++) {
      const { traceId, status } = await traced(node, `${path}/messages`, 'POST', { message: { role: 'user', content: 'a secret' } });
      assert.equal(status, 201);
      await until('its spans', () => spansOf(traceId).length >= 4);
      const byName = new Map(spansOf(traceId).map((span) => [span.name, span]));
      assert.deepEqual([...byName.keys()].sort(), ['POST /v1/contexts/:id/messages', 'apply', 'commit', 'propose']);
      const span = (name: string): Span => byName.get(name) ?? assert.fail(name);
      const [request, propose, commit, apply] = [span('POST /v1/contexts/:id/messages'), span('propose'), span('commit'), span('apply')];
      assert.equal(request.parentSpanId, '00000000000000ab');
      assert.deepEqual([request.kind, request.attributes['context_id'], request.attributes['http.response.status_code'], request.node], [2, 'traced/1', 201, `node-${node + 1}`]);
      assert.deepEqual([propose.parentSpanId, propose.node, propose.attributes['outcome']], [request.spanId, request.node, 'applied']);
      assert.deepEqual([commit.parentSpanId, apply.parentSpanId, apply.node], [propose.spanId, propose.spanId, commit.node]);
      leaders.add(commit.node);
      // Spans read their clocks one by one, so only a span's own two times can be compared.
      for (const { start, end } of [request, propose, commit, apply]) assert.ok(start <= end);
      assert.ok(spansOf(traceId).every(({ isError }) => !isError));
      assert.doesNotMatch(JSON.stringify(spansOf(traceId).map((each) => each.attributes)), /secret/);
    }
    assert.equal(leaders.size, 1, 'one group has one leader');
  });

  test('reads have a request span only, with the status; health checks have none', async () => {
    const health = await traced(1, '/health/ready');
    const read = await traced(1, '/v1/contexts/traced%2F1');
    const wrong = await traced(1, '/v1/contexts/nobody?x=1');
    await until('both', () => spansOf(read.traceId).length + spansOf(wrong.traceId).length >= 2);
    assert.deepEqual([...spansOf(health.traceId), ...spansOf(read.traceId)].map(({ name }) => name), ['GET /v1/contexts/:id']);
    assert.deepEqual(spansOf(wrong.traceId).map(({ attributes, isError }) => [attributes['http.response.status_code'], isError]), [[400, false]]);
  });

  test('the span of a stream ends with its upgrade or refusal', async () => {
    const headers = (traceId: string) => ({ traceparent: `00-${traceId}-00000000000000ab-01` });
    const [opened, refused] = ['c'.repeat(32), 'd'.repeat(32)];
    const client = await StreamClient.open(streamUrl(cluster.node(2).url, 'traced/1'), headers(opened));
    assert.equal((await refusal(streamUrl(cluster.node(2).url, 'nobody'), headers(refused))).status, 404);
    await until('both, while the stream is open', () => spansOf(opened).length + spansOf(refused).length >= 2);
    const told = (traceId: string) => spansOf(traceId).map(({ name, attributes, isError }) => [name, attributes['context_id'], attributes['http.response.status_code'], isError]);
    assert.deepEqual([...told(opened), ...told(refused)], [['GET /v1/contexts/:id/stream', 'traced/1', 101, false], ['GET /v1/contexts/:id/stream', 'nobody', 404, false]]);
    assert.equal(client.closed, null);
    client.close();
  });

  test('a request that is not sampled is not traced; one without a trace starts one', async () => {
    const unsampled = await traced(0, '/v1/contexts/traced%2F1/messages', 'POST', { message: { role: 'user', parts: [] } }, '00');
    const before = spans.length;
    await call(`${cluster.node(0).url}/v1/contexts/traced%2F1/tail`, 'GET', undefined, { traceparent: 'nonsense' });
    await until('a new trace', () => spans.slice(before).some(({ name, parentSpanId }) => name === 'GET /v1/contexts/:id/tail' && (parentSpanId ?? '') === ''));
    assert.deepEqual(spansOf(unsampled.traceId), []);
  });

  test('an unsupported setting is named in the log', async () => {
    assert.match(await cluster.node(0).log(), /"traces_setting".*OTEL_EXPORTER_OTLP_PROTOCOL.*grpc/);
  });

  test('without a collector requests work as usual', async () => {
    collector.close().closeAllConnections();
    for (let i = 0; i < 20; i++) assert.equal((await traced(i % 3, '/v1/contexts/traced%2F1/messages', 'POST', { message: { role: 'user', parts: [] } })).status, 201);
    const { code } = await cluster.node(0).kill('SIGTERM');
    assert.equal(code, 0);
  });
});
