/**
 * Sends commands to the leader of their group and makes reads linearizable, from any node.
 * A command is retried only if it is certain that the earlier try cannot commit. Otherwise its outcome is unknown.
 */
import type { RaftHost } from '../../raft/host.ts';
import type { GroupId, NodeId } from '../../raft/types.ts';
import { formatOf, setStamp, stampOf, typeOf, type Fence } from '../contexts/index.ts';
import { RequestKind, type PeerNetwork } from '../transport/index.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import { ApiError } from '../base/errors.ts';
import type { OtlpTraces } from '../telemetry/tracing.ts';
import { fenceIn } from './keep-out-of-log.ts';
import { decodeOutcome, decodeProposal, encodeOutcome, encodeProposal, type Outcome, type Proposal, type Urgency } from './proposal-codec.ts';

/** Interval at which waiting requests look for a leader again; a leader change wakes them earlier. */
const RETRY_MS = 50;
/** Redirects followed without a pause: two nodes can disagree about the leader for long. */
const REDIRECTS_MAX = 3;
/** Bounds of the pending calls of this node's callers; beyond them the answer is `overloaded`. */
const PENDING_MAX = 65_536;
const PENDING_BYTES_MAX = 256 * 1024 * 1024;
/** Unanswered writes at which a leader is busy. Another node gets fewer, because they pass no door there. */
export const UNANSWERED_MAX = { here: 128, elsewhere: 64 } as const;

/** Part of the topology table that routing reads. */
export interface Placement {
  readonly formats: { readonly command: number };
  readonly groups: readonly { readonly replicas: readonly { readonly id: number; readonly node: NodeId; readonly phase: string }[] }[];
}

interface RouterOptions {
  readonly self: NodeId;
  readonly timeoutMs: number;
  /** True if the group must refuse new data while this node leads it: disks are low. */
  readonly isReadOnly: (group: GroupId) => boolean;
  /** Null before this node belongs to a cluster. */
  readonly placement: () => Placement | null;
  /** The cause for which a node lags behind its peers now (cluster/lag.ts); else null. Absent: no node lags. */
  readonly lagOf?: (node: NodeId) => string | null;
  /**
   * The reply to a command that must stay out of the log, by the applied state and the fences that follow it; else null.
   * A long trial returns a promise of that, which never rejects. `isTried`: the command has just passed such a trial.
   */
  readonly screen?: (group: GroupId, command: Uint8Array, screening: { proposed: readonly Fence[]; isTried: boolean }) => unknown;
  /** Milliseconds from a proposal on its leader, here, until it was applied here. */
  readonly onApplied?: (ms: number) => void;
  readonly traces?: OtlpTraces | null;
  /** Cluster time, the stamp of each command. */
  readonly now: () => number;
}

export class Router {
  private readonly host: RaftHost;
  private readonly network: PeerNetwork;
  private readonly options: RouterOptions;
  /** The node to try first for a group without a replica here. */
  private readonly hints = new Map<GroupId, NodeId>();
  private readonly waiting = new Map<GroupId, (() => void)[]>();
  /** Writes of this node's callers, by the node that they were sent to. */
  private readonly unanswered = new Map<NodeId, number>();
  /** The highest Raft index that another node's reply to a write has named, by group. */
  private readonly written = new Map<GroupId, number>();
  /** Fences that this node has proposed as the leader, until their outcome is known. */
  private readonly fences = new Map<GroupId, readonly Fence[]>();
  private pendingCalls = 0;
  private pendingBytes = 0;
  private closed = false;
  /** Set while a call waits for a leader. */
  private retry: NodeJS.Timeout | null = null;

  constructor(host: RaftHost, network: PeerNetwork, options: RouterOptions) {
    this.host = host;
    this.network = network;
    this.options = options;
    network.handle(RequestKind.propose, (body, reply) => {
      const proposal = decodeProposal(body);
      this.proposeHere(proposal, (outcome) => reply(encodeOutcome(outcome.status === 'applied' ? { ...outcome, index: host.applied(proposal.group) } : outcome)));
    });
  }

  /** Fails all calls that wait for a leader. Calls that were sent to a leader end with its answer or their deadline. */
  close(): void {
    this.closed = true;
    this.wakeAll();
  }

  /** Number of calls without an answer. */
  get pending(): number {
    return this.pendingCalls;
  }

  /** True if the cluster is known to use this command format or a later one. False proves nothing: the table may be missing or old. */
  hasFormat(format: number): boolean {
    const placement = this.options.placement();
    return placement !== null && placement.formats.command >= format;
  }

