/**
 * Index of contexts by their metadata, so that the contexts of one user are found without reading all others. A term is a
 * top-level field with its value. Only changed settings and purges write here: an append pays nothing.
 * Each tenant has terms of its own, and one that all its contexts have. Further terms name a context's people (people/).
 */
import { list, nullable, record, row, STRING, UINT, textOf } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import { hasRule } from './format-rules.ts';
import type { Rows, Write } from './tables.ts';
import { APP_FIELD, USER_FIELD, type Labels } from './people/ownership.ts';
import { plainId, storedId, tenantOf, tenantTerm } from './tenants.ts';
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

type Source = Pick<Rows, 'get'>;

const HAS_TERM = new Uint8Array([1]);

/** Among the fingerprints, it stands for the terms of all authors, who may be many. */
const ANY_AUTHOR = '{"author":true}';
const FINGERPRINTS = row(list(UINT));

/** Numbers and booleans count as their text. JSON leaves no control characters, which storage keys cannot hold. */
export function metadataTerm(key: string, value: string): string | null {
  return key.length + value.length > TERM_LENGTH_MAX ? null : fieldTerm(key, value);
}

/** As `metadataTerm`, for a field of any length. Only erasures find the long ones. */
export function fieldTerm(key: string, value: string): string {
  return JSON.stringify([key, value]);
}

/** Whether the stored term is of a field that is too long for the index. */
export function isLongTerm(term: string): boolean {
  const pair = parseOr(plainId(term), null);
  return Array.isArray(pair) && metadataTerm(String(pair[0]), String(pair[1])) === null;
}

/** The stored terms of the fields beyond the limits of the index, by which an erasure must still find the context. */
export function unindexedTerms(tenant: string, labels: Labels | null): string[] {
  // Shorter metadata has neither too many fields nor a long one.
  if (labels === null || labels.metadataText.length <= TERM_LENGTH_MAX) return [];
  const indexed = indexedFields(labels.metadataText);
  return scalarFields(labels.metadataText).flatMap(([key, value]) => (indexed.has(key) ? [] : storedId(tenant, fieldTerm(key, value))));
}

/** The stored terms by which an erasure in this command format finds a context. */
export function erasureTerms(tenant: string, labels: Labels | null, format: number): string[] {
  return [...storedTerms(tenant, labels), ...(hasRule(format, 'erasureByAllFields') ? unindexedTerms(tenant, labels) : [])];
}

/** The longest id of a person that a filter can name. */
export const PERSON_LENGTH_MAX = TERM_LENGTH_MAX - USER_FIELD.length;
const PERSON_START = '{"person":';

/** A term for queries only: the contexts that a person owns or has written in. */
export function personTerm(person: string): string {
  return `${PERSON_START}${JSON.stringify(person)}}`;
}

/** The person whom a stored term of a query names; null for any other term. */
function personIn(term: string): string | null {
  const plain = plainId(term);
  return plain.startsWith(PERSON_START) ? String(parseOr(plain.slice(PERSON_START.length, -1), '')) : null;
}

/** The person whom one of a query's stored terms names, or null. */
export function personAmong(terms: readonly string[]): string | null {
  return terms.map(personIn).find((person) => person !== null) ?? null;
}

/** The value of a stored term of the field `user_id`; null for any other term. */
export function userIdIn(term: string): string | null {
  const pair = parseOr(plainId(term), null);
  return Array.isArray(pair) && pair[0] === USER_FIELD ? String(pair[1]) : null;
}

/** The terms of the index of which a context must have one, to match this term of a query. */
export function alternativesOf(term: string): string[] {
  const person = personIn(term);
  if (person === null) return [term];
  const owned = [JSON.stringify([USER_FIELD, person]), ownerTerm(person)];
  return [...owned.map((each) => storedId(tenantOf(term), each)), authorTerm(term, JSON.stringify(person))];
}

/** Only for an owner whom the metadata does not name. */
function ownerTerm(person: string): string {
  return JSON.stringify({ owner: person });
}

/** In the tenant of `context`. */
export function authorTerm(context: string, personJson: string): string {
  return storedId(tenantOf(context), `{"author":${personJson}}`);
}

/** Rows to write when the labels of a context change; null: it has none before its creation, or after its purge. */
export function indexWrites(rows: Source, context: string, before: Labels | null, after: Labels | null): Write[] {
  const tenant = tenantOf(context);
  const old = storedTerms(tenant, before);
  const next = storedTerms(tenant, after);
  const removed = [...old].filter((term) => !next.has(term)).flatMap((term) => termRemoval(rows, term, context));
  return [...removed, ...[...next].filter((term) => !old.has(term)).flatMap((term) => termAddition(rows, term, context))];
}

