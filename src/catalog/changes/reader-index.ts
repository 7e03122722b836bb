/**
 * Finds the readers that a change may concern, without looking at the others. It may find too many:
 * `reportOf` decides.
 *
 * A change concerns a reader only if it passes each of its filters, so one filter is enough to find
 * it. The reader is filed under the filter that the fewest others are filed under. In a crowd that
 * shares `metadata.app`, that is each person's own prefix or `user`.
 */
import { alternativesOf, personAmong, personHash } from '../../contexts/index.ts';
import { storedId, tenantOf } from '../../contexts/index.ts';
import { isWholeTenant } from '../../queries/index.ts';
import type { Followed } from './feed-cursor.ts';
import type { Facts } from './report.ts';

/** A reader's entries for one of its filters. Readers are counted under the first key. */
interface Filing<Reader> {
  readonly table: Map<Key, Set<Reader>>;
  readonly keys: readonly Key[];
}

/** A stored prefix, a stored term, or the hash of a person who has departed. */
type Key = string | number;

/** Terms of a purge, and of a purge that has not noted who departed. Real terms are JSON. */
const PURGED = 'purged';
const UNNOTED = 'unnoted';

export class ReaderIndex<Reader> {
  /** An id counts as a prefix. */
  readonly #byPrefix = new Map<Key, Set<Reader>>();
  /** Lengths of the prefixes to look up. It never shrinks, but ids have a maximum length. */
  readonly #prefixLengths = new Set<number>();
  readonly #byTerm = new Map<Key, Set<Reader>>();
  readonly #filings = new Map<Reader, Filing<Reader>>();

  /** False if the id of a context is enough to find all its readers. */
  get needsTerms(): boolean {
    return this.#byTerm.size > 0;
  }

  add(reader: Reader, followed: Followed): void {
    const filing = this.#filingsOf(followed).reduce(leastUsed);
    const { table, keys } = filing;
    for (const key of keys) table.set(key, (table.get(key) ?? new Set()).add(reader));
    if (table === this.#byPrefix) for (const key of keys) this.#prefixLengths.add(`${key}`.length);
    this.#filings.set(reader, filing);
  }

  delete(reader: Reader): void {
    const filing = this.#filings.get(reader);
    if (filing === undefined) return;
    this.#filings.delete(reader);
    for (const key of filing.keys) {
      const readers = filing.table.get(key);
      readers?.delete(reader);
      if (readers?.size === 0) filing.table.delete(key);
    }
  }

  /** Sets of readers, which may overlap. A change without `terms` finds only readers by id. */
  readersOf(change: Facts | Pick<Facts, 'context'>): ReadonlySet<Reader>[] {
    const { context } = change;
    const found = [];
    for (const length of this.#prefixLengths) {
      // The empty prefix is that of the contexts without a tenant.
      if (length > context.length || (length === 0 && tenantOf(context) !== '')) continue;
      found.push(this.#byPrefix.get(context.slice(0, length)));
    }
    if ('terms' in change) for (const key of termKeysOf(change)) found.push(this.#byTerm.get(key));
    return found.filter((readers) => readers !== undefined);
  }

  #filingsOf(followed: Followed): Filing<Reader>[] {
    const { prefix, patterns, terms } = followed;
    const tenant = tenantOf(prefix);
    const person = personAmong(terms);
    const gone =
      person === null
        ? [storedId(tenant, PURGED)]
        : [personHash(tenant, person), storedId(tenant, UNNOTED)];
    const table = this.#byTerm;
    const byTerm = terms.map((term) => ({ table, keys: [...alternativesOf(term), ...gone] }));
    if (terms.length > 0 && isWholeTenant(followed)) return byTerm;
    const keys = patterns === undefined ? [prefix] : [...patterns.prefixes, ...patterns.ids];
    return [{ table: this.#byPrefix, keys }, ...byTerm];
  }
}

function leastUsed<Reader>(a: Filing<Reader>, b: Filing<Reader>): Filing<Reader> {
  return readersUnder(b) < readersUnder(a) ? b : a;
}

function readersUnder<Reader>({ table, keys }: Filing<Reader>): number {
  const [first = ''] = keys;
  return table.get(first)?.size ?? 0;
}

function termKeysOf({ context, status, terms, departed }: Facts): Key[] {
  const tenant = tenantOf(context);
  const purged = status === 'purged' ? [storedId(tenant, PURGED)] : [];
  return [...terms, ...purged, ...(departed ?? [storedId(tenant, UNNOTED)])];
}
