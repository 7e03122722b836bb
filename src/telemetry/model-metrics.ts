/**
 * Metrics of calls to the upstream, by model. Calls and tokens are counted in plain numbers until
 * a scrape. Clients choose the model names, so the number and the form of the labels are bounded.
 */
import { Histogram, type Registry } from 'prom-client';
import { createAppMetrics, type AppCall } from './app-metrics.ts';
import { addScraped } from './scraped.ts';

type Status = 'completed' | 'stopped' | 'failed' | 'lost';

/** A call of the upstream that has ended. */
export interface CountedCall {
  readonly model: string;
  /** Null if another node counts the call, which knows nothing of its tokens. */
  readonly status: Status | null;
  /** Includes the cached tokens. */
  readonly inputTokens: number;
  readonly cachedTokens: number;
  readonly outputTokens: number;
  /** Null if no token arrived. */
  readonly firstTokenMs: number | null;
  /** The application whose bill has it. */
  readonly app?: Omit<AppCall, 'status'> | undefined;
}

/** Models with series of their own: the first ones that complete a call after the start. */
const MODELS_MAX = 50;
const PLAIN_NAME = /^[\w.:/@+-]{1,100}$/;
/** Label of all models without series of their own. */
const OTHER = 'other';
const FIRST_TOKEN_BUCKETS_MS = [100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 60_000];

const CALLS = {
  name: 'fastpaca_model_calls_total',
  help: 'Ended model calls, by model and status.',
  labelNames: ['model', 'status'],
};
/**
 * Alerts read this series, which exists from the start. A model's own series can appear with
 * errors in its first scrape, and Prometheus sees no increase in a first sample.
 */
const ERRORS = {
  name: 'fastpaca_model_errors_total',
  help: 'Model calls that failed or were lost, over all models.',
};
const TOKENS = {
  name: 'fastpaca_model_tokens_total',
  help: 'Tokens of model calls, by model and kind.',
  labelNames: ['model', 'kind'],
};
const FIRST_TOKEN = {
  name: 'fastpaca_model_first_token_ms',
  help: 'Time to the first token of a model call.',
  labelNames: ['model'],
  buckets: FIRST_TOKEN_BUCKETS_MS,
};

interface ModelCounts {
  readonly model: string;
  readonly calls: Record<Status, number>;
  readonly tokens: Record<'input' | 'cached' | 'output', number>;
}

/** Registers the metrics, and returns the function that counts one call. */
export function createModelMetrics(
  registry: Registry,
  listedApps: () => readonly string[],
): (call: CountedCall) => void {
  const byModel = new Map<string, ModelCounts>();
  let errors = 0;
  addScraped(registry, CALLS, () => seriesOf('calls'));
  addScraped(registry, ERRORS, () => [[errors]]);
  addScraped(registry, TOKENS, () => seriesOf('tokens'));
  const firstToken = new Histogram({ ...FIRST_TOKEN, registers: [registry] });
  const other = addModel(OTHER);
  const countForApp = createAppMetrics(registry, listedApps);

  function seriesOf(field: 'calls' | 'tokens') {
    return [...byModel.values()].flatMap((counts) =>
      Object.entries(counts[field]).map(([label, count]) => [count, counts.model, label] as const),
    );
  }

  function addModel(model: string): ModelCounts {
    const counts = {
      model,
      calls: { completed: 0, stopped: 0, failed: 0, lost: 0 },
      tokens: { input: 0, cached: 0, output: 0 },
    };
    byModel.set(model, counts);
    firstToken.zero({ model });
    return counts;
  }

  function countsOf({ model, status }: CountedCall): ModelCounts {
    const known = byModel.get(model);
    if (known !== undefined) return known;
    // A misspelt name completes no call, so it cannot use up the labels.
    if (status !== 'completed') return other;
    // The map also holds `other`.
    if (byModel.size > MODELS_MAX) return other;
    if (!PLAIN_NAME.test(model)) return other;
    return addModel(model);
  }

  return (call) => {
    const { model, calls, tokens } = countsOf(call);
    if (call.status !== null) calls[call.status] += 1;
    if (call.status === 'failed' || call.status === 'lost') errors += 1;
    tokens.input += countOrZero(call.inputTokens);
    tokens.cached += countOrZero(call.cachedTokens);
    tokens.output += countOrZero(call.outputTokens);
    if (call.firstTokenMs !== null) firstToken.observe({ model }, call.firstTokenMs);
    if (call.app !== undefined) countForApp({ ...call.app, status: call.status });
  };
}

/** The upstream reports the counts, and a negative or infinite counter would fail every scrape. */
function countOrZero(tokens: number): number {
  return Number.isSafeInteger(tokens) && tokens > 0 ? tokens : 0;
}
