/** Reads at a follower: when its request confirms the leader, and how it learns what is committed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MessageType } from '../../raft/types.ts';
import type { ConfState, Message, ReplicaId } from '../../raft/types.ts';
import { Cluster } from './golden/cluster.ts';

const LIMITS = {
  messageBytesMax: 4096,
  inflightMessagesMax: 16,
  inflightBytesMax: 65536,
  uncommittedBytesMax: 65536,
  committedBytesMax: 65536,
};
const DATA = new TextEncoder().encode('x');
const THREE = { voters: [1, 2, 3] };

function clusterOf(members: Partial<ConfState>): Cluster {
  const conf = {
    voters: [],
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
    ...members,
  };
  return new Cluster(
    [...new Set([...conf.voters, ...conf.votersOutgoing, ...conf.learners])],
    conf,
    LIMITS,
  );
}

/** A cluster that replica 1 leads in term 1. Every replica has applied index 1. */
function ledByOne(members: Partial<ConfState>): Cluster {
  const cluster = clusterOf(members);
  cluster.raft(1).campaign();
  cluster.stabilize();
  return cluster;
}

/** Reads at a replica, without any tick. Returns the events that follow. */
function read(cluster: Cluster, id: ReplicaId): string {
  cluster.trace.length = 0;
  cluster.read(id);
  cluster.stabilize();
  return cluster.trace.join('\n');
}

function write(cluster: Cluster, leader: ReplicaId): void {
  assert.ok(cluster.raft(leader).propose([DATA]).ok);
  cluster.stabilize();
}

/** One round: every replica handles its Ready, and the messages arrive. */
function exchange(cluster: Cluster): void {
  for (const id of cluster.ids()) cluster.process(id);
  cluster.deliver();
}

/** Cuts `side` off with the leader 1. The others elect `successor`, which commits a write. */
function depose(cluster: Cluster, side: readonly ReplicaId[], successor: ReplicaId): void {
  for (const other of cluster.ids().filter((id) => !side.includes(id))) {
    for (const id of side) {
      cluster.cut(id, other);
      cluster.cut(other, id);
    }
    cluster.raft(other).forgetLeader();
  }
  cluster.raft(successor).campaign();
  cluster.stabilize();
  write(cluster, successor);
  assert.ok(cluster.raft(1).isLeader);
  assert.ok(cluster.raft(successor).commit > cluster.raft(1).commit);
}

function message(
  fields: Pick<Message, 'type' | 'from' | 'to' | 'term'> & Partial<Message>,
): Message {
  return {
    index: 0,
    logTerm: 0,
    commit: 0,
    entries: [],
    reject: false,
    rejectHint: 0,
    context: 7,
    ...fields,
  };
}

const WITHOUT_HEARTBEATS: Record<string, Partial<ConfState>> = {
  'two voters': { voters: [1, 2] },
  'three voters': THREE,
  'three voters and two learners': { ...THREE, learners: [4, 5] },
  'a joint configuration with both in each half': { voters: [1, 2, 4], votersOutgoing: [1, 2, 3] },
};
for (const [name, members] of Object.entries(WITHOUT_HEARTBEATS)) {
  test(`a follower and its leader confirm a read alone: ${name}`, () => {
    const events = read(ledByOne(members), 2);
    assert.match(events, /2 read 1 is served at 1/);
    assert.doesNotMatch(events, /heartbeat/);
  });
}

const WITH_HEARTBEATS: Record<string, Partial<ConfState>> = {
  'four voters': { voters: [1, 2, 3, 4] },
  'five voters': { voters: [1, 2, 3, 4, 5] },
  'a learner': { voters: [1, 3, 4], learners: [2] },
  'a voter of the incoming half only': { voters: [1, 2, 3], votersOutgoing: [1, 3, 4] },
  'a voter of the outgoing half only': { voters: [1, 3, 4], votersOutgoing: [1, 2, 3] },
  'a leader of the outgoing half only': { voters: [2, 3, 4], votersOutgoing: [1, 2, 3] },
};
for (const [name, members] of Object.entries(WITH_HEARTBEATS)) {
  test(`a read at a follower waits for heartbeats: ${name}`, () => {
    assert.match(read(ledByOne(members), 2), /heartbeat ok[^]*2 read 1 is served at 1/);
  });
}

