/**
 * Index of contexts by their metadata, so that the contexts of one user are found without reading all others. A term is a
 * top-level field with its value. Only changed settings and purges write here: an append pays nothing.
 * Each tenant has terms of its own, and one that all its contexts have.
 */
import { list, nullable, record, row, STRING, UINT, textOf } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import type { Rows, Write } from './tables.ts';
import { storedId, tenantOf, tenantTerm } from './tenants.ts';
import { parseOr } from '../../base/json.ts';

/** Fields of one context that are indexed, the first ones, so that no entry takes long to apply. */
export const TERMS_MAX = 64;
/** Characters of key and value together. Longer fields are not indexed. */
export const TERM_LENGTH_MAX = 256;
/** Contexts in the one row of a term. Most terms have fewer, and one read then finds all of them. */
const PACKED_MAX = 32;

const TERM = record({
  count: UINT,
  /** null: each of them has a row of its own. */
  contexts: nullable(list(STRING)),
});
/** Contexts of one group that have a term. */
export interface TermRow extends ValueOf<typeof TERM> {}
export const { encode: encodeTerm, decode: decodeTerm } = row(TERM);

const HAS_TERM = new Uint8Array([1]);

const FINGERPRINTS = row(list(UINT));

/** Numbers and booleans count as their text. JSON leaves no control characters, which storage keys cannot hold. */
export function metadataTerm(key: string, value: string): string | null {
  return key.length + value.length > TERM_LENGTH_MAX ? null : JSON.stringify([key, value]);
}

/** Rows to write when the metadata of a context changes; null: it has none before its creation, or after its purge. */
export function indexWrites(rows: Rows, context: string, before: Uint8Array | null, after: Uint8Array | null): Write[] {
  const tenant = tenantOf(context);
  const old = storedTerms(tenant, before);
  const next = storedTerms(tenant, after);
  const removed = [...old].filter((term) => !next.has(term)).flatMap((term) => removal(rows, term, context));
  return [...removed, ...[...next].filter((term) => !old.has(term)).flatMap((term) => addition(rows, term, context))];
}

/**
 * Row of a purged context in the table `purging`: 16 bits of each of its terms, too few to restore one. An erasure by metadata thus
 * waits for the contexts that it matched, and not for all purges of a busy store.
 */
export function termFingerprints(context: string, metadata: Uint8Array | null): Uint8Array {
  return FINGERPRINTS.encode([...storedTerms(tenantOf(context), metadata)].map(fingerprintOf));
}

/** False only if the purged context with this row lacked one of the terms. Rows of earlier formats have no fingerprints. */
export function mayHaveHadTerms(purgingRow: Uint8Array, terms: readonly string[]): boolean {
  const fingerprints = FINGERPRINTS.decode(purgingRow);
  return fingerprints === null || terms.every((term) => fingerprints.includes(fingerprintOf(term)));
}

/** FNV-1a, folded. */
function fingerprintOf(term: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < term.length; i++) hash = Math.imul(hash ^ term.charCodeAt(i), 0x01000193);
  return (hash ^ (hash >>> 16)) & 0xffff;
}

export function storedTerms(tenant: string, metadata: Uint8Array | null): ReadonlySet<string> {
  const terms = termsOf(metadata);
  return tenant === '' || metadata === null ? terms : new Set([tenantTerm(tenant), ...[...terms].map((term) => storedId(tenant, term))]);
}

function termsOf(metadata: Uint8Array | null): ReadonlySet<string> {
  return new Set([...indexedFields(metadata)].flatMap(([key, value]) => metadataTerm(key, value) ?? []));
}

/** The fields that filters match, with their values as text. */
export function indexedFields(metadata: Uint8Array | null): ReadonlyMap<string, string> {
  const fields = new Map<string, string>();
  for (const [key, value] of fieldsOf(metadata)) {
    if (typeof value !== 'string' && typeof value !== 'number' && typeof value !== 'boolean') continue;
    if (key.length + String(value).length <= TERM_LENGTH_MAX) fields.set(key, String(value));
    if (fields.size === TERMS_MAX) break;
  }
  return fields;
}

function fieldsOf(metadata: Uint8Array | null): [string, unknown][] {
  // `{}`
  if (metadata === null || metadata.length <= 2) return [];
  // The edge lets only objects pass, but no command may break a replica.
  const value = parseOr(textOf(metadata), null);
  return typeof value === 'object' && value !== null ? Object.entries(value) : [];
}

function addition(rows: Rows, term: string, context: string): Write[] {
  const { count, contexts } = termRow(rows, term) ?? { count: 0, contexts: [] };
  if (contexts !== null && count < PACKED_MAX) return [termWrite(term, { count: count + 1, contexts: [...contexts, context] })];
  const moved = [...(contexts ?? []), context].map((id): Write => ({ table: 'metadata', context: term, key: id, value: HAS_TERM }));
  return [termWrite(term, { count: count + 1, contexts: null }), ...moved];
}

function removal(rows: Rows, term: string, context: string): Write[] {
  const found = termRow(rows, term);
  if (found === null) return [];
  const { count, contexts } = found;
  const left = termWrite(term, { count: count - 1, contexts: contexts?.filter((id) => id !== context) ?? null });
  return contexts === null ? [left, { table: 'metadata', context: term, key: context, value: null }] : [left];
}

function termRow(rows: Rows, term: string): TermRow | null {
  return decodeTerm(rows.get('metadata', term, ''));
}

function termWrite(term: string, next: TermRow): Write {
  return { table: 'metadata', context: term, key: '', value: next.count === 0 ? null : encodeTerm(next) };
}
