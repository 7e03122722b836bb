/** The order of the files that `--join` makes one conversation. It applies where rows give none. */
import type { Slot } from './order.ts';

export function hasFileForEachRow(slots: readonly Slot[]): boolean {
  const rows = slots.filter(({ edge, follows }) => edge === undefined && follows !== true);
  return new Set(rows.map(({ file }) => file)).size === rows.length;
}

/** Dumps of a table keep the order of the command line. */
export function inOrderOfFiles(slots: Slot[], note: (text: string) => void): Slot[] {
  const unplaced = slots.filter(({ edge, seq, time }) => (edge ?? seq ?? time) === undefined);
  const haveIds = unplaced.every(
    ({ id, node, offset }) => offset === undefined || (id ?? node) !== undefined,
  );
  const areDumps = haveIds && !hasFileForEachRow(slots);
  if (unplaced.length > 0) {
    const order = areDumps ? 'in the order given' : 'by the numbers in their names';
    note(`rows have no seq or time, so files are joined ${order}, unless ids give an order`);
  }
  if (!haveIds) note('rows have no ids, so a row that several files have is stored several times');
  return areDumps ? slots : inOrderOfNumbers(slots);
}

/** A shell lists `10.json` before `2.json`. Names without numbers keep their order. */
function inOrderOfNumbers(slots: readonly Slot[]): Slot[] {
  const collator = new Intl.Collator('en', { numeric: true });
  const numbersOf = ({ file }: Slot): string => file?.match(/\d+/g)?.join(' ') ?? '';
  return slots.toSorted((a, b) => collator.compare(numbersOf(a), numbersOf(b)));
}
