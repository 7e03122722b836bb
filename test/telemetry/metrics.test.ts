/** Metrics stay few and cheap whatever clients do. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createMetrics } from '../../src/telemetry/metrics.ts';

test('no client can grow the number of series', async () => {
  const metrics = createMetrics();
  metrics.messageAppended('user', 'single', 1);
  metrics.requestAnswered(200);
  const before = (await metrics.registry.metrics()).split('\n').length;
  for (let i = 0; i < 1000; i++) metrics.messageAppended(`role-${i}`, 'single', i);
  const text = await metrics.registry.metrics();
  assert.match(text, /^fastpaca_messages_append_total\{role="other",source="single"\} 1000$/m);
  assert.ok(text.split('\n').length <= before + 1, 'one more series: other');
  assert.ok(before < 581, `${before} lines`);
});

test('each number is exported under its own name and labels, also at a second scrape', async () => {
  const { registry, notices, spans, archive, ofTenant, ...metrics } = createMetrics();
  const { pendingRows, pendingContexts, attempted, inserted, bytesAttempted, bytesInserted, jsonRefused, trimmed, lag, tailSize, llmTokenCount } = archive;
  const counted = [
    ['webhook_sent_total', notices.sent], ['webhook_failed_total', notices.failed], ['webhook_dropped_total', notices.dropped],
    ['trace_spans_sent_total', spans.sent], ['trace_spans_dropped_total', spans.dropped], ['audit_lost_total', metrics.auditLost],
    ['archive_pending_rows', pendingRows], ['archive_pending_contexts', pendingContexts], ['archive_attempted_total', attempted], ['archive_inserted_total', inserted],
    ['archive_bytes_attempted_total', bytesAttempted], ['archive_bytes_inserted_total', bytesInserted], ['archive_json_refused_total', jsonRefused],
    ['archive_trimmed_total', trimmed], ['archive_lag', lag], ['archive_tail_size', tailSize], ['archive_llm_token_count', llmTokenCount],
  ] as const;
  for (const [i, [, metric]] of counted.entries()) metric.inc(i + 1);
  const roles = ['system', 'developer', 'user', 'assistant', 'tool'];
  for (const role of roles) metrics.messageAppended(role, 'batch', 1);
  metrics.fsyncDuration.observe(3);
  for (const ms of [7, 9000]) metrics.commitDuration.observe(ms);
  for (let i = 1; i <= 1002; i++) ofTenant(`t${i}`).bytes += i;
  ofTenant('t1').streams = 4;
  for (const status of [200, 429, 200]) ofTenant('t1').answered(status);
  for (let i = 0; i < 2; i++) metrics.peerRefused('stale');
  archive.flushDuration.observe(3);
  await registry.metrics();
  const lines = (await registry.metrics()).split('\n');
  const expected = [
    ...counted.map(([name], i) => `${name} ${i + 1}`),
    ...roles.map((role) => `messages_append_total{role="${role}",source="batch"} 1`),
    'fsync_duration_ms_bucket{le="3"} 1', 'commit_duration_ms_count 2', 'commit_duration_ms_bucket{le="5000"} 1',
    'tenant_body_bytes_total{tenant="t1000"} 1000', 'tenant_body_bytes_total{tenant="_other"} 2003', 'tenant_streams_open{tenant="t1"} 4',
    'tenant_requests_total{tenant="t1",status="200"} 2', 'peer_refused_total{reason="stale"} 2', 'archive_flush_duration_ms_sum 3',
  ];
  assert.deepEqual(expected.filter((line) => !lines.includes(`fastpaca_${line}`)), []);
  for (const status of [200, 200, 404, 429, 500, 503]) metrics.requestAnswered(status);
  const { appended, answered, failed, archivePending } = await metrics.totals();
  assert.deepEqual([appended, answered, failed, archivePending], [5, 6, 3, 7]);
});
