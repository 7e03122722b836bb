/**
 * Reads a group's rows of a scope in id order, as if the scope were one range. Each prefix costs a
 * range read and each single id a lookup, so the contexts between them are never read.
 */
import { groupOf } from '../base/context-id.ts';
import { compareIds, type IdScope } from '../queries/index.ts';
import type { IdRange } from '../storage/index.ts';

export type ScopeRange = Omit<IdRange, 'prefix'> & { readonly scope: IdScope };

interface RowSource<Row> {
  readonly group: number;
  readonly scan: (range: IdRange) => Promise<readonly Row[]>;
  /** Undefined if the context has no such row. */
  readonly get: (id: string) => Row | undefined;
}

/** Fewer than `limit` rows only at the end of the scope. */
export async function readScope<Row>(
  { group, scan, get }: RowSource<Row>,
  { scope: { prefix, patterns }, ...range }: ScopeRange,
): Promise<readonly Row[]> {
  if (patterns === undefined) return scan({ ...range, prefix });
  const { after, descending = false, limit } = range;
  const compare = (a: string, b: string): number =>
    descending ? compareIds(b, a) : compareIds(a, b);
  const isAhead = (text: string): boolean => after === undefined || compare(text, after) > 0;
  const prefixes = patterns.prefixes.filter((each) => isAhead(each) || after?.startsWith(each));
  const ids = new Set(patterns.ids.filter((id) => groupOf(id) === group && isAhead(id)));
  const rows: Row[] = [];
  // Patterns do not overlap, so their order is that of their contexts.
  for (const pattern of [...prefixes, ...ids].toSorted(compare)) {
    if (ids.has(pattern)) {
      const row = get(pattern);
      if (row !== undefined) rows.push(row);
    } else {
      rows.push(...(await scan({ ...range, prefix: pattern, limit: limit - rows.length })));
    }
    if (rows.length >= limit) break;
  }
  return rows;
}
