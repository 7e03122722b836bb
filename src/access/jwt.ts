/**
 * JWTs of the user's own issuer. A secret verifies only HMAC, and a key set only signatures, so a
 * public key can never serve as a secret.
 */
import { createLocalJWKSet, decodeProtectedHeader, errors, jwtVerify } from 'jose';
import type { CryptoKey, JSONWebKeySet, JWTPayload, JWTVerifyGetKey, JWTVerifyOptions } from 'jose';
import { isTenantName, TENANT_NAMES } from '../contexts/index.ts';
import { shorten, validate } from '../ingest/index.ts';
import { ApiError, messageOf } from '../errors.ts';
import { ALL_CONTEXTS, asList, CONTEXTS, RIGHTS, type Grant } from './grant.ts';

const HMAC = ['HS256', 'HS384', 'HS512'];
const SIGNATURES = [
  ...['RS', 'PS', 'ES'].flatMap((family) => [256, 384, 512].map((bits) => `${family}${bits}`)),
  'EdDSA',
  'Ed25519',
];
/** For `nbf`: the issuer's clock may be ahead. `exp` is checked at each request, without it. */
const CLOCK_TOLERANCE_SECONDS = 30;

export type KeySet = JWTVerifyGetKey;
type VerifyingKey = KeySet | Uint8Array | CryptoKey;

export interface Issuer {
  readonly secrets: readonly string[];
  readonly keySet: KeySet | null;
  readonly issuer: string | null;
  readonly audience: string | null;
}

export function looksLikeJwt(credential: string): boolean {
  return /^e[wy][\w-]+\.[\w-]*\.[\w-]*$/.test(credential);
}

export function parseKeySet(json: unknown): KeySet {
  const { keys } = Object(json) as Partial<JSONWebKeySet>;
  if (!Array.isArray(keys)) throw new Error('it must be a JSON Web Key Set: {"keys": […]}');
  if (keys.some((key) => key?.d !== undefined || key?.k !== undefined)) {
    throw new Error('it must hold public keys only; a shared secret goes in FASTPACA_JWT_SECRET');
  }
  return createLocalJWKSet({ keys });
}

/** null: the key set lacks the key, and a newer one may have it. Throws ApiError unauthorized. */
export async function verifyJwt(jwt: string, from: Issuer): Promise<Grant | null> {
  try {
    const isHmac = HMAC.includes(decodeProtectedHeader(jwt).alg ?? '');
    const keySets = from.keySet === null ? [] : [from.keySet];
    const keys = isHmac ? from.secrets.map((secret) => Buffer.from(secret)) : keySets;
    const claims = await verifiedClaims(jwt, keys, {
      algorithms: isHmac ? HMAC : SIGNATURES,
      ...(from.issuer === null ? {} : { issuer: from.issuer }),
      ...(from.audience === null ? {} : { audience: from.audience }),
    });
    return grantOf(claims);
  } catch (error) {
    if (error instanceof errors.JWKSNoMatchingKey) return null;
    const cause = shorten(messageOf(error)).replace(/\.$/, '');
    throw new ApiError('unauthorized', `The JWT is not valid: ${cause}.`);
  }
}

/** The claims if one of the keys has signed them, also after their expiry. Throws otherwise. */
export async function verifiedClaims(
  jwt: string,
  keys: Iterable<VerifyingKey> | AsyncIterable<VerifyingKey>,
  options: JWTVerifyOptions,
): Promise<JWTPayload> {
  const checks = { ...options, requiredClaims: ['exp'], clockTolerance: CLOCK_TOLERANCE_SECONDS };
  for await (const key of keys) {
    try {
      return (await jwtVerify(jwt, key as KeySet, checks)).payload;
    } catch (error) {
      if (error instanceof errors.JWTExpired) return error.payload;
      // Keys without a `kid`, during a rotation.
      if (error instanceof errors.JWKSMultipleMatchingKeys) {
        return verifiedClaims(jwt, error, options);
      }
      if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error;
    }
  }
  throw new Error('no key of this node has signed it');
}

/** A claim that is present but unusable is refused: to ignore it would widen the grant. */
function grantOf({ sub, tenant, contexts = ALL_CONTEXTS, scope = [], exp = 0 }: JWTPayload): Grant {
  const tenantName = Number.isSafeInteger(tenant) ? String(tenant) : tenant;
  if (tenantName !== undefined && (typeof tenantName !== 'string' || !isTenantName(tenantName))) {
    throw new Error(`tenant must be ${TENANT_NAMES}`);
  }
  const patterns = asList(contexts);
  validate({ ...CONTEXTS, minItems: 0 }, patterns, 'contexts');
  const words: unknown[] = typeof scope === 'string' ? scope.split(' ') : [scope].flat();
  const name = typeof sub === 'string' || typeof sub === 'number' ? String(sub) : '';
  return {
    via: 'jwt',
    name,
    tenant: tenantName ?? '',
    contexts: patterns as string[],
    rights: RIGHTS.filter((right) => words.includes(right)),
    expiresAt: exp * 1000,
    client: `jwt ${name}`,
  };
}
