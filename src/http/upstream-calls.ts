/**
 * The closed list of calls that reach the upstream from each base URL. It has none that reads or
 * changes the operator's account, such as its files, batches or voices.
 */
import { splitAtBase } from '../base/base-urls.ts';

export interface UpstreamCall {
  /** Its operation id. */
  readonly name: string;
  readonly path: string;
  /** `turn`: part of a conversation. `upload`: JSON or a form with files. `read`: a GET. */
  readonly kind: 'turn' | 'json' | 'upload' | 'read';
}

export const MODEL_PATH = '/models/:model';
const MODELS = '/models/';

export const UPSTREAM_CALLS: readonly UpstreamCall[] = [
  { name: 'createChatCompletion', path: '/chat/completions', kind: 'turn' },
  { name: 'createResponse', path: '/responses', kind: 'turn' },
  { name: 'listModels', path: '/models', kind: 'read' },
  { name: 'getModel', path: MODEL_PATH, kind: 'read' },
  { name: 'createEmbeddings', path: '/embeddings', kind: 'json' },
  { name: 'createCompletion', path: '/completions', kind: 'json' },
  { name: 'createModeration', path: '/moderations', kind: 'json' },
  { name: 'rerank', path: '/rerank', kind: 'json' },
  { name: 'compactResponse', path: '/responses/compact', kind: 'json' },
  { name: 'countInputTokens', path: '/responses/input_tokens', kind: 'json' },
  { name: 'countMessageTokens', path: '/messages/count_tokens', kind: 'json' },
  { name: 'createSpeech', path: '/audio/speech', kind: 'upload' },
  { name: 'createTranscription', path: '/audio/transcriptions', kind: 'upload' },
  { name: 'createTranslation', path: '/audio/translations', kind: 'upload' },
  { name: 'createImage', path: '/images/generations', kind: 'upload' },
  { name: 'createImageEdit', path: '/images/edits', kind: 'upload' },
  { name: 'createImageVariation', path: '/images/variations', kind: 'upload' },
];

/** Whether the URL is at or below one of the calls. */
export function isGatewayUrl(url: string): boolean {
  const given = splitAtBase(url)?.path;
  return given !== undefined && isGatewayPath(given);
}

function isGatewayPath(given: string): boolean {
  return UPSTREAM_CALLS.some(
    ({ path }) => given.startsWith(path) && (given[path.length] ?? '/') === '/',
  );
}

/** The URL of a gateway's call as its route has it: without a further /v1, and with a model's id as one segment. */
export function routedUrl(url: string): string {
  const split = splitAtBase(url);
  if (split === null || !isGatewayPath(split.path)) return url;
  const { base, path, search } = split;
  if (!path.startsWith(MODELS)) return `${base}${path}${search}`;
  return `${base}${MODELS}${path.slice(MODELS.length).replaceAll('/', '%2F')}${search}`;
}
