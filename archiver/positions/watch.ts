/**
 * This node's view of the archive: compares the positions in its database with those in Raft, and
 * tells from that whether it may write, and delete its own copies.
 */
import {
  archiveState,
  precedes,
  newestImage,
  type GroupPosition,
} from '../../src/contexts/records/index.ts';
import { graceCutoff } from './grace-before-trim.ts';
import type {
  ArchiveCluster,
  ArchiveGroups,
  Positions,
  PositionStore,
  Proof,
  Verdict,
} from './ports.ts';
import { isSamePosition, type ClusterPosition } from './record.ts';
import { isFault, judge, type Fault } from './recognise-archive.ts';

export interface Observation {
  readonly positions: Positions;
  readonly verdict: Verdict;
  /** The cluster's time before the positions were read. */
  readonly at: number;
}

interface WatchListener {
  /** Called before the positions are read. Returns a callback that receives them. */
  readonly reading?: () => (positions: Positions) => void;
  /** After each observation. */
  readonly observed?: () => void;
}

export interface WatchOptions {
  readonly store: Pick<PositionStore<unknown>, 'read'>;
  readonly cluster: ArchiveCluster;
  readonly node: ArchiveGroups;
  readonly graceMs: number;
}

export class Watch {
  /** The id of the cluster; null until this node has joined it. */
  owner: string | null = null;
  /** A fault that only a comparison with the other nodes shows. The keeper sets it. */
  peerFault: Fault | null = null;
  /** The others follow the cluster's position, but lack this node's writes. The witnesses set it. */
  isAlone = false;
  /** A majority has seen all that this node wrote before this time of the cluster. */
  witnessedAt = 0;
  readonly #options: WatchOptions;
  readonly #listeners: WatchListener[] = [];
  #latest: Observation | null = null;
  /** Observations overlap, and only the one that began last counts. */
  #begun = 0;
  #latestNumber = 0;
  /** The confirmed position when this node started. */
  #atStart: { readonly position: ClusterPosition | null } | null = null;
  #hasArchivedContexts: Promise<boolean> | null = null;

  constructor(options: WatchOptions) {
    this.#options = options;
  }

  subscribe(listener: WatchListener): void {
    this.#listeners.push(listener);
  }

  get latest(): Observation | null {
    return this.#latest;
  }

  get fault(): Fault | null {
    const verdict = this.#latest?.verdict ?? 'unclaimed';
    if (this.peerFault !== null) return this.peerFault;
    if (isFault(verdict)) return verdict;
    return this.isAlone ? 'differs' : null;
  }

  /** A majority has the positions of this observation in their own databases. */
  witnessed({ at }: Observation): void {
    this.witnessedAt = at;
    this.isAlone = false;
  }

  /**
   * A node on a copied volume sees a matching position until the original cluster advances it. So it writes
   * only after its own cluster has confirmed a position since its start.
   */
  get mayWrite(): boolean {
    const { cluster } = this.#options;
    if (this.#latest?.verdict !== 'current' || this.fault !== null) return false;
    const confirmed = cluster.record()?.confirmed ?? null;
    return confirmed !== null && !isSamePosition(confirmed, this.#atStart?.position ?? null);
  }

  /** Changes with each confirmation. */
  get confirmedStep(): number {
    return this.#options.cluster.record()?.confirmed?.step ?? 0;
  }

  /** Writes from before this time of the cluster have outlasted the grace, if the database has them. */
  get settledBefore(): number {
    const { cluster, graceMs } = this.#options;
    const confirmed = cluster.record()?.confirmed ?? null;
    const seenStep = this.#latest?.positions.cluster?.step ?? 0;
    if (!this.mayWrite) return 0;
    return graceCutoff({ confirmed, seenStep, witnessedAt: this.witnessedAt }, graceMs);
  }

  /** Whether the database had this position of the group at the last observation. */
  hasSeen(group: number, position: GroupPosition): boolean {
    const stored = this.#latest?.positions.groups[group];
    return stored !== undefined && !precedes(stored, position);
  }

  /** Whether the last observation showed that a group must be written again. */
  get isRepairing(): boolean {
    const { verdict, positions } = this.#latest ?? {};
    if (verdict === 'rolled_back' || verdict === 'accepted') return true;
    return positions?.groups.some(({ repair }) => repair !== null) ?? false;
  }

  /** The part of a transaction's proof that names the database. Null while this node may not write. */
  proof(): Omit<Proof, 'moves'> | null {
    const { owner } = this;
    const { runs = [], confirmed = null } = this.#options.cluster.record() ?? {};
    if (owner === null || confirmed === null || !this.mayWrite) return null;
    const since = runs.filter(({ lastStep }) => lastStep >= confirmed.step);
    return { owner, cluster: { runs: since.map(({ id }) => id), step: confirmed.step } };
  }

  /** Null if this node does not know the cluster's record now. Throws errors of Postgres. */
  async observe(): Promise<Observation | null> {
    const { store, cluster, node } = this.#options;
    const { owner } = this;
    if (owner === null || !(await cluster.catchUp())) return null;
    const number = ++this.#begun;
    const confirmed = cluster.record()?.confirmed ?? null;
    this.#atStart ??= { position: confirmed };
    const before = { owner, confirmedStep: confirmed?.step ?? 0, groups: this.#hostedGroups() };
    const at = Math.floor(cluster.now());
    const readers = this.#listeners.map((listener) => listener.reading?.());
    const positions = await store.read(owner);
    const hasHadArchive = confirmed !== null || (await this.#hadEarlierArchive(positions));
    const newestImageOf = (group: number): number => newestImage(node.groupRows(group));
    const expected = { ...before, hasHadArchive, newestImageOf };
    const judged = () => judge(positions, { ...expected, record: cluster.record() });
    // A keeper may have chosen that position since this node caught up.
    if (judged() === 'ahead' && !(await cluster.catchUp())) return null;
    const observation = { positions, verdict: judged(), at };
    for (const reader of readers) reader?.(positions);
    if (number < this.#latestNumber) return observation;
    this.#latestNumber = number;
    this.#latest = observation;
    for (const listener of this.#listeners) listener.observed?.();
    return observation;
  }

  /** Earlier releases kept no record, and a detached archive has none. */
  async #hadEarlierArchive({ owner }: Positions): Promise<boolean> {
    if (owner !== null) return false;
    this.#hasArchivedContexts ??= this.#options.cluster.hasArchivedContexts();
    return this.#hasArchivedContexts.catch((error: unknown) => {
      this.#hasArchivedContexts = null;
      throw error;
    });
  }

  #hostedGroups() {
    const { groups, hosts, groupRows } = this.#options.node;
    return groups()
      .filter(hosts)
      .map((group) => ({ group, released: archiveState(groupRows(group)).released }));
  }
}
