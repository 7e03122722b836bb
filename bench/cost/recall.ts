/** The node's recall in the window, on a context in memory that only grows. */
import { recallTurnOf, windowNow } from '../../src/contexts/index.ts';
import { decodeLines, linesAnswer, needOf } from '../../src/reads/recall-need.ts';
import { searchForWindow } from '../../src/ranking/passage-text.ts';
import type { MemoryRows } from '../../test/support/contexts-fixture.ts';
import { count } from '../chats.ts';
import type { Shown } from './conversation.ts';

const QUERY = { budgetTokens: null, full: false };

interface Recalled {
  readonly passages: Shown;
  /** Of the question that follows them. */
  readonly seq: number;
}

export class Recall {
  readonly #rows: MemoryRows;
  /** The lines of the messages before `#nextSeq`. */
  #lines = Buffer.alloc(0);
  #nextSeq = 1;
  #last: { readonly key: string; readonly recalled: Recalled | null } | null = null;

  constructor(rows: MemoryRows) {
    this.#rows = rows;
  }

  /** Null if the newest window has no passages. */
  read(): Recalled | null {
    const view = windowNow(this.#rows, 'c');
    const read = view && { rows: this.#rows, context: 'c', view, query: QUERY };
    const turn = read && recallTurnOf(read);
    if (read === null || turn === null) return null;
    const { key, seq, question, shown, tokens: budget } = needOf(read, this.#rows.head, turn);
    if (this.#last?.key !== key) {
      const slices = [{ lines: this.#linesBefore(seq) }];
      const search = { question, shown, slices, ms: Number.MAX_SAFE_INTEGER, isAll: true };
      const { text, tokens } = searchForWindow(search, { tokens: budget, count }).passages;
      const passages = { key: `recalled ${text}`, tokens, text };
      this.#last = { key, recalled: text === '' ? null : { passages, seq } };
    }
    return this.#last.recalled;
  }

  #linesBefore(seq: number): Buffer {
    while (this.#nextSeq < seq) {
      const range = { fromSeq: this.#nextSeq, toSeq: seq - 1, atVersion: null };
      const { lines, nextSeq } = decodeLines(linesAnswer(this.#rows, 'c', range));
      this.#lines = Buffer.concat([this.#lines, lines]);
      this.#nextSeq = nextSeq;
    }
    return this.#lines;
  }
}
