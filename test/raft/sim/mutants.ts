/** Deliberately broken variants, each of which the checks must catch. */
import { Members } from '../../../raft/progress.ts';

export const MUTANTS = ['skip-sync', 'count-before-sync', 'vote-twice', 'wiped-votes', 'older-generation', 'remove-early', 'found-from-absence', 'leave-at-once', 'own-clock', 'one-side-dials', 'lead-half-linked', 'answer-any-follower'] as const;
export type Mutant = (typeof MUTANTS)[number];

/** Runs `work` with a Raft whose leaders take any follower for a quorum, and so answer its reads at once. */
export function answeringAnyFollower<T>(work: () => T): T {
  const { isQuorum } = Members.prototype;
  Members.prototype.isQuorum = () => true;
  try {
    return work();
  } finally {
    Members.prototype.isQuorum = isQuorum;
  }
}
