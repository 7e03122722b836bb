/** The first number from `low` to `end` that `holds` is true of; `end` if there is none. It must hold for all later numbers too. */
export function firstWhere(low: number, end: number, holds: (number: number) => boolean): number {
  let first = low;
  for (let after = end; first < after; ) {
    const middle = Math.floor((first + after) / 2);
    if (holds(middle)) after = middle;
    else first = middle + 1;
  }
  return first;
}
