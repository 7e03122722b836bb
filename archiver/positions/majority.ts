/** Majorities of the members, among which this node agrees. */
import type { Report } from './ports.ts';

/** Both counts leave out this node. */
export function isMajority(agreeing: number, others: number): boolean {
  return 2 * (agreeing + 1) > others + 1;
}

/** Does not wait for more members than it needs. */
export async function majorityAgrees(
  answers: readonly Promise<Report | null>[],
  agrees: (report: Report) => boolean,
): Promise<boolean> {
  if (answers.length === 0) return true;
  let count = 0;
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const counted = answers.map(async (answer) => {
    const report = await answer;
    if (report !== null && agrees(report)) count++;
    if (isMajority(count, answers.length)) resolve(true);
  });
  void Promise.all(counted).then(() => resolve(false));
  return promise;
}
