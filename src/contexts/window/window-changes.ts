/**
 * Compares a window with earlier ones, to tell whether everything before a message is still as the
 * model saw it when it wrote that message. Claude's signed thinking depends on this
 * (src/providers/signed-prompts.ts).
 *
 * The result must be the same on every replica and at any later time. So only records of cuts and
 * settings are read, and messages that the window still holds. Other messages may have been
 * archived or erased, so a message that has left the window counts as a change, whatever it
 * contained.
 */
import { fitUnits, isWholeWindow } from './fit-window.ts';
import type { ProjectionQuery, WindowRead } from './fit-window.ts';
import { messageOf, rowParts } from '../records/message.ts';
import type { MessageRow, Place } from '../records/message.ts';
import { isReasoning } from '../records/part-tags.ts';
import { messageAt } from '../records/past-messages.ts';
import { forEachSeq, minus, within } from '../../base/seq-ranges.ts';
import { mayLackMessages, newestQuestion, passageTokens, type Question } from './recall-turn.ts';
import { shrunkResults } from './shrink-results.ts';
import { show } from './skip-parts.ts';
import type { Rows } from '../records/tables.ts';
import type { UnitSet } from './unit-set.ts';
import { Cuts, isEdit, revisionAt, versionOfSeq, windowAt } from '../records/window-history.ts';
import type { Revision, WindowView } from '../records/window-history.ts';
import { readWindow, RowSource } from './window-items.ts';
import type { ShrunkResult, WindowItem } from './window-items.ts';
import { inWindow, logRanges, replacementPlaces } from '../records/window-state.ts';
import type { WindowState } from '../records/window-state.ts';

/**
 * A past request to a model. It consisted of a stored window, followed by any messages that precede
 * the answer in the append that stored the answer.
 */
export interface Prompt extends ProjectionQuery {
  /** Version of the window that was read. */
  readonly readAt: number;
  /** The last version before the answer was stored. */
  readonly storedAfter: number;
  /** Upper bound of the counted tokens of that window; may be infinite. */
  readonly tokensMax: number;
}

/** Whether two contents of a message are the same to a model. */
type Likeness = (before: MessageRow, now: MessageRow, seq: number) => boolean;

/** A message as a window shows it. `parts` encodes which parts are skipped or shrunk. */
interface Shown {
  readonly place: Place;
  readonly parts: string;
  /** Number of reasoning parts that were taken out, which `parts` omits. */
  readonly thoughtsTaken: number;
}

const NOWHERE = Number.POSITIVE_INFINITY;
/**
 * A prompt that was truncated to its budget counts as changed once it is this many versions old.
 * This bounds the work, since comparing such a prompt means fitting its window again.
 */
const TRUNCATED_AGE_MAX = 64;

export class WindowChanges {
  readonly #read: WindowRead;
  readonly #cuts: Cuts;
  readonly #isAlike: Likeness;
  /**
   * Caches of the first changed place: `#selections` by the number of the cut that ended the
   * earlier window, `#strippings` by that window's `partsKey`.
   */
  readonly #selections = new Map<number, Place>();
  readonly #strippings = new Map<string, Place>();
  readonly #answers = new Map<string, readonly Shown[] | null>();
  readonly #shortened = new Map<number, boolean>();
  readonly #revisions = new Map<number, Revision>();
  /**
   * Entry i is the lowest shown seq whose content differs from that before the view's last i + 1
   * cuts. `#edited` has all seqs that differ as of the last entry.
   */
  readonly #firstEdits: number[] = [];
  readonly #edited = new Set<number>();
  #fitted: UnitSet | undefined;
  #kept: ReadonlySet<Place> | undefined;
  /** The newest question; null if no read of this window can recall passages. */
  #question: Question | null | undefined;
  #passageTokens: number | undefined;

