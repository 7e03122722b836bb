/** A store whose gateway calls the scripted model. */
import { after } from 'node:test';
import OpenAI from 'openai';
import type { OwnPrices } from '../../../src/config/prices-file.ts';
import { Gateway, type GatewayOptions } from '../../../src/gateway/gateway.ts';
import { UnbilledCalls } from '../../../src/models/unbilled-calls.ts';
import { Upstream } from '../../../src/models/upstream.ts';
import type { CountedCall } from '../../../src/telemetry/metrics.ts';
import { startApi } from '../../http/tables.ts';
import { startApp } from '../../support/http-double.ts';
import type { MeshNode } from '../../support/mesh.ts';
import { startModel } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';

export const UPSTREAM_KEY = 'the-key-of-the-upstream';

export const user = (content: string) => ({ role: 'user' as const, content });

/** Texts of Chat Completions' messages or of the Responses API's items. */
export function textsOf(messages: unknown): string[] {
  return (messages as { content?: string | { text?: string }[] | null }[]).map(({ content }) =>
    typeof content === 'string' ? content : (content ?? []).map(({ text }) => text).join(''),
  );
}

export async function storedTexts(url: string, id: string): Promise<string[]> {
  const { json: page } = await call(`${url}/v1/contexts/${id}/messages?limit=1000`);
  return (page['messages'] as { parts: { text?: string }[] }[]).map(({ parts }) =>
    parts.map(({ text }) => text).join(''),
  );
}

/** Serves the API and a gateway on one node of a mesh. Resolves to its URL. */
export async function serveGateway(
  { store }: MeshNode,
  upstreamUrl: string,
  mayRefuseWrites = (): boolean => false,
): Promise<string> {
  const gateway = new Gateway({
    store,
    logger: console,
    metrics: { modelCalled() {}, callsUnstored: { inc() {} } },
    unbilled: new UnbilledCalls({ store, logger: console, file: null }),
    callsMax: 10,
    mayRefuseWrites,
    upstreams: [new Upstream({ url: upstreamUrl, key: null, timeoutMs: 60_000 })],
  });
  const { app } = await startApp({}, { store, gateway });
  after(() => app.close());
  return app.listen({ host: '127.0.0.1', port: 0 });
}

export async function startGateway({
  env = {},
  prices = new Map() as OwnPrices,
  timeoutMs = 60_000,
  callsMax = 100,
  upstream = '',
  hasKey = true,
  mayRefuseWrites = (): boolean => false,
  summaries = undefined as GatewayOptions['summaries'],
  extra = {} as Parameters<typeof startApp>[1],
} = {}) {
  const model = await startModel();
  const config = { url: upstream || model.url, key: hasKey ? UPSTREAM_KEY : null, timeoutMs };
  const counted: CountedCall[] = [];
  const metrics = { modelCalled: (each: CountedCall) => void counted.push(each) };
  const logger = { warn() {}, info() {}, error() {} };
  const { app, node, bill } = await startApi({
    env,
    prices,
    extra,
    gatewayOver: (store) =>
      new Gateway({
        store,
        logger,
        metrics: { ...metrics, callsUnstored: { inc() {} } },
        unbilled: new UnbilledCalls({ store, logger, file: null }),
        callsMax,
        summaries,
        mayRefuseWrites,
        upstreams: [new Upstream(config)],
      }),
  });
  const url = await app.listen({ host: '127.0.0.1', port: 0 });
  return {
    model,
    url,
    node,
    bill,
    counted,
    /** `id` null: the base URL without a context. */
    client: (id: string | null, options = {}) =>
      new OpenAI({
        baseURL: `${url}/v1${id === null ? '' : `/contexts/${id}`}`,
        apiKey: 'none',
        maxRetries: 0,
        ...options,
      }),
    stored: (id: string) => storedTexts(url, id),
    get: async (path: string) => (await call(`${url}/v1/contexts/${path}`)).json,
  };
}

export const tooLong = (size: number, sent: number): string =>
  `The maximum context length is ${size} tokens. Your messages resulted in ${sent} tokens.`;
