/** The body of POST /v1/contexts/:id/fork. */
import { checkContextId, CONTEXT_ID_BYTES_MAX } from '../base/context-id.ts';
import { checkMetadata } from './settings.ts';
import { closed } from '../base/validation.ts';
import { parseFields } from './scanner.ts';

export interface ForkRequest {
  /** Of the new context. */
  readonly id: string;
  /** The last message to copy; null: all. */
  readonly atSeq: number | null;
  /** JSON object text that replaces the source's metadata; null keeps them. */
  readonly metadata: string | null;
  /** The gateway makes it unasked, so it stays in the source's family. */
  readonly isCopy?: true;
}

export const FORK_BODY = {
  ...closed({
    id: { type: 'string', minLength: 1, maxLength: CONTEXT_ID_BYTES_MAX, description: 'Id of the new context.' },
    at_seq: { type: 'integer', minimum: 0, description: 'Last message to copy; absent: all.' },
    metadata: { type: 'object', additionalProperties: true, description: "Replaces the source's metadata." },
  }, ['id']),
  examples: [{ id: 'demo-2', at_seq: 1 }],
} as const;

/** Throws ApiError: invalid_json, invalid_request (with `path`), invalid_context_id, payload_too_large. */
export function parseFork(body: Buffer, limits: { readonly depthMax: number }): ForkRequest {
  const { fields, texts } = parseFields(body, FORK_BODY, limits.depthMax);
  return { id: checkContextId(fields.id), atSeq: fields.at_seq ?? null, metadata: fields.metadata === undefined ? null : checkMetadata(texts).toString() };
}
