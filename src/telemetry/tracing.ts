/**
 * Traces over OTLP: a span for each request, one for its command until the leader answers, and on the leader one for commit
 * and one for apply. Loaded only if a collector is configured. Spans that the collector does not accept are dropped,
 * counted and logged.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { defaultTextMapGetter, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import type { Context, Span, SpanContext, Tracer } from '@opentelemetry/api';
import { getNumberFromEnv, getStringFromEnv, parseKeyPairsIntoRecord, W3CTraceContextPropagator } from '@opentelemetry/core';
import { OTLPTraceExporter as JsonExporter } from '@opentelemetry/exporter-trace-otlp-http';
import { OTLPTraceExporter as ProtobufExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { resourceFromAttributes } from '@opentelemetry/resources';
import { BatchSpanProcessor, ParentBasedSampler, TraceIdRatioBasedSampler, TracerProvider } from '@opentelemetry/sdk-trace';
import type { Sampler, SpanExporter, SpanProcessor } from '@opentelemetry/sdk-trace';
import type { StateMachine } from '../../raft/ports.ts';
import { within } from '../base/pause.ts';
import type { Logger } from './log.ts';
import type { Metrics } from './metrics.ts';

export interface RequestSpan {
  /** Runs the handler of the request; the spans that it causes become children. */
  run(work: () => void): void;
  /** Called once. `isComplete`: the whole answer was sent. */
  end(status: number, isComplete: boolean): void;
}

interface ProposeSpan {
  /** Sent with the command; null if it is not traced. */
  readonly context: Uint8Array | null;
  end(outcome: string): void;
}

interface LeadSpan {
  /** If the command was applied, call it in the same turn of the event loop. */
  end(outcome: string): void;
}

interface TraceOptions {
  readonly node: string;
  readonly logger: Logger;
  readonly counters: Metrics['spans'];
}

/** A stop waits this long for the last export. */
const CLOSE_TIMEOUT_MS = 1000;
/** Trace context between nodes: trace id 16, span id 8, flags 1. */
const CONTEXT_BYTES = 25;

/** Callers end every span exactly once. */
export class OtlpTraces {
  private readonly provider: TracerProvider;
  private readonly tracer: Tracer;
  private readonly propagator = new W3CTraceContextPropagator();
  private readonly current = new AsyncLocalStorage<Span>();
  /** Of the last applied entry. */
  private applyStarted = 0;
  private applyEnded = 0;

  /** The sampler and the options of the export come from the environment; see config/trace-settings.ts. */
  constructor(url: string, options: TraceOptions) {
    // The SDK's detector would drop all attributes if one has more than 255 characters.
    const attributes = parseKeyPairsIntoRecord(getStringFromEnv('OTEL_RESOURCE_ATTRIBUTES'));
    const service = getStringFromEnv('OTEL_SERVICE_NAME')?.trim() ?? attributes['service.name'] ?? 'fastpaca';
    this.provider = new TracerProvider({
      resource: resourceFromAttributes({ 'service.instance.id': options.node, ...attributes, 'service.name': service }),
      sampler: createSampler(),
      spanProcessors: [createExportQueue(url, options)],
    });
    this.tracer = this.provider.getTracer('fastpaca');
  }

  /** Exports waiting spans, for at most CLOSE_TIMEOUT_MS. */
  async close(): Promise<void> {
    await within(CLOSE_TIMEOUT_MS, this.provider.shutdown().catch(() => undefined), undefined);
  }

  /** `route` is the registered path, with parameter names. `traceparent` is the header as sent. */
  begin({ method, route, contextId, traceparent }: { method: string; route: string; contextId: string | null; traceparent: string | undefined }): RequestSpan {
    const attributes = { 'http.request.method': method, 'http.route': route, ...(contextId === null ? {} : { context_id: contextId }) };
    const span = this.tracer.startSpan(`${method} ${route}`, { kind: SpanKind.SERVER, attributes }, this.propagator.extract(ROOT_CONTEXT, { traceparent }, defaultTextMapGetter));
    return {
      run: (work) => this.current.run(span, work),
      end: (status, isComplete) => {
        span.setAttribute('http.response.status_code', status);
        if (status >= 500) span.setStatus({ code: SpanStatusCode.ERROR });
        if (!isComplete) span.setStatus({ code: SpanStatusCode.ERROR, message: 'the client disconnected, or the answer was cut off' });
        span.end();
      },
    };
  }

  /** A command of a client of this node. */
  propose(group: number): ProposeSpan {
    const span = this.tracer.startSpan('propose', { attributes: { group } }, childOf(this.current.getStore()?.spanContext() ?? null));
    return {
      context: span.isRecording() ? encodeContext(span.spanContext()) : null,
      end: (outcome) => {
        setOutcome(span, outcome);
        span.end();
      },
    };
  }

