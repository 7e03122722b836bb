/**
 * The contexts in which an erasure may have left words of its person. Each has a row in the table
 * `author` under her hash, so the index finds it until it is purged.
 */
import { textOf } from '../../../base/codec.ts';
import { asObject, parseOr } from '../../../base/json.ts';
import { minus } from '../../../base/seq-ranges.ts';
import { erasedSeqs } from '../erasures.ts';
import { authorTerm } from '../metadata-index.ts';
import type { Target } from '../outcome.ts';
import type { Rows, Write } from '../tables.ts';
import { storedId, tenantOf } from '../tenants.ts';
import { authorRowWrites, NO_TRACES, tracesOf, type Author } from './authors.ts';
import { personHash } from './erasure-fences.ts';
import { APP_FIELD, USER_FIELD } from './ownership.ts';

const NOBODY: Author = { firstVersion: 0, lastVersion: 0, drafts: [], traces: NO_TRACES };

/** The key of a person is a JSON string, so this object is nobody's. */
function keyOf(tenant: string, person: string): string {
  return JSON.stringify({ leftovers: personHash(tenant, person) });
}

/** In its stored form. */
export function leftoversTerm(tenant: string, person: string): string {
  return authorTerm(storedId(tenant, ''), keyOf(tenant, person));
}

export function leftoversWrites(rows: Rows, context: string, person: string): Write[] {
  return authorRowWrites(rows, { context, key: keyOf(tenantOf(context), person) }, NOBODY);
}

/** Whether the metadata or others' messages may have her words, once her own messages are erased. */
export function leavesTraces({ rows, context, config }: Target, author: Author | null): boolean {
  const { isOpener, hasSetMetadata, edited } = tracesOf(author);
  if (minus(edited, erasedSeqs(rows, context)).length > 0) return true;
  const fields = Object.keys(asObject(parseOr(textOf(config.metadataText), null)));
  const mayHaveWords = fields.some((name) => name !== USER_FIELD && name !== APP_FIELD);
  return mayHaveWords && (isOpener || hasSetMetadata);
}
