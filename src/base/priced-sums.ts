/** Addition of the sums that GET /v1/costs answers with, for the console and the command line. */

type PricedSum = Readonly<Record<string, number | null>>;

/** The sum of at least one. An amount that is unknown in any of them, such as `usd`, stays null. */
export function addSums<Sum extends PricedSum>(sums: readonly Sum[]): Sum {
  const total: Record<string, number | null> = {};
  for (const [name, amount] of sums.flatMap((sum) => Object.entries(sum))) {
    const before = total[name];
    total[name] = before === null || amount === null ? null : (before ?? 0) + amount;
  }
  return total as Sum;
}

/** All calls of a bill, with a context or without one. */
export function spentIn<Sum extends PricedSum>(bill: { total: Sum; without_context?: Sum }): Sum {
  const { total, without_context: rest } = bill;
  return rest === undefined ? total : addSums([total, rest]);
}
