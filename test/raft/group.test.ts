/** Single rules of one replica that random schedules rarely reach. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeConfChange } from '../../raft/confchange.ts';
import { InvariantError } from '../../raft/invariants.ts';
import { RaftLog } from '../../raft/log.ts';
import { Raft } from '../../raft/raft.ts';
import { ConfChangeType, EntryType, MessageType } from '../../raft/types.ts';
import type { ConfState, Entry, Message, RaftOptions, Ready } from '../../raft/types.ts';
import { Disk } from './golden/disk.ts';

const conf: ConfState = { voters: [1, 2, 3], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
const applied = { index: 0, conf, state: [] };

function entry(term: number, index: number, data = 'x'): Entry {
  return { term, index, type: EntryType.normal, data: new TextEncoder().encode(data) };
}

function message(type: MessageType, from: number, term: number, rest: Partial<Message> = {}): Message {
  return {
    type, to: 1, from, term, index: 0, logTerm: 0, commit: 0, entries: [], reject: false, rejectHint: 0, context: 0, ...rest,
  };
}

function open(disk: Disk, options: Partial<RaftOptions> = {}): Raft {
  return new Raft({
    id: 1, log: disk, random: () => 0, electionTicks: 10, heartbeatTicks: 2, messageBytesMax: 1000, inflightMessagesMax: 8,
    inflightBytesMax: 10_000, uncommittedBytesMax: 10_000, committedBytesMax: 1000, ...options,
  });
}

/** A disk that holds `entries` in `term`. */
function diskWith(term: number, entries: readonly Entry[], commit = 0): Disk {
  const disk = new Disk(conf);
  persist(disk, { hardState: { term, vote: 0, commit }, entries });
  return disk;
}

function persist(disk: Disk, ready: Pick<Ready, 'hardState' | 'entries'>): void {
  disk.apply({
    ready: { keepsCommit: true, snapshot: null, sync: true, messages: [], messagesAfterPersist: [], committed: [], readStates: [], fetchSnapshot: null, persist: null, ...ready },
    token: null, applied, restored: null,
  });
}

/** Elects replica 1 with the vote of 2. */
function elect(raft: Raft, disk: Disk): void {
  raft.campaign();
  for (const type of [MessageType.preVoteResponse, MessageType.voteResponse]) {
    const ready = raft.ready();
    persist(disk, ready);
    if (ready.persist !== null) raft.persisted(ready.persist);
    for (const own of ready.messagesAfterPersist.filter(({ to }) => to === 1)) raft.step(own);
    raft.step(message(type, 2, raft.term + (type === MessageType.preVoteResponse ? 1 : 0)));
  }
  assert.ok(raft.isLeader);
}

function leader(): Raft {
  const disk = new Disk(conf);
  const raft = open(disk);
  elect(raft, disk);
  return raft;
}

test('a completed write of an earlier term confirms no entries, even with equal index and term', () => {
  // Entry 1/1 is handed to the writer, replaced by 2/1, and that by 1/1 of a leader that has it from the first.
  const log = new RaftLog(new Disk(conf));
  log.append([entry(1, 1)]);
  log.takeUnsubmitted();
  const token = { commit: 0, term: 1, lastIndex: 1, lastTerm: 1, snapshotIndex: 0 };
  assert.ok(log.merge(0, 0, [entry(2, 1)]));
  assert.ok(log.merge(0, 0, [entry(1, 1)]));
  log.takeUnsubmitted();
  log.persisted(token, false);
  assert.equal(log.stable, 0);
});

test('a completed write does not confirm entries that were not submitted', () => {
  const log = new RaftLog(new Disk(conf));
  log.append([entry(1, 1), entry(1, 2)]);
  log.persisted({ commit: 0, term: 1, lastIndex: 2, lastTerm: 1, snapshotIndex: 0 }, true);
  assert.equal(log.stable, 0);
  log.takeUnsubmitted();
  log.persisted({ commit: 0, term: 1, lastIndex: 2, lastTerm: 2, snapshotIndex: 0 }, true);
  assert.equal(log.stable, 0, 'another term');
  log.persisted({ commit: 0, term: 1, lastIndex: 2, lastTerm: 1, snapshotIndex: 0 }, true);
  assert.equal(log.stable, 2);
});