/**
 * Row of a purged context in the table `purging`: 16 bits of each of its terms, too few to restore one. An erasure by metadata thus
 * waits for the contexts that it matched, and not for all purges of a busy store.
 */
export function termFingerprints(context: string, labels: Labels | null, format: number): Uint8Array {
  const terms = erasureTerms(tenantOf(context), labels, format);
  return FINGERPRINTS.encode([...terms, ...(labels?.ownership?.hasAuthors === true ? [ANY_AUTHOR] : [])].map(fingerprintOf));
}

/** False only if the purged context with this row lacked one of the terms. Rows of earlier formats have no fingerprints. */
export function mayHaveHadTerms(purgingRow: Uint8Array, terms: readonly string[]): boolean {
  const fingerprints = FINGERPRINTS.decode(purgingRow);
  const sought = terms.map((term) => (personIn(term) === null ? [term] : [...alternativesOf(term), ANY_AUTHOR]));
  return fingerprints === null || sought.every((alternatives) => alternatives.some((term) => fingerprints.includes(fingerprintOf(term))));
}

function fingerprintOf(term: string): number {
  const hash = hashOf(term);
  return (hash ^ (hash >>> 16)) & 0xffff;
}

/** FNV-1a. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}

/** Without those of its authors. */
export function storedTerms(tenant: string, labels: Labels | null): ReadonlySet<string> {
  if (labels === null) return new Set();
  const terms = termsOf(labels).map((term) => storedId(tenant, term));
  return new Set(tenant === '' ? terms : [tenantTerm(tenant), ...terms]);
}

function termsOf(labels: Labels): string[] {
  const fields = labelledFields(labels);
  const terms = [...fields].flatMap(([key, value]) => metadataTerm(key, value) ?? []);
  const { owner = '' } = labels.ownership ?? {};
  const needsTerm = owner !== '' && owner !== fields.get(USER_FIELD) && owner.length <= PERSON_LENGTH_MAX;
  return needsTerm ? [...terms, ownerTerm(owner)] : terms;
}

/** As `indexedFields`, with the application that the context has kept. */
export function labelledFields(labels: Labels | null | undefined): ReadonlyMap<string, string> {
  const fields = indexedFields(labels?.metadataText ?? null);
  const { keptApp = '' } = labels?.ownership ?? {};
  return keptApp === '' || metadataTerm(APP_FIELD, keptApp) === null ? fields : new Map([...fields, [APP_FIELD, keptApp]]);
}

/** The fields that filters match, with their values as text. */
export function indexedFields(metadata: Uint8Array | null): ReadonlyMap<string, string> {
  const fields = new Map<string, string>();
  for (const [key, value] of scalarFields(metadata)) {
    if (key.length + value.length <= TERM_LENGTH_MAX) fields.set(key, value);
    if (fields.size === TERMS_MAX) break;
  }
  return fields;
}

function scalarFields(metadata: Uint8Array | null): [string, string][] {
  // `{}`
  if (metadata === null || metadata.length <= 2) return [];
  // The edge lets only objects pass, but no command may break a replica.
  const value = parseOr(textOf(metadata), null);
  const fields: [string, unknown][] = typeof value === 'object' && value !== null ? Object.entries(value) : [];
  return fields.filter(([, each]) => typeof each !== 'object').map(([key, each]) => [key, String(each)]);
}

export function termAddition(rows: Source, term: string, context: string): Write[] {
  const { count, contexts } = termRow(rows, term) ?? { count: 0, contexts: [] };
  if (contexts !== null && count < PACKED_MAX) return [termWrite(term, { count: count + 1, contexts: [...contexts, context] })];
  const moved = [...(contexts ?? []), context].map((id): Write => ({ table: 'metadata', context: term, key: id, value: HAS_TERM }));
  return [termWrite(term, { count: count + 1, contexts: null }), ...moved];
}

export function termRemoval(rows: Source, term: string, context: string): Write[] {
  const found = termRow(rows, term);
  if (found === null) return [];
  const { count, contexts } = found;
  const left = termWrite(term, { count: count - 1, contexts: contexts?.filter((id) => id !== context) ?? null });
  return contexts === null ? [left, { table: 'metadata', context: term, key: context, value: null }] : [left];
}

function termRow(rows: Source, term: string): TermRow | null {
  return decodeTerm(rows.get('metadata', term, ''));
}

function termWrite(term: string, next: TermRow): Write {
  return { table: 'metadata', context: term, key: '', value: next.count === 0 ? null : encodeTerm(next) };
}
