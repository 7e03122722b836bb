/** Compaction claims: their request body, and the text of a claim's token. */
import { randomFillSync } from 'node:crypto';
import { CLAIM_TOKEN_BYTES, CLAIM_TTL_SECONDS_MAX, type CommandOf } from '../contexts/index.ts';
import { closed, invalid } from '../base/validation.ts';
import { parseFields } from './scanner.ts';

export type ClaimRequest = Pick<CommandOf<'claim'>, 'ttlSeconds' | 'token'>;

export const CLAIM_PATTERN = `^[0-9a-f]{${CLAIM_TOKEN_BYTES * 2}}$`;
const CLAIM_TEXT = new RegExp(CLAIM_PATTERN);

export const CLAIM_BODY = {
  ...closed({
    ttl_seconds: { type: 'integer', minimum: 0, maximum: CLAIM_TTL_SECONDS_MAX, description: '0 releases the claim that is sent with it.' },
    claim: { type: 'string', pattern: CLAIM_PATTERN, description: 'A claim to extend. Or 32 random digits of your own, so that the call can be repeated.' },
  }, ['ttl_seconds']),
  examples: [{ ttl_seconds: 120 }],
} as const;

/**
 * Validates the body of POST …/compact/claim. Makes a token if the client sends none.
 * Throws ApiError: invalid_json, invalid_request (with `path`).
 */
export function parseClaim(body: Buffer, limits: { readonly depthMax: number }): ClaimRequest {
  const { ttl_seconds: ttlSeconds, claim } = parseFields(body, CLAIM_BODY, limits.depthMax).fields;
  if (claim !== undefined) return { ttlSeconds, token: decodeClaimToken(claim) };
  if (ttlSeconds === 0) throw invalid('claim', 'ttl_seconds 0 releases a claim: send the claim with it.');
  return { ttlSeconds, token: randomFillSync(new Uint8Array(CLAIM_TOKEN_BYTES)) };
}

export function encodeClaimToken(token: Uint8Array): string {
  return Buffer.from(token).toString('hex');
}

/** Throws ApiError invalid_request. */
export function decodeClaimToken(text: string): Uint8Array {
  if (CLAIM_TEXT.test(text)) return Uint8Array.from(Buffer.from(text, 'hex'));
  throw invalid('claim', `claim must be the string that …/compact/claim returned: ${CLAIM_TOKEN_BYTES * 2} hexadecimal digits.`);
}
