/**
 * Counts messages in Postgres just before the nodes delete their copy, and has the missing ones
 * written again. A position shows only that a write has arrived, not that its rows are still there.
 * Nothing here outlasts the process, because the next leader counts again.
 */
import { groupOf } from '../../src/base/context-id.ts';
import { gaps, seqsOf } from '../../src/base/seq-ranges.ts';
import { JOBS, slices } from '../../src/base/time-slices.ts';
import {
  decodeMessageRow,
  isCold,
  isVisible,
  trimmedRanges,
  type ArchiveAck,
  type Rows,
} from '../../src/contexts/records/index.ts';
import type { GroupWriter, Written } from '../positions/group-writer.ts';
import type { Writers } from '../positions/writers.ts';
import type { MessageRange } from './counts.ts';

/** A context beyond that is found again by a later count. */
const CONTEXTS_MAX = 10_000;

/** The messages of a context up to a seq. */
export type Upto = Pick<ArchiveAck, 'context' | 'upto'>;

export interface MissingRowsOptions {
  readonly rowsOf: (context: string) => Rows;
  readonly writers: Pick<Writers<unknown>, 'of'>;
  /** The contexts of the ranges that Postgres does not have whole. */
  readonly count: (ranges: readonly MessageRange[]) => Promise<readonly string[]>;
  /** Writes all that the nodes have of a context. */
  readonly rewrite: (context: string, writer: GroupWriter) => AsyncIterable<void>;
  readonly onFound: (context: string) => void;
}

export class MissingRows {
  readonly #options: MissingRowsOptions;
  readonly #due = new Set<string>();
  /** Rows that were written again need a grace of their own. */
  readonly #inGrace = new Map<string, Written>();

  constructor(options: MissingRowsOptions) {
    this.#options = options;
  }

  get areDue(): boolean {
    return this.#due.size > 0;
  }

  /** The contexts whose messages must stay on the nodes. Throws StaleProof, and errors of Postgres. */
  async among(wanted: readonly Upto[]): Promise<Set<string>> {
    const { rowsOf, count } = this.#options;
    const ranges: MessageRange[][] = [];
    for (const each of wanted) ranges.push(await hotRanges(rowsOf(each.context), each));
    const all = ranges.flat();
    const lacking = new Set(all.length === 0 ? [] : await count(all));
    for (const context of lacking) {
      // A purge during the count has rightly deleted its rows.
      if (isVisible(rowsOf(context).header(context))) this.add(context);
    }
    this.#dropSettled();
    const mustStay = (context: string): boolean =>
      lacking.has(context) || this.#due.has(context) || this.#inGrace.has(context);
    return new Set(wanted.map(({ context }) => context).filter(mustStay));
  }

  add(context: string): void {
    if (this.#due.has(context) || this.#due.size + this.#inGrace.size >= CONTEXTS_MAX) return;
    this.#due.add(context);
    this.#options.onFound(context);
  }

  /** Throws StaleProof, and errors of Postgres. The context is then due again, after the others. */
  async *writeAgain(): AsyncGenerator<void> {
    const { writers, rewrite } = this.#options;
    for (const context of this.#due) {
      const writer = writers.of(groupOf(context));
      this.#due.delete(context);
      if (writer?.repair !== null) continue;
      this.#due.add(context);
      yield* rewrite(context, writer);
      this.#due.delete(context);
      this.#inGrace.set(context, writer.written());
      yield;
    }
  }

  #dropSettled(): void {
    for (const [context, written] of this.#inGrace) {
      const { writer } = written;
      if (!writer.isLive || writer.isSettled(written)) this.#inGrace.delete(context);
    }
  }
}

/**
 * The messages that the nodes have, and a range of its own for each flushed edit. A later edit is
 * not missing but pending. Its message stays on the nodes: trim-queue.ts ends the trim before the
 * edits that it sees, and the state machine guards those that come after (archive-marks.ts).
 */
async function hotRanges(rows: Rows, { context, upto }: Upto): Promise<MessageRange[]> {
  const header = rows.header(context);
  if (!isVisible(header)) return [];
  const seqs = gaps(trimmedRanges(header), 1, upto + 1);
  const ranges: MessageRange[] = [];
  for (let i = 0; i < seqs.length; i += 2)
    ranges.push({ context, from: seqs[i] ?? 0, end: seqs[i + 1] ?? 0, editedVersion: 0 });
  if (header.editedVersion === 0) return ranges;
  for (const seq of seqsOf(seqs)) {
    if (slices.isOver) await slices.next(JOBS);
    // Another leader may have made it cold meanwhile.
    if (isCold(rows.header(context))) break;
    const row = decodeMessageRow(rows.get('message', context, seq));
    if (row?.edit && !row.isErased && row.edit.version <= header.archivedVersion)
      ranges.push({ context, from: seq, end: seq + 1, editedVersion: row.edit.version });
  }
  return ranges;
}
