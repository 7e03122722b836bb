/** Drafts: the request bodies that open one and add chunks to it. The body that finishes one is that of an append. */
import { elementsOf } from '../base/json.ts';
import { randomUUID } from 'node:crypto';
import { DRAFT_METADATA_BYTES_MAX, DRAFT_TTL_SECONDS_DEFAULT, DRAFT_TTL_SECONDS_MAX, isDraftId, type CommandOf } from '../contexts/index.ts';
import { ApiError } from '../base/errors.ts';
import { closed, invalid } from '../base/validation.ts';
import { parseFields } from './scanner.ts';

/** Chunks of one call. */
const CHUNKS_MAX = 1000;
/** Names the newest open draft in the path of a stream. */
export const LATEST_DRAFT = 'latest';
const LF = 0x0a;
const CR = 0x0d;
const SPACE = 0x20;
const EMPTY_OBJECT = Buffer.from('{}');

export type DraftRequest = Pick<CommandOf<'draft_open'>, 'draft' | 'metadataText' | 'ttlSeconds'>;

/** `lines`: the chunks as sent. Line breaks between their tokens are spaces. */
export type ChunksRequest = Pick<CommandOf<'draft_add'>, 'offset' | 'lines'>;

export const DRAFT_BODY = {
  ...closed({
    id: { type: 'string', description: 'Your own id: 1 to 128 letters, digits and . _ : -. Makes the call repeatable. Absent: a random one.' },
    metadata: { type: 'object', additionalProperties: true, description: `At most ${DRAFT_METADATA_BYTES_MAX} bytes.` },
    ttl_seconds: { type: 'integer', minimum: 1, maximum: DRAFT_TTL_SECONDS_MAX, default: DRAFT_TTL_SECONDS_DEFAULT, description: 'The draft expires this long after its last chunk, or a few seconds later.' },
  }, []),
  examples: [{ id: 'answer-17' }],
} as const;

export const CHUNKS_BODY = {
  ...closed({
    offset: { type: 'integer', minimum: 0, description: 'Chunks that the draft has: 0, then the offset of the last answer.' },
    chunks: { type: 'array', minItems: 1, maxItems: CHUNKS_MAX, description: 'Any JSON values.' },
  }),
  examples: [{ offset: 0, chunks: [{ type: 'text-delta', id: '0', delta: 'Your order' }] }],
} as const;

/** Throws ApiError invalid_request. */
export function checkDraftId(id: string, path: string): string {
  if (isDraftId(id) && id !== LATEST_DRAFT) return id;
  throw invalid(path, `A draft id has 1 to 128 letters, digits and . _ : -, and is not "${LATEST_DRAFT}".`);
}

/** Validates the body of POST …/drafts. An empty one means `{}`. Throws ApiError: invalid_json, invalid_request, payload_too_large. */
export function parseDraft(body: Buffer, limits: { readonly depthMax: number }): DraftRequest {
  const { fields, texts } = parseFields(body.length === 0 ? EMPTY_OBJECT : body, DRAFT_BODY, limits.depthMax);
  const metadataText = texts.get('metadata') ?? EMPTY_OBJECT;
  if (metadataText.length > DRAFT_METADATA_BYTES_MAX) {
    throw new ApiError('payload_too_large', `metadata has ${metadataText.length} bytes; the limit for a draft is ${DRAFT_METADATA_BYTES_MAX}.`, { path: 'metadata' });
  }
  return { draft: fields.id === undefined ? randomUUID() : checkDraftId(fields.id, 'id'), metadataText, ttlSeconds: fields.ttl_seconds ?? DRAFT_TTL_SECONDS_DEFAULT };
}

/** Validates the body of POST …/drafts/:draft. Throws ApiError: invalid_json, invalid_request, payload_too_large (nesting). */
export function parseChunks(body: Buffer, { depthMax }: { readonly depthMax: number }): ChunksRequest {
  const { fields, texts } = parseFields(body, CHUNKS_BODY, depthMax);
  return { offset: fields.offset, lines: linesOf(texts.get('chunks') ?? EMPTY_OBJECT) };
}

/** The elements of a JSON array, one a line. */
export function linesOf(array: Buffer): Buffer {
  const text = onOneLine(array);
  const lines = Buffer.allocUnsafe(text.length);
  let length = 0;
  for (const { start, end } of elementsOf(text)) {
    length += text.copy(lines, length, start, end);
    lines[length++] = LF;
  }
  return lines.subarray(0, length - 1);
}

/** JSON strings contain no line breaks, so they only stand between tokens. */
function onOneLine(json: Buffer): Buffer {
  if (!json.includes(LF) && !json.includes(CR)) return json;
  return Buffer.from(json.map((byte) => (byte === LF || byte === CR ? SPACE : byte)));
}
