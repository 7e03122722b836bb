/**
 * History of a context's settings and window. A cut is any change of the stored window other than growth at its end; each leaves
 * a record with the window just before it, numbered from 1. Between two cuts a window only grows, so the window at a version is
 * the one recorded by the next cut (or the present one) less what came later. A few reads, however long the log.
 */
import { firstWhere } from '../../base/binary-search.ts';
import { POLICY } from './budget.ts';
import { ASCENDING, BOOL, DOUBLE, oneOf, Reader, record, row, STRING, UINT, UINT_OR_NONE, withOptional } from '../../base/codec.ts';
import type { Codec, ValueOf } from '../../base/codec.ts';
import { isVisible } from './context-record.ts';
import type { ContextConfig, ContextHeader } from './context-record.ts';
import { messageAt } from './past-messages.ts';
import { within } from '../../base/seq-ranges.ts';
import type { Rows, Write } from './tables.ts';
import { WINDOW_STATE } from './window-state.ts';
import type { WindowState } from './window-state.ts';

const BASE_REVISION = record({
  revision: UINT,
  /** The context's version when it took effect; it shaped windows until the next revision's. */
  sinceVersion: UINT,
  tokenBudget: UINT,
  triggerRatio: DOUBLE,
  policy: POLICY,
  model: STRING,
  calibration: UINT,
  fixedTokens: UINT,
});
const REVISION = withOptional(BASE_REVISION, 'dialect', STRING);
export interface Revision extends ValueOf<typeof REVISION> {}
export const { encode: encodeRevision, decode: decodeRevision } = row(REVISION);

/** The present revision. */
function revisionOf(header: ContextHeader, config: ContextConfig): Revision {
  const { configRevision: revision, version: sinceVersion, calibration, fixedTokens } = header;
  const { tokenBudget, triggerRatio, policy, model, dialect } = config;
  const settings = { revision, sinceVersion, tokenBudget, triggerRatio, policy, model, calibration, fixedTokens };
  return dialect === undefined ? settings : { ...settings, dialect };
}

export function revisionWrite(context: string, header: ContextHeader, config: ContextConfig): Write {
  return { table: 'revision', context, key: header.configRevision, value: encodeRevision(revisionOf(header, config)) };
}

function storedRevision(rows: Rows, context: string, revision: number): Revision | null {
  return decodeRevision(rows.get('revision', context, revision));
}

/** The view with the settings under which its version was made, or with a later `revision` of that version. Else the revisions that it had. */
export function withRevision(rows: Rows, context: string, view: WindowView, revision: number | null): WindowView | { readonly first: number; readonly last: number } {
  const first = revisionAt(rows, context, view.version - 1)?.revision ?? 0;
  const last = view.settings.revision;
  const wanted = revision ?? first;
  const settings = wanted >= first && wanted <= last ? storedRevision(rows, context, wanted) : null;
  return settings === null ? { first, last } : { ...view, settings };
}

/** The settings in force at `version`; of several that took effect at it, the last. */
export function revisionAt(rows: Rows, context: string, version: number): Revision | null {
  if (version < 0) return null;
  const at = (revision: number): Revision | null => storedRevision(rows, context, revision);
  const newest = rows.header(context)?.configRevision ?? 0;
  // Nearly every report is of the present settings.
  const present = at(newest);
  if (present !== null && present.sinceVersion <= version) return present;
  return at(firstWhere(1, newest + 1, (revision) => (at(revision)?.sinceVersion ?? 0) > version) - 1);
}

/**
 * Cause of a cut: a client's `compact`; the policy, named by its strategy; a late result, which leaves with the messages it is
 * joined to; a bound of WindowState. `recount` took nothing out, but the sums had to be computed again. Changes to earlier
 * messages are cuts too, also of messages outside the window: replaced, removed, rewound. `cache_…`: see cache-cuts.ts.
 * `refill` brought messages back (refill.ts). `status` changed nothing: its version is a tombstone that was taken back, or the undelete, or skipped.
 */