test('an append commits nothing beyond its own last entry', () => {
  // Entries 2 and 3 are left over from another leader: the commit index of the message is not about them.
  const raft = open(diskWith(2, [entry(1, 1), entry(2, 2), entry(2, 3)]));
  raft.step(message(MessageType.append, 2, 3, { index: 1, logTerm: 1, commit: 3 }));
  assert.equal(raft.commit, 1);
});

test('a delayed append truncates nothing', () => {
  const raft = open(diskWith(1, [entry(1, 1), entry(1, 2), entry(1, 3)]));
  raft.step(message(MessageType.append, 2, 1, { entries: [entry(1, 1)] }));
  assert.equal(raft.status().lastIndex, 3);
});

test('a replica with a committed, unapplied membership change does not campaign', () => {
  const change = encodeConfChange({
    changes: [{ type: ConfChangeType.addVoter, replica: 4 }], joint: false, autoLeave: false, context: new Uint8Array(0),
  });
  const log = [entry(1, 1), { term: 1, index: 2, type: EntryType.confChange, data: change }];
  const raft = open(diskWith(1, log, 2));
  raft.campaign();
  assert.equal(raft.role, 'follower');
  raft.ready();
  raft.appliedTo(2);
  raft.campaign();
  assert.equal(raft.role, 'preCandidate');
});

test('vote requests are sent only after term and log are durable', () => {
  const disk = new Disk(conf);
  const raft = open(disk);
  raft.campaign();
  for (const own of raft.ready().messagesAfterPersist.filter(({ to }) => to === 1)) raft.step(own);
  raft.step(message(MessageType.preVoteResponse, 2, 1));
  const ready = raft.ready();
  assert.equal(raft.role, 'candidate');
  assert.deepEqual(ready.hardState, { term: 1, vote: 1, commit: 0 });
  assert.ok(ready.sync);
  assert.deepEqual(ready.messages, []);
  assert.deepEqual(ready.messagesAfterPersist.map(({ type, to }) => [type, to]), [
    [MessageType.voteResponse, 1], [MessageType.vote, 2], [MessageType.vote, 3],
  ]);
});

test('a vote in a term that is durable already is synced too', () => {
  const raft = open(diskWith(5, []));
  raft.step(message(MessageType.vote, 2, 5));
  const { hardState, sync } = raft.ready();
  assert.deepEqual([hardState?.vote, sync], [2, true]);
});

test('a restarted candidate votes for nobody else in its term', () => {
  const disk = new Disk(conf);
  persist(disk, { hardState: { term: 5, vote: 1, commit: 0 }, entries: [] });
  const raft = open(disk);
  raft.step(message(MessageType.vote, 2, 5));
  assert.equal(raft.ready().messagesAfterPersist[0]?.reject, true);
});

test('a vote needs a later last term, or the same one and a log at least as long', () => {
  const isRefused = ([logTerm = 0, index = 0]: number[]): boolean | undefined => {
    const raft = open(diskWith(3, [entry(1, 1), entry(2, 2)]));
    raft.step(message(MessageType.vote, 2, 4, { logTerm, index }));
    return raft.ready().messagesAfterPersist[0]?.reject;
  };
  assert.deepEqual([[1, 9], [2, 1], [2, 2], [3, 1]].map(isRefused), [true, true, false, false]);
});

test('a granted vote of an earlier campaign does not count', () => {
  const raft = open(diskWith(4, []));
  raft.campaign();
  for (const own of raft.ready().messagesAfterPersist.filter(({ to }) => to === 1)) raft.step(own);
  raft.step(message(MessageType.preVoteResponse, 2, 4));
  assert.equal(raft.role, 'preCandidate');
  raft.step(message(MessageType.preVoteResponse, 2, 5));
  assert.equal(raft.role, 'candidate');
});

test('a read is confirmed only by a round that started after its arrival', () => {
  const disk = new Disk(conf);
  const raft = open(disk);
  elect(raft, disk);
  const noOp = raft.ready();
  persist(disk, noOp);
  if (noOp.persist !== null) raft.persisted(noOp.persist);
  raft.step(message(MessageType.appendResponse, 2, 1, { index: 1 }));
  assert.equal(raft.commit, 1);
  raft.readIndex(7);
  const round = raft.ready().messages.find(({ type }) => type === MessageType.heartbeat)?.context;
  assert.ok(round);
  raft.readIndex(8);
  assert.notEqual(raft.ready().messages.find(({ type }) => type === MessageType.heartbeat)?.context, round);
  raft.step(message(MessageType.heartbeatResponse, 2, 1, { context: round }));
  assert.deepEqual(raft.ready().readStates, [{ context: 7, index: 1 }]);
  raft.step(message(MessageType.heartbeatResponse, 2, 1, { context: round + 1 }));
  assert.deepEqual(raft.ready().readStates, [{ context: 8, index: 1 }]);
});

