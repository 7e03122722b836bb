/**
 * Asks the other members whether their databases have what this node has written. The cluster's
 * position cannot tell that: a logical replica follows it, and takes writes of its own too.
 */
import { NO_POSITION, precedes } from '../../src/contexts/records/index.ts';
import { majorityAgrees } from './majority.ts';
import type { ArchiveCluster, Positions, Report } from './ports.ts';
import type { Watch } from './watch.ts';

/** Each question makes every member read its database. */
const INTERVAL_MS_MAX = 15_000;

export interface WitnessesOptions {
  readonly cluster: Pick<ArchiveCluster, 'askMembers' | 'now'>;
  readonly watch: Watch;
  readonly graceMs: number;
}

export class Witnesses {
  readonly #options: WitnessesOptions;

  constructor(options: WitnessesOptions) {
    this.#options = options;
  }

  /** Throws errors of Postgres. */
  async round(): Promise<void> {
    const { cluster, watch } = this.#options;
    const own = watch.latest;
    if (own?.verdict !== 'current' || !this.#isDue) return;
    const answers = cluster.askMembers();
    const hasAll = (report: Report): boolean => lackedBy(report, own.positions)?.length === 0;
    if (await majorityAgrees(answers, hasAll)) return watch.witnessed(own);
    const reports = await Promise.all(answers);
    const lacked = reports.flatMap((report) => (report && lackedBy(report, own.positions)) ?? []);
    if (lacked.length > 0 && (await this.#stillHasAny(lacked, own.positions))) watch.isAlone = true;
  }

  /** Twice in a grace, so that no deletion waits for it. */
  get #isDue(): boolean {
    const { cluster, watch, graceMs } = this.#options;
    // The cluster's clock can be set back.
    return Math.abs(cluster.now() - watch.witnessedAt) >= Math.min(INTERVAL_MS_MAX, graceMs / 2);
  }

  /** A position that a rollback has lost never returns, so this tells another database from a rollback. */
  async #stillHasAny(groups: readonly number[], before: Positions): Promise<boolean> {
    const again = await this.#options.watch.observe();
    return groups.some((group) => {
      const [then, now] = [before.groups[group], again?.positions.groups[group]];
      return then?.term === now?.term && then?.count === now?.count;
    });
  }
}

/** The groups that a member's database has at an earlier position. Null if its report does not tell. */
function lackedBy({ verdict, groups }: Report, own: Positions): number[] | null {
  if (verdict !== 'current' || groups === undefined) return null;
  return own.groups.flatMap((position, group) =>
    precedes(groups[group] ?? NO_POSITION, position) ? group : [],
  );
}
