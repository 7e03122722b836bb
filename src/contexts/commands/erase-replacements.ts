/**
 * Extends an erasure to replacements: the messages that a client's compaction put in the window.
 * The store cannot tell whether a replacement quotes an erased message. So it erases every
 * replacement made after that message, and the summary, which may include a replacement's text.
 * Needs CALL_FORMAT.
 */
import { copiesOf } from '../records/turns/copies.ts';
import { messageOf, RoleKind } from '../records/message.ts';
import type { Target } from '../records/outcome.ts';
import { isOfRequest, NEXT_SUMMARY_ROW } from '../records/summary.ts';
import { Cuts, decodeCutHead, versionOfSeq, type CutHead } from '../records/window-history.ts';
import { replacementPlaces, summaryPlace } from '../records/window-state.ts';
import { Removals } from '../records/past-messages.ts';
import { isTrimmed } from '../records/archive/archive-marks.ts';
import { forEachSeq } from '../../base/seq-ranges.ts';
import { isOutdated } from '../window/outdated-replacements.ts';
import { lastClearedSeq, lastCompaction, withRefillDue } from '../window/refill.ts';
import { takesSummaries } from '../window/summary-ranges.ts';
import { RowSource } from '../window/window-items.ts';
import { withdrawReplacement } from './compact.ts';
import type { Transaction } from './transaction.ts';

/** How many cut records are searched for a compaction. At the limit, a compaction is assumed. */
const CUTS_MAX = 2048;

/**
 * Widens the newest pending erasure to the replacements that may quote its messages.
 *
 * `from`: replacements from this version on are erased; by default, from the version of the first
 * erased message or its original.
 */
export function eraseReplacements(tx: Transaction, from?: number): void {
  const target = tx.target();
  const { rows, context, header } = target;
  const erasures = tx.erasures.in(rows, context);
  const erased = erasures.at(-1);
  if (erased === undefined) return;
  const [original = erased.fromSeq] = copiesOf(rows, context, [erased.fromSeq, erased.endSeq]);
  const since = from ?? firstVersionWith(target, Math.min(original, erased.fromSeq));
  if (!hasSummaryOfRequest(tx) && !hasReplacementSince(tx, since)) return;

  const hasSummary = (header.window.summary ?? header.summary?.next) != null;
  const isShown = header.window.replacementVersion >= since || hasSummary;
  if (isShown) withdraw(tx);
  const after = tx.target().header;
  const { version } = after;
  const wider = { ...erased, version, sinceVersion: Math.min(since, erased.sinceVersion) };
  tx.write([tx.erasures.write(context, erasures.with(-1, wider))]);
  tx.setHeader({ ...after, erasedVersion: version });
}

/**
 * Whether a summary was made of a request. A request may order its messages differently from the
 * log, so such a summary may quote a message after its end.
 */
function hasSummaryOfRequest(tx: Transaction): boolean {
  const { rows, context, header } = tx.target();
  if (header.summary === undefined || !tx.has('summariesOfRequests')) return false;
  const { window, summary } = header;
  const shown = window.summary && new RowSource(rows, context).message(summaryPlace(window));
  const next = summary.next && NEXT_SUMMARY_ROW.decode(rows.get('summary', context, ''));
  return [shown && messageOf(shown), next].some((message) => message && isOfRequest(message));
}

/** The first version whose compaction may have seen the message. */
export function firstVersionWith({ rows, context, header }: Target, seq: number): number {
  const added = Math.max(1, versionOfSeq(rows, context, seq));
  // A fork or a restore gives its copied replacement a version below those of the messages that
  // remained in the window, although the replacement may have been written after them. So a message
  // that is not newer than that first cut counts as seen by it.
  const copied = (header.rules?.compactedSeq ?? -1) === -1 ? null : new Cuts(rows, context).at(1);
  if (copied === null) return added;
  const writtenMs = new RowSource(rows, context).message(seq)?.writtenMs ?? 0;
  return writtenMs > copied.stampMs ? added : Math.min(added, copied.version);
}

function hasReplacementSince(tx: Transaction, version: number): boolean {
  const { rows, context, header } = tx.target();
  if (header.window.replacementVersion >= version) return true;
  const storedCount = tx.stored.header(context)?.cutCount ?? 0;
  const stored = (tx.storedCuts ??= new Map());
  const read = (number: number): CutHead | null =>
    number < 1 ? null : decodeCutHead(rows.get('cut', context, number));
  const cutAt = (number: number): CutHead | null =>
    number > storedCount ? read(number) : stored.getOrInsertComputed(number, read);
  const oldest = header.cutCount - CUTS_MAX + 1;
  // Shortcut: if even the oldest cut within CUTS_MAX is that new, the search ends with true anyway.
  if ((cutAt(oldest)?.version ?? -1) >= version) return true;
  for (let number = header.cutCount; number >= oldest; number--) {
    const cut = cutAt(number);
    if (cut === null || cut.version < version) return false;
    if (cut.kind === 'compact' && cut.bySummary !== true && cut.replacementCount > 0) return true;
  }
  return true;
}

/** Withdraws the window's replacement if the edits since the version `since` have outdated it. */
export function withdrawOutdated(tx: Transaction, since: number): void {
  const target = tx.target();
  const made = target.header.window.replacementVersion;
  if (tx.has('outdatedReplacements') && isOutdated(target, { made, since })) withdraw(tx);
}

function withdraw(tx: Transaction): void {
  const target = tx.target();
  const { rows, context, header, config } = target;
  // Give the header a summary state, so that the messages which the withdrawn replacement covered
  // become due for a summary.
  const summary = header.summary ?? { isBehind: false, next: null };
  if (takesSummaries(config)) tx.setHeader({ ...header, summary });
  const end = header.lastSeq + 1;
  const refills = tx.has('refillAfterWithdrawal');
  const toSeq = refills
    ? lastClearedSeq(rows, context, end)
    : lastCompaction(rows, context, end).seq;
  if (refills) tx.setHeader(withRefillDue(tx.target()));
  withdrawReplacement(tx, { opening: openingOf(target), toSeq });
}

/**
 * The seqs of the log's leading system messages, which return to the window if the withdrawn
 * replacement began with a system prompt. Trimmed messages are left out, because apply cannot read
 * the archive.
 */
function openingOf({ rows, context, header }: Target): number[] {
  const { window, leadingSeq } = header;
  const source = new RowSource(rows, context);
  const [first] = replacementPlaces(window);
  if (first === undefined || source.message(first)?.roleKind !== RoleKind.system) return [];
  const seqs: number[] = [];
  const end = Math.min(leadingSeq + 1, window.firstSeq);
  forEachSeq(new Removals(rows, context).current(1, end), (seq) => {
    if (!isTrimmed(header, seq) && source.message(seq)?.calls === false) seqs.push(seq);
  });
  return seqs;
}
