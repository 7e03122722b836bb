/**
 * Compares the nodes with a database, one page of contexts at a time: what is lost, and what an
 * adoption would delete. It writes nothing, so it is also safe on another cluster's archive.
 */
import { countOf } from '../../src/base/seq-ranges.ts';
import {
  isCold,
  isVisible,
  trimmedRanges,
  type SalvageLoss,
} from '../../src/contexts/records/index.ts';
import { hasArchive } from '../migrations.ts';
import type { Queryable } from '../postgres.ts';
import type { NamedHeader } from './archived-logs.ts';
import { findLosses, findSalvage, type Loss } from './losses.ts';
import { refillsOf } from './rows-from-older-images.ts';
import { changesFor, compare, summariesOf } from './surplus-changes.ts';
import type { Surplus, SurplusNode } from './surplus-rows.ts';

/** Only a salvage has the further kinds of loss. */
export interface LostContext extends Partial<SalvageLoss> {
  readonly context: string;
  /** Messages that can no longer be read. */
  readonly messages: number;
  /** It works again afterwards, without these messages. */
  readonly isRecoverable: boolean;
}

export interface Findings {
  readonly lost: readonly LostContext[];
  readonly surplus: Surplus;
}

export const NO_FINDINGS: Findings = {
  lost: [],
  surplus: { contexts: 0, messages: 0, compactions: 0, calls: 0, images: 0 },
};

export function sumOf(all: readonly Findings[]): Findings {
  const surplus = { ...NO_FINDINGS.surplus };
  for (const findings of all) add(surplus, findings.surplus);
  return { lost: all.flatMap(({ lost }) => lost), surplus };
}

function add(sum: Surplus, more: Partial<Surplus>): void {
  for (const kind of Object.keys(more) as (keyof Surplus)[]) sum[kind] += more[kind] ?? 0;
}

/** Null if there is no database, or it has no archive's tables. */
export async function withTables(db: Queryable | null): Promise<Queryable | null> {
  return db !== null && (await hasArchive(db)) ? db : null;
}

/**
 * For a page of the nodes' contexts. It reads the remains of each lost one, so it ends early once
 * `isTimeUp`. `last` is then the last context that it has covered.
 */
export async function surveyLosses(
  db: Queryable | null,
  contexts: readonly NamedHeader[],
  { node, isTimeUp }: { readonly node: SurplusNode; readonly isTimeUp: () => boolean },
): Promise<Findings & { readonly last: string | null }> {
  const found = await findLosses(db, contexts, node.rowsOf);
  const losses = new Map(found.map((loss) => [loss.context, loss]));
  const lost: LostContext[] = [];
  for (const { context } of contexts) {
    const loss = losses.get(context);
    if (loss === undefined) continue;
    lost.push(await outcomeOf(db, loss, node));
    if (isTimeUp()) return { ...NO_FINDINGS, lost, last: context };
  }
  return { ...NO_FINDINGS, lost, last: null };
}

/** What an adoption would make of the loss. */
async function outcomeOf(
  db: Queryable | null,
  loss: Loss,
  node: SurplusNode,
): Promise<LostContext> {
  const { context, header } = loss;
  if (loss.kind === 'image') {
    const salvage = await findSalvage(db, loss, node.rowsOf);
    if (salvage !== null) return { context, ...salvage.loss, isRecoverable: true };
    return { context, messages: header.lastSeq - header.removedCount, isRecoverable: false };
  }
  let messages = countOf(loss.seqs);
  if (db !== null) for await (const found of refillsOf(db, loss, node)) messages -= found.length;
  return { context, messages, isRecoverable: messages === 0 };
}

const countIn = (table: string): string =>
  `(SELECT count(*)::float8 FROM ${table} WHERE context_id = ANY($1))`;

const UNKNOWN = `
SELECT (SELECT count(*)::float8 FROM contexts WHERE id = ANY($1) AND status <> 'purged') AS contexts,
  ${countIn('messages')} AS messages, ${countIn('compactions')} AS compactions, ${countIn('fastpaca_images')} AS images,
  greatest(${countIn('fastpaca_calls')}, ${countIn('model_calls')}) AS calls`;

/**
 * For a page of the archive's ids. A context is lost too if another one with its id stands where
 * its only copy should be.
 */
export async function surveySurplus(
  db: Queryable,
  ids: readonly string[],
  node: SurplusNode,
): Promise<Findings> {
  const { known = [], unknown = [] } = Object.groupBy(ids, (id) =>
    node.rowsOf(id).header(id) === undefined ? 'unknown' : 'known',
  );
  const surplus = { ...NO_FINDINGS.surplus };
  const lost: LostContext[] = [];
  if (unknown.length > 0) add(surplus, (await db.query<Surplus>(UNKNOWN, [unknown])).rows[0] ?? {});
  for (const summary of await summariesOf(db, known, node)) {
    const compared = await compare(db, summary, node);
    if (compared === null) continue;
    for await (const { deletes } of changesFor(summary, compared)) add(surplus, deletes);
    const { context, header, isForeign } = compared;
    if (!isForeign || summary.status === 'purged') continue;
    surplus.contexts++;
    const messages = isCold(header) ? header.lastSeq : countOf(trimmedRanges(header));
    if (isVisible(header) && messages > 0) lost.push({ context, messages, isRecoverable: false });
  }
  return { lost, surplus };
}
