/**
 * One Raft group: a pure, synchronous state machine. Takes ticks, messages and proposals; returns a Ready that says what
 * to persist, send and apply. The algorithm is Ongaro's thesis, the interface that of etcd/raft with asynchronous storage
 * writes. README.md lists the invariants (I1 ...).
 *
 * Order: inputs, Ready, elections, messages, replication, reads, membership, transfer, status.
 */
import { changedConf, encodeConfChange, isJoint, LEAVE_JOINT } from './confchange.ts';
import { invariant } from './invariants.ts';
import { entriesBytes, entryBytes, RaftLog } from './log.ts';
import { checkRaftOptions } from './options.ts';
import { Members, Progress, ProgressState, Vote } from './progress.ts';
import { EntryType, MessageType } from './types.ts';
import type { ConfChange, ConfState, Entry, HardState, Message, PersistToken, ProposeRefusal, ProposeResult, RaftOptions, RaftStatus, ReadState, Ready, ReplicaId, Role, SnapshotMeta } from './types.ts';

/** Reads that wait for a confirmation; more are refused. The host batches reads, so there is about one per replica and retry. */
const READS_MAX = 4096;
/** Election timeouts until a snapshot is offered again to a replica that has not fetched it. */
const SNAPSHOT_RETRY_TIMEOUTS = 2;
/**
 * An election takes two syncs in a row, the candidate's and a voter's, which on slow disks outlast the usual timeout. So each
 * tick that a replica without a leader waits for its own disk extends its timeout by this much. One is for the tick itself.
 * Two are for a voter with an equally slow disk, which may have to finish an earlier write before it syncs its vote.
 */
const TICKS_PER_SYNC_TICK = 3;
/** A voter's disk may be slower still, so the timeout also doubles with each failed election. Both stop at this factor. */
const TIMEOUT_FACTOR_MAX = 16;
const SCAN_BYTES = 1 << 20;
/** Message.context of a vote in a leadership transfer: it ignores the leader's lease. */
const CONTEXT_TRANSFER = 1;
const NONE = 0;

const NO_MESSAGES: readonly Message[] = [];
const NO_ENTRIES: readonly Entry[] = [];
const NO_READ_STATES: readonly ReadState[] = [];
const NO_DATA = new Uint8Array(0);

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/** A read at the leader. */
interface Read {
  readonly from: ReplicaId;
  readonly context: number;
  /** Commit index when the read arrived. */
  readonly index: number;
  /** Heartbeat round that must be confirmed: it started after the read arrived. */
  readonly round: number;
}

export class Raft {
  readonly id: ReplicaId;
  readonly #options: RaftOptions;
  readonly #log: RaftLog;
  readonly #members: Members;

  #role: Role = 'follower';
  #term: number;
  #vote: ReplicaId;
  /** Known leader. While it is set, votes are refused for an election timeout. */
  #leader: ReplicaId = NONE;
  /** Leader of this term, kept when `#leader` is cleared, to detect a second one (I1). */
  #leaderOfTerm: ReplicaId = NONE;
  #leaderCompacted = 0;

  /** Ticks since the last message of the leader (follower), the campaign (candidate) or the quorum check (leader). */
  #electionElapsed = 0;
  #electionTimeout = 0;
  /** Terms that began since a leader was last known. */
  #leaderlessTerms = 0;
  /** Readys whose write is not durable yet. */
  #unsynced = 0;
  readonly #silenceTicks: number;
  /** Counted in every role, so that heartbeats of all groups of a host are due at the same ticks. */
  #heartbeatElapsed: number;
  #heartbeatDue = false;
  /** Ticks until an early campaign; 0: none. Cleared by any message of a leader. */
  #campaignIn = 0;

  /** Leader: last membership change that may be unapplied; the next one waits for it (I11). */
  #pendingConfIndex = 0;
  /** Last membership change applied here, or the applied index at start. A leader probes members until they applied it. */
  #confIndex: number;
  /** Leader: target of a leadership transfer; proposals are refused meanwhile. */
  #transferee: ReplicaId = NONE;
  #transferElapsed = 0;
  /** The term for which this replica campaigned because a leader handed over to it; 0 after any other campaign. */
  #transferTerm = 0;
  /** Leader: bytes of entries of this term that are not committed. */
  #uncommittedBytes = 0;

  /** Leader: last read round. Never reset, so that an answer cannot confirm a later round. */
  #readRound = 0;
  /** Leader: the next ready() starts a read round. */
  #readRoundDue = false;
  #reads: Read[] = [];
  /** Leader: reads that wait for its first commit in this term. */
  #earlyReads: { readonly from: ReplicaId; readonly context: number }[] = [];

  #messages: Message[] = [];
  #messagesAfterPersist: Message[] = [];
  #readStates: ReadState[] = [];
  #fetchSnapshot: { from: ReplicaId; index: number } | null = null;
  #sendsPending = false;
  /** The hard state of the last Ready. */
  #submittedTerm: number;
  #submittedVote: ReplicaId;
  #submittedCommit: number;

