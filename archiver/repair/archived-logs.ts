/** Summaries of the messages that the archive's tables have of many contexts. */
import { gaps, union, type SeqRanges } from '../../src/base/seq-ranges.ts';
import {
  Cuts,
  incarnationOf,
  isTrimmed,
  type ContextHeader,
  type Rows,
} from '../../src/contexts/records/index.ts';
import type { Queryable } from '../postgres.ts';
import { countedBatches } from './counts.ts';

export interface NamedHeader {
  readonly context: string;
  readonly header: ContextHeader;
}

/** `runs`: the first and the end of each run of seqs without a gap. */
const LOGS = `
SELECT n.id AS context, runs
FROM unnest($1::text[], $2::int8[], $3::int8[], $4::int8[]) AS n(id, incarnation, last_seq, salvaged_version), LATERAL (
  SELECT coalesce(json_agg(json_build_array(first, last + 1) ORDER BY first), '[]') AS runs FROM (
    SELECT min(seq) AS first, max(seq) AS last FROM (
      SELECT seq, seq - row_number() OVER (ORDER BY seq) AS run
      FROM messages WHERE context_id = n.id AND seq <= n.last_seq AND version > n.salvaged_version) AS own
    GROUP BY run) AS runs) AS m
WHERE (SELECT incarnation = n.incarnation AND status <> 'purged' FROM contexts WHERE id = n.id) IS NOT FALSE`;

interface LogRow {
  readonly context: string;
  readonly runs: readonly SeqRanges[];
}

/**
 * By context, the messages up to the header's last one that the tables lack. Leaves out the
 * contexts of which the archive has another life.
 */
export async function missingMessages(
  client: Queryable,
  contexts: readonly NamedHeader[],
): Promise<Map<string, SeqRanges>> {
  const missing = new Map<string, SeqRanges>();
  for (const batch of countedBatches(contexts, ({ header }) => header.lastSeq)) {
    const lastSeqs = new Map(batch.map(({ context, header }) => [context, header.lastSeq]));
    const { rows } = await client.query<LogRow>(LOGS, [
      batch.map(({ context }) => context),
      batch.map(({ header }) => incarnationOf(header)),
      batch.map(({ header }) => header.lastSeq),
      batch.map(({ header }) => header.salvagedVersion ?? 0),
    ]);
    for (const { context, runs } of rows)
      missing.set(context, gaps(runs.flat(), 1, (lastSeqs.get(context) ?? 0) + 1));
  }
  return missing;
}

const STALE = `
SELECT id AS context, seq::float8 FROM unnest($1::text[], $2::int8[], $3::int8[]) AS n(id, seq, version)
WHERE (SELECT coalesce(edited_at_version, 0) FROM messages m WHERE m.context_id = n.id AND m.seq = n.seq) < n.version`;

/** Of hot contexts, the trimmed messages whose newest edit the archive lacks. */
export async function staleMessages(
  client: Queryable,
  contexts: readonly string[],
  rowsOf: (context: string) => Rows,
): Promise<Map<string, SeqRanges>> {
  const stale = new Map<string, SeqRanges>();
  const edits = contexts.flatMap((context) => trimmedEdits(rowsOf(context), context));
  if (edits.length === 0) return stale;
  const { rows } = await client.query<{ context: string; seq: number }>(STALE, [
    edits.map(({ context }) => context),
    edits.map(({ seq }) => seq),
    edits.map(({ version }) => version),
  ]);
  for (const { context, seq } of rows)
    stale.set(context, union(stale.get(context) ?? [], [seq, seq + 1]));
  return stale;
}

function trimmedEdits(rows: Rows, context: string) {
  const header = rows.header(context);
  if (header === undefined || header.editedVersion === 0 || header.cold !== undefined) return [];
  const versions = new Map<number, number>();
  const cuts = new Cuts(rows, context);
  for (let number = 1; number <= cuts.count; number++) {
    const cut = cuts.at(number);
    if (cut?.kind === 'replaced' && isTrimmed(header, cut.fromSeq))
      versions.set(cut.fromSeq, cut.version);
  }
  return [...versions].map(([seq, version]) => ({ context, seq, version }));
}
