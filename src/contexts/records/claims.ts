/**
 * Compaction claims: stored form and rules. ingest/claim-requests.ts has the request bodies. A summary takes a model a while to write; a claim keeps a second
 * worker from writing it too. It is live until its time, and ends with the compact that shows its token or when it is
 * given back. It stops other compactions only: messages appended meanwhile stay in the window by keep_from_seq.
 */
import { equalBytes, OWN_BYTES, record, UINT } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';

/** A claim as the context's header holds it. */
export const CLAIM = record({
  /** Random bytes; a worker that shows them holds the claim. */
  token: OWN_BYTES,
  /** Milliseconds since the epoch; the claim is live while stamps are below it. */
  expiresAt: UINT,
});
export interface Claim extends ValueOf<typeof CLAIM> {}

/** Fields of the `claim` command: takes the claim or, with the token that holds it, extends it. */
export const CLAIM_COMMAND = record({
  /** 0 gives the claim back. */
  ttlSeconds: UINT,
  /** CLAIM_TOKEN_BYTES random bytes made by the proposer. */
  token: OWN_BYTES,
});

/** An hour: longer than any summary takes, short enough to wait for after a crash. */
export const CLAIM_TTL_SECONDS_MAX = 3600;
export const CLAIM_TOKEN_BYTES = 16;

/** The claim that a `claim` command makes; null if it gives the claim back, undefined if the command is invalid. */
export function newClaim({ ttlSeconds, token }: ValueOf<typeof CLAIM_COMMAND>, stampMs: number): Claim | null | undefined {
  if (ttlSeconds > CLAIM_TTL_SECONDS_MAX || token.length !== CLAIM_TOKEN_BYTES) return undefined;
  return ttlSeconds === 0 ? null : { token, expiresAt: stampMs + ttlSeconds * 1000 };
}

/** `claim` if it forbids a claim or compaction that shows `token` (null: shows none); else null. */
export function heldByOther(claim: Claim | null, stampMs: number, token: Uint8Array | null): Claim | null {
  return claim !== null && claim.expiresAt > stampMs && !isHolder(claim, token) ? claim : null;
}

/**
 * Whether a compaction that shows `token` comes too late: another worker has claimed or compacted since, so the window that
 * it summarises is gone. A claim that has merely expired still stands.
 */
export function isLost(claim: Claim | null, token: Uint8Array | null): boolean {
  return token !== null && !isHolder(claim, token);
}

function isHolder(claim: Claim | null, token: Uint8Array | null): boolean {
  return claim !== null && token !== null && equalBytes(claim.token, token);
}
