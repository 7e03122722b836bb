/**
 * Decides how much of a context belongs to a person. Listings, erasures and exports all use this
 * rule.
 */
import type { Rows } from '../tables.ts';
import { readAuthor } from './authors.ts';
import { namesIn, ownershipOf, type Labels } from './ownership.ts';

export type Share = 'whole' | 'part' | 'none';

/** `config`: null if the context is purged. */
export function shareOf(
  rows: Pick<Rows, 'get'>,
  { context, config }: { readonly context: string; readonly config: Labels | null },
  person: string,
): Share {
  if (config === null) return 'none';
  if (ownershipOf(config).owner === person) return 'whole';
  const isNamed = namesIn(config.metadataText).user === person;
  return isNamed || readAuthor(rows, context, person) !== null ? 'part' : 'none';
}
