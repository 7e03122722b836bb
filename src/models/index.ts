/**
 * The only room that calls a model: the client of the operator's upstream, the job that writes
 * summaries, and the gateway. Nothing below it waits for a model, and a node without an upstream does not load it.
 */
import { ECHO, type Config } from '../config/config.ts';
import { EchoUpstream } from './echo/echo-upstream.ts';
import { Gateway, type GatewayOptions } from './gateway/gateway.ts';
import { Summariser } from './summariser.ts';
import { SummaryJob, type SummaryJobOptions } from './summary-job.ts';
import { checkUpstream } from './upstream-check.ts';
import { Upstream } from './upstream.ts';

export type { App, Call, Turn } from './gateway/call.ts';
export type { Protocol } from './gateway/protocols/protocol.ts';
export type { UpstreamReport } from './upstream-check.ts';
export type { Gateway };

type Settings = NonNullable<Config['upstream']>;
export type Parts = Omit<SummaryJobOptions, 'writer' | 'concurrency'> &
  Omit<GatewayOptions, 'upstream' | 'anthropic' | 'callsMax'>;

/** Makes the upstream's client, and starts the stand-in if the settings name it. */
export async function openUpstream(config: Settings): Promise<Upstream> {
  return config.url === ECHO ? EchoUpstream.start(config) : new Upstream(config);
}

/** Close the summaries first: the gateway closes the upstream's connections. */
export function openModels(config: Settings, parts: Parts, upstream = new Upstream(config)) {
  const writer = new Summariser({ ...parts, upstream, model: config.summaryModel });
  return {
    summaries: new SummaryJob({ ...parts, writer, concurrency: config.summaryConcurrency }),
    gateway: new Gateway({ ...parts, upstream, callsMax: config.callsMax }),
    checkUpstream: () => checkUpstream(upstream, config),
  };
}
