/** Compaction claims and usage reports: their request bodies, and the text of a claim's token. */
import { randomFillSync } from 'node:crypto';
import { parseTime } from '../base/time.ts';
import { CLAIM_TOKEN_BYTES, CLAIM_TTL_SECONDS_MAX, USAGE_TOKENS_MAX, type Usage } from '../contexts/index.ts';
import { closed, invalid } from '../base/validation.ts';
import { parseFields } from './scanner.ts';

export interface ClaimRequest {
  /** 0 releases the claim. */
  readonly ttlSeconds: number;
  /** Proves who holds the claim. */
  readonly token: Uint8Array;
}

export const CLAIM_PATTERN = `^[0-9a-f]{${CLAIM_TOKEN_BYTES * 2}}$`;
const CLAIM_TEXT = new RegExp(CLAIM_PATTERN);
const TOKENS = { type: 'integer', minimum: 0, maximum: USAGE_TOKENS_MAX } as const;

export const CLAIM_BODY = {
  ...closed({
    ttl_seconds: { type: 'integer', minimum: 0, maximum: CLAIM_TTL_SECONDS_MAX, description: '0 releases the claim that is sent with it.' },
    claim: { type: 'string', pattern: CLAIM_PATTERN, description: 'A claim to extend. Or 32 random digits of your own, so that the call can be repeated.' },
  }, ['ttl_seconds']),
  examples: [{ ttl_seconds: 120 }],
} as const;

export const USAGE_BODY = {
  ...closed({
    version: { type: 'integer', minimum: 0, description: 'Version of the window that was sent.' },
    input_tokens: { ...TOKENS, minimum: 1, description: 'As reported by the provider for that call, including cached tokens.' },
    output_tokens: { ...TOKENS, description: 'Tokens of the answer. Shown in last_usage, without effect on windows.' },
    cached_tokens: { ...TOKENS, description: 'Cached tokens among input_tokens. Shown in last_usage, without effect on windows.' },
    tool_tokens: { ...TOKENS, description: 'Tokens of tool definitions among input_tokens, if known.' },
    cache_write_tokens: { ...TOKENS, description: 'Tokens among input_tokens that were written to the prompt cache.' },
    model: { type: 'string', minLength: 1, maxLength: 256, description: 'Model of this call; absent: that of the context.' },
    at: { type: 'string', description: 'Time of the call, in RFC 3339; absent or in the future: now.' },
    calibrate: { type: 'boolean', description: 'false: a bill only, which says nothing about the size of the window; absent: true.' },
    refused: { type: 'boolean', description: 'true: the provider refused the window as too long, and input_tokens is the size that its error names. The next window fits. It is no bill.' },
    step: { type: 'integer', minimum: 0, maximum: 1_000_000, description: 'Number of a further call of the same answer, from 1. It is a bill only.' },
  }, ['version', 'input_tokens']),
  examples: [{ version: 83, input_tokens: 5120 }],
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

/** Validates the body of POST …/usage. Throws ApiError: invalid_json, invalid_request (with `path`). */
export function parseUsage(body: Buffer, limits: { readonly depthMax: number }): Usage {
  const { version, input_tokens: inputTokens, output_tokens: outputTokens = 0, cached_tokens: cachedTokens = 0, tool_tokens: toolTokens = 0, ...rest } = parseFields(body, USAGE_BODY, limits.depthMax).fields;
  const { calibrate = true, refused = false, step = 0, model = '', cache_write_tokens: cacheWriteTokens = 0, at } = rest;
  if (cachedTokens > inputTokens) {
    throw invalid('cached_tokens', 'cached_tokens are part of input_tokens. If the provider reports them separately, as Anthropic does, send the sum as input_tokens.');
  }
  if (toolTokens > inputTokens) throw invalid('tool_tokens', 'tool_tokens are part of input_tokens and cannot exceed them.');
  if (cachedTokens + cacheWriteTokens > inputTokens) {
    throw invalid('cache_write_tokens', 'cache_write_tokens and cached_tokens are part of input_tokens. If the provider reports them separately, as Anthropic does, send the sum as input_tokens.');
  }
  if (refused && (!calibrate || step > 0)) throw invalid('refused', 'refused reports the size of a window, while step and calibrate: false report a bill only. Send one or the other.');
  const usage = { version, inputTokens, outputTokens, cachedTokens, toolTokens };
  const isPlain = calibrate && !refused && step === 0 && model === '' && cacheWriteTokens === 0 && at === undefined;
  return isPlain ? usage : { ...usage, details: { calibrate: calibrate && step === 0, step, model, cacheWriteTokens, refused, ...timeOfCall(at) } };
}

function timeOfCall(at: string | undefined): { atMs?: number } {
  if (at === undefined) return {};
  const atMs = parseTime(at) ?? -1;
  if (atMs < 0) throw invalid('at', 'at must be a time from 1970 on, with its zone: 2026-01-05T09:30:00Z.');
  return { atMs };
}

export function encodeClaimToken(token: Uint8Array): string {
  return Buffer.from(token).toString('hex');
}

/** Throws ApiError invalid_request. */
export function decodeClaimToken(text: string): Uint8Array {
  if (CLAIM_TEXT.test(text)) return Uint8Array.from(Buffer.from(text, 'hex'));
  throw invalid('claim', `claim must be the string that …/compact/claim returned: ${CLAIM_TOKEN_BYTES * 2} hexadecimal digits.`);
}
