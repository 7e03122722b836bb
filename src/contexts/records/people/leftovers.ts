/**
 * Leftovers: contexts that may still contain words of an erased person, for example in a title
 * whose writer is not known. Each gets a row in the table `author`, keyed by the hash of the person's
 * id, so that the index finds the context until it is purged.
 */
import { textOf } from '../../../base/codec.ts';
import { asObject, parseOr } from '../../../base/json.ts';
import { minus } from '../../../base/seq-ranges.ts';
import { erasedSeqs } from '../erasures.ts';
import { hasRule } from '../format-rules.ts';
import { authorTerm } from '../metadata-index.ts';
import type { Target } from '../outcome.ts';
import type { Rows, Write } from '../tables.ts';
import { storedId, tenantOf } from '../tenants.ts';
import { authorRowWrites, NO_TRACES, tracesOf, type Author } from './authors.ts';
import { hasAnonymousValue } from './contributions.ts';
import { personHash } from './erasure-fences.ts';
import { APP_FIELD, USER_FIELD } from './ownership.ts';

const NOBODY: Author = { firstVersion: 0, lastVersion: 0, drafts: [], traces: NO_TRACES };

/** The key of a leftovers row: a JSON object, so it cannot equal a person's key, a JSON string. */
function keyOf(tenant: string, person: string): string {
  return JSON.stringify({ leftovers: personHash(tenant, person) });
}

/** The index term, in its stored form, that finds the contexts with leftovers of `person`. */
export function leftoversTerm(tenant: string, person: string): string {
  return authorTerm(storedId(tenant, ''), keyOf(tenant, person));
}

export function leftoversWrites(rows: Rows, context: string, person: string): Write[] {
  return authorRowWrites(rows, { context, key: keyOf(tenantOf(context), person) }, NOBODY);
}

/**
 * Whether the author's words may remain in the context's metadata or in other people's messages,
 * after the author's own messages and contributions are erased.
 */
export function leavesTraces(target: Target, author: Author | null): boolean {
  const { rows, context, config, format } = target;
  const { isOpener, hasSetMetadata, edited } = tracesOf(author);
  if (minus(edited, erasedSeqs(rows, context)).length > 0) return true;
  const hasInstructions = Boolean(config.policy.summary?.instructions);
  if (hasRule(format, 'instructionTraces') && hasSetMetadata && hasInstructions) return true;
  const fields = Object.keys(asObject(parseOr(textOf(config.metadataText), null)));
  const mayHaveWords = hasRule(format, 'contributions')
    ? hasAnonymousValue(config)
    : fields.some((name) => name !== USER_FIELD && name !== APP_FIELD);
  return mayHaveWords && (isOpener || hasSetMetadata);
}