test('any message of a leader cancels an early campaign', () => {
  const raft = open(diskWith(1, []));
  raft.campaignWithin(3);
  raft.tick();
  raft.step(message(MessageType.heartbeat, 2, 1));
  for (let tick = 0; tick < 9; tick++) raft.tick();
  assert.equal(raft.role, 'follower');
  raft.campaignWithin(0);
  raft.tick();
  assert.equal(raft.role, 'preCandidate');
});

test('a candidate learns from any vote response that a membership change is committed', () => {
  const change = { changes: [{ type: ConfChangeType.remove, replica: 3 }], joint: false, autoLeave: false, context: new Uint8Array() };
  const log = [entry(1, 1), { term: 1, index: 2, type: EntryType.confChange, data: encodeConfChange(change) }];
  for (const reject of [false, true]) {
    const voter = open(diskWith(1, log, 2));
    voter.step(message(MessageType.preVote, 2, 2, reject ? { index: 1, logTerm: 1 } : { index: 3, logTerm: 1 }));
    const answer = voter.ready().messagesAfterPersist[0];
    assert.equal(answer?.reject, reject);
    const candidate = open(diskWith(1, log, 1));
    candidate.step(message(MessageType.preVoteResponse, 2, answer.term, { ...answer, to: 1, from: 2 }));
    assert.equal(candidate.commit, 2);
  }
});

test('a transfer back to the leader itself cancels the pending one', () => {
  const raft = leader();
  assert.equal(raft.transferLeadership(2), true);
  assert.deepEqual(raft.propose([new Uint8Array(3)]), { ok: false, reason: 'transferring' });
  raft.transferLeadership(1);
  assert.equal(raft.propose([new Uint8Array(3)]).ok, true);
});

test('a leader without a quorum steps down, also during transfers', () => {
  const raft = leader();
  for (let tick = 0; tick < 20; tick++) {
    raft.transferLeadership(2 + (tick % 2));
    raft.tick();
  }
  assert.equal(raft.isLeader, false);
});

test('transfers to alternating targets block proposals for one election timeout in total', () => {
  const raft = leader();
  for (let tick = 0; tick < 10; tick++) {
    raft.transferLeadership(2 + (tick % 2));
    assert.equal(raft.propose([new Uint8Array(3)]).ok, false);
    raft.tick();
    raft.step(message(MessageType.heartbeatResponse, 2, 1));
  }
  assert.equal(raft.propose([new Uint8Array(3)]).ok, true);
});

test('entries that the log reader returned are not changed', () => {
  const disk = diskWith(1, [entry(1, 1)]);
  const read = disk.entries.bind(disk);
  disk.entries = (...range) => Object.freeze(read(...range)) as Entry[];
  const log = new RaftLog(disk);
  log.append([entry(1, 2)]);
  assert.deepEqual(log.entries(1, 3, 1000).map(({ index }) => index), [1, 2]);
});

test('invalid options are refused by name', () => {
  const wrong = { heartbeatTicks: 0, electionTicks: 3, inflightMessagesMax: -1, messageBytesMax: Number.NaN, committedBytesMax: 1.5, id: 0 };
  for (const [name, value] of Object.entries(wrong)) assert.throws(() => open(new Disk(conf), { [name]: value }), new RegExp(`^RangeError: ${name} is ${value}: .+`));
});

test('a Ready contains nothing twice', () => {
  const raft = leader();
  raft.propose([new Uint8Array(3)]);
  assert.equal(raft.ready().entries.length, 2);
  assert.equal(raft.hasReady(), false);
  assert.equal(raft.ready().persist, null);
});

