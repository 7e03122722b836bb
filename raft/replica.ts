/**
 * One hosted group: its Raft node, the callers that wait for a proposal or a linearizable read, and its share of the next write.
 */
import type { GroupWrite } from './ports.ts';
import type { Raft } from './raft.ts';
import type { Entry, GroupId, HardState, Message, PersistToken, ProposeRefusal, ReadState, Ready, ReplicaId, SnapshotMeta } from './types.ts';

/** `not_applied` is certain: the entry is in no log and never will be. After `unknown` it may still be applied. */
export type ProposeOutcome =
  | { readonly status: 'applied'; readonly index: number; readonly term: number; readonly reply: unknown }
  | { readonly status: 'not_applied'; readonly reason: ProposeRefusal | 'superseded' | 'no_group' | 'stopped'; readonly leader: ReplicaId }
  | { readonly status: 'unknown'; readonly reason: 'snapshot' | 'removed' | 'stopped' | 'failed' };

export type ProposeDone = (outcome: ProposeOutcome) => void;

interface Waiting {
  readonly term: number;
  readonly done: ProposeDone;
}

/**
 * Proposals of one group that wait for their entry. A proposal is answered when an entry applies here at its index, under any
 * leader: an entry of the same term is the proposal's own, one of another term has replaced it.
 */
export class Proposals {
  /** By index. Proposals of several terms can wait for the same index: an older one may still win. */
  readonly #waiting = new Map<number, Waiting[]>();
  #count = 0;
  #appliedTerm = 0;

  /** Waiting callers; bounded by the host. */
  get count(): number {
    return this.#count;
  }

  /** The term of the last entry that was applied here since the start. */
  get appliedTerm(): number {
    return this.#appliedTerm;
  }

  wait(index: number, term: number, done: ProposeDone): void {
    const waiting = this.#waiting.get(index);
    if (waiting === undefined) this.#waiting.set(index, [{ term, done }]);
    else waiting.unshift({ term, done });
    this.#count += 1;
  }

