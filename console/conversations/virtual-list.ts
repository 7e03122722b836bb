/**
 * A list of any length in the page's own scrolling: only rows near the viewport exist. Rows have any height, which is measured once
 * they are shown. When rows above the viewport change their height, the page is scrolled by as much, so that nothing seems to move.
 */
import { html } from 'htm/preact';
import { useEffect, useLayoutEffect, useState } from 'preact/hooks';
import { RowHeights } from './row-heights.ts';
import type { Html } from '../ui.ts';

/** Pixels beyond the viewport in which rows exist, and in which they must. */
const AROUND = 500;
const AROUND_MIN = 150;
/** Distance from the end of the page that counts as its end. */
const END = 48;
const INPUTS = ['pointerdown', 'wheel', 'touchmove', 'keydown'];

export interface ListProps {
  readonly count: number;
  /** Must have one element. Rows have padding in place of margins. */
  readonly row: (index: number) => Html;
  /** Row to scroll to; a new object scrolls again. `count` is the end. */
  readonly target?: { readonly row: number } | null;
  /** Changes when something was added to the end, which then stays in view if it was. */
  readonly tail?: number;
  /** Height of what covers the top of the viewport. */
  readonly covered?: () => number;
  /** Height of rows that were never shown. */
  readonly estimate?: number;
  readonly onShow?: (first: number, last: number) => void;
}

interface Range {
  readonly first: number;
  readonly last: number;
}

export function VirtualList({ count, row, target, tail, covered = () => 0, estimate, onShow }: ListProps): Html {
  const [range, setRange] = useState<Range>({ first: 0, last: -1 });
  const [list] = useState(() => new ListView(setRange, new RowHeights(estimate)));
  list.covered = covered;
  list.count = count;
  useLayoutEffect(() => list.rendered());
  useLayoutEffect(() => void (target && list.scrollTo(target.row)), [target]);
  useLayoutEffect(() => list.follow(), [tail]);
  useEffect(() => {
    if (range.last >= range.first) onShow?.(range.first, range.last);
  }, [range, count]);
  const rows = Array.from({ length: Math.max(0, Math.min(range.last, count - 1) - range.first + 1) }, (_, i) => range.first + i);
  return html`<div class="rows" ref=${list.attach}>${rows.map((index) => html`<div key=${index} ref=${list.observe} data-row=${index}>${row(index)}</div>`)}</div>`;
}

class ListView {
  readonly #heights: RowHeights;
  readonly #setRange: (range: Range) => void;
  readonly #resized = new ResizeObserver((entries) => this.#measure(entries));
  #range: Range = { first: 0, last: -1 };
  #element: HTMLElement | null = null;
  #isAtEnd = false;
  /** The end stays in view until the user does something. */
  #isFollowing = false;
  /** The number of rows has changed since the last rendering. */
  #isOther = true;
  covered = (): number => 0;

  constructor(setRange: (range: Range) => void, heights: RowHeights) {
    this.#heights = heights;
    this.#setRange = setRange;
  }

  set count(count: number) {
    if (count === this.#heights.count) return;
    this.#heights.count = count;
    this.#isOther = true;
  }

  readonly attach = (element: HTMLElement): (() => void) => {
    this.#element = element;
    const listening = new AbortController();
    const options = { passive: true, signal: listening.signal };
    for (const type of ['scroll', 'resize']) addEventListener(type, this.#scrolled, options);
    for (const type of INPUTS) addEventListener(type, () => (this.#isFollowing = false), { ...options, capture: true });
    return () => listening.abort();
  };

  readonly observe = (row: HTMLElement): (() => void) => {
    this.#resized.observe(row);
    return () => this.#resized.unobserve(row);
  };

  /** After each rendering: makes room for the rows that do not exist. */
  rendered(): void {
    this.#makeRoom();
    // New rows are measured soon; asking for positions now would cost a layout more.
    if (this.#isOther) this.#update();
    this.#isOther = false;
  }

  scrollTo(row: number): void {
    const isEnd = row >= this.#heights.count;
    scrollTo({ top: isEnd ? document.documentElement.scrollHeight : this.#top + this.#heights.topOf(row) - this.covered(), behavior: 'instant' });
    this.#isFollowing = isEnd;
    this.#update();
  }

  follow(): void {
    if (this.#isAtEnd) this.scrollTo(Infinity);
  }

  /** Of the list in the document. */
  get #top(): number {
    return (this.#element?.getBoundingClientRect().top ?? 0) + scrollY;
  }

  readonly #scrolled = (): void => {
    this.#noteEnd();
    this.#update();
  };

  #noteEnd(): void {
    this.#isAtEnd = scrollY + innerHeight >= document.documentElement.scrollHeight - END;
  }

  #measure(entries: readonly ResizeObserverEntry[]): void {
    const heights = this.#heights;
    const top = scrollY + this.covered() - this.#top;
    const firstSeen = top <= 0 ? 0 : heights.rowAt(top + 1);
    let above = 0;
    for (const { target, borderBoxSize: [size] } of entries) {
      const row = Number((target as HTMLElement).dataset['row']);
      if (!target.isConnected || size === undefined || row >= heights.count) continue;
      const change = heights.set(row, size.blockSize);
      if (row < firstSeen) above += change;
    }
    this.#makeRoom();
    if (this.#isFollowing) scrollTo({ top: document.documentElement.scrollHeight, behavior: 'instant' });
    else if (Math.abs(above) >= 1) scrollBy({ top: above, behavior: 'instant' });
    this.#noteEnd();
    this.#update();
  }

  #makeRoom(): void {
    if (this.#element === null) return;
    const { first, last } = this.#range;
    this.#element.style.paddingTop = `${this.#heights.topOf(first)}px`;
    this.#element.style.paddingBottom = `${Math.max(0, this.#heights.total - this.#heights.topOf(last + 1))}px`;
  }

  /** Other rows, if some are missing near the viewport. */
  #update(): void {
    const heights = this.#heights;
    if (this.#element === null || heights.count === 0) return;
    const top = scrollY - this.#top;
    const rowsIn = (around: number): Range => ({ first: heights.rowAt(top - around), last: heights.rowAt(top + innerHeight + around) });
    const needed = rowsIn(AROUND_MIN);
    if (needed.first >= this.#range.first && needed.last <= this.#range.last) return;
    // After a jump all rows are new: first those that are seen.
    const isJump = needed.first > this.#range.last || needed.last < this.#range.first;
    this.#range = isJump ? needed : rowsIn(AROUND);
    this.#setRange(this.#range);
  }
}