  /** True if this node has a replica of the group that votes and serves. */
  hosts(group: GroupId): boolean {
    return this.host.serves(group);
  }

  /**
   * True if the group's replica on this node is the first choice for a current read. A replica applies only what its disk
   * has synced, so while that disk lags, a sound host answers sooner.
   */
  readsHere(group: GroupId): boolean {
    if (!this.hosts(group)) return false;
    if (this.options.lagOf?.(this.options.self) !== 'disk') return true;
    return !this.otherHosts(group).some((node) => this.network.isUp(node) && !this.lags(node));
  }

  /** The Raft index of this node's newest answered write in the group; null if the replica here has applied it. */
  unappliedWrite(group: GroupId): number | null {
    const index = this.written.get(group) ?? 0;
    return index > this.host.applied(group) ? index : null;
  }

  /** True while the node lags behind its peers: calls should not wait for it. */
  lags(node: NodeId): boolean {
    return (this.options.lagOf?.(node) ?? null) !== null;
  }

  /** The other nodes with a replica of the group: linked nodes first, of these the sound ones, and then the likely leader. */
  hostsOf(group: GroupId): NodeId[] {
    const hint = this.knownLeader(group) ?? this.hints.get(group);
    const order = (node: NodeId): number => (this.network.isUp(node) ? 0 : 4) + (this.lags(node) ? 2 : 0) + (node === hint ? 0 : 1);
    return this.otherHosts(group).sort((a, b) => order(a) - order(b));
  }

  /** The leader's node, as a hint for clients. Without a replica here, it is learned from proposals. */
  likelyLeader(group: GroupId): NodeId | null {
    if (this.hosts(group)) return this.leaderNode(group);
    const hint = this.hints.get(group);
    return hint !== undefined && this.network.isUp(hint) ? hint : null;
  }

  /** Whether the group's leader, its disk or its followers lag behind this node's writes. */
  isBusy(group: GroupId): boolean {
    const leader = this.leaderNode(group);
    if (leader === null) return false;
    const max = leader === this.options.self ? UNANSWERED_MAX.here : UNANSWERED_MAX.elsewhere;
    return (this.unanswered.get(leader) ?? 0) >= max;
  }

  /** Retries the requests that wait for a leader of the group. */
  onLeader(group: GroupId): void {
    const waiting = this.waiting.get(group) ?? [];
    this.waiting.delete(group);
    for (const attempt of waiting) attempt();
  }

