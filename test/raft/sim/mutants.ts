/** Deliberately broken variants, each of which the checks must catch. */
export const MUTANTS = ['skip-sync', 'count-before-sync', 'vote-twice', 'wiped-votes', 'older-generation', 'remove-early', 'found-from-absence', 'leave-at-once', 'own-clock', 'one-side-dials', 'lead-half-linked'] as const;
export type Mutant = (typeof MUTANTS)[number];