test('a deposed leader of five voters serves no read of its last follower', () => {
  const cluster = ledByOne({ voters: [1, 2, 3, 4, 5] });
  depose(cluster, [1, 2], 3);
  assert.doesNotMatch(read(cluster, 2), /is served/);
});

test('a deposed leader serves no read of a learner', () => {
  const cluster = ledByOne({ ...THREE, learners: [4] });
  depose(cluster, [1, 4], 2);
  assert.doesNotMatch(read(cluster, 4), /is served/);
});

test('a request of a later term is refused, and ends the leadership', () => {
  const leader = ledByOne(THREE).raft(1);
  leader.step(message({ type: MessageType.readIndex, from: 2, to: 1, term: 2 }));
  assert.partialDeepStrictEqual(leader.ready().messages, [
    { type: MessageType.readIndexResponse, reject: true },
  ]);
  assert.equal(leader.isLeader, false);
});

test('a request of an earlier term is refused', () => {
  const cluster = ledByOne(THREE);
  depose(cluster, [1], 2);
  const leader = cluster.raft(2);
  leader.step(message({ type: MessageType.readIndex, from: 3, to: 2, term: 1 }));
  assert.partialDeepStrictEqual(leader.ready().messages, [
    { type: MessageType.readIndexResponse, reject: true },
  ]);
});

test("a follower's request does not confirm a read of the leader, which may have begun later", () => {
  const leader = ledByOne(THREE).raft(1);
  leader.readIndex(1);
  leader.step(message({ type: MessageType.readIndex, from: 2, to: 1, term: 1 }));
  assert.deepEqual(leader.ready().readStates, []);
});

test('a new leader answers a follower only after the first commit of its term', () => {
  const cluster = clusterOf(THREE);
  cluster.raft(1).campaign();
  while (cluster.raft(2).leader === 0) exchange(cluster);
  cluster.node(2).held = true;
  cluster.node(3).held = true;
  assert.doesNotMatch(read(cluster, 2), /is served/);
  cluster.node(3).held = false;
  cluster.stabilize();
  const events = cluster.trace.join('\n');
  assert.match(events, /2 read 1 is served at 1/);
  assert.doesNotMatch(events, /heartbeat/);
});

test('a follower learns the commit index from the answer', () => {
  const cluster = ledByOne(THREE);
  // The leader gets no acknowledgement from 2, so it sends no commit message there.
  cluster.cut(2, 1);
  write(cluster, 1);
  cluster.heal();
  assert.equal(cluster.raft(2).commit, 1);
  read(cluster, 2);
  assert.equal(cluster.raft(2).applied, 2);
});

test('an answer does not commit the entry of another leader at its index', () => {
  const cluster = ledByOne(THREE);
  cluster.cut(1, 2);
  cluster.cut(1, 3);
  write(cluster, 1);
  depose(cluster, [1], 2);
  const stale = cluster.raft(1);
  stale.step(message({ type: MessageType.heartbeat, from: 2, to: 1, term: 2 }));
  stale.step(message({ type: MessageType.readIndexResponse, from: 2, to: 1, term: 2, index: 2 }));
  assert.equal(stale.commit, 1);
});

test('a follower that lost entries with its link gets them with the answer', () => {
  const cluster = ledByOne(THREE);
  cluster.cut(1, 2);
  cluster.raft(1).reportUnreachable(2);
  write(cluster, 1);
  cluster.heal();
  assert.doesNotMatch(read(cluster, 2), /heartbeat/);
  assert.equal(cluster.raft(2).applied, 2);
});
