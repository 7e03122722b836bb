/**
 * The only room that calls a model: the client of the operator's upstream, and the job that writes
 * summaries. Nothing below it waits for a model, and a node without an upstream does not load it.
 */
import type { Config } from '../config/config.ts';
import { Summariser, type SummariserOptions } from './summariser.ts';
import { SummaryJob, type SummaryJobOptions } from './summary-job.ts';
import { Upstream } from './upstream.ts';

type Parts = Omit<SummaryJobOptions, 'writer' | 'concurrency'> & Pick<SummariserOptions, 'store'>;

export function openSummaries(config: NonNullable<Config['upstream']>, parts: Parts): SummaryJob {
  const upstream = new Upstream(config);
  const writer = new Summariser({ upstream, store: parts.store, model: config.summaryModel });
  return new SummaryJob({ ...parts, writer, concurrency: config.summaryConcurrency });
}
