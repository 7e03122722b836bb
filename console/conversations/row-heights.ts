/** Heights of many rows, with the place of each. Rows that were never shown count as an estimate. */
export class RowHeights {
  readonly #estimate: number;
  #rows = new Float64Array(0);

  constructor(estimate = 88) {
    this.#estimate = estimate;
  }

  get count(): number {
    return this.#rows.length;
  }

  set count(count: number) {
    const rows = new Float64Array(count).fill(this.#estimate);
    rows.set(this.#rows.subarray(0, count));
    this.#rows = rows;
  }

  get total(): number {
    return this.topOf(this.count);
  }

  /** Returns the change. */
  set(row: number, height: number): number {
    const change = height - (this.#rows[row] ?? 0);
    this.#rows[row] = height;
    return change;
  }

  topOf(row: number): number {
    let top = 0;
    for (let i = 0; i < row; i++) top += this.#rows[i] ?? 0;
    return top;
  }

  /** The row at a place; the first or the last if it is outside. */
  rowAt(y: number): number {
    let row = 0;
    let top = 0;
    while (row < this.count - 1 && top + (this.#rows[row] ?? 0) <= y) top += this.#rows[row++] ?? 0;
    return row;
  }
}