const broken: readonly (readonly [string, string, () => void])[] = [
  ['a second leader in a term', 'I1', () => {
    const raft = open(new Disk(conf));
    raft.step(message(MessageType.heartbeat, 2, 1));
    raft.step(message(MessageType.heartbeat, 3, 1));
  }],
  ['a hole between entries', 'I3', () => {
    open(new Disk(conf)).step(message(MessageType.append, 2, 1, { entries: [entry(1, 1), entry(1, 3)] }));
  }],
  ['terms that decrease', 'I3', () => {
    open(new Disk(conf)).step(message(MessageType.append, 2, 2, { entries: [entry(2, 1), entry(1, 2)] }));
  }],
  ['a commit index beyond the log', 'I8', () => {
    open(new Disk(conf)).step(message(MessageType.heartbeat, 2, 1, { commit: 1 }));
  }],
  ['an append that would replace a committed entry', 'I10', () => {
    new RaftLog(diskWith(1, [entry(1, 1)], 1)).merge(0, 0, [entry(2, 1)]);
  }],
  ['an acknowledgement beyond the leader\'s log', 'I4', () => {
    const raft = leader();
    raft.step(message(MessageType.appendResponse, 3, 1, { index: 9 }));
  }],
  ['applying what was not handed out', 'I9', () => open(diskWith(1, [entry(1, 1)], 1)).appliedTo(1)],
  ['compaction past the applied index', 'I15', () => open(diskWith(1, [entry(1, 1)], 1)).compactedTo(2)],
  ['a disk that committed more than it holds', 'I8', () => open(diskWith(1, [], 3))],
  ['a disk whose entries are of a later term than its own', 'I6', () => open(diskWith(1, [entry(2, 1)]))],
];

for (const [what, id, run] of broken) {
  test(`stops on ${what} (${id})`, () => {
    assert.throws(run, (error) => error instanceof InvariantError && error.invariant === id);
  });
}

/** Ticks until the replica's role changes. */
function ticksInRole(raft: Raft, eachTick = (): void => {}): number {
  const { role } = raft;
  let ticks = 0;
  for (; raft.role === role; ticks++) {
    raft.tick();
    eachTick();
  }
  return ticks;
}

test('a follower and a leader tolerate silence for longer than an election takes', () => {
  const follower = open(new Disk(conf), { silenceTicks: 30 });
  follower.step(message(MessageType.heartbeat, 2, 1));
  assert.equal(ticksInRole(follower), 30);
  assert.equal(ticksInRole(open(new Disk(conf), { silenceTicks: 30 })), 10, 'without a leader');

  const disk = new Disk(conf);
  const raft = open(disk, { silenceTicks: 30 });
  elect(raft, disk);
  const { term } = raft;
  const disturb = (): void => void (raft.isLeader && raft.step(message(MessageType.vote, 3, term + 1, { index: 9, logTerm: term })));
  assert.equal(ticksInRole(raft, disturb), 60, 'its votes count for the first check, and its lease holds throughout');
});

/** Lets replica 1 win a pre-vote. Its own vote is durable after `syncTicks`; no other arrives. Returns the ticks until it gives up. */
function failElection(raft: Raft, disk: Disk, syncTicks = 0): number {
  raft.campaign();
  for (const from of [2, 3]) raft.step(message(MessageType.preVoteResponse, from, raft.term + 1));
  const ready = raft.ready();
  for (let tick = 0; tick < syncTicks; tick++) raft.tick();
  persist(disk, ready);
  if (ready.persist !== null) raft.persisted(ready.persist);
  return ticksInRole(raft);
}

test('the election timeout doubles with each failed election, until a leader is known', () => {
  const disk = new Disk(conf);
  const raft = open(disk);
  assert.deepEqual(Array.from({ length: 6 }, () => failElection(raft, disk)), [10, 20, 40, 80, 160, 160]);
  raft.step(message(MessageType.heartbeat, 2, raft.term));
  assert.equal(ticksInRole(raft), 10);
  assert.equal(failElection(raft, disk), 10);
});

test("a candidate on a slow disk waits for two more syncs of a voter's", () => {
  const disk = new Disk(conf);
  assert.equal(failElection(open(disk), disk, 30), 10 + 2 * 30);
});

test('a leader takes no proposal while the target of a transfer may still sync its vote', () => {
  const disk = new Disk(conf);
  const raft = open(disk, { silenceTicks: 30 });
  elect(raft, disk);
  raft.transferLeadership(2);
  let ticks = 0;
  for (; !raft.propose([Uint8Array.of(1)]).ok; ticks++) raft.tick();
  assert.equal(ticks, 30);
});

test('a leader knows whether it got its term by a transfer', () => {
  assert.equal(leader().leadsByTransfer, false);
  const raft = open(new Disk(conf));
  raft.step(message(MessageType.timeoutNow, 2, 0));
  for (const from of [2, 3]) raft.step(message(MessageType.voteResponse, from, 1));
  assert.equal(raft.leadsByTransfer, true);
});
