/** Decides whether a reader of the feed gets a change, and with `left`: for pages and streams. */
import { personHash, tenantOf, type ContextStatus } from '../../contexts/index.ts';

/** A context as of now, which may be later than the change that is reported. */
export interface Change {
  readonly context: string;
  readonly version: number;
  readonly lastSeq: number;
  readonly status: ContextStatus | 'purged';
  /** The listing of the reader's `user` no longer has it. */
  readonly hasLeft?: true;
}

/** A change for all readers. Each matches it against its own filters. */
export interface Facts extends Change {
  /** The terms under which the index of metadata has the context. */
  readonly terms: readonly string[];
  /** Hashes of the people whose listings it has left. Absent after a purge that has not noted them. */
  readonly departed?: readonly number[];
}

export interface LiveChange extends Facts {
  readonly index: number;
  /** Of its authors, the facts have only the people that the read has named. */
  readonly isLargeRoom?: true;
}

/** A reader's view of a context in its scope. */
export interface View {
  /** Its filter `user`. */
  readonly person: string | null;
  /** The context has all its terms. */
  readonly matches: boolean;
  /** As in Facts; null if they are not noted. */
  readonly departed: () => ReadonlySet<number> | null;
}

/** A purged context has no metadata, so only the filter `user` can hide it. */
export function reportOf(change: Change, { person, matches, departed }: View): Change | null {
  const isPurged = change.status === 'purged';
  if (person === null) return matches || isPurged ? change : null;
  if (matches && !isPurged) return change;
  const hash = personHash(tenantOf(change.context), person);
  const mayHaveBeenHers = matches || (departed()?.has(hash) ?? true);
  return mayHaveBeenHers ? { ...change, hasLeft: true } : null;
}
