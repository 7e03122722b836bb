/**
 * A leader's view of its followers, as in etcd/raft's tracker: each one's progress, and what a majority of voters, in both halves
 * of a joint configuration, has reached. States: probe (one append per heartbeat interval until the logs agree), replicate
 * (pipelined appends within the in-flight limits), snapshot (no appends until it has one).
 */
import { invariant } from './invariants.ts';
import type { ConfState, ReplicaId } from './types.ts';

export const ProgressState = { probe: 0, replicate: 1, snapshot: 2 } as const;
export type ProgressState = (typeof ProgressState)[keyof typeof ProgressState];

export const Vote = { missing: 0, granted: 1, rejected: 2 } as const;
export type Vote = (typeof Vote)[keyof typeof Vote];

/** Appends in flight, oldest first, in a ring that grows as needed. */
class Inflights {
  readonly #messagesMax: number;
  readonly #bytesMax: number;
  #lastIndexes: number[] = [0, 0, 0, 0];
  #sizes: number[] = [0, 0, 0, 0];
  #start = 0;
  #count = 0;
  #bytes = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = messagesMax;
    this.#bytesMax = bytesMax;
  }

  /** One message may exceed the byte limit, so that a large entry can be sent. */
  full(): boolean {
    return this.#count >= this.#messagesMax || this.#bytes >= this.#bytesMax;
  }

  add(lastIndex: number, bytes: number): void {
    if (this.#count === this.#sizes.length) this.#grow();
    const slot = (this.#start + this.#count) & (this.#sizes.length - 1);
    this.#lastIndexes[slot] = lastIndex;
    this.#sizes[slot] = bytes;
    this.#count++;
    this.#bytes += bytes;
  }

  /** Removes the appends up to `index`. */
  freeThrough(index: number): void {
    while (this.#count > 0 && (this.#lastIndexes[this.#start] ?? 0) <= index) {
      this.#bytes -= this.#sizes[this.#start] ?? 0;
      this.#start = (this.#start + 1) & (this.#sizes.length - 1);
      this.#count--;
    }
  }

  clear(): void {
    this.#start = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  /** The size stays a power of two. */
  #grow(): void {
    const size = this.#sizes.length;
    const lastIndexes: number[] = [];
    const sizes: number[] = [];
    for (let i = 0; i < size; i++) {
      const slot = (this.#start + i) & (size - 1);
      lastIndexes.push(this.#lastIndexes[slot] ?? 0);
      sizes.push(this.#sizes[slot] ?? 0);
    }
    for (let i = 0; i < size; i++) {
      lastIndexes.push(0);
      sizes.push(0);
    }
    this.#lastIndexes = lastIndexes;
    this.#sizes = sizes;
    this.#start = 0;
  }
}

export class Progress {
  readonly id: ReplicaId;
  learner = false;
  state: ProgressState = ProgressState.probe;
  /** Highest index known to be durable on the replica. Never decreases within a term. */
  match = 0;
  /** Highest index that the replica reported as applied. */
  applied = 0;
  /** Next index to send; a guess in probe. */
  next = 1;
  /** Highest commit index sent, less what a rejection showed to be lost. */
  sentCommit = 0;
  /** In snapshot: the index that the replica needs before appends can go on. */
  pendingSnapshot = 0;
  /** Ticks in snapshot. */
  snapshotTicks = 0;
  /** Answered since the last quorum check. */
  active = false;
  /** `active` at that check. */
  wasActive = false;
  /** No appends until a response arrives: in probe, or with a full window. */
  paused = false;
  /** The next ready() sends what the replica lacks. */
  sendPending = false;
  /** Last confirmed read round. */
  readRound = 0;
  vote: Vote = Vote.missing;
  readonly #inflights: Inflights;

  constructor(id: ReplicaId, limits: { readonly inflightMessagesMax: number; readonly inflightBytesMax: number }) {
    this.id = id;
    this.#inflights = new Inflights(limits.inflightMessagesMax, limits.inflightBytesMax);
  }

  /** Start of a term, or of membership. */
  restart(match: number, next: number): void {
    this.#enter(ProgressState.probe);
    this.match = match;
    this.applied = 0;
    this.next = next;
    this.sentCommit = 0;
    this.active = false;
    this.wasActive = false;
    this.sendPending = false;
    this.readRound = 0;
  }

  becomeProbe(): void {
    // After a fetched snapshot, go on behind it.
    const next = Math.max(this.match, this.pendingSnapshot) + 1;
    this.#enter(ProgressState.probe);
    this.next = next;
    this.sentCommit = Math.min(this.sentCommit, next - 1);
  }

  becomeReplicate(): void {
    this.#enter(ProgressState.replicate);
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter(ProgressState.snapshot);
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.sentCommit = index;
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.paused = false;
    this.pendingSnapshot = 0;
    this.snapshotTicks = 0;
    this.#inflights.clear();
  }

  /** False if `index` was known. */
  acknowledge(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.paused = false;
    return true;
  }

  freeInflights(index: number): void {
    this.#inflights.freeThrough(index);
  }

  /** The append at `rejected` was refused; the logs may agree at `hint`. False if the refusal is stale. */
  backOff(rejected: number, hint: number): boolean {
    if (this.state === ProgressState.replicate) {
      // A refusal at or below match belongs to an earlier probe.
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
    } else {
      if (this.next - 1 !== rejected) return false;
      this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    }
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
    this.paused = false;
    return true;
  }

  /** Not even an empty append may be sent. */
  isPaused(): boolean {
    return this.paused || this.state === ProgressState.snapshot;
  }

  /** Only empty appends may be sent, to find out what was lost. */
  isFull(): boolean {
    return this.state === ProgressState.replicate && this.#inflights.full();
  }

  /** An append with `count` entries of `bytes` in total was sent. */
  sent(count: number, bytes: number, commit: number): void {
    this.sentCommit = commit;
    if (this.state !== ProgressState.replicate) {
      this.paused = true;
      return;
    }
    if (count > 0) {
      this.next += count;
      this.#inflights.add(this.next - 1, bytes);
    }
    this.paused = this.#inflights.full();
  }
}

export type Tally = 'won' | 'lost' | 'pending';

/** The largest value that a majority of `values[0..count)` has reached. Sorts in place, descending. */
export function majorityValue(values: number[], count: number): number {
  for (let i = 1; i < count; i++) {
    const value = values[i] ?? 0;
    let at = i - 1;
    while (at >= 0 && (values[at] ?? 0) < value) {
      values[at + 1] = values[at] ?? 0;
      at--;
    }
    values[at + 1] = value;
  }
  return values[count >> 1] ?? 0;
}

export class Members {
  conf: ConfState;
  /** Voters, then learners, each in ascending order. */
  all: readonly Progress[] = [];
  #voters: readonly Progress[] = [];
  #outgoing: readonly Progress[] = [];
  readonly #byId = new Map<ReplicaId, Progress>();
  /** Reused: this runs for every acknowledgement. */
  readonly #scratch: number[] = [];

  constructor(conf: ConfState, create: (id: ReplicaId) => Progress) {
    this.conf = conf;
    this.change(conf, create);
  }

  /** Members that stay keep their progress. */
  change(conf: ConfState, create: (id: ReplicaId) => Progress): void {
    const voters = new Set([...conf.voters, ...conf.votersOutgoing]);
    const learners = new Set([...conf.learners, ...conf.learnersNext]);
    for (const id of this.#byId.keys()) {
      if (!voters.has(id) && !learners.has(id)) this.#byId.delete(id);
    }
    const members: Progress[] = [];
    for (const id of [...sorted(voters), ...sorted(learners)]) {
      if (members.some((member) => member.id === id)) continue;
      const member = this.#byId.get(id) ?? create(id);
      member.learner = !voters.has(id);
      this.#byId.set(id, member);
      members.push(member);
    }
    this.conf = conf;
    this.all = members;
    this.#voters = members.filter((member) => conf.voters.includes(member.id));
    this.#outgoing = members.filter((member) => conf.votersOutgoing.includes(member.id));
    // A joining replica has an empty configuration.
    invariant(this.#voters.length > 0 || this.#outgoing.length === 0, 'I14', this.#voters.length, this.#outgoing.length);
  }

  get(id: ReplicaId): Progress | undefined {
    return this.#byId.get(id);
  }

  isVoter(id: ReplicaId): boolean {
    const member = this.#byId.get(id);
    return member !== undefined && !member.learner;
  }

  /** The highest index durable on a quorum. */
  committedIndex(): number {
    return this.#quorumValue('match');
  }

  /** The highest index applied by a quorum. */
  appliedIndex(): number {
    return this.#quorumValue('applied');
  }

  /** The last read round confirmed by a quorum. */
  confirmedRound(): number {
    return this.#quorumValue('readRound');
  }

  /** True if these two replicas are a quorum without any other. */
  isQuorum(a: ReplicaId, b: ReplicaId): boolean {
    return isMajority(this.#voters, a, b) && (this.#outgoing.length === 0 || isMajority(this.#outgoing, a, b));
  }

  #quorumValue(field: 'match' | 'applied' | 'readRound'): number {
    const incoming = this.#majorityOf(this.#voters, field);
    return this.#outgoing.length === 0 ? incoming : Math.min(incoming, this.#majorityOf(this.#outgoing, field));
  }

  #majorityOf(voters: readonly Progress[], field: 'match' | 'applied' | 'readRound'): number {
    for (let i = 0; i < voters.length; i++) this.#scratch[i] = voters[i]?.[field] ?? 0;
    return majorityValue(this.#scratch, voters.length);
  }

  clearVotes(): void {
    for (const member of this.all) member.vote = Vote.missing;
  }

  /** Counts the answers recorded on the members. */
  tally(): Tally {
    const incoming = tallyOf(this.#voters);
    if (this.#outgoing.length === 0 || incoming === 'lost') return incoming;
    const outgoing = tallyOf(this.#outgoing);
    if (outgoing === 'lost') return 'lost';
    return incoming === 'won' && outgoing === 'won' ? 'won' : 'pending';
  }

  /** True if a quorum, `self` included, answered since the last call. Starts the next period. */
  takeActiveQuorum(self: ReplicaId): boolean {
    const active = isActive(this.#voters, self) && (this.#outgoing.length === 0 || isActive(this.#outgoing, self));
    for (const member of this.all) {
      member.wasActive = member.active;
      member.active = false;
    }
    return active;
  }
}

function tallyOf(voters: readonly Progress[]): Tally {
  const quorum = (voters.length >> 1) + 1;
  let granted = 0;
  let rejected = 0;
  for (const voter of voters) {
    if (voter.vote === Vote.granted) granted++;
    else if (voter.vote === Vote.rejected) rejected++;
  }
  if (granted >= quorum) return 'won';
  return voters.length - rejected < quorum ? 'lost' : 'pending';
}

function isActive(voters: readonly Progress[], self: ReplicaId): boolean {
  let count = 0;
  for (const voter of voters) {
    if (voter.active || voter.id === self) count++;
  }
  return count > voters.length >> 1;
}

function isMajority(voters: readonly Progress[], a: ReplicaId, b: ReplicaId): boolean {
  let count = 0;
  for (const voter of voters) {
    if (voter.id === a || voter.id === b) count++;
  }
  return count > voters.length >> 1;
}

function sorted(ids: ReadonlySet<ReplicaId>): ReplicaId[] {
  return [...ids].sort((a, b) => a - b);
}
