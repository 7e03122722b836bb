/**
 * The only room that calls a model: the client of the operator's upstream, the job that writes
 * summaries, and the gateway. Nothing below it waits for a model, and a node without an upstream does not load it.
 */
import type { Config } from '../config/config.ts';
import { ECHO, endpointsOf } from '../config/upstream-settings.ts';
import { EchoUpstream } from './echo/echo-upstream.ts';
import { Gateway, type GatewayOptions } from './gateway/gateway.ts';
import { Summariser } from './summariser.ts';
import { SummaryJob, type SummaryJobOptions } from './summary-job.ts';
import { SummaryRouter } from './summary-router.ts';
import { checkUpstreams } from './upstream-check.ts';
import { Upstream, type UpstreamSettings } from './upstream.ts';

export type { App, Call, Turn } from './gateway/call.ts';
export type { Protocol } from './gateway/protocols/protocol.ts';
export type { UpstreamReport } from './upstream-check.ts';
export type { Gateway };

type Settings = NonNullable<Config['upstream']>;
export type Parts = Omit<SummaryJobOptions, 'writer' | 'concurrency'> &
  Omit<GatewayOptions, 'upstream' | 'anthropic' | 'callsMax'>;

/** Makes a client for each upstream, and starts the stand-in where the settings name it. */
export function openUpstreams(config: Settings): Promise<Upstream[]> {
  const open = async (each: UpstreamSettings): Promise<Upstream> =>
    each.url === ECHO ? EchoUpstream.start(each) : new Upstream(each);
  return Promise.all(settingsOfEach(config).map(open));
}

/** Close the summaries first: the gateway closes the upstreams' connections. */
export function openModels(
  config: Settings,
  parts: Parts,
  upstreams = settingsOfEach(config).map((each) => new Upstream(each)),
) {
  const { summaryModel: model, callsMax } = config;
  const router = new SummaryRouter(upstreams, model);
  const writer = new Summariser({ ...parts, router, model });
  const upstream = upstreams.find(({ api }) => api === 'openai') ?? null;
  const anthropic = upstreams.find(({ api }) => api === 'anthropic') ?? null;
  return {
    summaries: new SummaryJob({ ...parts, writer, concurrency: config.summaryConcurrency }),
    gateway: new Gateway({ ...parts, upstream, anthropic, callsMax }),
    checkUpstream: () => checkUpstreams(upstreams),
  };
}

function settingsOfEach(config: Settings): UpstreamSettings[] {
  return endpointsOf(config).map((endpoint) => ({ ...endpoint, timeoutMs: config.timeoutMs }));
}