  readonly #createProgress = (id: ReplicaId): Progress => {
    const progress = new Progress(id, this.#options);
    progress.restart(0, this.#log.lastIndex() + 1);
    // A new member counts as active until the next quorum check.
    progress.active = true;
    return progress;
  };

  /** Starts as a follower from the durable log. Throws InvariantError if it contradicts itself, RangeError for an option. */
  constructor(options: RaftOptions) {
    checkRaftOptions(options);
    const { hardState, conf } = options.log;
    this.id = options.id;
    this.#options = options;
    this.#silenceTicks = Math.max(options.silenceTicks ?? 0, options.electionTicks);
    this.#log = new RaftLog(options.log);
    this.#heartbeatElapsed = (options.ticksPassed ?? 0) % options.heartbeatTicks;
    this.#term = hardState.term;
    this.#vote = hardState.vote;
    this.#submittedTerm = hardState.term;
    this.#submittedVote = hardState.vote;
    this.#submittedCommit = hardState.commit;
    invariant(this.#log.lastTerm() <= this.#term, 'I6', this.#log.lastTerm(), this.#term);
    this.#members = new Members(conf, this.#createProgress);
    this.#confIndex = this.#log.applied;
    this.#becomeFollower(this.#term, NONE);
  }

  get role(): Role {
    return this.#role;
  }

  get term(): number {
    return this.#term;
  }

  get leader(): ReplicaId {
    return this.#leader;
  }

  get commit(): number {
    return this.#log.commit;
  }

  get applied(): number {
    return this.#log.applied;
  }

  /** True for a leader, and for a follower that heard its leader within two heartbeats. */
  get isSettled(): boolean {
    if (this.#role === 'leader') return !this.#isTransferring();
    return this.#leader !== NONE && this.#campaignIn === 0 && this.#electionElapsed <= 2 * this.#options.heartbeatTicks;
  }

  get logLength(): number {
    return this.#log.lastIndex() + 1 - this.#log.firstIndex();
  }

  get isLeader(): boolean {
    return this.#role === 'leader';
  }

  /** True for a leader that got its term through a leadership transfer. */
  get leadsByTransfer(): boolean {
    return this.isLeader && this.#transferTerm === this.#term;
  }

  /** Leader: first entry that an active member may need, also after a snapshot that it is fetching; Infinity: none. */
  get neededIndex(): number {
    let needed = Infinity;
    if (this.#role !== 'leader') return needed;
    for (const member of this.#members.all) {
      if (member.id !== this.id && (member.active || member.wasActive)) needed = Math.min(needed, member.match + 1);
    }
    return needed;
  }

  /** The last index that the sender of the latest append had dropped from its log. */
  get leaderCompacted(): number {
    return this.#leaderCompacted;
  }

  /** False for a joining replica until its first snapshot. */
  get hasMembership(): boolean {
    return this.#members.all.length > 0;
  }

  // ---- Inputs

  /** One unit of time passed. */
  tick(): void {
    this.#heartbeatElapsed = (this.#heartbeatElapsed + 1) % this.#options.heartbeatTicks;
    if (this.#role === 'leader') this.#tickLeader();
    else this.#tickElection();
  }

  #tickElection(): void {
    this.#electionElapsed++;
    const isEarly = this.#campaignIn > 0 && --this.#campaignIn === 0;
    const { electionTicks } = this.#options;
    const waitsForLeader = this.#role === 'follower' && this.#leaderOfTerm !== NONE;
    if (!waitsForLeader && this.#unsynced > 0 && this.#electionTimeout < TIMEOUT_FACTOR_MAX * electionTicks) this.#electionTimeout += TICKS_PER_SYNC_TICK;
    const timeout = this.#electionTimeout + (waitsForLeader ? this.#silenceTicks - electionTicks : 0);
    if (isEarly || this.#electionElapsed >= timeout) this.campaign();
  }

  #tickLeader(): void {
    this.#electionElapsed++;
    this.#tickSnapshots();
    if (this.#transferee !== NONE && ++this.#transferElapsed >= this.#silenceTicks) this.#transferee = NONE;
    if (this.#electionElapsed >= this.#silenceTicks) {
      this.#electionElapsed = 0;
      // CheckQuorum (thesis §6.2): a leader without a majority steps down.
      if (!this.#members.takeActiveQuorum(this.id)) {
        if (this.#isVoter()) {
          this.#becomeFollower(this.#term, NONE);
          return;
        }
        // A removed leader may be the only one that knows: it leads until the others do.
        this.#refuseReads();
      }
    }
    if (this.#heartbeatElapsed === 0) this.#heartbeatDue = true;
  }

  /** Due heartbeats, for a host that sends them without a Ready. The next Ready contains them otherwise. */
  takeHeartbeats(): readonly Message[] {
    if (!this.#heartbeatDue || this.#messages.length > 0) return NO_MESSAGES;
    this.#broadcastHeartbeat();
    const heartbeats = this.#messages;
    this.#messages = [];
    return heartbeats;
  }

  /**
   * Fast path for a plain heartbeat or response. True if it only reset timers: no Ready follows, and a heartbeat is answered
   * with `heartbeatResponse`. False: call step().
   */
  stepUnchanged(message: Message): boolean {
    if (message.term !== this.#term || message.to !== this.id || message.context !== NONE) return false;
    if (message.type === MessageType.heartbeat) {
      if (this.#role !== 'follower' || this.#leader !== message.from || message.commit > this.#log.commit) return false;
      this.#electionElapsed = 0;
      this.#campaignIn = 0;
      return true;
    }
    if (message.type !== MessageType.heartbeatResponse || this.#role !== 'leader') return false;
    const member = this.#members.get(message.from);
    if (member === undefined || member.state !== ProgressState.replicate || this.#isBehind(member)) return false;
    member.active = true;
    member.paused = false;
    return true;
  }

  heartbeatResponse(heartbeat: Message): Message {
    const answer = this.#compose(MessageType.heartbeatResponse, heartbeat.from);
    answer.context = heartbeat.context;
    return answer;
  }

  #tickSnapshots(): void {
    for (const member of this.#members.all) {
      if (member.state !== ProgressState.snapshot) continue;
      member.snapshotTicks++;
      if (member.snapshotTicks < SNAPSHOT_RETRY_TIMEOUTS * this.#options.electionTicks) continue;
      member.pendingSnapshot = 0;
      member.becomeProbe();
      this.#sendSoon(member);
    }
  }

  /** A message from a peer, or one of `messagesAfterPersist` to this replica itself. */
  step(message: Message): void {
    if (message.to !== this.id) return;
    if (message.term > this.#term) {
      if (!this.#admitHigherTerm(message)) return;
    } else if (message.term < this.#term) {
      this.#answerLowerTerm(message);
      return;
    }
    switch (message.type) {
      case MessageType.vote:
      case MessageType.preVote:
        this.#handleVoteRequest(message);
        return;
      case MessageType.append:
      case MessageType.heartbeat:
      case MessageType.commit:
      case MessageType.snapshot:
        this.#handleFromLeader(message);
        return;
      case MessageType.voteResponse:
      case MessageType.preVoteResponse:
        this.#handleVoteResponse(message);
        return;
      case MessageType.appendResponse:
        this.#handleAppendResponse(message);
        return;
      case MessageType.heartbeatResponse:
        this.#handleHeartbeatResponse(message);
        return;
      case MessageType.timeoutNow:
        if (this.#role === 'follower' && this.#mayCampaign()) this.#campaign(CONTEXT_TRANSFER);
        return;
      case MessageType.readIndex:
        this.#handleReadIndex(message.from, message.context);
        return;
      case MessageType.readIndexResponse:
        this.#handleReadIndexResponse(message);
        return;
    }
  }

  /** Appends one entry per element, all or none. The result has the index of the first. */
  propose(data: readonly Uint8Array[]): ProposeResult {
    const refusal = this.#refuseProposal(data);
    if (refusal !== null) return { ok: false, reason: refusal };
    const index = this.#log.lastIndex() + 1;
    const entries: Entry[] = [];
    for (let i = 0; i < data.length; i++) {
      entries.push({ term: this.#term, index: index + i, type: EntryType.normal, data: data[i] ?? NO_DATA });
    }
    this.#appendAsLeader(entries);
    return { ok: true, index, term: this.#term };
  }

  #refuseProposal(data: readonly Uint8Array[]): ProposeRefusal | null {
    if (this.#role !== 'leader') return 'not_leader';
    if (this.#isTransferring()) return 'transferring';
    if (data.length === 0) return 'invalid';
    let bytes = 0;
    for (const item of data) bytes += item.length;
    // A proposal larger than the limit passes if nothing else is uncommitted.
    const overloaded = this.#uncommittedBytes > 0 && this.#uncommittedBytes + bytes > this.#options.uncommittedBytesMax;
    return overloaded ? 'overloaded' : null;
  }

  /**
   * Appends a membership change. Exempt from the uncommitted limit: replacing a dead replica may end an overload. Refused
   * while another change is unapplied or the configuration is joint.
   */
  proposeConfChange(change: ConfChange): ProposeResult {
    if (this.#role !== 'leader') return { ok: false, reason: 'not_leader' };
    if (this.#isTransferring()) return { ok: false, reason: 'transferring' };
    if (this.#pendingConfIndex > this.#log.applied) return { ok: false, reason: 'conf_change_pending' };
    if (change.changes.length > 0 && isJoint(this.#members.conf)) return { ok: false, reason: 'conf_change_pending' };
    if (changedConf(this.#members.conf, change) === null) return { ok: false, reason: 'invalid' };
    return { ok: true, index: this.#appendConfChange(change), term: this.#term };
  }

  #appendConfChange(change: ConfChange): number {
    invariant(this.#pendingConfIndex <= this.#log.applied, 'I11', this.#pendingConfIndex, this.#log.applied);
    const index = this.#log.lastIndex() + 1;
    this.#appendAsLeader([{ term: this.#term, index, type: EntryType.confChange, data: encodeConfChange(change) }]);
    this.#pendingConfIndex = index;
    return index;
  }

  #appendAsLeader(entries: readonly Entry[]): void {
    invariant(entries[0]?.index === this.#log.lastIndex() + 1, 'I2', entries[0]?.index ?? -1, this.#log.lastIndex());
    this.#log.append(entries);
    this.#uncommittedBytes += entriesBytes(entries);
    this.#sendSoonToAll();
  }

  #releaseUncommitted(committed: readonly Entry[]): void {
    if (this.#role !== 'leader') return;
    for (const entry of committed) {
      if (entry.term === this.#term) this.#uncommittedBytes -= entryBytes(entry);
    }
  }

  // ---- Ready

  hasReady(): boolean {
    return (
      this.#messages.length > 0 ||
      this.#messagesAfterPersist.length > 0 ||
      this.#heartbeatDue ||
      this.#sendsPending ||
      this.#readRoundDue ||
      this.#log.hasUnsubmitted ||
      this.#log.hasCommitted ||
      this.#log.hasUnsubmittedSnapshot ||
      this.#readStates.length > 0 ||
      this.#fetchSnapshot !== null ||
      this.#term !== this.#submittedTerm ||
      this.#vote !== this.#submittedVote ||
      this.#log.commit !== this.#submittedCommit
    );
  }

  /** Work for the host since the last call. Several Readys may be outstanding; they are persisted in order. */
  ready(): Ready {
    if (this.#heartbeatDue) this.#broadcastHeartbeat();
    // Proposals and commits since the last call share one message per replica.
    if (this.#sendsPending) this.#sendAppends();
    if (this.#readRoundDue) this.#startReadRound();

    const votes = this.#term !== this.#submittedTerm || this.#vote !== this.#submittedVote;
    const snapshot = this.#log.takeSnapshot();
    const entries = this.#log.takeUnsubmitted();
    const waited = this.#log.waitsForCommit;
    const committed = this.#log.takeCommitted(this.#options.committedBytesMax);
    if (committed.length > 0) this.#releaseUncommitted(committed);
    const keepsCommit = (this.#log.waitsForCommit && !waited) || entries.some(isConfChange);
    const hardState = this.#takeHardState(keepsCommit);
    const sync = votes || entries.length > 0 || snapshot !== null || keepsCommit;
    if (sync) this.#unsynced++;
    const ready: Ready = {
      hardState,
      keepsCommit,
      entries,
      snapshot,
      sync,
      messages: this.#messages.length > 0 ? this.#messages : NO_MESSAGES,
      messagesAfterPersist: this.#messagesAfterPersist.length > 0 ? this.#messagesAfterPersist : NO_MESSAGES,
      committed,
      readStates: this.#readStates.length > 0 ? this.#readStates : NO_READ_STATES,
      fetchSnapshot: this.#fetchSnapshot,
      persist: sync ? this.#persistToken(snapshot, keepsCommit) : null,
    };
    if (this.#messages.length > 0) this.#messages = [];
    if (this.#messagesAfterPersist.length > 0) this.#messagesAfterPersist = [];
    if (this.#readStates.length > 0) this.#readStates = [];
    this.#fetchSnapshot = null;
    return ready;
  }

  #takeHardState(evenUnchanged: boolean): HardState | null {
    const commit = this.#log.commit;
    const changed = this.#term !== this.#submittedTerm || this.#vote !== this.#submittedVote || commit !== this.#submittedCommit;
    if (!changed && !evenUnchanged) return null;
    invariant(this.#term >= this.#submittedTerm, 'I6', this.#term, this.#submittedTerm);
    const sameTerm = this.#term === this.#submittedTerm;
    invariant(!sameTerm || this.#submittedVote === NONE || this.#vote === this.#submittedVote, 'I7', this.#vote, this.#submittedVote);
    invariant(commit >= this.#submittedCommit, 'I8', commit, this.#submittedCommit);
    this.#submittedTerm = this.#term;
    this.#submittedVote = this.#vote;
    this.#submittedCommit = commit;
    return { term: this.#term, vote: this.#vote, commit };
  }

  #persistToken(snapshot: SnapshotMeta | null, keepsCommit: boolean): PersistToken {
    const lastIndex = this.#log.submitted;
    return {
      commit: keepsCommit ? this.#log.commit : 0,
      term: this.#term,
      lastIndex,
      lastTerm: this.#log.term(lastIndex),
      snapshotIndex: snapshot === null ? 0 : snapshot.index,
    };
  }

  /** The write of the Ready with `token` is durable, and so are all earlier ones. */
  persisted(token: PersistToken): void {
    this.#unsynced--;
    this.#log.persisted(token, token.term === this.#term);
    if (this.#role !== 'leader') return;
    // The leader counts itself only now; its entries were sent before.
    const self = this.#members.get(this.id);
    if (self !== undefined && self.acknowledge(this.#log.stable)) this.#advanceCommit();
  }

  /** The state machine applied every entry through `index`. */
  appliedTo(index: number): void {
    this.#log.appliedTo(index);
    if (this.#role !== 'leader' || !this.#members.conf.autoLeave) return;
    if (this.#log.applied >= this.#pendingConfIndex) this.#appendConfChange(LEAVE_JOINT);
  }

  /** The durable log was compacted. */
  compactedTo(firstIndex: number): void {
    invariant(firstIndex <= this.#log.applied + 1, 'I15', firstIndex, this.#log.applied);
  }

  // ---- Elections

  /** Starts a pre-vote, which does not disturb a working leader. */
  campaign(): void {
    if (this.#role === 'leader') return;
    this.#electionElapsed = 0;
    this.#campaignIn = 0;
    this.#drawElectionTimeout();
    if (!this.#mayCampaign()) return;
    this.#role = 'preCandidate';
    this.#leader = NONE;
    this.#members.clearVotes();
    this.#requestVotes(MessageType.preVote, this.#term + 1, NONE);
  }

  /** Campaigns within `ticks` ticks (at least one) unless a leader is heard before. */
  campaignWithin(ticks: number): void {
    if (this.#role === 'leader') return;
    const within = Math.max(1, ticks);
    this.#campaignIn = this.#campaignIn === 0 ? within : Math.min(this.#campaignIn, within);
  }

  /** Follower: grants pre-votes of others from now on. The leader's next message restores it. */
  forgetLeader(): void {
    if (this.#role === 'follower') this.#leader = NONE;
  }

  /** Leader: steps down after `electionTicks` unless a majority answers. Until then it takes writes that may never commit. */
  checkQuorumSoon(): void {
    if (this.#role !== 'leader') return;
    this.#members.takeActiveQuorum(this.id);
    this.#electionElapsed = this.#silenceTicks - this.#options.electionTicks;
  }

  #mayCampaign(): boolean {
    return this.#members.isVoter(this.id) && !this.#log.hasSnapshot && !this.#hasUnappliedConfChange();
  }

  /** With one this replica would count the wrong majority. */
  #hasUnappliedConfChange(): boolean {
    const end = this.#log.commit + 1;
    let from = this.#log.applied + 1;
    while (from < end) {
      const page = this.#log.entries(from, end, SCAN_BYTES);
      if (page.length === 0) return true;
      if (page.some(isConfChange)) return true;
      from += page.length;
    }
    return false;
  }

  #campaign(context: number): void {
    this.#becomeTerm(this.#term + 1);
    this.#resetTo('candidate', NONE);
    this.#voteFor(this.id);
    this.#transferTerm = context === CONTEXT_TRANSFER ? this.#term : 0;
    this.#requestVotes(MessageType.vote, this.#term, context);
  }

  /** Requests wait for the persist too: after a crash a shorter log must not collect votes granted to the longer one. */
  #requestVotes(type: typeof MessageType.vote | typeof MessageType.preVote, term: number, context: number): void {
    for (const member of this.#members.all) {
      if (member.learner) continue;
      const own = member.id === this.id;
      const responseType = type === MessageType.vote ? MessageType.voteResponse : MessageType.preVoteResponse;
      const message = this.#compose(own ? responseType : type, member.id);
      message.term = term;
      if (!own) {
        message.index = this.#log.lastIndex();
        message.logTerm = this.#log.lastTerm();
        message.context = context;
      }
      this.#messagesAfterPersist.push(message);
    }
  }

  #voteFor(candidate: ReplicaId): void {
    invariant(this.#vote === NONE || this.#vote === candidate, 'I7', this.#vote, candidate);
    this.#vote = candidate;
  }

  #handleVoteRequest(request: Message): void {
    const pre = request.type === MessageType.preVote;
    const free = this.#vote === request.from || (this.#vote === NONE && this.#leaderOfTerm === NONE);
    const mayVote = free || (pre && request.term > this.#term);
    const granted = mayVote && this.#log.isUpToDate(request.index, request.logTerm);
    const answer = this.#compose(pre ? MessageType.preVoteResponse : MessageType.voteResponse, request.from);
    answer.reject = !granted;
    // A granted pre-vote has the requested term, a refusal this replica's own.
    answer.term = granted ? request.term : this.#term;
    answer.commit = this.#log.commit;
    answer.logTerm = this.#log.term(this.#log.commit);
    this.#messagesAfterPersist.push(answer);
    if (!granted || pre) return;
    this.#electionElapsed = 0;
    this.#campaignIn = 0;
    this.#voteFor(request.from);
  }

  #handleVoteResponse(answer: Message): void {
    // A candidate may not know that a removal is committed, and wait for votes of replicas that are gone. The response has
    // the commit index, which holds in every term.
    if (this.#role !== 'leader' && this.#log.matches(answer.commit, answer.logTerm)) this.#log.commitTo(answer.commit);
    const pre = answer.type === MessageType.preVoteResponse;
    if (this.#role !== (pre ? 'preCandidate' : 'candidate')) return;
    // A grant of an earlier campaign.
    if (pre && !answer.reject && answer.term !== this.#term + 1) return;
    const member = this.#members.get(answer.from);
    if (member === undefined) return;
    if (member.vote === Vote.missing) member.vote = answer.reject ? Vote.rejected : Vote.granted;
    const tally = this.#members.tally();
    if (tally === 'lost') this.#becomeFollower(this.#term, NONE);
    else if (tally === 'won') {
      if (pre) this.#campaign(NONE);
      else this.#becomeLeader();
    }
  }

  #becomeTerm(term: number): void {
    invariant(term >= this.#term, 'I6', term, this.#term);
    if (term === this.#term) return;
    this.#term = term;
    this.#leaderlessTerms++;
    this.#vote = NONE;
    this.#leaderOfTerm = NONE;
  }

  #becomeFollower(term: number, leader: ReplicaId): void {
    this.#becomeTerm(term);
    this.#resetTo('follower', leader);
  }

  #becomeLeader(): void {
    invariant(this.#role === 'candidate' && this.#vote === this.id, 'I1', this.#vote, this.id);
    const electors = this.#members.all.filter((member) => member.vote === Vote.granted);
    this.#resetTo('leader', this.id);
    // Votes count for the first quorum check: over slow links, no answer to an append arrives before it.
    for (const member of electors) member.active = true;
    const self = this.#members.get(this.id);
    if (self !== undefined) {
      self.becomeReplicate();
      self.acknowledge(this.#log.stable);
      self.applied = this.#confIndex;
    }
    // The whole tail counts as one membership change.
    this.#pendingConfIndex = this.#log.lastIndex();
    // The no-op commits everything before it (thesis §3.6.2) and enables reads (§6.4).
    const index = this.#log.lastIndex() + 1;
    this.#appendAsLeader([{ term: this.#term, index, type: EntryType.normal, data: NO_DATA }]);
  }

  #resetTo(role: Role, leader: ReplicaId): void {
    this.#role = role;
    this.#electionElapsed = 0;
    this.#heartbeatDue = false;
    this.#campaignIn = 0;
    this.#drawElectionTimeout();
    this.#transferee = NONE;
    this.#transferElapsed = 0;
    this.#pendingConfIndex = 0;
    this.#uncommittedBytes = 0;
    this.#sendsPending = false;
    this.#refuseReads();
    this.#members.clearVotes();
    const next = this.#log.lastIndex() + 1;
    for (const member of this.#members.all) member.restart(0, next);
    this.#leader = NONE;
    if (leader !== NONE) this.#follow(leader);
  }

  #follow(leader: ReplicaId): void {
    invariant(this.#leaderOfTerm === NONE || this.#leaderOfTerm === leader, 'I1', this.#leaderOfTerm, leader);
    this.#leaderOfTerm = leader;
    this.#leader = leader;
    this.#leaderlessTerms = 0;
    if (this.#electionTimeout >= 2 * this.#options.electionTicks) this.#drawElectionTimeout();
  }

  #drawElectionTimeout(): void {
    const { electionTicks, random } = this.#options;
    const failedElections = Math.max(0, this.#leaderlessTerms - 1);
    const ticks = electionTicks * Math.min(TIMEOUT_FACTOR_MAX, 2 ** failedElections);
    this.#electionTimeout = ticks + Math.floor(random() * ticks);
  }

  // ---- Messages by term and role

  /** True if a message of a later term is to be handled. */
  #admitHigherTerm(message: Message): boolean {
    const { type } = message;
    if (type === MessageType.vote || type === MessageType.preVote) {
      // A live leader keeps its lease (thesis §4.2.3), except in a transfer.
      const leased = this.#role === 'leader' || (this.#leader !== NONE && this.#electionElapsed < this.#options.electionTicks);
      if (leased && message.context !== CONTEXT_TRANSFER) return false;
    }
    // Pre-votes do not change the term.
    if (type === MessageType.preVote) return true;
    if (type === MessageType.preVoteResponse && !message.reject) return true;
    const fromLeader = type === MessageType.append || type === MessageType.heartbeat || type === MessageType.commit || type === MessageType.snapshot;
    this.#becomeFollower(message.term, fromLeader ? message.from : NONE);
    return true;
  }

  /** A message of an earlier term is answered if its sender would otherwise wait forever. */
  #answerLowerTerm(message: Message): void {
    switch (message.type) {
      case MessageType.append:
      case MessageType.heartbeat:
      case MessageType.commit:
      case MessageType.snapshot:
        // The term makes a stale leader step down. It also frees a replica that is ahead in term and whose votes are
        // refused by lease. Index 0 acknowledges nothing.
        this.#messagesAfterPersist.push(this.#compose(MessageType.appendResponse, message.from));
        return;
      case MessageType.preVote: {
        const answer = this.#compose(MessageType.preVoteResponse, message.from);
        answer.reject = true;
        this.#messagesAfterPersist.push(answer);
        return;
      }
      case MessageType.readIndex:
        this.#answerRead(message.from, message.context, -1);
        return;
      default:
        return;
    }
  }

  #handleFromLeader(message: Message): void {
    invariant(this.#role !== 'leader', 'I1', message.from, this.id);
    if (this.#role === 'follower') {
      this.#electionElapsed = 0;
      this.#campaignIn = 0;
      this.#follow(message.from);
    } else {
      this.#becomeFollower(message.term, message.from);
    }
    if (message.type === MessageType.append) this.#handleAppend(message);
    else if (message.type === MessageType.heartbeat) this.#handleHeartbeat(message);
    else if (message.type === MessageType.commit) this.#log.commitTo(message.commit);
    else this.#handleSnapshot(message);
  }

  #handleAppend(append: Message): void {
    this.#leaderCompacted = append.context;
    if (!this.hasMembership) {
      // A joining replica always starts from a snapshot: the founding membership is in no log entry. A snapshot of at
      // least the commit index includes this replica as a member.
      this.#fetchSnapshot = { from: append.from, index: Math.max(1, append.commit) };
      this.#refuse(append, 0, 0);
      return;
    }
    if (append.index < this.#log.commit) {
      this.#acknowledge(append.from, this.#log.commit);
      return;
    }
    if (this.#log.merge(append.index, append.logTerm, append.entries)) {
      const last = append.index + append.entries.length;
      invariant(append.entries.length === 0 || this.#log.lastTerm() <= this.#term, 'I6', this.#log.lastTerm(), this.#term);
      this.#log.commitTo(Math.min(append.commit, last));
      this.#acknowledge(append.from, last);
      return;
    }
    // Skip all terms that cannot agree in one step.
    const hint = this.#log.findConflictByTerm(Math.min(append.index, this.#log.lastIndex()), append.logTerm);
    this.#refuse(append, hint.index, hint.term);
  }

  #refuse(append: Message, hintIndex: number, hintTerm: number): void {
    const answer = this.#compose(MessageType.appendResponse, append.from);
    answer.index = append.index;
    answer.reject = true;
    answer.rejectHint = hintIndex;
    answer.logTerm = hintTerm;
    this.#messagesAfterPersist.push(answer);
  }

  #acknowledge(leader: ReplicaId, index: number): void {
    const answer = this.#compose(MessageType.appendResponse, leader);
    answer.index = index;
    answer.commit = Math.max(this.#log.applied, this.#confIndex);
    this.#messagesAfterPersist.push(answer);
  }

  #handleHeartbeat(heartbeat: Message): void {
    this.#log.commitTo(heartbeat.commit);
    // The response may be sent before the persist: it only says that this replica knows no later term, and a vote in a
    // later term would have been durable first.
    this.#messages.push(this.heartbeatResponse(heartbeat));
  }

  #handleSnapshot(message: Message): void {
    if (message.index <= this.#log.commit) {
      this.#acknowledge(message.from, this.#log.commit);
      return;
    }
    if (this.#log.matches(message.index, message.logTerm)) {
      this.#log.commitTo(message.index);
      this.#acknowledge(message.from, message.index);
      return;
    }
    const index = this.hasMembership ? message.index : Math.max(message.index, message.commit);
    this.#fetchSnapshot = { from: message.from, index };
  }

  /**
   * Installs a snapshot that the host has staged; the next Ready makes it current. False if it is not newer than the
   * log, or this replica is not a member in it.
   */
  installSnapshot(snapshot: SnapshotMeta): boolean {
    const { conf } = snapshot;
    if (this.#role !== 'follower') {
      if (this.#role === 'leader' || snapshot.index <= this.#log.commit) return false;
      this.#becomeFollower(this.#term, NONE);
    }
    if (snapshot.index <= this.#log.commit) return false;
    const isMember = [conf.voters, conf.votersOutgoing, conf.learners, conf.learnersNext].some((ids) => ids.includes(this.id));
    if (!isMember) return false;
    const needed = !this.#log.matches(snapshot.index, snapshot.term);
    if (needed) {
      // A log must not end in a later term than the hard state (I6): the same write persists the snapshot's term.
      if (snapshot.term > this.#term) this.#becomeFollower(snapshot.term, NONE);
      this.#log.restore(snapshot);
      this.#members.change(conf, this.#createProgress);
      this.#confIndex = snapshot.index;
    } else {
      this.#log.commitTo(snapshot.index);
    }
    if (this.#leader !== NONE) this.#acknowledge(this.#leader, snapshot.index);
    return needed;
  }

  // ---- Replication (leader)

  #handleAppendResponse(answer: Message): void {
    const member = this.#members.get(answer.from);
    if (this.#role !== 'leader' || member === undefined) return;
    member.active = true;
    if (answer.reject) {
      this.#handleRejection(member, answer);
      return;
    }
    invariant(answer.index <= this.#log.lastIndex(), 'I4', answer.index, this.#log.lastIndex());
    member.applied = Math.max(member.applied, answer.commit);
    const advanced = member.acknowledge(answer.index);
    const found = member.state === ProgressState.probe && member.match === answer.index;
    if (advanced || found) {
      this.#afterAcknowledge(member);
      this.#sendSoon(member);
      if (advanced) this.#advanceCommit();
      this.#finishTransfer(member);
    }
    this.#finishRemoval();
  }

  #afterAcknowledge(member: Progress): void {
    switch (member.state) {
      case ProgressState.probe:
        member.becomeReplicate();
        return;
      case ProgressState.snapshot:
        if (member.match + 1 >= this.#log.firstIndex()) {
          member.becomeReplicate();
        } else if (member.match >= member.pendingSnapshot) {
          // The log was compacted further while it fetched the snapshot: probe again.
          member.pendingSnapshot = 0;
          member.becomeProbe();
        }
        return;
      case ProgressState.replicate:
        member.freeInflights(member.match);
        return;
    }
  }

  #handleRejection(member: Progress, answer: Message): void {
    const { rejectHint, logTerm } = answer;
    if (answer.index === 0 && member.match === 0 && member.state === ProgressState.probe) {
      // Every log agrees at 0: only a joining replica refuses that. It fetches a snapshot by itself.
      member.becomeSnapshot(Math.max(this.#log.firstIndex() - 1, 1));
      return;
    }
    // The follower's log has `logTerm` at the hint: our entries of later terms cannot be in it up to there.
    const probe = logTerm > 0 ? this.#log.findConflictByTerm(rejectHint, logTerm).index : rejectHint;
    if (!member.backOff(answer.index, probe)) return;
    if (member.state === ProgressState.replicate) member.becomeProbe();
    this.#sendSoon(member);
  }

  #handleHeartbeatResponse(answer: Message): void {
    const member = this.#members.get(answer.from);
    if (this.#role !== 'leader' || member === undefined) return;
    member.active = true;
    member.paused = false;
    if (answer.context > member.readRound && answer.context <= this.#readRound) {
      member.readRound = answer.context;
      this.#serveReads();
    }
    // Appends may be lost. An empty append finds out.
    if (this.#isBehind(member) || member.state === ProgressState.probe) this.#sendAppend(member, true);
  }

  /** It may lack entries, or not have applied the current membership. */
  #isBehind(member: Progress): boolean {
    return member.match < this.#log.lastIndex() || member.applied < this.#confIndex;
  }

  /** Only entries of this term are committed by counting replicas (thesis §3.6.2, I13). */
  #advanceCommit(): void {
    const index = this.#members.committedIndex();
    if (index <= this.#log.commit || this.#log.term(index) !== this.#term) return;
    const first = this.#log.term(this.#log.commit) !== this.#term;
    this.#log.commitTo(index);
    if (first) this.#admitEarlyReads();
    this.#sendSoonToAll();
  }

  #sendSoon(member: Progress): void {
    if (member.id === this.id) return;
    member.sendPending = true;
    this.#sendsPending = true;
  }

  #sendSoonToAll(): void {
    for (const member of this.#members.all) this.#sendSoon(member);
  }

  #sendAppends(): void {
    this.#sendsPending = false;
    for (const member of this.#members.all) {
      if (!member.sendPending) continue;
      member.sendPending = false;
      let sent = this.#sendAppend(member, false);
      if (!sent) this.#sendCommit(member);
      while (sent && member.state === ProgressState.replicate) sent = this.#sendAppend(member, false);
    }
  }

  /** A commit without entries needs no response; heartbeats repeat it. Empty appends would be half of all messages. */
  #sendCommit(member: Progress): void {
    if (member.id === this.id || member.state !== ProgressState.replicate) return;
    const commit = Math.min(member.match, this.#log.commit);
    if (commit <= member.sentCommit) return;
    const message = this.#compose(MessageType.commit, member.id);
    message.commit = commit;
    this.#messages.push(message);
    member.sentCommit = commit;
  }

  /** Sends one append, or the request to fetch a snapshot. False if nothing was sent. */
  #sendAppend(member: Progress, evenEmpty: boolean): boolean {
    if (member.id === this.id || member.isPaused()) return false;
    const prevTerm = this.#log.term(member.next - 1);
    if (prevTerm < 0) return this.#sendSnapshot(member);
    const end = this.#log.lastIndex() + 1;
    const full = member.isFull();
    const entries = full ? NO_ENTRIES : this.#log.entries(member.next, end, this.#options.messageBytesMax);
    if (entries.length === 0 && !evenEmpty && member.state !== ProgressState.probe) return false;
    const append = this.#compose(MessageType.append, member.id);
    append.index = member.next - 1;
    append.logTerm = prevTerm;
    append.commit = this.#log.commit;
    append.entries = entries;
    append.context = this.#log.firstIndex() - 1;
    this.#messages.push(append);
    member.sent(entries.length, entriesBytes(entries), append.commit);
    return true;
  }

  #sendSnapshot(member: Progress): boolean {
    if (!member.active) return false;
    const index = this.#log.firstIndex() - 1;
    const message = this.#compose(MessageType.snapshot, member.id);
    message.index = index;
    message.logTerm = this.#log.term(index);
    message.commit = this.#log.commit;
    this.#messages.push(message);
    member.becomeSnapshot(index);
    return true;
  }

  #broadcastHeartbeat(): void {
    this.#heartbeatDue = false;
    if (this.#role !== 'leader') return;
    // Heartbeats repeat the read round: its first message may be lost.
    const round = this.#reads.length > 0 ? this.#readRound : NONE;
    for (const member of this.#members.all) {
      if (member.id !== this.id) this.#sendHeartbeat(member, round);
    }
  }

  #sendHeartbeat(member: Progress, round: number): void {
    const heartbeat = this.#compose(MessageType.heartbeat, member.id);
    // At most the known match: the rest of the replica's log may be another leader's.
    heartbeat.commit = Math.min(member.match, this.#log.commit);
    heartbeat.context = round;
    this.#messages.push(heartbeat);
  }

  /** The link to `replica` dropped: messages in flight are probably lost. */
  reportUnreachable(replica: ReplicaId): void {
    const member = this.#members.get(replica);
    if (this.#role !== 'leader' || member === undefined) return;
    if (member.state === ProgressState.replicate) member.becomeProbe();
  }

  // ---- Linearizable reads (thesis §6.4)

  /**
   * Requests the index that must be applied before a linearizable read. The answer is in `Ready.readStates` under
   * `context`: a positive number that this replica never uses again, not even after a restart. Lost messages leave it
   * unanswered: request again.
   */
  readIndex(context: number): void {
    if (this.#role === 'leader' || this.#leader === NONE) {
      this.#handleReadIndex(this.id, context);
      return;
    }
    const request = this.#compose(MessageType.readIndex, this.#leader);
    request.context = context;
    this.#messages.push(request);
  }

  #handleReadIndex(from: ReplicaId, context: number): void {
    if (this.#role !== 'leader' || this.#reads.length + this.#earlyReads.length >= READS_MAX) {
      this.#answerRead(from, context, -1);
    } else if (this.#log.term(this.#log.commit) !== this.#term) {
      this.#earlyReads.push({ from, context });
    } else {
      this.#admitRead(from, context);
    }
  }

  #admitRead(from: ReplicaId, context: number): void {
    // A follower's request has this term (see step), and was sent after its reads began. For those reads it proves as much
    // as that follower's answer to a heartbeat.
    if (from !== this.id && this.#members.isQuorum(this.id, from)) {
      this.#answerRead(from, context, this.#log.commit);
      this.#resumeProbe(from);
      return;
    }
    this.#reads.push({ from, context, index: this.#log.commit, round: this.#readRound + 1 });
    this.#readRoundDue = true;
  }

  /** A follower in probe may lack entries that its read waits for. Without this, it would get them after the next heartbeat. */
  #resumeProbe(follower: ReplicaId): void {
    const member = this.#members.get(follower);
    if (member?.state !== ProgressState.probe) return;
    member.paused = false;
    this.#sendSoon(member);
  }

  #handleReadIndexResponse(answer: Message): void {
    this.#readStates.push({ context: answer.context, index: answer.reject ? -1 : answer.index });
    // A read index is a committed entry of the leader's term. A log with that entry is equal to the leader's up to it (I3).
    if (!answer.reject && this.#log.matches(answer.index, answer.term)) this.#log.commitTo(answer.index);
  }

  #admitEarlyReads(): void {
    for (const { from, context } of this.#earlyReads) this.#admitRead(from, context);
    this.#earlyReads = [];
  }

  #startReadRound(): void {
    this.#readRoundDue = false;
    this.#readRound++;
    const self = this.#members.get(this.id);
    if (self !== undefined) self.readRound = this.#readRound;
    this.#serveReads();
    if (this.#reads.length === 0) return;
    for (const member of this.#members.all) {
      if (member.id !== this.id && !member.learner) this.#sendHeartbeat(member, this.#readRound);
    }
  }

  /** A later round confirms earlier reads too. */
  #serveReads(): void {
    const confirmed = this.#members.confirmedRound();
    let served = 0;
    for (const read of this.#reads) {
      if (read.round > confirmed) break;
      this.#answerRead(read.from, read.context, read.index);
      served++;
    }
    if (served > 0) this.#reads.splice(0, served);
  }

  #refuseReads(): void {
    for (const { from, context } of this.#reads) this.#answerRead(from, context, -1);
    for (const { from, context } of this.#earlyReads) this.#answerRead(from, context, -1);
    if (this.#reads.length > 0) this.#reads = [];
    if (this.#earlyReads.length > 0) this.#earlyReads = [];
    this.#readRoundDue = false;
  }

  #answerRead(from: ReplicaId, context: number, index: number): void {
    if (from === this.id) {
      this.#readStates.push({ context, index });
      return;
    }
    const answer = this.#compose(MessageType.readIndexResponse, from);
    answer.reject = index < 0;
    answer.index = Math.max(index, 0);
    answer.context = context;
    this.#messages.push(answer);
  }

  // ---- Membership (thesis §4.3)

  /** Applies a committed membership change and returns the configuration. A change that is not allowed has no effect. */
  applyConfChange(change: ConfChange): ConfState {
    const conf = changedConf(this.#members.conf, change);
    if (conf === null) return this.#members.conf;
    this.#members.change(conf, this.#createProgress);
    this.#confIndex = this.#log.applied + 1;
    if (this.#role === 'leader') this.#afterConfChange();
    else if (this.#role !== 'follower' && !this.#isVoter()) this.#becomeFollower(this.#term, NONE);
    else if (this.#leader !== NONE) this.#acknowledge(this.#leader, this.#log.commit);
    return conf;
  }

  #afterConfChange(): void {
    const self = this.#members.get(this.id);
    if (self !== undefined) self.applied = this.#confIndex;
    if (this.#transferee !== NONE && !this.#members.isVoter(this.#transferee)) this.#transferee = NONE;
    // A smaller majority may have committed more.
    this.#advanceCommit();
    this.#serveReads();
    this.#sendSoonToAll();
    this.#finishRemoval();
  }

  #isVoter(): boolean {
    return this.#members.isVoter(this.id);
  }

  /** True once a majority applied the current membership: it no longer needs removed members. */
  #isConfKnown(): boolean {
    return this.#members.appliedIndex() >= this.#confIndex;
  }

  /**
   * A removed leader (thesis §4.2.2) leads until a majority applied the removal and its log is committed: until then the
   * others may need its vote. It counts itself in no majority. Then it hands over.
   */
  #finishRemoval(): void {
    if (this.#isVoter() || this.#log.commit < this.#log.lastIndex() || !this.#isConfKnown()) return;
    const successor = this.#members.all.find(({ learner, match, applied }) => !learner && match === this.#log.lastIndex() && applied >= this.#confIndex);
    this.#sendAppends();
    if (successor !== undefined) this.#messages.push(this.#compose(MessageType.timeoutNow, successor.id));
    this.#becomeFollower(this.#term, NONE);
  }

  // ---- Leadership transfer (thesis §3.10)

  /**
   * Hands leadership to `to` once it has the whole log. Until then, for `silenceTicks` at most, proposals are refused.
   * A later target replaces the first within the same timeout; the leader itself as target cancels the transfer. False if
   * this is not the leader or `to` is not another voter.
   */
  transferLeadership(to: ReplicaId): boolean {
    if (this.#role !== 'leader') return false;
    if (to === this.id) this.#transferee = NONE;
    const member = this.#members.get(to);
    if (to === this.id || member === undefined || member.learner) return false;
    if (this.#transferee === NONE) this.#transferElapsed = 0;
    this.#transferee = to;
    // Also for the same target again: the message may be lost.
    this.#finishTransfer(member);
    this.#sendSoon(member);
    return true;
  }

  /** Leader: another replica is about to lead. */
  #isTransferring(): boolean {
    return this.#transferee !== NONE || !this.#isVoter();
  }

  #finishTransfer(member: Progress): void {
    if (member.id !== this.#transferee || member.match !== this.#log.lastIndex()) return;
    this.#messages.push(this.#compose(MessageType.timeoutNow, member.id));
  }

  // ---- Status

  /** A message of this term; the caller sets the other fields. */
  #compose(type: MessageType, to: ReplicaId): Mutable<Message> {
    return {
      type,
      to,
      from: this.id,
      term: this.#term,
      index: 0,
      logTerm: 0,
      commit: 0,
      entries: NO_ENTRIES,
      reject: false,
      rejectHint: 0,
      context: NONE,
    };
  }

  status(): RaftStatus {
    return {
      id: this.id,
      role: this.#role,
      term: this.#term,
      vote: this.#vote,
      leader: this.#leader,
      commit: this.#log.commit,
      applied: this.#log.applied,
      lastIndex: this.#log.lastIndex(),
      firstIndex: this.#log.firstIndex(),
      conf: this.#members.conf,
      isConfKnown: this.#role === 'leader' && this.#isConfKnown(),
      progress: this.#role === 'leader' ? this.#members.all.filter((member) => member.id !== this.id).map(progressStatus) : [],
    };
  }
}

function isConfChange({ type }: Entry): boolean {
  return type === EntryType.confChange;
}

const STATE_NAMES = ['probe', 'replicate', 'snapshot'] as const;

function progressStatus(member: Progress): RaftStatus['progress'][number] {
  const { id, match, next, active, learner } = member;
  return { replica: id, match, next, state: STATE_NAMES[member.state], active, learner };
}