  /** A command that this node received as leader. `parent` is ProposeSpan.context. */
  lead(group: number, parent: Uint8Array): LeadSpan {
    const context = childOf(decodeContext(parent));
    const commit = this.tracer.startSpan('commit', { attributes: { group }, startTime: nowMs() }, context);
    return {
      end: (outcome) => {
        setOutcome(commit, outcome);
        if (outcome !== 'applied') return commit.end(nowMs());
        commit.end(this.applyStarted);
        this.tracer.startSpan('apply', { attributes: { group }, startTime: this.applyStarted }, context).end(this.applyEnded);
      },
    };
  }

  /** Wraps `apply` to measure it. */
  timed(apply: StateMachine['apply']): StateMachine['apply'] {
    return (group, entry, ready) => {
      this.applyStarted = nowMs();
      const reply = apply(group, entry, ready);
      this.applyEnded = nowMs();
      return reply;
    };
  }
}

function createSampler(): Sampler {
  const name = getStringFromEnv('OTEL_TRACES_SAMPLER') ?? 'parentbased_always_on';
  let ratio = name.endsWith('always_off') ? 0 : 1;
  if (name.endsWith('traceidratio')) ratio = getNumberFromEnv('OTEL_TRACES_SAMPLER_ARG') ?? 1;
  const root = new TraceIdRatioBasedSampler(ratio);
  return name.startsWith('parentbased_') ? new ParentBasedSampler({ root }) : root;
}

/** The SDK's batch processor, with a count and a log line for the spans that it would lose silently. */
function createExportQueue(url: string, { logger, counters }: TraceOptions): SpanProcessor {
  const exporter = getStringFromEnv('OTEL_EXPORTER_OTLP_TRACES_PROTOCOL') === 'http/protobuf' ? new ProtobufExporter({ url }) : new JsonExporter({ url });
  const maxQueueSize = getNumberFromEnv('OTEL_BSP_MAX_QUEUE_SIZE') ?? 0;
  // The rest of the URL may hold secrets.
  const collector = new URL(url).origin;
  const warn = (reason: string): void => logger.warn({ type: 'traces_dropped', collector, reason }, 'spans dropped');
  let queued = 0;
  let hasOverflowed = false;
  const counting: SpanExporter = {
    export(spans, done) {
      queued -= spans.length;
      exporter.export(spans, (result) => {
        (result.error === undefined ? counters.sent : counters.dropped).inc(spans.length);
        if (result.error !== undefined) warn(failureReason(result.error));
        else if (hasOverflowed) warn('the queue is full');
        hasOverflowed = false;
        done(result);
      });
    },
    shutdown: () => exporter.shutdown(),
  };
  const batches = new BatchSpanProcessor({ exporter: counting, maxQueueSize, scheduledDelayMillis: getNumberFromEnv('OTEL_BSP_SCHEDULE_DELAY') ?? 0 });
  return {
    onStart: (span, parent) => batches.onStart(span, parent),
    onEnd(span) {
      if (queued < maxQueueSize) {
        queued++;
        batches.onEnd(span);
      } else {
        hasOverflowed = true;
        counters.dropped.inc();
      }
    },
    forceFlush: () => batches.forceFlush(),
    shutdown: () => batches.shutdown(),
  };
}

/** Prefers the code, because messages of Node and of the collector can quote a header. */
function failureReason(error: Error): string {
  const code = 'code' in error ? error.code : undefined;
  if (typeof code === 'number') return `HTTP ${code}`;
  if (typeof code !== 'string') return error.message;
  return code.startsWith('HPE_') ? 'the answer is not HTTP/1; use the HTTP port (4318), not that of gRPC' : code;
}

function setOutcome(span: Span, outcome: string): void {
  span.setAttribute('outcome', outcome);
  if (outcome !== 'applied') span.setStatus({ code: SpanStatusCode.ERROR, message: outcome });
}

/** Epoch milliseconds that never jump within the process. */
function nowMs(): number {
  return performance.timeOrigin + performance.now();
}

function childOf(parent: SpanContext | null): Context {
  return parent === null ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, parent);
}

function encodeContext({ traceId, spanId, traceFlags }: SpanContext): Uint8Array {
  return Buffer.concat([Buffer.from(traceId + spanId, 'hex'), Uint8Array.of(traceFlags)]);
}

function decodeContext(bytes: Uint8Array): SpanContext | null {
  if (bytes.length !== CONTEXT_BYTES) return null;
  const hex = Buffer.from(bytes).toString('hex');
  return { traceId: hex.slice(0, 32), spanId: hex.slice(32, 48), traceFlags: bytes[24] ?? 0, isRemote: true };
}
