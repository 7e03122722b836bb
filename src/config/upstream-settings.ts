/** The upstream of each API: the names of its settings, and its name in messages. */
import type { ModelApi } from '../base/base-urls.ts';

/** In place of an upstream's URL: the built-in stand-in for a model server. */
export const ECHO = 'echo';

export const UPSTREAM_SETTINGS = {
  openai: { url: 'FASTPACA_UPSTREAM_URL', key: 'FASTPACA_UPSTREAM_KEY', option: '--upstream' },
  anthropic: {
    url: 'FASTPACA_ANTHROPIC_URL',
    key: 'FASTPACA_ANTHROPIC_KEY',
    option: '--anthropic',
  },
} as const satisfies Record<ModelApi, object>;

export const EMBEDDING_SETTINGS = {
  url: 'FASTPACA_EMBEDDING_URL',
  key: 'FASTPACA_EMBEDDING_KEY',
} as const;

export type SettingNames = Readonly<{ url: string; key: string; option?: string }>;

export interface Endpoint {
  /** ECHO, or the URL directly above paths such as /models. */
  readonly url: string;
  readonly key: string | null;
}

export interface ApiEndpoint extends Endpoint {
  readonly api: ModelApi;
}

export interface EmbeddingSettings extends Endpoint {
  readonly model: string;
  /** Texts that precede each question and each passage. */
  readonly prefixes: Readonly<{ query: string; passage: string }>;
  /** The settings that have given the URL and the key. */
  readonly names: SettingNames;
}

interface Upstreams {
  readonly url: string | null;
  readonly key: string | null;
  readonly anthropic?: Endpoint;
}

export const UPSTREAM_URLS = `${ECHO}, or a URL that starts with http:// or https://, without a user name`;
export const UPSTREAM_KEY = /^(?!["'])[!-~]+$/;
/** On Azure, the segment after `deployments` is a name, which is often "embeddings". */
const CALL_PATH =
  /(?:\/chat\/completions|(?<=\/v1)\/(?:responses|messages)|(?<!\/deployments)\/embeddings)\/*$/;

export function isUpstreamUrl(url: string): boolean {
  if (url === ECHO) return true;
  const parsed = /^https?:\/\/[^\s#]+$/.test(url) ? URL.parse(url) : null;
  return parsed?.username === '' && parsed.password === '';
}

/** Providers' examples show the URL of a call, and people paste that. */
export function withoutCallPath(url: string): string {
  if (url === ECHO) return url;
  const { origin, pathname, search } = new URL(url);
  return CALL_PATH.test(pathname) ? `${origin}${pathname.replace(CALL_PATH, '')}${search}` : url;
}

/** The upstreams that are set, OpenAI's first. */
export function endpointsOf(settings: Upstreams | null): ApiEndpoint[] {
  if (settings === null) return [];
  const { url, key, anthropic } = settings;
  const endpoints: ApiEndpoint[] = [];
  if (url !== null) endpoints.push({ api: 'openai', url, key });
  if (anthropic !== undefined) endpoints.push({ api: 'anthropic', ...anthropic });
  return endpoints;
}

/** Without the URL's path and query, which may have a key. */
export function upstreamName({ api, url }: Pick<ApiEndpoint, 'api' | 'url'>): string {
  const name = url === ECHO ? ECHO : new URL(url).origin;
  return api === 'anthropic' ? `${name} (Anthropic's API)` : name;
}

export function embeddingName({ model, url }: EmbeddingSettings): string {
  return `${model} at ${upstreamName({ api: 'openai', url })}`;
}

/** Anthropic's packages add /v1 to their base URL. People often type it too. */
export function withV1(url: string): string {
  if (url === ECHO) return url;
  const { origin, pathname, search } = new URL(url);
  return `${origin}${pathname.replace(/(?:\/v1)?\/*$/, '')}/v1${search}`;
}