  /** The entry of `term` at `index` was applied here with `reply`. */
  onApplied(index: number, term: number, reply: unknown, leader: ReplicaId): void {
    for (const waiting of this.#take(index)) {
      waiting.done(waiting.term === term ? { status: 'applied', index, term, reply } : { status: 'not_applied', reason: 'superseded', leader });
    }
    if (term > this.#appliedTerm) this.#supersede(term, leader);
  }

  /** A snapshot replaced the state up to (index, term): the fate of the entries before it is unknown here. */
  onSnapshot(index: number, term: number, leader: ReplicaId): void {
    this.#abandon('snapshot', index);
    if (term > this.#appliedTerm) this.#supersede(term, leader);
  }

  /** The replica is removed or stops. */
  abandon(reason: 'removed' | 'stopped' | 'failed'): void {
    this.#abandon(reason, Infinity);
  }

  /**
   * An entry of `term` applied before all that wait. Terms never decrease in the committed log, so proposals of older
   * terms can never be committed: they are answered now, since a quiet log may never reach their index.
   */
  #supersede(term: number, leader: ReplicaId): void {
    this.#appliedTerm = term;
    for (const [index, waiting] of [...this.#waiting]) {
      const lost = waiting.filter((each) => each.term < term);
      if (lost.length === 0) continue;
      if (lost.length === waiting.length) this.#waiting.delete(index);
      else this.#waiting.set(index, waiting.filter((each) => each.term >= term));
      this.#count -= lost.length;
      for (const { done } of lost) done({ status: 'not_applied', reason: 'superseded', leader });
    }
  }

  #abandon(reason: 'snapshot' | 'removed' | 'stopped' | 'failed', through: number): void {
    for (const index of [...this.#waiting.keys()]) {
      if (index <= through) for (const { done } of this.#take(index)) done({ status: 'unknown', reason });
    }
  }

  #take(index: number): readonly Waiting[] {
    const waiting = this.#waiting.get(index);
    if (waiting === undefined) return [];
    this.#waiting.delete(index);
    this.#count -= waiting.length;
    return waiting;
  }
}

/** Called once: with the applied index, or -1 if the read was refused. */
export type ReadDone = (index: number) => void;

interface Round {
  readonly context: number;
  readonly reads: readonly ReadDone[];
}

interface Confirmed {
  readonly index: number;
  readonly reads: readonly ReadDone[];
}

/**
 * Linearizable reads of one group, in rounds. A ReadIndex round carries every read that waited when it started; later reads
 * wait for the next round, since a confirmation only covers reads that arrived before it (thesis §6.4). A round without an
 * answer may be lost or slow, so the next one starts beside it, and the first answer counts.
 */
export class Reads {
  #context: number;
  readonly #retryTicks: number;
  #arrived: ReadDone[] = [];
  /** Unconfirmed reads, by the first round that covers them; contexts ascend. */
  #rounds: Round[] = [];
  #startedTick = 0;
  /** Waiting for the state machine; indexes ascend. */
  #confirmed: Confirmed[] = [];
  #count = 0;

  /** `contextBase` is random: contexts are never reused, so that a late answer cannot confirm a round after a restart. */
  constructor(contextBase: number, retryTicks: number) {
    this.#context = contextBase;
    this.#retryTicks = retryTicks;
  }

  get count(): number {
    return this.#count;
  }

  add(done: ReadDone): void {
    this.#arrived.push(done);
    this.#count += 1;
  }

  /** True if reads wait, and no round is in flight or the last one is `retryTicks` old. */
  wantsRound(tick: number): boolean {
    if (this.#rounds.length === 0) return this.#arrived.length > 0;
    return tick - this.#startedTick >= this.#retryTicks;
  }

  /** Starts a round and returns its context; 0 if none is wanted. */
  nextRound(tick: number): number {
    if (!this.wantsRound(tick)) return 0;
    this.#context += 1;
    this.#startedTick = tick;
    if (this.#arrived.length > 0) this.#rounds.push({ context: this.#context, reads: this.#arrived });
    this.#arrived = [];
    return this.#context;
  }

  /** Raft answered a round. The answer also covers the reads of earlier rounds. */
  onReadState({ context, index }: ReadState): void {
    // A round of an earlier run of this node.
    if (context > this.#context) return;
    const covered = this.#rounds.findLastIndex((round) => round.context <= context) + 1;
    for (const { reads } of this.#rounds.splice(0, covered)) {
      if (index < 0) this.#refuse(reads);
      else this.#confirmed.push({ index: Math.max(index, this.#confirmed.at(-1)?.index ?? 0), reads });
    }
  }

  /** The state machine applied through `applied`. */
  onApplied(applied: number): void {
    for (let first = this.#confirmed[0]; first !== undefined && first.index <= applied; first = this.#confirmed[0]) {
      this.#confirmed.shift();
      this.#count -= first.reads.length;
      for (const done of first.reads) done(applied);
    }
  }

  /** The replica is removed or stops: refuses every read. */
  abandon(): void {
    const reads = [...this.#rounds.flatMap((round) => round.reads), ...this.#confirmed.flatMap((confirmed) => confirmed.reads), ...this.#arrived];
    this.#rounds = [];
    this.#confirmed = [];
    this.#arrived = [];
    this.#refuse(reads);
  }

  #refuse(reads: readonly ReadDone[]): void {
    this.#count -= reads.length;
    for (const done of reads) done(-1);
  }
}

/** A group's share of a write, and what waits for it. */
export interface PendingWrite {
  /** False if it only compacts the log: then it can wait for other writes. */
  sync: boolean;
  keepsCommit: boolean;
  entries: readonly Entry[];
  snapshot: SnapshotMeta | null;
  compactTo: number;
  tokens: readonly PersistToken[];
  messagesAfter: readonly Message[];
}

interface Queued {
  readonly data: Uint8Array;
  readonly done: ProposeDone;
}

export class HostedReplica {
  readonly group: GroupId;
  readonly raft: Raft;
  readonly proposals = new Proposals();
  readonly reads: Reads;
  /** In the host's dirty list: its Raft may have a Ready. */
  dirty = false;
  /** No longer hosted. */
  removed = false;
  next: PendingWrite | null = null;
  inFlight: PendingWrite | null = null;
  /** Committed and durable here; applied up to `backlogAt`. */
  backlog: Entry[] = [];
  backlogAt = 0;
  /** A snapshot is about to replace the state: nothing is applied until its write is done. */
  installing = false;
  /** The state machine is not ready for the next entry. */
  isPreparing = false;
  /** Index of the last entry that it was asked to prepare for. */
  preparedIndex = 0;
  /** Snapshot requests in progress. */
  readonly fetches = new Set<symbol>();
  /** Last values reported by HostPorts.onLeader. */
  seenLeader: ReplicaId = 0;
  seenTerm = 0;
  /** Newer than the last write. */
  #hardState: HardState | null = null;
  #queue: Queued[] = [];
  #queuedBytes = 0;

  constructor(group: GroupId, raft: Raft, reads: Reads) {
    this.group = group;
    this.raft = raft;
    this.reads = reads;
    this.seenTerm = raft.term;
  }

  get hasBacklog(): boolean {
    return this.backlogAt < this.backlog.length;
  }

  /** True if the group has a leader and nothing here waits for a tick. */
  get isIdle(): boolean {
    const { raft, reads, proposals, fetches } = this;
    return raft.isSettled && reads.count + proposals.count + this.#queue.length + fetches.size === 0 && !this.hasBacklog && !this.installing;
  }

  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  get queued(): number {
    return this.#queue.length;
  }

  enqueue(data: Uint8Array, done: ProposeDone): void {
    this.#queue.push({ data, done });
    this.#queuedBytes += data.length;
  }

  /** Proposes the queue in one batch. If that exceeds the limit, one by one until the limit is reached. */
  submitQueued(): void {
    if (this.#queue.length === 0) return;
    const queue = this.#queue;
    this.#queue = [];
    this.#queuedBytes = 0;
    const result = this.raft.propose(queue.map((queued) => queued.data));
    if (result.ok) {
      let index = result.index;
      for (const queued of queue) this.proposals.wait(index++, result.term, queued.done);
      return;
    }
    const oneByOne = result.reason === 'overloaded' && queue.length > 1;
    for (const queued of queue) {
      const single = oneByOne ? this.raft.propose([queued.data]) : result;
      if (single.ok) this.proposals.wait(single.index, single.term, queued.done);
      else queued.done({ status: 'not_applied', reason: single.reason, leader: this.raft.leader });
    }
  }

  /** Adds a Ready to the next write. A commit index alone needs no write: it joins the group's next one. */
  addReady(ready: Ready): void {
    if (ready.hardState !== null) this.#hardState = ready.hardState;
    if (!ready.sync) return;
    const next = this.#nextWrite();
    if (ready.snapshot !== null) {
      next.snapshot = ready.snapshot;
      next.entries = [];
      next.compactTo = 0;
      this.installing = true;
      // The snapshot contains their effects.
      this.clearBacklog();
    }
    next.entries = next.entries.length === 0 ? ready.entries : replaceTail(next.entries, ready.entries);
    if (ready.persist !== null) next.tokens = [...next.tokens, ready.persist];
    next.sync = true;
    next.keepsCommit ||= ready.keepsCommit;
  }

  /** The log starts at `index` from the next write on. */
  addCompaction(index: number): void {
    const next = this.#nextWrite();
    next.compactTo = Math.max(next.compactTo, index);
  }

  /** Holds the messages until all earlier writes are durable. False if they are. */
  holdUntilDurable(messages: readonly Message[]): boolean {
    const write = this.next !== null && this.next.sync ? this.next : this.inFlight;
    if (write === null) return false;
    write.messagesAfter = write.messagesAfter.length === 0 ? messages : [...write.messagesAfter, ...messages];
    return true;
  }

  addCommitted(entries: readonly Entry[]): void {
    this.backlog = this.hasBacklog ? this.backlog.slice(this.backlogAt).concat(entries) : entries.slice();
    this.backlogAt = 0;
  }

  /** Releases the entries, each of which holds the whole frame that it came in. */
  clearBacklog(): void {
    this.backlog = [];
    this.backlogAt = 0;
  }

  startWrite(): GroupWrite | null {
    const { next } = this;
    if (next === null) return null;
    this.next = null;
    this.inFlight = next;
    const hardState = this.#hardState;
    this.#hardState = null;
    return { group: this.group, hardState, keepsCommit: next.keepsCommit, entries: next.entries, snapshot: next.snapshot, compactTo: next.compactTo };
  }

  /** Answers every waiting caller: the replica is removed or stops. */
  abandon(reason: 'removed' | 'stopped' | 'failed'): void {
    const queue = this.#queue;
    this.#queue = [];
    for (const queued of queue) queued.done({ status: 'not_applied', reason: reason === 'removed' ? 'no_group' : 'stopped', leader: 0 });
    this.proposals.abandon(reason);
    this.reads.abandon();
  }

  #nextWrite(): PendingWrite {
    return (this.next ??= { sync: false, keepsCommit: false, entries: [], snapshot: null, compactTo: 0, tokens: [], messagesAfter: [] });
  }
}

/** `entries` replace the tail of `pending` from their first index on. */
function replaceTail(pending: readonly Entry[], entries: readonly Entry[]): readonly Entry[] {
  const first = entries[0];
  if (first === undefined) return pending;
  let keep = pending.length;
  while (keep > 0 && (pending[keep - 1]?.index ?? 0) >= first.index) keep -= 1;
  return [...pending.slice(0, keep), ...entries];
}
