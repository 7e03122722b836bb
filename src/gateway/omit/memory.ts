/** One node's memory of refused contents, for the cases that an answer's receipt cannot serve. */
import { hash } from 'node:crypto';
import { LruCache } from '../../base/lru-cache.ts';
import type { SearchState } from './search.ts';

const SCOPES_MAX = 10_000;
const QUESTIONS_MAX = 10_000;
const SCOPE_MS = 86_400_000;
const SUMS_MAX = 500_000;
/** Overhead of a cache entry, counted in checksums. */
const ENTRY_SUMS = 50;

type Failure = 'refused' | 'declined';

/** A scope is that of an application, or a context. */
export class OmissionMemory {
  /** Of calls that were declined without a word. They have stored no answer. */
  readonly unanswered = new LruCache<SearchState>(
    SUMS_MAX,
    (state) => ENTRY_SUMS + sumCount(state),
  );
  readonly #scopes = new LruCache<number>(SCOPES_MAX, () => 1);
  readonly #questions = new LruCache<Failure>(QUESTIONS_MAX, () => 1);

  /** `values`: of the contents since the last answer. */
  noteQuestion(scope: string, values: readonly string[], failure: Failure): void {
    this.noteScope(scope);
    this.#questions.keep(digestsOf(scope, values).at(-1) ?? '', failure);
  }

  /** Programs keep a question that has failed, and add the next. Returns the values of the former. */
  failedAmong(scope: string, values: readonly string[]) {
    const failures = digestsOf(scope, values.slice(0, -1)).map((each) => this.#questions.get(each));
    const last = failures.findLastIndex((failure) => failure !== undefined);
    return { values: values.slice(0, last + 1), wasDeclined: failures[last] === 'declined' };
  }

  /** A conversation in this scope leaves something out. */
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

/** One digest for each prefix of the list. */
function digestsOf(scope: string, values: readonly string[]): string[] {
  let digest = scope;
  return values.map((value) => (digest = hash('sha256', digest + value, 'base64')));
}
