/**
 * The closed list of calls that reach the upstream from each base URL. It has none that reads or
 * changes the operator's account, such as its files, batches or voices.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { splitAtBase, type ModelApi, type SplitUrl } from '../base/base-urls.ts';

export interface UpstreamCall {
  /** Its operation id. */
  readonly name: string;
  readonly path: string;
  /** `turn`: part of a conversation. `upload`: JSON or a form with files. `read`: a GET. */
  readonly kind: 'turn' | 'json' | 'upload' | 'read';
}

export type RequestHead = Pick<IncomingMessage, 'method' | 'url' | 'headers'>;

export const MODEL_PATH = '/models/:model';
const MODELS = '/models/';
const MESSAGES = '/messages';
const COUNT_TOKENS = '/messages/count_tokens';

export const UPSTREAM_CALLS: readonly UpstreamCall[] = [
  { name: 'createChatCompletion', path: '/chat/completions', kind: 'turn' },
  { name: 'createResponse', path: '/responses', kind: 'turn' },
  { name: 'createMessage', path: MESSAGES, kind: 'turn' },
  { name: 'listModels', path: '/models', kind: 'read' },
  { name: 'getModel', path: MODEL_PATH, kind: 'read' },
  { name: 'createEmbeddings', path: '/embeddings', kind: 'json' },
  { name: 'createCompletion', path: '/completions', kind: 'json' },
  { name: 'createModeration', path: '/moderations', kind: 'json' },
  { name: 'rerank', path: '/rerank', kind: 'json' },
  { name: 'compactResponse', path: '/responses/compact', kind: 'json' },
  { name: 'countInputTokens', path: '/responses/input_tokens', kind: 'json' },
  { name: 'countMessageTokens', path: COUNT_TOKENS, kind: 'json' },
  { name: 'createSpeech', path: '/audio/speech', kind: 'upload' },
  { name: 'createTranscription', path: '/audio/transcriptions', kind: 'upload' },
  { name: 'createTranslation', path: '/audio/translations', kind: 'upload' },
  { name: 'createImage', path: '/images/generations', kind: 'upload' },
  { name: 'createImageEdit', path: '/images/edits', kind: 'upload' },
  { name: 'createImageVariation', path: '/images/variations', kind: 'upload' },
];

/** The family of the gateway's call that a request is at or below; null for any other request. */
export function modelApiOf(url: string, headers: IncomingHttpHeaders = {}): ModelApi | null {
  const split = splitAtBase(url);
  if (split === null || !isGatewayPath(split)) return null;
  // Both families have a list of models.
  const asksAnthropic = isBelow(split.path, '/models') && 'anthropic-version' in headers;
  return asksAnthropic || isBelow(split.path, MESSAGES) ? 'anthropic' : 'openai';
}

/** Whether a request that has no route is a gateway's call below a wrong base URL. */
export function hasWrongBase({ method, url = '', headers }: RequestHead): boolean {
  const [given = ''] = url.split('?');
  // A model's id may have slashes.
  if (method === 'GET' && given.includes(MODELS)) return !splitAtBase(url)?.path.startsWith(MODELS);
  const call = UPSTREAM_CALLS.find(({ path }) => given.endsWith(path));
  if (call === undefined || method !== (call.kind === 'read' ? 'GET' : 'POST')) return false;
  const isAppend = call.path === MESSAGES && !('anthropic-version' in headers);
  return !isAppend && splitAtBase(url)?.path !== call.path;
}

/** The route of a call. At a context, /messages is the append, so Anthropic's keeps its /v1. */
export function routeOf(base: string, path: string): string {
  return isAmbiguous({ base, path }) ? `${base}/v1${path}` : `${base}${path}`;
}

/** The URL of a gateway's call as its route has it: without a further /v1, and with a model's id as one segment. */
export function routedUrl(url: string): string {
  const split = splitAtBase(url);
  if (split === null || !isGatewayPath(split)) return url;
  const { base, path, search } = split;
  if (!path.startsWith(MODELS)) return `${routeOf(base, path)}${search}`;
  return `${base}${MODELS}${path.slice(MODELS.length).replaceAll('/', '%2F')}${search}`;
}

function isGatewayPath(split: SplitUrl): boolean {
  if (isAmbiguous(split)) return split.hasFurtherV1;
  return UPSTREAM_CALLS.some(({ path }) => isBelow(split.path, path));
}

function isAmbiguous({ base, path }: Pick<SplitUrl, 'base' | 'path'>): boolean {
  return isBelow(path, MESSAGES) && path !== COUNT_TOKENS && base.includes('/contexts/');
}

function isBelow(given: string, path: string): boolean {
  return given.startsWith(path) && (given[path.length] ?? '/') === '/';
}
