/**
 * Extends an erasure to the replacements of clients. The store cannot tell whether a replacement
 * retells a message, so all go that were made after it, and the summary that may have taken one in.
 * Needs CALL_FORMAT.
 */
import { hasRule } from '../records/format-rules.ts';
import { copiesOf } from '../records/turns/copies.ts';
import { RoleKind } from '../records/message.ts';
import type { Outcome, Target } from '../records/outcome.ts';
import { encodeErasures, erasuresOf } from '../records/erasures.ts';
import { Cuts, versionOfSeq } from '../records/window-history.ts';
import { replacementPlaces } from '../records/window-state.ts';
import { Removals } from '../records/past-messages.ts';
import { isTrimmed } from '../records/archive/archive-marks.ts';
import { forEachSeq } from '../../base/seq-ranges.ts';
import { lastCompaction } from '../window/refill.ts';
import { takesSummaries } from '../window/summary-ranges.ts';
import { RowSource } from '../window/window-items.ts';
import { withdrawReplacement } from './compact.ts';
import type { Step } from './edit-messages.ts';

/** Records of cuts that are searched for a compaction. Beyond them, one is assumed. */
const CUTS_MAX = 2048;

/** The step after one that has listed an erasure. `target`: the context after that step. `from`: the first version whose replacements go; by default that of the erased messages. */
export function eraseReplacements(target: Target, from?: number): Step {
  const { rows, context, header } = target;
  const unchanged = { header, writes: [], events: [] };
  const erasures = erasuresOf(rows, context);
  const erased = erasures.at(-1);
  if (!hasRule(target.format, 'erasedCompactions') || erased === undefined) return unchanged;
  const [original = erased.fromSeq] = copiesOf(rows, context, [erased.fromSeq, erased.endSeq]);
  const since = from ?? firstVersionWith(target, Math.min(original, erased.fromSeq));
  if (!hasReplacementSince(target, since)) return unchanged;

  const hasSummary = (header.window.summary ?? header.summary?.next) != null;
  const isShown = header.window.replacementVersion >= since || hasSummary;
  const withdrawn = isShown ? withdraw(target) : unchanged;
  const after = withdrawn.header ?? header;
  const { version } = after;
  const wider = { ...erased, version, sinceVersion: Math.min(since, erased.sinceVersion) };
  const value = encodeErasures([...erasures.slice(0, -1), wider]);
  return {
    header: { ...after, erasedVersion: version },
    writes: [...withdrawn.writes, { table: 'purging', context, key: '', value }],
    // The command announces the window at its end.
    events: withdrawn.events.filter(({ type }) => type !== 'context'),
  };
}

/** The first version whose compaction may have seen the message. */
function firstVersionWith({ rows, context, header }: Target, seq: number): number {
  const added = Math.max(1, versionOfSeq(rows, context, seq));
  // A fork or a restore numbers its replacement before the messages that stayed behind it.
  const copied = (header.rules?.compactedSeq ?? -1) === -1 ? null : new Cuts(rows, context).at(1);
  if (copied === null) return added;
  const writtenMs = new RowSource(rows, context).message(seq)?.writtenMs ?? 0;
  return writtenMs > copied.stampMs ? added : Math.min(added, copied.version);
}

function hasReplacementSince({ rows, context, header }: Target, version: number): boolean {
  if (header.window.replacementVersion >= version) return true;
  const cuts = new Cuts(rows, context);
  for (let number = cuts.count; number > cuts.count - CUTS_MAX; number--) {
    const cut = cuts.at(number);
    if (cut === null || cut.version < version) return false;
    if (cut.kind === 'compact' && cut.bySummary !== true && cut.replacementCount > 0) return true;
  }
  return true;
}

function withdraw(target: Target): Outcome {
  const { rows, context, header, config } = target;
  // With this state, the messages that the replacement stood for are due for a summary.
  const summary = header.summary ?? { isBehind: false, next: null };
  const tracked = takesSummaries(config) ? { ...header, summary } : header;
  const toSeq = lastCompaction(rows, context, header.lastSeq + 1).seq;
  return withdrawReplacement({ ...target, header: tracked }, { opening: openingOf(target), toSeq });
}

/** The log's system prompt, which takes the place of the replacement's. Apply cannot read the archive. */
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