  /**
   * Commits `command` in `group` and resolves to the state machine's reply.
   * Throws ApiError: `overloaded`, `read_only`, `raft_unavailable` (outcome not_applied) or `timeout` (outcome unknown).
   */
  propose(group: GroupId, command: Uint8Array, urgency: Urgency, until = performance.now() + this.options.timeoutMs): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.pendingCalls >= PENDING_MAX || this.pendingBytes + command.length > PENDING_BYTES_MAX) return reject(overloaded());
      this.pendingCalls++;
      this.pendingBytes += command.length;
      let settled = false;
      /** The current try may still commit. */
      let isOpen = false;
      let tried: NodeId | null = null;
      let redirect: NodeId | null = null;
      let redirects = 0;
      const span = this.options.traces?.propose(group) ?? null;
      const proposal: Proposal = { group, command, urgency, trace: span?.context ?? null };
      // Each live answer has a chunk under way at almost all times, however fast its leader is.
      const counts = urgency === 'normal' && typeOf(command) !== 'draft_add';
      const setOpen = (value: boolean): void => {
        if (counts && tried !== null && value !== isOpen) this.unanswered.set(tried, (this.unanswered.get(tried) ?? 0) + (value ? 1 : -1));
        isOpen = value;
      };
      const finish = (error: ApiError | null, reply: unknown): void => {
        if (settled) return;
        settled = true;
        this.pendingCalls--;
        this.pendingBytes -= command.length;
        setOpen(false);
        clearTimeout(deadline);
        span?.end(error === null ? 'applied' : error.code);
        if (error === null) resolve(reply);
        else reject(error);
      };
      const deadline = setTimeout(() => finish(isOpen ? unknownOutcome('no answer in time') : noLeader(group), null), Math.max(1, until - performance.now())).unref();
      const pause = (): void => {
        redirects = 0;
        redirect = null;
        this.wait(group, attempt);
      };
      const onOutcome = (outcome: Outcome): void => {
        setOpen(false);
        if (settled) return;
        if (outcome.status === 'applied') {
          if (tried !== null) this.hints.set(group, tried);
          if (outcome.index !== undefined) this.written.set(group, Math.max(outcome.index, this.written.get(group) ?? 0));
          return finish(null, outcome.reply);
        }
        if (outcome.status === 'unknown') return finish(unknownOutcome(outcome.reason), null);
        if (outcome.reason === 'overloaded') return finish(overloaded(), null);
        if (outcome.reason === 'read_only') return finish(readOnly(), null);
        const { leaderNode } = outcome;
        this.hints.set(group, leaderNode ?? this.hostAfter(group, tried));
        if (leaderNode === null || leaderNode === tried || redirects === REDIRECTS_MAX) return pause();
        redirects++;
        redirect = leaderNode;
        attempt();
      };
      const attempt = (): void => {
        if (settled) return;
        if (this.closed) return finish(noLeader(group), null);
        tried = redirect ?? this.leaderNode(group);
        if (tried === null) return pause();
        setOpen(true);
        if (tried === this.options.self) this.proposeHere(proposal, onOutcome);
        else this.proposeTo(tried, proposal, onOutcome);
      };
      attempt();
    });
  }

  /**
   * Resolves to true once this node's replica has applied everything acknowledged before the call (ReadIndex, Raft
   * thesis §6.4), and to false if this node has no replica. Throws ApiError raft_unavailable after `timeoutMs`.
   */
  barrier(group: GroupId, timeoutMs: number = this.options.timeoutMs): Promise<boolean> {
    return new Promise((resolve, reject) => {
      let settled = false;
      this.pendingCalls++;
      const finish = (isCurrent: boolean | null): void => {
        if (settled) return;
        settled = true;
        this.pendingCalls--;
        clearTimeout(deadline);
        if (isCurrent === null) reject(new ApiError('raft_unavailable', `Raft group ${group} has no leader that this node can reach. Retry.`));
        else resolve(isCurrent);
      };
      const deadline = setTimeout(() => finish(null), timeoutMs).unref();
      const attempt = (): void => {
        if (settled) return;
        if (this.closed) return finish(null);
        this.host.readIndex(group, (index) => {
          if (index >= 0) finish(true);
          else if (!this.hosts(group)) finish(false);
          else if (!settled) this.wait(group, attempt);
        });
      };
      attempt();
    });
  }

  /**
   * Commits `command` in a group that this node leads, also while disks are low. Resolves to true once it is applied
   * here, and to false if it was not applied or its outcome is unknown. Never rejects.
   */
  proposeLed(group: GroupId, command: Uint8Array): Promise<boolean> {
    return new Promise((resolve) => {
      if (this.closed || !this.host.isLeader(group)) return resolve(false);
      const deadline = setTimeout(() => resolve(false), this.options.timeoutMs).unref();
      this.proposeHere({ group, command, urgency: 'essential', trace: null }, ({ status }) => {
        clearTimeout(deadline);
        resolve(status === 'applied');
      });
    });
  }

  /** `isCurrent`: the applied state has every write that was acknowledged before the proposal. */
  private proposeHere(proposal: Proposal, done: (outcome: Outcome) => void, { isCurrent = false, isTried = false } = {}): void {
    const { group, urgency, trace } = proposal;
    let { command } = proposal;
    // A follower sends the caller on, whatever its own disk is like.
    if (urgency === 'normal' && this.host.isLeader(group) && this.options.isReadOnly(group)) return done({ status: 'not_applied', reason: 'read_only', leaderNode: null });
    if (group !== TOPOLOGY_GROUP) {
      // The proposer may know of a newer format before this node does. It retries.
      if (!this.hasFormat(formatOf(command))) return done({ status: 'not_applied', reason: 'format', leaderNode: null });
      // An earlier try may be an entry of this node's log, whose stamp must stay that of the other replicas.
      if (stampOf(command) !== 0) command = Buffer.from(command);
      setStamp(command, this.options.now());
      // The host would take it if this replica wins an election in this turn, and nothing would have screened it.
      if (!this.host.isLeader(group)) return done({ status: 'not_applied', reason: 'not_leader', leaderNode: this.leaderNode(group) });
      const repeatWhenCurrent = (): void => this.host.readIndex(group, (index) => (index >= 0 ? this.proposeHere(proposal, done, { isCurrent: true }) : done({ status: 'not_applied', reason: 'no_leader', leaderNode: null })));
      const keepOut = (reply: unknown): void => (isCurrent ? done({ status: 'applied', reply }) : repeatWhenCurrent());
      const screened = this.options.screen?.(group, command, { proposed: this.fences.get(group) ?? [], isTried }) ?? null;
      if (screened instanceof Promise) return void screened.then((reply) => (reply === null ? this.proposeHere(proposal, done, { isTried: true }) : keepOut(reply)));
      if (screened !== null) return keepOut(screened);
      // The entries of an earlier leader may have a fence or a purge.
      if (!isCurrent && !this.host.hasAppliedTerm(group)) return repeatWhenCurrent();
    }
    const span = trace === null ? null : (this.options.traces?.lead(group, trace) ?? null);
    const started = performance.now();
    const fence = group === TOPOLOGY_GROUP ? null : fenceIn(command);
    if (fence !== null) this.fences.set(group, [...(this.fences.get(group) ?? []), fence]);
    this.host.propose(group, command, (outcome) => {
      if (fence !== null) this.fences.set(group, this.fences.get(group)?.filter((other) => other !== fence) ?? []);
      span?.end(outcome.status === 'applied' ? 'applied' : outcome.reason);
      if (outcome.status === 'applied') this.options.onApplied?.(performance.now() - started);
      done(outcome.status === 'not_applied' ? { status: outcome.status, reason: outcome.reason, leaderNode: this.leaderNode(group) } : outcome);
    });
  }

  private proposeTo(node: NodeId, proposal: Proposal, done: (outcome: Outcome) => void): void {
    this.network.request(node, RequestKind.propose, encodeProposal(proposal), this.options.timeoutMs, (failure, answer) => {
      if (failure === 'link_down') done({ status: 'not_applied', reason: failure, leaderNode: null });
      else if (answer === null) done({ status: 'unknown', reason: "the link to the leader's node broke before its answer" });
      else done(decodeOutcome(answer));
    });
  }

  /** The node to propose to: the leader if this node knows it, else the best host to ask. */
  private leaderNode(group: GroupId): NodeId | null {
    if (this.host.leader(group) !== 0) return this.knownLeader(group);
    return this.hosts(group) ? null : (this.hostsOf(group)[0] ?? null);
  }

  /** The node of the leader that the replica on this node follows. */
  private knownLeader(group: GroupId): NodeId | null {
    const leader = this.host.leader(group);
    return this.options.placement()?.groups[group]?.replicas.find((replica) => replica.id === leader)?.node ?? null;
  }

  /** The host to ask after `node`, which knows no leader. */
  private hostAfter(group: GroupId, node: NodeId | null): NodeId {
    const others = this.otherHosts(group);
    const linked = others.filter((other) => this.network.isUp(other));
    const line = linked.length > 0 ? linked : others;
    return line[(line.indexOf(node ?? '') + 1) % line.length] ?? '';
  }

  private otherHosts(group: GroupId): NodeId[] {
    const replicas = this.options.placement()?.groups[group]?.replicas ?? [];
    // New replicas last: they may not have caught up.
    const inOrder = [...replicas].sort((a, b) => Number(a.phase === 'changing') - Number(b.phase === 'changing'));
    return [...new Set(inOrder.map((replica) => replica.node))].filter((node) => node !== this.options.self);
  }

  private wait(group: GroupId, attempt: () => void): void {
    if (this.closed) return attempt();
    const waiting = this.waiting.get(group);
    if (waiting === undefined) this.waiting.set(group, [attempt]);
    else waiting.push(attempt);
    this.retry ??= setTimeout(() => this.wakeAll(), RETRY_MS).unref();
  }

  private wakeAll(): void {
    this.retry = null;
    for (const group of [...this.waiting.keys()]) this.onLeader(group);
  }
}

function unknownOutcome(reason: string): ApiError {
  return new ApiError('timeout', `The write may or may not have been applied (${reason}). Retry with the same Idempotency-Key or if_version.`, { outcome: 'unknown' });
}

function noLeader(group: GroupId): ApiError {
  return new ApiError('raft_unavailable', `Raft group ${group} has no leader that this node can reach. Nothing was applied; retry.`, { outcome: 'not_applied' });
}

function overloaded(): ApiError {
  return new ApiError('overloaded', 'The proposal queue of this context’s Raft group is full. Nothing was applied; slow down and retry.', { outcome: 'not_applied' });
}

function readOnly(): ApiError {
  return new ApiError('read_only', 'Disk space is low on the node that leads this context, or on a quorum of its replicas. Reads and deletes go on; free space and retry.', { outcome: 'not_applied' });
}
