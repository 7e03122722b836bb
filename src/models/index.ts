/**
 * The only module that calls a model: the client of the operator's upstream, the records of its calls,
 * summaries and embeddings. Nothing below it waits for a model, and a node without a model server
 * does not load it.
 */
import type { Config } from '../config/config.ts';
import { endpointsOf } from '../config/upstream-settings.ts';
import type { AppUpstreams } from './app-upstreams.ts';
import { openUpstream } from './echo/echo-upstream.ts';
import type { CallParts } from './open-call.ts';
import { Summariser, type SummariserOptions } from './summaries/summariser.ts';
import { SummaryJob, type SummaryJobOptions } from './summaries/summary-job.ts';
import { checkUpstreams } from './upstream-check.ts';
import type { Upstream } from './upstream.ts';

export { beginningOf, withReaders } from './answer-body.ts';
export { AppUpstreams } from './app-upstreams.ts';
export {
  brokenOff,
  CallMeter,
  completed,
  refused,
  withInputTokens,
  type CallOutcome,
} from './call-meter.ts';
export { recordInLedger } from './ledger-record.ts';
export { loadMeaning, type RecallByMeaning } from './meaning/open.ts';
export { COMPARISON_MS } from './meaning/turn-windows.ts';
export { OpenCall, withoutAnswer, type CallParts } from './open-call.ts';
export type { ContentRefusal, Medium } from './content-refusal.ts';
export { persist } from './retry-paid-writes.ts';
export { roughTokens } from './rough-tokens.ts';
export { SHRINK, withoutQuotes, type Refusal, type TooLong } from './refusal.ts';
export type { ModelSizes, SizeKey } from './model-sizes.ts';
export { endingOf, type Ending } from './stop-reasons.ts';
export { SentHistory } from './summaries/sent-history.ts';
export type { SummaryJob } from './summaries/summary-job.ts';
export { isTruncated, leastTokensIn } from './truncation.ts';
export { isStoreFailure, UnbilledCalls, warnUnrecorded } from './unbilled-calls.ts';
export { type UpstreamReport } from './upstream-check.ts';
export { errorWithin, failureOf, type Upstream, type UpstreamAnswer } from './upstream.ts';

type Settings = NonNullable<Config['upstream']>;
export type Parts = Omit<SummaryJobOptions, 'writer' | 'concurrency'> &
  Omit<CallParts, 'upstream'> &
  Pick<SummariserOptions, 'dailyLimit'>;

/** Makes a client for each upstream of the node. */
export function openUpstreams(config: Settings): Promise<Upstream[]> {
  const { timeoutMs } = config;
  return Promise.all(endpointsOf(config).map((each) => openUpstream({ ...each, timeoutMs })));
}

export function openModels(
  config: Pick<Settings, 'summaryModel' | 'summaryConcurrency'>,
  upstreams: Upstream[],
  parts: Parts & { readonly appUpstreams?: AppUpstreams },
) {
  const writer = new Summariser({ ...parts, upstreams, model: config.summaryModel });
  return {
    summaries: new SummaryJob({ ...parts, writer, concurrency: config.summaryConcurrency }),
    checkUpstream: () => checkUpstreams(upstreams, parts.appUpstreams),
  };
}
