/** Grants: the holder of a credential, its rights, and the contexts that they apply to. */
import { invalid } from '../base/validation.ts';
import { CONTEXT_ID_BYTES_MAX } from '../base/context-id.ts';
import { coversPattern, hasInnerStar, hasRight, PATTERNS_MAX, STAR_RULE } from '../base/rights.ts';
import type { Right } from '../base/rights.ts';

export interface Grant {
  /** `open`: the node asks for no credential. `none`: the credential is missing or invalid. */
  readonly via: 'key' | 'jwt' | 'token' | 'open' | 'none';
  /** Name of the key, or subject of the JWT or token; '' if there is none. */
  readonly name: string;
  /** Of a person's JWT, or a token's subject: the only `user_id` that it may store. */
  readonly user?: string;
  /** Name of the key that asked for the token. */
  readonly issuer?: string;
  /** Digest of that key. */
  readonly issuerSha256?: string;
  /** '': none. ANY_TENANT: each request names one. */
  readonly tenant: string;
  /** Ids, and prefixes that end in `*`. */
  readonly contexts: readonly string[];
  readonly rights: readonly Right[];
  /** Milliseconds since the epoch; infinite if it does not expire. */
  readonly expiresAt: number;
  /** Name in queues and rate limits, without a tenant; '': the network address. */
  readonly client: string;
}

export interface Key extends Grant {
  /** Of the secret, in lower-case hex. */
  readonly sha256: string;
}

export const ANY_TENANT = '*';
export const ALL_CONTEXTS: readonly string[] = ['*'];
export const ALL_RIGHTS = {
  tenant: '',
  contexts: ALL_CONTEXTS,
  rights: ['read', 'write', 'admin', 'generate'],
  expiresAt: Infinity,
} as const;
export const OPEN: Key = { ...ALL_RIGHTS, via: 'open', name: '', client: '', sha256: '' };
export const NOBODY: Grant = { ...ALL_RIGHTS, via: 'none', name: '', client: '', rights: [] };

const PATTERN = { type: 'string', minLength: 1, maxLength: CONTEXT_ID_BYTES_MAX } as const;
export const CONTEXTS = {
  type: 'array',
  minItems: 1,
  maxItems: PATTERNS_MAX,
  items: PATTERN,
  description: 'Context ids, and prefixes that end in *.',
} as const;

/** Throws ApiError invalid_request. */
export function checkPatterns(patterns: readonly string[]): readonly string[] {
  const wrong = patterns.findIndex(hasInnerStar);
  if (wrong === -1) return patterns;
  const path = `contexts[${wrong}]`;
  throw invalid(path, `${path} ${STAR_RULE}.`);
}

/** An operator runs the cluster, and may act in any tenant. */
export function isOperator(grant: Grant): boolean {
  return grant.tenant === '' && grant.rights.includes('admin') && coversPattern(grant, '*');
}

/** The grant within a tenant; null if it may not act there. */
export function inTenant<G extends Grant>(grant: G, tenant: string): G | null {
  if (grant.tenant === tenant) return grant;
  const mayChoose = grant.tenant === ANY_TENANT ? tenant !== '' : isOperator(grant);
  return mayChoose ? { ...grant, tenant } : null;
}

/** Whether `outer` allows all that `inner` does. */
export function covers(outer: Grant, inner: Grant): boolean {
  return (
    inTenant(outer, inner.tenant) !== null &&
    inner.rights.every((right) => hasRight(outer, right)) &&
    inner.contexts.every((pattern) => coversPattern(outer, pattern))
  );
}

/** A single pattern may stand without its list. */
export function asList(value: unknown): unknown {
  return typeof value === 'string' ? [value] : value;
}