  constructor(read: WindowRead, isAlike: Likeness) {
    this.#read = { ...read, rows: heldRows(read) };
    this.#cuts = new Cuts(read.rows, read.context);
    this.#isAlike = isAlike;
  }

  /** A message of the stored window as the view has it; null for any other. */
  message(seq: number): MessageRow | null {
    const { rows, context, view } = this.#read;
    return messageAt(rows, context, seq, view.version);
  }

  /** The version that added the stored window's last message before `seq`; 0 if there is none. */
  newestVersionBefore(seq: number): number {
    const end = logRanges(this.#read.view.window, seq - 1).at(-1);
    return end === undefined ? 0 : (this.message(end - 1)?.version ?? 0);
  }

  isUnchangedBefore(seq: number, prompt: Prompt): boolean {
    const { view, query } = this.#read;
    // A change of settings at version `readAt` may have come before or after the read: check both.
    const settings = [this.#revisionAt(prompt.readAt - 1), this.#revisionAt(prompt.readAt)];
    if (this.#mayHaveOtherPassages(seq, prompt, settings)) return false;
    const isSelected = settings.every((revision) => this.#showsSame(seq, prompt, revision));
    if (!isSelected || this.#firstEdit(prompt.readAt) < seq || this.#shortensUnread(seq, prompt))
      return false;
    // A client that now asks for more than the context's budget may have done so for that prompt
    // too, without recording it. The prompt must then be unchanged under both budgets.
    const isLarger =
      !isWholeWindow(view, query) &&
      (query.budgetTokens ?? 0) > view.settings.tokenBudget &&
      prompt.budgetTokens === null;
    return (
      !isLarger || this.isUnchangedBefore(seq, { ...prompt, budgetTokens: query.budgetTokens })
    );
  }

  /**
   * Whether the prompt may have had other recalled passages than this read. Passages are in the
   * prompts of one turn only, and an edit of any earlier message may change them.
   */
  #mayHaveOtherPassages(seq: number, prompt: Prompt, then: readonly Revision[]): boolean {
    const { rows, context, view, query } = this.#read;
    const { policy, tokenBudget } = view.settings;
    if ([...then, view.settings].every((one) => one.policy.recallTokens === undefined))
      return false;
    if (this.#question === undefined)
      this.#question = mayLackMessages(this.#read) ? newestQuestion(this.#read) : null;
    const question = this.#question;
    if (question === null) return false;
    if (seq < question.seq || query.full || query.budgetTokens !== prompt.budgetTokens) return true;
    const before = windowAt(rows, context, prompt.readAt);
    if (before === null || 'code' in before) return true;
    this.#passageTokens ??= passageTokens(this.#read, question);
    const isAlike = (settings: Revision) =>
      settings.policy.recallTokens === policy.recallTokens &&
      settings.tokenBudget === tokenBudget &&
      passageTokens({ ...this.#read, view: { ...before, settings } }, question) ===
        this.#passageTokens;
    if (!then.every(isAlike)) return true;
    for (let number = this.#grownAfter(prompt.readAt).number; ; number++) {
      const cut = this.#cuts.at(number);
      if (cut === null || cut.version > view.version) return false;
      if (isEdit(cut.kind) && cut.isMetadata !== true && cut.fromSeq <= question.seq) return true;
    }
  }

  /**
   * Whether the window shortens a tool result that was stored after the prompt's read. That is a
   * change: the model got the result whole, directly from the application.
   */
  #shortensUnread(seq: number, { readAt }: Prompt): boolean {
    const tokensMax = this.#read.view.window.shrink?.resultTokensMax ?? 0;
    for (let at = seq - 1; tokensMax > 0; at--) {
      const row = this.message(at);
      if (row === null || row.version <= readAt) break;
      if (cached(this.#shortened, at, () => shrunkResults(messageOf(row), tokensMax).length > 0))
        return true;
    }
    return false;
  }

  /**
   * Whether both contents of an edited message have their results shortened alike. Even an equal
   * output is cut at a different point if the token count of its part has changed.
   */
  #shrinksAlike(before: MessageRow, now: MessageRow, seq: number): boolean {
    const { shrink, reduced } = this.#read.view.window;
    const limits = [
      shrink?.resultTokensMax,
      reduced?.find((one) => one.seq === seq)?.resultTokensMax,
    ];
    const tokensMax = Math.min(...limits.map((limit) => limit || Number.POSITIVE_INFINITY));
    if (shrink === undefined && tokensMax === Number.POSITIVE_INFINITY) return true;
    const sizes = (row: MessageRow, isMasked: boolean): string =>
      shrunkResults(messageOf(row), tokensMax, () => isMasked)
        .map(sizeOf)
        .join();
    return [false, seq < (shrink?.maskedBefore ?? 0)].every(
      (isMasked) => sizes(before, isMasked) === sizes(now, isMasked),
    );
  }

  #showsSame(seq: number, prompt: Prompt, settings: Revision): boolean {
    const { rows, context, view, query } = this.#read;
    if (!isWholeWindow({ window: { tokens: prompt.tokensMax }, settings }, prompt)) {
      const then = windowAt(rows, context, prompt.readAt);
      if (then === null || 'code' in then) return false;
      if (!isWholeWindow({ ...then, settings }, prompt))
        return this.#showsTruncated(seq, prompt, { ...then, settings });
    }
    if (this.#firstChange(prompt.storedAfter) < seq) return false;
    // A message that was appended after the read and has left again was never in the prompt.
    const changed = this.#firstChange(prompt.readAt);
    if (changed < seq && (changed <= 0 || versionOfSeq(rows, context, changed) <= prompt.readAt))
      return false;
    return isWholeWindow(view, query) || this.#firstDropped() >= seq;
  }

  #showsTruncated(seq: number, prompt: Prompt, then: WindowView): boolean {
    const { view, query } = this.#read;
    // A request with a different, enlarged budget may have lacked earlier thinking that this read
    // includes (see isUnchangedBefore), so it counts as changed.
    const wasLarger = (prompt.budgetTokens ?? 0) > then.settings.tokenBudget;
    if (wasLarger && prompt.budgetTokens !== query.budgetTokens && view.version >= view.rulesSince)
      return false;
    const isOld = view.version - then.version > TRUNCATED_AGE_MAX;
    const read =
      isOld || (seq > then.lastSeq && this.#hadRoom(prompt, then))
        ? null
        : this.#answer(then, prompt);
    if (read === null) return false;
    const sent = [...read];
    const { window } = this.#grownAfter(prompt.storedAfter);
    forEachSeq(
      within(logRanges(window, seq), then.lastSeq + 1, seq),
      (place) => void sent.push({ place, parts: '', thoughtsTaken: 0 }),
    );
    return firstDifference(sent, keptOf(this.#units)) >= seq;
  }

  /**
   * Whether the token totals alone prove that the prompt held messages that no longer fit. This
   * shortcut saves fitting most prompts to their budget again.
   */
  #hadRoom(prompt: Prompt, then: WindowView): boolean {
    const { view, query } = this.#read;
    const hasOnlyGrown =
      then.version >= view.window.stableSinceVersion &&
      then.settings.revision === view.settings.revision;
    if (!hasOnlyGrown || query.full || prompt.budgetTokens !== query.budgetTokens) return false;
    if (this.#units.firstReduced !== NOWHERE) return false;
    const tokens = this.#units.items.reduce((sum, item) => sum + item.tokens, 0);
    return (
      tokens > this.#units.tokens &&
      isWholeWindow(
        {
          window: { tokens: tokens - (view.window.tokens - then.window.tokens) },
          settings: then.settings,
        },
        prompt,
      )
    );
  }

  /** The units of the present read after fitting to its budget, plus the nearest dropped ones. */
  get #units(): UnitSet {
    const { rows, context, view, query } = this.#read;
    return (this.#fitted ??= fitUnits(rows, context, view, query).units);
  }

  /** The messages of an earlier view that fit the query's budget; null if some have since left. */
  #answer(view: WindowView, query: ProjectionQuery): readonly Shown[] | null {
    const key = [view.version, view.settings.revision, query.budgetTokens].join();
    return cached(this.#answers, key, () => {
      // If any message has left the window since, the prompt counts as changed, whether or not
      // fitting would read that message. Otherwise changed and unchanged prompts could alternate,
      // and leave a gap in the run of thinking blocks that are sent.
      const now = this.#read.view;
      const [before, after] = [view, now].map(({ window }) => logRanges(window, view.lastSeq));
      if (now.version >= now.rulesSince && minus(before ?? [], after ?? []).length > 0) return null;
      const { units, source } = fitUnits(this.#read.rows, this.#read.context, view, query);
      return source.missing > 0 ? null : keptOf(units);
    });
  }

  /** The first message of the stored window that the present read drops or shortens to fit. */
  #firstDropped(): Place {
    return cached(this.#selections, 0, () => {
      const { view } = this.#read;
      if (!replacementPlaces(view.window).every((place) => this.#isShown(place))) return 0;
      const ranges = logRanges(view.window, view.lastSeq);
      for (let i = 0; i < ranges.length; i += 2) {
        for (let seq = ranges[i] ?? 0; seq < (ranges[i + 1] ?? 0); seq++)
          if (!this.#isShown(seq) || seq === this.#units.firstReduced) return seq;
      }
      return NOWHERE;
    });
  }

  /** The stored window just before the first cut after `version`, and the number of that cut. */
  #grownAfter(version: number): {
    readonly number: number;
    readonly window: WindowState;
    readonly lastSeq: number;
  } {
    const { rows, context, view } = this.#read;
    const number = this.#cuts.first((cut) => cut.version > version);
    const cut = this.#cuts.at(number);
    return {
      number,
      window: cut?.before ?? (rows.header(context) ?? view).window,
      lastSeq: cut?.lastSeq ?? view.lastSeq,
    };
  }

  /** The first place where the stored window of `version` differs from the present one. */
  #firstChange(version: number): Place {
    const now = this.#read.view.window;
    if (version >= now.stableSinceVersion) return NOWHERE;
    const { number, window, lastSeq } = this.#grownAfter(version);
    return cached(this.#selections, number, () => {
      if (replacementPlaces(window).join() !== replacementPlaces(now).join()) return 0;
      const [before, after] = [logRanges(window, lastSeq), logRanges(now, lastSeq)];
      return Math.min(
        minus(before, after)[0] ?? NOWHERE,
        minus(after, before)[0] ?? NOWHERE,
        this.#firstStripped(window),
      );
    });
  }

  #firstStripped(window: WindowState): Place {
    const { rows, context, view } = this.#read;
    const key = partsKey(window);
    if (key === partsKey(view.window)) return NOWHERE;
    return cached(this.#strippings, key, () => {
      const items = readWindow(
        new RowSource(rows, context, { version: view.version }),
        view.window,
        view.lastSeq,
      );
      show(items, window, view.leadingSeq);
      const before = shownOf(items);
      show(items, view.window, view.leadingSeq);
      return firstDifference(before, shownOf(items));
    });
  }

  /**
   * The first shown message that had another content at `version`. Visits each edit once, newest
   * first.
   */
  #firstEdit(version: number): number {
    const { rows, context, view } = this.#read;
    if (version >= view.window.stableSinceVersion) return NOWHERE;
    const end = this.#grownAfter(view.version).number;
    const count = end - this.#grownAfter(version).number;
    while (this.#firstEdits.length < count) {
      let first = this.#firstEdits.at(-1) ?? NOWHERE;
      const cut = this.#cuts.at(end - 1 - this.#firstEdits.length);
      const now =
        cut?.kind === 'replaced' && this.#isShown(cut.fromSeq) ? this.message(cut.fromSeq) : null;
      if (cut !== null && now !== null) {
        const before = messageAt(rows, context, cut.fromSeq, cut.version - 1);
        if (
          before === null ||
          !this.#isAlike(before, now, cut.fromSeq) ||
          !this.#shrinksAlike(before, now, cut.fromSeq)
        ) {
          this.#edited.add(cut.fromSeq);
          first = Math.min(first, cut.fromSeq);
        } else if (this.#edited.delete(cut.fromSeq) && first === cut.fromSeq) {
          first = [...this.#edited].reduce((a, b) => Math.min(a, b), NOWHERE);
        }
      }
      this.#firstEdits.push(first);
    }
    return this.#firstEdits[count - 1] ?? NOWHERE;
  }

  #isShown(at: Place): boolean {
    const { view, query } = this.#read;
    return (
      isWholeWindow(view, query) ||
      (this.#kept ??= new Set(keptOf(this.#units).map(({ place }) => place))).has(at)
    );
  }

  #revisionAt(version: number): Revision {
    const { rows, context, view } = this.#read;
    return cached(
      this.#revisions,
      version,
      () => revisionAt(rows, context, Math.max(0, version)) ?? view.settings,
    );
  }
}

/** The rows without the messages that have left the view's window. Each is read once. */
function heldRows({ rows, view: { window } }: WindowRead): Rows {
  const known = new Map<string, Uint8Array | undefined>();
  return {
    config: (context) => rows.config(context),
    header: (context) => rows.header(context),
    get(table, context, key) {
      const hasLeft =
        (table === 'message' && !inWindow(window, Number(key))) ||
        (table === 'replacement' && !inWindow(window, -Number(key)));
      return hasLeft
        ? undefined
        : cached(known, `${table} ${key}`, () => rows.get(table, context, key));
    },
  };
}

function shownOf(items: readonly WindowItem[]): Shown[] {
  return items.map(({ place, row, kept, hidden, shrunk }) => {
    const shown = new Set(kept);
    const taken =
      kept === null
        ? []
        : rowParts(row).flatMap(({ kind }, index) =>
            shown.has(index) || (isReasoning(kind) && !hidden) ? [] : [index],
          );
    const thoughtsTaken = kept === null ? 0 : rowParts(row).length - kept.length - taken.length;
    return { place, parts: [...taken, ...shrunk.map(sizeOf)].join(), thoughtsTaken };
  });
}

function partsKey({ stripped, shrink, reduced }: WindowState): string {
  return JSON.stringify([stripped, shrink, reduced]);
}

function sizeOf({ index, rule, tokens, tokensShown }: ShrunkResult): string {
  return rule === 'mask' ? `${index}:` : `${index}:${tokensShown}/${tokens}`;
}

function keptOf(units: UnitSet): Shown[] {
  return shownOf(units.items.filter((item) => !units.isDropped(item.unit)));
}

/**
 * The first place where `a` and the later `b` differ. Old reasoning that `b` has dropped is no
 * difference. Reasoning that `b` has regained is one, because later blocks were written without it.
 */
function firstDifference(a: readonly Shown[], b: readonly Shown[]): Place {
  const found = a.findIndex(
    ({ place, parts, thoughtsTaken }, i) =>
      b[i]?.place !== place || b[i].parts !== parts || b[i].thoughtsTaken < thoughtsTaken,
  );
  const index = found === -1 ? a.length : found;
  return Math.min(a[index]?.place ?? NOWHERE, b[index]?.place ?? NOWHERE);
}

function cached<Key, Value>(cache: Map<Key, Value>, key: Key, compute: () => Value): Value {
  if (!cache.has(key)) cache.set(key, compute());
  return cache.get(key) as Value;
}
