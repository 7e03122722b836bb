/**
 * JWTs of the user's own issuer. A secret verifies only HMAC, and a key set only signatures, so a
 * public key can never serve as a secret.
 */
import { createLocalJWKSet, decodeProtectedHeader, errors, jwtVerify } from 'jose';
import type { CryptoKey, JSONWebKeySet, JWTVerifyGetKey } from 'jose';
import type { JWTVerifyOptions, JWTVerifyResult } from 'jose';
import { asObject } from '../base/json.ts';
import { shorten } from '../base/validation.ts';
import type { Config } from '../config/config.ts';
import { ApiError, messageOf } from '../base/errors.ts';
import { grantOf, type Mapping } from './jwt-rights.ts';
import type { Grant } from './grant.ts';

const HMAC = ['HS256', 'HS384', 'HS512'];
const SIGNATURES = [
  ...['RS', 'PS', 'ES'].flatMap((family) => [256, 384, 512].map((bits) => `${family}${bits}`)),
  'EdDSA',
  'Ed25519',
];
/**
 * Tolerance for `nbf`, as the issuer's clock may be ahead. `exp` is checked at each request,
 * exactly.
 */
const CLOCK_TOLERANCE_SECONDS = 30;
/** The shortest HMAC secret, by RFC 7518 §3.2. */
const SECRET_BYTES_MIN = 32;

export type KeySet = JWTVerifyGetKey;
type VerifyingKey = KeySet | Uint8Array | CryptoKey;

export interface Issuer {
  readonly secrets: readonly string[];
  readonly keySet: KeySet | null;
  /** The accepted issuers and audiences. null, or only `*`, accepts any. */
  readonly issuers: readonly string[] | null;
  readonly audiences: readonly string[] | null;
  readonly mapping: Mapping;
}

export function looksLikeJwt(credential: string): boolean {
  return /^e[wy][\w-]+\.[\w-]*\.[\w-]*$/.test(credential);
}

export function parseKeySet(json: unknown): KeySet {
  const { keys } = asObject(json) as Partial<JSONWebKeySet>;
  if (!Array.isArray(keys)) throw new Error('it must be a JSON Web Key Set: {"keys": […]}');
  if (keys.some((key) => key?.d !== undefined || key?.k !== undefined)) {
    throw new Error('it must hold public keys only; a shared secret goes in FASTPACA_JWT_SECRET');
  }
  return createLocalJWKSet({ keys });
}

/** Settings that are valid, but let in more or fewer tokens than their author may think. */
export function jwtWarnings(jwt: Config['jwt']): string[] {
  if (jwt === null) return [];
  const { secrets, issuers, audiences, contexts, tenant, rights } = jwt;
  const warnings = [];
  if (contexts === null && tenant === null) {
    const refused = 'a JWT without the claim contexts or tenant is refused';
    warnings.push(`FASTPACA_JWT_CONTEXTS is not set: ${refused}`);
  }
  for (const [name, values] of Object.entries({ ISSUER: issuers, AUDIENCE: audiences })) {
    const joined = values?.find((value) => /^[^,]*[\s;][^,]*$/.test(value));
    if (joined === undefined) continue;
    warnings.push(`FASTPACA_JWT_${name} has the one value "${joined}": a list needs commas`);
  }
  if (secrets.some((secret) => secret.length < SECRET_BYTES_MIN)) {
    const risk = 'anyone with a token can try to guess it';
    warnings.push(`FASTPACA_JWT_SECRET is shorter than ${SECRET_BYTES_MIN} characters: ${risk}`);
  }
  if (rights === null && (contexts ?? tenant ?? '*') !== '*') {
    warnings.push('FASTPACA_JWT_RIGHTS is not set: a token has only the rights in its scope');
  }
  const limits = `${contexts ?? ''}${tenant ?? ''}`;
  if ((contexts ?? tenant) !== null && contexts !== '*' && !limits.includes('{')) {
    const names = 'FASTPACA_JWT_CONTEXTS and FASTPACA_JWT_TENANT';
    warnings.push(`${names} have no claim in braces: JWTs share their contexts`);
  }
  return warnings;
}

/**
 * The grant of a JWT. Null if no known key has signed it, though one of a newer key set may have.
 * Throws ApiError unauthorized.
 */
export async function verifyJwt(jwt: string, from: Issuer): Promise<Grant | null> {
  try {
    const isHmac = HMAC.includes(decodeProtectedHeader(jwt).alg ?? '');
    const keySets = from.keySet === null ? [] : [from.keySet];
    const keys = isHmac ? from.secrets.map((secret) => Buffer.from(secret)) : keySets;
    const verified = await verifiedBy(jwt, keys, { algorithms: isHmac ? HMAC : SIGNATURES });
    if (verified === null && !isHmac && from.keySet !== null) return null;
    if (verified === null) throw new Error('no key of this node has signed it');
    const { iss, aud, client_id: client, azp } = verified.payload;
    checkClaim('iss', iss, from.issuers, 'FASTPACA_JWT_ISSUER');
    // Cognito and Clerk name only the application that asked for the token.
    checkClaim('aud', aud ?? client ?? azp, from.audiences, 'FASTPACA_JWT_AUDIENCE');
    return grantOf(verified, from.mapping);
  } catch (error) {
    const cause = error instanceof errors.JOSEError ? shorten(error.message) : messageOf(error);
    throw new ApiError('unauthorized', `The JWT is not valid: ${cause.replace(/\.$/, '')}.`);
  }
}

function checkClaim(name: string, value: unknown, allowed: Issuer['issuers'], setting: string) {
  if (allowed === null || allowed.join() === '*') return;
  if (allowed.some((one) => [value].flat().includes(one))) return;
  const found = value === undefined ? 'missing' : shorten(JSON.stringify(value));
  throw new Error(`its ${name} is ${found}, and must be one of ${setting}`);
}

/** The JWT, also after its expiry; null unless one of the keys has signed it. Throws if malformed. */
export async function verifiedBy(
  jwt: string,
  keys: Iterable<VerifyingKey> | AsyncIterable<VerifyingKey>,
  options: Pick<JWTVerifyOptions, 'algorithms'>,
): Promise<JWTVerifyResult | null> {
  const checks = { ...options, requiredClaims: ['exp'], clockTolerance: CLOCK_TOLERANCE_SECONDS };
  for await (const key of keys) {
    try {
      return await jwtVerify(jwt, key as KeySet, checks);
    } catch (error) {
      if (error instanceof errors.JWTExpired) {
        return { payload: error.payload, protectedHeader: decodeProtectedHeader(jwt) as never };
      }
      // Several keys without a `kid` match during a rotation, so try each.
      if (error instanceof errors.JWKSMultipleMatchingKeys) return verifiedBy(jwt, error, options);
      if (error instanceof errors.JWKSNoMatchingKey) return null;
      if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error;
    }
  }
  return null;
}
