/**
 * Moves the cluster's position in the archive, also while nothing is written (record.ts). Every node
 * calls `round` each tick. The node that began the newest run is the keeper:
 *
 *   1. writes the next position to its database
 *   2. asks all members what their databases have
 *   3. confirms the position in Raft once a majority has seen it
 *
 * Another node takes over when the position has stood still, and a majority sees it as that node does.
 */
import { isMajority, majorityAgrees } from './majority.ts';
import type { ArchiveCluster, PositionStore, Report } from './ports.ts';
import { isSamePosition, nextPosition, type ClusterPosition } from './record.ts';
import { isFault } from './recognise-archive.ts';
import type { Observation, Watch } from './watch.ts';

export interface KeeperOptions {
  readonly store: Pick<PositionStore<unknown>, 'claim' | 'adopt' | 'checkWritable' | 'move'>;
  readonly cluster: ArchiveCluster;
  readonly watch: Watch;
  /** A live keeper moves the position within this time. */
  readonly stillMs: number;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly randomId: () => string;
}

export class Keeper {
  readonly #options: KeeperOptions;
  /** This node's run. Any failure ends it, so that no position reaches two databases. */
  #run: string | null = null;
  /** The database's position and the newest run, and since when this node has seen no others. */
  #still = { state: '', since: 0 };

  constructor(options: KeeperOptions) {
    this.#options = options;
  }

  get isKeeping(): boolean {
    return this.#run !== null;
  }

  /** Throws errors of Postgres. */
  async round(): Promise<void> {
    const { store, cluster, watch } = this.#options;
    const run = this.#run;
    this.#run = null;
    if (run !== null && (await this.#continueRun(run))) return;
    const seen = await watch.observe();
    if (seen === null || watch.owner === null) return;
    if (seen.verdict === 'unclaimed') return store.claim(watch.owner);
    const next = nextPosition(cluster.record());
    const isStill = this.#noteState(seen, next);
    const isKeeper = next !== null && next.run === run;
    // The cluster has an archive from its first run on, even if most nodes have it off.
    if (next === null && seen.verdict === 'current') return this.#beginRun(seen, null);
    const isDue = isStill || isKeeper || seen.verdict === 'accepted';
    if ((isDue || isFault(seen.verdict)) && (await this.#hasConsent(seen, next)))
      await this.#beginRun(seen, next);
  }

  /** Marks this node's database as adopted, for a later round of any node. False if Raft has refused. Throws errors of Postgres. */
  async adopt(): Promise<boolean> {
    const { store, cluster, watch } = this.#options;
    if (watch.owner === null || !(await cluster.catchUp())) return false;
    const run = await this.#chooseRun(nextPosition(cluster.record()), watch.latest);
    if (run !== null) await store.adopt(watch.owner, run);
    return run !== null;
  }

  /** True if nothing has moved for so long that no keeper is at work, here or in another copy of the cluster. */
  #noteState({ positions }: Observation, next: ClusterPosition | null): boolean {
    const { now, stillMs, watch } = this.#options;
    const state = JSON.stringify([positions.cluster, next?.run]);
    if (state === this.#still.state) return now() - this.#still.since >= stillMs;
    this.#still = { state, since: now() };
    if (watch.latest?.verdict === 'current') watch.peerFault = null;
    return false;
  }

  /** Whether a majority sees this database, and no node misses anything in it. Sets the fault if not. */
  async #hasConsent(seen: Observation, next: ClusterPosition | null): Promise<boolean> {
    const { cluster, watch } = this.#options;
    const position = seen.positions.cluster;
    const answers = await Promise.all(cluster.askMembers());
    const reports = answers.filter(hasDatabase);
    // Reports that differ prove nothing if the position has moved meanwhile.
    const again = await watch.observe();
    if (!isSamePosition(nextPosition(cluster.record()), next)) return false;
    if (again?.verdict !== seen.verdict || !isSamePosition(again.positions.cluster, position))
      return false;
    if (isFault(seen.verdict)) {
      const isElsewhere = (report: Report): boolean =>
        report.verdict === 'current' && !isSamePosition(report.position, position);
      watch.peerFault = reports.some(isElsewhere) ? 'differs' : null;
      return false;
    }
    const same = reports.filter((report) => agrees(report, position));
    const isMissed = (report: Report): boolean =>
      report.verdict === 'behind' && isSamePosition(report.position, position);
    if (reports.some(isMissed)) watch.peerFault = 'behind';
    else if (isMajority(same.length, answers.length)) watch.peerFault = null;
    else if (same.length < reports.length) watch.peerFault = 'differs';
    return watch.peerFault === null && isMajority(same.length, answers.length);
  }

  async #beginRun(seen: Observation, newest: ClusterPosition | null): Promise<void> {
    const { store, cluster } = this.#options;
    // The record keeps few runs. Runs begun on a read-only database would push out one that is still needed.
    await store.checkWritable();
    const run = await this.#chooseRun(newest, seen);
    const next = run !== null && (await cluster.catchUp()) ? nextPosition(cluster.record()) : null;
    if (next !== null && next.run === run) await this.#advance(seen, next);
  }

  /** Null if another node has begun a run since `newest`. */
  async #chooseRun(
    newest: ClusterPosition | null,
    seen: Observation | null,
  ): Promise<string | null> {
    const { cluster, randomId } = this.#options;
    const run = randomId();
    const known = { ifNewest: newest?.run ?? null, seen: seen?.positions.cluster?.run ?? null };
    return (await cluster.propose({ type: 'archive_begin', run, ...known })) ? run : null;
  }

  /** False if it has written nothing, because the record or the database has changed since the last step. */
  async #continueRun(run: string): Promise<boolean> {
    const { cluster, watch } = this.#options;
    const record = (await cluster.catchUp()) ? cluster.record() : null;
    const next = nextPosition(record);
    const seen = watch.latest;
    if (next?.run !== run || seen?.verdict !== 'current') return false;
    const isUnchanged = isSamePosition(seen.positions.cluster, record?.confirmed ?? null);
    return isUnchanged && this.#advance(seen, next);
  }

  /** False if the database is no longer as it was seen. */
  async #advance(seen: Observation, next: ClusterPosition): Promise<boolean> {
    const { store, cluster } = this.#options;
    const at = Math.floor(cluster.now());
    // No journal has the writes from before the first position.
    const needsRewrite = seen.verdict === 'rolled_back' && seen.positions.cluster === null;
    if (!(await store.move(seen.positions, next, needsRewrite))) return false;
    await this.#confirm(next, at);
    return true;
  }

  async #confirm(next: ClusterPosition, at: number): Promise<void> {
    const { cluster, watch } = this.#options;
    const [own, isSeen] = await Promise.all([
      watch.observe(),
      majorityAgrees(cluster.askMembers(), (report) => agrees(report, next)),
    ]);
    if (!isSeen || own?.verdict !== 'current' || !isSamePosition(own.positions.cluster, next))
      return;
    if (!(await cluster.propose({ type: 'archive_confirm', ...next, at }))) return;
    this.#run = next.run;
    watch.peerFault = null;
  }
}

/** A node that cannot reach its database says nothing about which one it is. */
function hasDatabase(report: Report | null): report is Report {
  return report !== null && report.verdict !== 'unreachable';
}

function agrees({ verdict, position }: Report, own: ClusterPosition | null): boolean {
  const isUsable = verdict === 'current' || verdict === 'rolled_back' || verdict === 'accepted';
  return isUsable && isSamePosition(position, own);
}