export type CutKind = 'compact' | 'last_n' | 'skip_parts' | 'late_result' | 'bounds' | 'recount' | EditKind | 'cache_cost' | 'cache_expired' | 'refill' | 'status';
export type EditKind = 'replaced' | 'removed' | 'rewound';
const EDIT_KINDS: readonly CutKind[] = ['replaced', 'removed', 'rewound'];

export function isEdit(kind: CutKind): kind is EditKind {
  return EDIT_KINDS.includes(kind);
}

const CUT_HEAD_FIELDS = {
  kind: oneOf<CutKind>('compact', 'last_n', 'skip_parts', 'late_result', 'bounds', 'recount', 'replaced', 'removed', 'rewound', 'cache_cost', 'cache_expired', 'refill', 'status'),
  /** Of the context after the command that cut. */
  version: UINT,
  stampMs: UINT,
  /** The settings it followed. */
  configRevision: UINT,
  /** Of the log, after the command. */
  lastSeq: UINT,
  /** Of the log, before the command. */
  leadingSeq: UINT,
  /** Log messages that left: from the window's first to the one before its new first; both 0 when it stayed. For edits those that changed, for a refill those that returned. */
  fromSeq: UINT,
  toSeq: UINT,
  replacementCount: UINT,
};
const BASE_CUT = record({
  ...CUT_HEAD_FIELDS,
  /** Seqs that left because of a late result. */
  late: ASCENDING,
  countAfter: UINT,
  tokensAfter: UINT,
  /** The window before: for `compact` that of the version before, else as the append at work had let it grow. */
  before: WINDOW_STATE,
});
/**
 * `firstSkipped`: the versions from this one to that of the cut changed nothing (skip-versions.ts).
 * `bySummary`: a `compact` that summarise.ts made. `sameParts`: first parts that an edit left as they were, or -1 if it
 * changed nothing that a summary reads; only in contexts with summaries. `isMetadata`: a `replaced` that changed only metadata.
 */
const withMarks = <T extends object>(base: Codec<T>) => withOptional(withOptional(withOptional(withOptional(base, 'firstSkipped', UINT), 'bySummary', BOOL, 1), 'sameParts', UINT_OR_NONE, 2), 'isMetadata', BOOL, 3);
const CUT = withMarks(BASE_CUT);
export interface CutRecord extends ValueOf<typeof CUT> {}
export const { encode: encodeCut, decode: decodeCut } = row(CUT);

const CUT_HEAD = withMarks(record(CUT_HEAD_FIELDS));
export interface CutHead extends ValueOf<typeof CUT_HEAD> {}

/** The first fields of a cut, without the window, which may list thousands of ranges. */
export function decodeCutHead(bytes: Uint8Array | undefined): CutHead | null {
  return bytes === undefined ? null : CUT_HEAD.read(new Reader(bytes, 1));
}

/** Record of one `compact` call under its version, kept for ever. */
const COMPACTION = record({
  version: UINT,
  stampMs: UINT,
  /** Log messages that the replacement stands for; both 0 when there were none. */
  fromSeq: UINT,
  toSeq: UINT,
  replacementCount: UINT,
  /** Messages and tokens of the stored window. */
  countBefore: UINT,
  countAfter: UINT,
  tokensBefore: UINT,
  tokensAfter: UINT,
});
export interface CompactionRecord extends ValueOf<typeof COMPACTION> {}
export const { encode: encodeCompaction, decode: decodeCompaction } = row(COMPACTION);

/** The cuts of a context, each decoded once. */
export class Cuts {
  readonly count: number;
  readonly #rows: Rows;
  readonly #context: string;
  readonly #decoded = new Map<number, CutRecord | null>();

  constructor(rows: Rows, context: string) {
    this.#rows = rows;
    this.#context = context;
    this.count = rows.header(context)?.cutCount ?? 0;
  }

