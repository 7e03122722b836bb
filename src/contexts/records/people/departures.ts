/**
 * Departures: the people from whose listings a context has disappeared, through a purge, an erasure
 * or a change of owner. Their change feeds must still report that, so the table `departed` keeps
 * the hashes of their ids for as long as a feed cursor is valid.
 */
import { list, record, row, UINT } from '../../../base/codec.ts';
import { RESERVED_MS } from '../retention.ts';
import type { Rows, Write } from '../tables.ts';
import { tenantOf } from '../tenants.ts';
import { personHash } from './erasure-fences.ts';

/** The oldest first. */
const DEPARTURES = row(list(record({ hash: UINT, atMs: UINT })));

type Source = Pick<Rows, 'get'>;

function departuresOf(rows: Source, context: string) {
  return DEPARTURES.decode(rows.get('departed', context, '')) ?? [];
}

/** The `personHash` of each person who has recently lost their share in the context. */
export function departedHashes(rows: Source, context: string): number[] {
  return departuresOf(rows, context).map(({ hash }) => hash);
}

export function hasOutdatedDepartures(rows: Source, context: string, nowMs: number): boolean {
  return departuresOf(rows, context).some(({ atMs }) => atMs + RESERVED_MS <= nowMs);
}

/** Adds these people, and drops the departures that no cursor needs any more. */
export function departuresWrite(
  rows: Source,
  { context, stampMs }: { readonly context: string; readonly stampMs: number },
  people: readonly string[],
): Write {
  const added = new Set(people.map((person) => personHash(tenantOf(context), person)));
  const kept = departuresOf(rows, context).filter(
    ({ hash, atMs }) => atMs + RESERVED_MS > stampMs && !added.has(hash),
  );
  const all = [...kept, ...Array.from(added, (hash) => ({ hash, atMs: stampMs }))];
  const value = all.length === 0 ? null : DEPARTURES.encode(all);
  return { table: 'departed', context, key: '', value };
}
