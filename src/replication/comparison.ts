/**
 * Compares the state of a group's replicas while they run, to find replicas that applied the same log differently.
 * The leader compares rolling hashes of applied state. A replica that differs from a majority of the voters is marked as
 * damaged and replaced. Without a majority nothing is done but a log line. The topology group has no hash.
 */
import type { RaftHost } from '../../raft/host.ts';
import type { GroupId, NodeId, ReplicaId } from '../../raft/types.ts';
import type { Storage } from '../storage/index.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../transport/index.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import { ApiError } from '../base/errors.ts';
import type { Logger } from '../telemetry/log.ts';

/** Hash of a replica's state at one log index. */
type StateMark = NonNullable<ReturnType<Storage['stateMarks']>>['marks'][number];

const GROUPS_PER_ROUND = 8;
const ANSWER_MS = 1000;

interface ComparisonOptions {
  readonly host: Pick<RaftHost, 'groups' | 'isLeader' | 'status'>;
  readonly storage: Pick<Storage, 'stateMarks' | 'markDiverged'>;
  readonly network: Pick<PeerNetwork, 'request' | 'handle' | 'isUp'>;
  /** The node that hosts a replica, or undefined while unknown. */
  readonly nodeOf: (group: GroupId, replica: ReplicaId) => NodeId | undefined;
  readonly logger: Logger;
}

interface CompareRequest {
  readonly group: GroupId;
  readonly replica: ReplicaId;
  /** State of the majority where the replica diverged; null: only its marks are wanted. */
  readonly majority: StateMark | null;
}

interface Marks {
  readonly marks: readonly StateMark[];
}

type Verdict =
  | { readonly type: 'unknown' }
  | { readonly type: 'equal'; readonly index: number; readonly replicas: number }
  | { readonly type: 'diverged'; readonly majority: StateMark; readonly replicas: readonly ReplicaId[] }
  | { readonly type: 'undecided'; readonly index: number; readonly replicas: readonly ReplicaId[] };

/** Compares marks at the latest index that most replicas have. `voters`: all of the group, whether they answered or not. */
export function compareMarks(marks: ReadonlyMap<ReplicaId, readonly StateMark[]>, voters: readonly ReplicaId[]): Verdict {
  const hashes = new Map<number, Map<ReplicaId, number>>();
  for (const [replica, known] of marks) {
    for (const { index, hash } of known) {
      const at = hashes.get(index) ?? new Map<ReplicaId, number>();
      hashes.set(index, at.set(replica, hash));
    }
  }
  const [best] = [...hashes].sort(([a, ofA], [b, ofB]) => ofB.size - ofA.size || b - a);
  if (best === undefined || best[1].size < 2) return { type: 'unknown' };
  const [index, at] = best;
  if (new Set(at.values()).size === 1) return { type: 'equal', index, replicas: at.size };
  const votes = new Map<number, number>();
  for (const [replica, hash] of at) if (voters.includes(replica)) votes.set(hash, (votes.get(hash) ?? 0) + 1);
  const [hash] = [...votes].find(([, count]) => count > voters.length / 2) ?? [];
  if (hash === undefined) return { type: 'undecided', index, replicas: [...at.keys()] };
  return { type: 'diverged', majority: { index, hash }, replicas: [...at].flatMap(([replica, other]) => (other === hash ? [] : [replica])) };
}

export class StateComparison {
  /** A comparison is of two replicas or more at one index. */
  readonly stats = { comparisons: 0, mismatches: 0 };
  private readonly options: ComparisonOptions;
  private readonly requests: PeerRequests<CompareRequest, Marks>;
  /** Last index at which all replicas of a group were equal. */
  private readonly equalAt = new Map<GroupId, number>();
  private readonly undecidedGroups = new Map<GroupId, string>();
  private next = 0;

  constructor(options: ComparisonOptions) {
    this.options = options;
    this.requests = new PeerRequests(options.network, RequestKind.compare, (request) => this.serve(request));
  }

