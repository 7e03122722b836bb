/**
 * Tokens for browsers: JWTs that the cluster signs for a key. Their secret is derived from the
 * cluster's key and from that key. So every node can verify them, they end with the key, and a page
 * that holds one cannot guess either secret alone.
 */
import { hkdfSync } from 'node:crypto';
import { base64url, decodeJwt, SignJWT } from 'jose';
import { closed, invalid, type ValueOf } from '../base/validation.ts';
import { ApiError } from '../base/errors.ts';
import { TOKEN_RIGHTS, type Right } from '../base/rights.ts';
import { checkPatterns, CONTEXTS, covers, type Grant, type Key } from './grant.ts';
import { verifiedBy } from './jwt.ts';

const HEADER = { alg: 'HS256', typ: 'fastpaca+jwt' };
const START = `${base64url.encode(JSON.stringify(HEADER))}.`;
/** Leaves space in the 8 KiB that proxies allow for a request line or header. */
const TOKEN_BYTES_MAX = 6000;
const TTL_SECONDS = { type: 'integer', minimum: 1, maximum: 86_400, default: 900 } as const;

export const TOKEN_BODY = {
  ...closed(
    {
      contexts: CONTEXTS,
      rights: {
        type: 'array',
        minItems: 1,
        maxItems: TOKEN_RIGHTS.length,
        items: { type: 'string', enum: TOKEN_RIGHTS },
        default: ['read'],
      },
      ttl_seconds: TTL_SECONDS,
      subject: {
        type: 'string',
        minLength: 1,
        maxLength: 128,
        description:
          'The user who holds it. She is the author of its writes, and it cannot write for anybody else.',
      },
    },
    ['contexts'],
  ),
  examples: [{ contexts: ['demo'], rights: ['read'], ttl_seconds: 900 }],
} as const;
export type TokenRequest = ValueOf<typeof TOKEN_BODY>;

interface Claims {
  /** Name of the key. */
  readonly iss: string;
  readonly sub?: string | undefined;
  readonly tenant?: string | undefined;
  readonly contexts: readonly string[];
  readonly scope: string;
  readonly exp: number;
}

export function isToken(credential: string): boolean {
  return credential.startsWith(START);
}

/** Throws ApiError forbidden for a token that could do more than its key. */
export async function signToken(
  request: TokenRequest,
  key: Key,
  clusterKey: Uint8Array,
): Promise<{ token: string; expiresAt: number }> {
  const { contexts, rights = ['read'], ttl_seconds: ttl = TTL_SECONDS.default, subject } = request;
  // With a stray line break she would be another person, whom her erasure misses.
  if (/\p{Cc}|\p{Surrogate}/u.test(subject ?? ''))
    throw invalid('subject', "subject must be a user's id, without control characters.");
  const claims: Claims = {
    iss: key.name,
    sub: subject,
    tenant: key.tenant || undefined,
    contexts: checkPatterns(contexts),
    scope: rights.join(' '),
    exp: Math.min(Date.now() + ttl * 1000, key.expiresAt) / 1000,
  };
  const grant = grantOf(claims);
  if (!covers(key, grant)) {
    throw new ApiError(
      'forbidden',
      'A token cannot have rights or contexts that its key lacks. GET /v1/access shows them.',
    );
  }
  const unsigned = new SignJWT({ ...(claims as object) }).setProtectedHeader(HEADER);
  const token = await unsigned.sign(secretOf(clusterKey, key));
  if (token.length > TOKEN_BYTES_MAX) {
    throw invalid('contexts', `The token would exceed ${TOKEN_BYTES_MAX} bytes. Use a prefix.`);
  }
  return { token, expiresAt: grant.expiresAt };
}

/** Throws ApiError unauthorized. */
export async function verifyToken(
  token: string,
  keysNamed: (name: string) => readonly Key[],
  clusterKeys: readonly Uint8Array[],
): Promise<Grant> {
  for (const key of keysNamed(issuerOf(token))) {
    const secrets = clusterKeys.map((clusterKey) => secretOf(clusterKey, key));
    const options = { algorithms: [HEADER.alg] };
    const claims = (await verifiedBy(token, secrets, options).catch(() => null))?.payload;
    // Signed by signToken, so it has that shape.
    const grant = claims === undefined ? null : grantOf(claims as unknown as Claims);
    if (grant !== null && covers(key, grant)) {
      const expiresAt = Math.min(grant.expiresAt, key.expiresAt);
      return { ...grant, expiresAt, issuerSha256: key.sha256 };
    }
  }
  throw new ApiError(
    'unauthorized',
    'This cluster has not signed the token, or its key was removed or narrowed. Get a new token.',
  );
}

function issuerOf(token: string): string {
  try {
    return String(decodeJwt(token).iss);
  } catch {
    return '';
  }
}

function grantOf({ iss, sub = '', tenant = '', contexts, scope, exp }: Claims): Grant {
  return {
    via: 'token',
    name: sub,
    ...(sub !== '' && { user: sub }),
    issuer: iss,
    tenant,
    contexts,
    rights: scope.split(' ') as Right[],
    expiresAt: Math.round(exp * 1000),
    client: JSON.stringify([iss, sub || contexts]),
  };
}

function secretOf(clusterKey: Uint8Array, { sha256 }: Key): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', clusterKey, sha256, 'fastpaca token', 32));
}
