/** One node's memory of refused contents, for the two cases that an answer's receipt cannot serve. */
import { LruCache } from '../../base/lru-cache.ts';
import type { SearchState } from './search.ts';

const SCOPES_MAX = 10_000;
const SCOPE_MS = 86_400_000;
const SUMS_MAX = 500_000;
/** An entry without sums takes the memory of so many. */
const ENTRY_SUMS = 50;

export class OmissionMemory {
  /** Of calls that were declined without a word. They have stored no answer. */
  readonly unanswered = new LruCache<SearchState>(
    SUMS_MAX,
    (state) => ENTRY_SUMS + sumCount(state),
  );
  readonly #scopes = new LruCache<number>(SCOPES_MAX, () => 1);

  /** A conversation in this scope of an application leaves something out. */
  noteScope(scope: string): void {
    this.#scopes.keep(scope, Date.now() + SCOPE_MS);
  }

  /** Whether a request must wait for its conversation, which may know of refused contents. */
  hasScope(scope: string): boolean {
    return (this.#scopes.get(scope) ?? 0) > Date.now();
  }
}

export function sumCount({ refused, groups }: SearchState): number {
  return groups.reduce((count, { sums }) => count + sums.length, refused.length);
}
