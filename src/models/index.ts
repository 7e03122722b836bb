/**
 * The only room that calls a model: the client of the operator's upstream, the job that writes
 * summaries, and the gateway. Nothing below it waits for a model, and a node without an upstream does not load it.
 */
import type { Config } from '../config/config.ts';
import { Gateway, type GatewayOptions } from './gateway/gateway.ts';
import { Summariser, type SummariserOptions } from './summariser.ts';
import { SummaryJob, type SummaryJobOptions } from './summary-job.ts';
import { Upstream } from './upstream.ts';

export type { Call, Turn } from './gateway/call.ts';
export type { Gateway };

type Parts = Omit<SummaryJobOptions, 'writer' | 'concurrency'> & Pick<SummariserOptions, 'store'>;

export function openSummaries(config: NonNullable<Config['upstream']>, parts: Parts): SummaryJob {
  const upstream = new Upstream(config);
  const writer = new Summariser({ upstream, store: parts.store, model: config.summaryModel });
  return new SummaryJob({ ...parts, writer, concurrency: config.summaryConcurrency });
}

export function openGateway(
  config: NonNullable<Config['upstream']>,
  parts: Omit<GatewayOptions, 'upstream' | 'callsMax'>,
): Gateway {
  return new Gateway({ ...parts, upstream: new Upstream(config), callsMax: config.callsMax });
}
