/** Keys: those of FASTPACA_API_KEY, and the format of FASTPACA_KEYS_FILE. */
import { hash } from 'node:crypto';
import { isTenantName, TENANT_NAMES } from '../base/tenant-names.ts';
import { isObject } from '../base/json.ts';
import { closed } from '../base/validation.ts';
import { parseFields } from '../ingest/index.ts';
import { messageOf } from '../base/errors.ts';
import { parseTime } from '../base/time.ts';
import { RIGHTS } from '../base/rights.ts';
import { ALL_CONTEXTS, ALL_RIGHTS, ANY_TENANT, asList, checkPatterns } from './grant.ts';
import { CONTEXTS, type Key } from './grant.ts';

const KEYS_MAX = 100_000;
const ENTRY = closed(
  {
    name: { type: 'string', minLength: 1, maxLength: 128 },
    key_sha256: { type: 'string' },
    tenant: { type: 'string' },
    contexts: CONTEXTS,
    rights: { type: 'array', minItems: 1, maxItems: 5, items: { type: 'string', enum: RIGHTS } },
    expires_at: { type: ['string', 'null'] },
  },
  ['name', 'key_sha256', 'rights'],
);

export function digestOf(credential: string): string {
  return hash('sha256', credential);
}

export function apiKey(secret: string): Key {
  const sha256 = digestOf(secret);
  return { ...ALL_RIGHTS, via: 'key', name: 'FASTPACA_API_KEY', client: sha256, sha256 };
}

/** Throws an Error that names the entry and the cause, and quotes no secret. */
export function parseKeys(json: unknown): Key[] {
  if (!Array.isArray(json) || json.length > KEYS_MAX) {
    throw new Error(
      `it must be a list of at most ${KEYS_MAX} keys: [{"name", "key_sha256", "rights"}]`,
    );
  }
  const seen = new Map<string, number>();
  return json.map((entry: unknown, i) => {
    try {
      const key = parseKey(entry);
      const twin = seen.get(key.sha256);
      if (twin !== undefined) throw new Error(`key_sha256 is that of key ${twin} too`);
      seen.set(key.sha256, i + 1);
      return key;
    } catch (error) {
      throw new Error(`key ${i + 1}: ${messageOf(error).replace(/\.$/, '')}`, { cause: error });
    }
  });
}

function parseKey(entry: unknown): Key {
  if (!isObject(entry)) {
    throw new Error('it must be an object with name, key_sha256 and rights');
  }
  const { contexts, rights } = entry;
  const listed = { ...entry, contexts: asList(contexts), rights: asList(rights) };
  const { fields } = parseFields(Buffer.from(JSON.stringify(listed)), ENTRY, 8);
  // sha256sum prints the name of the file behind the digest.
  const sha256 = fields.key_sha256.toLowerCase().replace(/\s+\*?-?\s*$/, '');
  if (!/^[0-9a-f]{64}$/.test(sha256)) {
    throw new Error('key_sha256 must be 64 hex digits: printf %s "$KEY" | sha256sum');
  }
  if (sha256 === digestOf('')) throw new Error('key_sha256 is that of an empty key');
  // An empty or null tenant is more likely a template's mistake than a key for the operator.
  if (fields.tenant !== undefined && fields.tenant !== ANY_TENANT && !isTenantName(fields.tenant)) {
    throw new Error(`tenant must be ${TENANT_NAMES}; or * for any`);
  }
  return {
    via: 'key',
    name: fields.name,
    tenant: fields.tenant ?? '',
    contexts: checkPatterns(fields.contexts ?? ALL_CONTEXTS),
    rights: fields.rights,
    expiresAt: fields.expires_at == null ? Infinity : parseInstant(fields.expires_at),
    client: sha256,
    sha256,
  };
}

function parseInstant(text: string): number {
  const ms = parseTime(text);
  if (ms !== null) return ms;
  throw new Error('expires_at must be a date, or a time with its zone: 2030-01-31T12:00:00Z');
}