  /** null for a number outside 1 … count. */
  at(number: number): CutRecord | null {
    // Negative lookups in LevelDB are expensive.
    if (number < 1 || number > this.count) return null;
    let cut = this.#decoded.get(number);
    if (cut === undefined) {
      cut = decodeCut(this.#rows.get('cut', this.#context, number));
      this.#decoded.set(number, cut);
    }
    return cut;
  }

  /** Number of the first cut up to `last` that `holds` is true of, last + 1 if none. It must hold for all later cuts too. */
  first(holds: (cut: CutRecord, number: number) => boolean, last = this.count): number {
    return firstWhere(1, last + 1, (number) => {
      const cut = this.at(number);
      return cut !== null && holds(cut, number);
    });
  }
}

/** The edit or change of status that made or skipped `version`; null if it was neither. */
export function editAt(rows: Rows, context: string, version: number): (CutRecord & { readonly kind: EditKind | 'status' }) | null {
  const cuts = new Cuts(rows, context);
  const cut = cuts.at(cuts.first((one) => one.version >= version));
  return cut !== null && (cut.firstSkipped ?? cut.version) <= version && (isEdit(cut.kind) || cut.kind === 'status') ? { ...cut, kind: cut.kind } : null;
}

/** False for a version that the context has not reached, or that only an earlier life had. */
export function hadVersion(rows: Rows, context: string, version: number): boolean {
  const newest = rows.header(context)?.version ?? 0;
  // Most cursors are current, and need no search of the cuts.
  if (version >= newest) return version === newest;
  return (editAt(rows, context, version)?.version ?? version) === version;
}

export interface CutsPage {
  /** Oldest first. */
  readonly cuts: readonly CutRecord[];
  /** Versions that a restore has skipped, from `fromVersion` up to that of the next page. */
  readonly skipped: readonly { readonly from: number; readonly to: number }[];
  /** `fromVersion` of the next page; null at the end. */
  readonly nextVersion: number | null;
}

/** Cuts from `fromVersion` on, recounts aside, at most `limit`; null when there is no such context. */
export function listCuts(rows: Rows, context: string, query: { readonly fromVersion: number; readonly limit: number }): CutsPage | null {
  if (rows.header(context) === undefined) return null;
  const all = new Cuts(rows, context);
  const cuts: CutRecord[] = [];
  const skipped: { from: number; to: number }[] = [];
  for (let number = all.first((cut) => cut.version >= query.fromVersion); number <= all.count; number++) {
    const cut = all.at(number);
    if (cut?.firstSkipped !== undefined) skipped.push({ from: cut.firstSkipped, to: cut.version });
    if (cut === null || cut.kind === 'recount' || cut.kind === 'status' || isEdit(cut.kind)) continue;
    if (cuts.length === query.limit) return { cuts, skipped, nextVersion: cut.version };
    cuts.push(cut);
  }
  return { cuts, skipped, nextVersion: null };
}

/** A stored window at one version, and everything that an answer from it depends on. */
export interface WindowView extends TaskRules {
  readonly version: number;
  readonly window: WindowState;
  readonly lastSeq: number;
  readonly leadingSeq: number;
  readonly settings: Revision;
  /** The first version under the rules of FLOOR_FORMAT; infinite if there is none. */
  readonly rulesSince: number;
}

export interface TaskRules {
  /** See window/first-messages.ts. */
  readonly keepsTasks?: boolean;
  /** Tasks are those of window/tasks.ts, and not those of command format 8. */
  readonly hasTaskOrder?: boolean;
  /** See window/kept/find-kept.ts. */
  readonly hasKept?: boolean;
  /** See window/kept/standing-seqs.ts. Absent: any message may stand. */
  readonly standing?: readonly number[] | undefined;
}

/** The rules for the window at `version`; by default, for the next one. */
export function taskRules({ tasksSince, taskOrderSince, keptSince, standing }: ContextHeader, version = Number.POSITIVE_INFINITY): TaskRules {
  const holds = (since: number | undefined) => since !== undefined && version >= since;
  return { keepsTasks: holds(tasksSince), hasTaskOrder: holds(taskOrderSince), hasKept: holds(keptSince), ...(holds(keptSince) && { standing }) };
}

function rulesSince({ rules }: ContextHeader): number {
  return rules?.since ?? Number.POSITIVE_INFINITY;
}

/** The requested version is not among those from `from` to `version`. */
export interface NotKept {
  readonly code: 'version_not_kept';
  readonly from: number;
  readonly version: number;
}

/** The present window; null when there is no such context. */
export function windowNow(rows: Rows, context: string): WindowView | null {
  const header = rows.header(context);
  const config = rows.config(context);
  if (header === undefined || config === undefined) return null;
  const { version, window, lastSeq, leadingSeq } = header;
  return { version, window, lastSeq, leadingSeq, settings: revisionOf(header, config), rulesSince: rulesSince(header), ...taskRules(header, version) };
}

/**
 * The window at `version`; null when there is no such context. A version inside one append was never the newest: its window
 * is shown as if the append had ended there, before the policy ran. Unless `needsSums`, a trimmed version gets the sums of a later one.
 */
export function windowAt(rows: Rows, context: string, version: number, needsSums = true): WindowView | NotKept | null {
  const header = rows.header(context);
  if (!isVisible(header)) return null;
  if (version === header.version) return windowNow(rows, context);
  const settings = revisionAt(rows, context, version);
  const notKept: NotKept = { code: 'version_not_kept', from: 0, version: header.version };
  if (settings === null || !Number.isSafeInteger(version) || version < 0 || version > header.version) return notKept;
  const cuts = new Cuts(rows, context);
  const next = cuts.first((cut) => cut.version > version);
  if (version >= (cuts.at(next)?.firstSkipped ?? Number.POSITIVE_INFINITY)) return notKept;
  const last = cuts.at(next - 1);
  const { window: grown, lastSeq } = windowBefore(cuts.at(next), header, version);
  const sums = version === last?.version ? { tokens: last.tokensAfter, count: last.countAfter } : grownSums(rows, context, version, lastSeq);
  if (sums === null && needsSums) return notKept;
  const window: WindowState = { ...grown, ...sums, excluded: within(grown.excluded, grown.firstSeq, lastSeq + 1) };
  return { version, window, lastSeq, leadingSeq: Math.min((cuts.at(next) ?? header).leadingSeq, lastSeq), settings, rulesSince: rulesSince(header), ...taskRules(header, version) };
}

/** The window that grew until `cut` (null: until now), and the log's last seq at `version`. */
function windowBefore(cut: CutRecord | null, header: ContextHeader, version: number): { window: WindowState; lastSeq: number } {
  const { lastSeq } = cut ?? header;
  return { window: cut?.before ?? header.window, lastSeq: lastSeq - Math.max(0, newestBefore(cut, header) - version) };
}

/** Version of the newest message when `cut` was made (null: now), if any was added since the cut before. */
function newestBefore(cut: CutRecord | null, header: ContextHeader): number {
  // Each version since the cut before is a message, except the last when that is a change of status, a compact or an edit.
  const isMessage = cut === null ? header.status !== 'tombstoned' : cut.kind !== 'compact' && cut.kind !== 'status' && !isEdit(cut.kind);
  return (cut?.firstSkipped ?? (cut ?? header).version) - (isMessage ? 0 : 1);
}

/** The version that added message `seq`, which storage need not have any more. */
export function versionOfSeq(rows: Rows, context: string, seq: number): number {
  const header = rows.header(context);
  if (header === undefined) return 0;
  const cuts = new Cuts(rows, context);
  const cut = cuts.at(cuts.first((one) => one.lastSeq >= seq));
  return newestBefore(cut, header) - ((cut ?? header).lastSeq - seq);
}

/** Sums of the window once the message that made `version` was in it. */
function grownSums(rows: Rows, context: string, version: number, seq: number): { tokens: number; count: number } | null {
  if (seq === 0) return { tokens: 0, count: 0 };
  const message = messageAt(rows, context, seq, version);
  return message?.version !== version ? null : { tokens: message.windowTokens, count: message.windowCount };
}
