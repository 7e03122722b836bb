/**
 * Tells the system prompt from system notes. The prompt is the system text that opens the
 * conversation or follows a replacement's. A note stays a note when the messages before it leave.
 */
import {
  decodeCompaction,
  tagsOf,
  rowParts,
  type MessageRow,
  type WindowRead,
} from '../contexts/index.ts';

export class Opening {
  /** The window has had nothing but system text, without a gap. */
  #isOpen = true;
  /** The message opens the log. A compaction may have put a summary before it. */
  #isLeading = false;
  #seq = 0;

  /** Whether system text of the current message is a note. */
  get isNote(): boolean {
    return !this.#isOpen && !this.#isLeading;
  }

  /** `seq` is 0 in a replacement. */
  beginMessage(seq: number, row: MessageRow, read: WindowRead | undefined): void {
    this.#isLeading = read !== undefined && seq <= read.view.leadingSeq;
    if (!this.#isOpen || seq === 0) return;
    const hasGap = seq !== this.#seq + 1 && read !== undefined && !mayOpen(seq, read);
    this.#isOpen = !hasGap && !tagsOf(rowParts(row)[0]?.kind ?? '').followsGap;
    this.#seq = seq;
  }

  close(): void {
    this.#isOpen = false;
  }
}

/** Whether only opening system messages, or what the replacement stands for, precede `seq`. */
export function mayOpen(seq: number, { rows, context, view }: WindowRead): boolean {
  if (seq <= view.leadingSeq + 1) return true;
  const { replacementVersion: version } = view.window;
  return (
    version > 0 && decodeCompaction(rows.get('compaction', context, version))?.toSeq === seq - 1
  );
}