  /** One line for each group led here whose replicas differ without a majority. */
  undecided(): string[] {
    return [...this.undecidedGroups.values()];
  }

  /** Compares the next few groups that are led here and have changed since they were found equal. */
  async round(): Promise<void> {
    const { host, storage } = this.options;
    const led = host.groups().filter((group) => group !== TOPOLOGY_GROUP && host.isLeader(group));
    for (const group of this.undecidedGroups.keys()) if (!led.includes(group)) this.undecidedGroups.delete(group);
    const comparisons: Promise<void>[] = [];
    for (let seen = 0; seen < led.length && comparisons.length < GROUPS_PER_ROUND; seen++) {
      const group = led[this.next++ % led.length];
      const own = group === undefined ? null : storage.stateMarks(group);
      if (group !== undefined && own !== null && own.marks[0]?.index !== this.equalAt.get(group)) comparisons.push(this.compare(group, own));
    }
    await Promise.all(comparisons);
  }

  private serve({ group, replica, majority }: CompareRequest): Marks {
    const own = this.options.storage.stateMarks(group);
    if (own === null || own.replica !== replica) throw new ApiError('not_found', `Replica ${replica} of group ${group} is not here.`);
    // Newer marks may have replaced the one that was compared; the next round finds the replica again.
    if (majority !== null && own.marks.some(({ index, hash }) => index === majority.index && hash !== majority.hash)) this.markDiverged(group, majority.index);
    return { marks: own.marks };
  }

  private async compare(group: GroupId, own: { readonly replica: ReplicaId } & Marks): Promise<void> {
    const status = this.options.host.status(group);
    if (status === undefined) return;
    const marks = new Map([[own.replica, own.marks]]);
    await Promise.all(status.progress.map(async ({ replica }) => {
      const answer = await this.send(group, replica, null);
      if (answer !== null) marks.set(replica, answer.marks);
    }));
    const verdict = compareMarks(marks, status.conf.voters);
    if (verdict.type === 'unknown') return;
    this.stats.comparisons++;
    if (verdict.type !== 'equal') this.stats.mismatches++;
    if (verdict.type === 'undecided') return this.noteUndecided(group, verdict.index, verdict.replicas);
    this.undecidedGroups.delete(group);
    if (verdict.type === 'diverged') {
      for (const replica of verdict.replicas) {
        if (replica === own.replica) this.markDiverged(group, verdict.majority.index);
        else await this.send(group, replica, verdict.majority);
      }
    } else if (verdict.replicas === status.progress.length + 1) this.equalAt.set(group, verdict.index);
  }

  /** Null if the replica's node does not answer. */
  private async send(group: GroupId, replica: ReplicaId, majority: StateMark | null): Promise<Marks | null> {
    const node = this.options.nodeOf(group, replica);
    if (node === undefined || !this.options.network.isUp(node)) return null;
    if (majority !== null) this.options.logger.error({ type: 'state_mismatch', group, replica, peer: node, index: majority.index }, `group ${group}: replica ${replica} differs from the majority at index ${majority.index}, it will be replaced`);
    return this.requests.send(node, { group, replica, majority }, ANSWER_MS).catch(() => null);
  }

  private markDiverged(group: GroupId, index: number): void {
    this.options.logger.error({ type: 'state_mismatch', group, index }, `group ${group}: the replica on this node differs from the majority at index ${index}, it will be replaced`);
    this.options.storage.markDiverged(group, `its state differs from that of the majority at index ${index}`);
  }

  private noteUndecided(group: GroupId, index: number, replicas: readonly ReplicaId[]): void {
    const line = `group ${group}: the states of replicas ${replicas.join(' and ')} differ, and no majority says which is right`;
    if (!this.undecidedGroups.has(group)) this.options.logger.error({ type: 'state_mismatch', group, replicas, index }, `${line} (index ${index})`);
    this.undecidedGroups.set(group, line);
  }
}
