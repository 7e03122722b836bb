/**
 * Direction of a file: oldest or newest first. A conversation whose messages share one time cannot
 * show its direction, so all conversations of the file are counted.
 */
import { speakerNamed } from '../../../src/messages/roles.ts';
import type { Placement } from '../formats/index.ts';

interface Row extends Placement {
  readonly role?: string | undefined;
}

export type Trend = 'rising' | 'falling' | 'flat' | 'mixed';

export class FileDirection {
  readonly #trends: Record<Trend, number> = { rising: 0, falling: 0, flat: 0, mixed: 0 };
  /** Steps from each conversation to the next. */
  readonly #steps = { rising: 0, falling: 0 };
  #lastKey: number | undefined;
  /** Messages out of turn, if ties keep their order and if they are reversed. */
  readonly #faults = { kept: 0, reversed: 0 };

  /** Takes the conversations, and their messages, in the order of the file. */
  add(rows: readonly Row[]): void {
    const keys = keysOf(rows);
    const [first] = keys;
    if (first === undefined) return;
    const trend = trendOf(rows);
    this.#trends[trend] += 1;
    if (first > (this.#lastKey ?? first)) this.#steps.rising += 1;
    if (first < (this.#lastKey ?? first)) this.#steps.falling += 1;
    this.#lastKey = keys.at(-1);
    if (trend !== 'falling' && trend !== 'flat') return;
    this.#faults.kept += countOutOfTurn(reversedKeepingTies(rows));
    this.#faults.reversed += countOutOfTurn(rows.toReversed());
  }

  get isNewestFirst(): boolean {
    const { rising, falling } = this.#trends;
    if (rising + falling > 0) return falling > rising;
    // Many files list the newest conversation first, but its messages in order.
    if (this.#faults.kept <= this.#faults.reversed) return false;
    return this.#steps.falling > 0 && this.#steps.rising === 0;
  }

  /** `ORDER BY time DESC` may leave a question before the answer that has the same time. */
  reverse<T extends Row>(rows: readonly T[]): T[] {
    const { kept, reversed } = this.#faults;
    return kept < reversed ? reversedKeepingTies(rows) : rows.toReversed();
  }
}

export function trendOf(rows: readonly Row[]): Trend {
  const keys = keysOf(rows);
  const rises = keys.some((key, index) => key > (keys[index - 1] ?? key));
  const falls = keys.some((key, index) => key < (keys[index - 1] ?? key));
  if (rises) return falls ? 'mixed' : 'rising';
  return falls ? 'falling' : 'flat';
}

export function sortField(rows: readonly Row[]): 'seq' | 'time' {
  return rows.every(({ seq }) => seq !== undefined) ? 'seq' : 'time';
}

export function looksReversed(rows: readonly Row[]): boolean {
  return isAnswer(rows[0]) && !isAnswer(rows.at(-1));
}

function keysOf(rows: readonly Row[]): number[] {
  const field = sortField(rows);
  return rows.flatMap((row) => row[field] ?? []);
}

function reversedKeepingTies<T extends Row>(rows: readonly T[]): T[] {
  const field = sortField(rows);
  const runs: T[][] = [];
  for (const [index, row] of rows.entries()) {
    if (row[field] === undefined || row[field] !== rows[index - 1]?.[field]) runs.push([]);
    runs.at(-1)?.push(row);
  }
  return runs.reverse().flat();
}

/** A conversation usually begins with a question, and then the sides alternate. */
function countOutOfTurn(rows: readonly Row[]): number {
  const repeats = rows.slice(1).filter((row, index) => isAnswer(row) === isAnswer(rows[index]));
  return repeats.length + Number(isAnswer(rows[0]));
}

function isAnswer(row: Row | undefined): boolean {
  return /^(assistant|tool)$/.test(speakerNamed(row?.role ?? ''));
}
