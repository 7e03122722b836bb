/** Whose state counts as the odd one out, and what the replicas of a group are told: never more than a majority proves. */
import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { EntryType } from '../../raft/types.ts';
import { foundingConf, foundingTopology } from '../../src/cluster/topology.ts';
import { compareMarks, StateComparison } from '../../src/replication/comparison.ts';
import type { Logger } from '../../src/telemetry/log.ts';
import { Storage } from '../../src/storage/storage.ts';
import type { RequestHandler } from '../../src/transport/peer-network.ts';
import { newDirectory, SILENT, writeGroups } from '../storage/stores.ts';

const GROUP = 7;
const VOTERS = [1, 2, 3];
const mark = (index: number, hash: number): { index: number; hash: number } => ({ index, hash });
const marks = (...known: { index: number; hash: number }[][]): Map<number, { index: number; hash: number }[]> => new Map(known.map((list, i) => [i + 1, list]));

describe('judging the states of replicas', () => {
  it('finds the one that differs from a majority of the voters, at an index that all know', async () => {
    assert.deepEqual(compareMarks(marks([mark(70, 9), mark(64, 5)], [mark(66, 1), mark(64, 5)], [mark(64, 6)]), VOTERS), { type: 'diverged', majority: mark(64, 5), replicas: [3] });
    assert.deepEqual(compareMarks(marks([mark(64, 6)], [mark(64, 5)], [mark(64, 5)]), VOTERS), { type: 'diverged', majority: mark(64, 5), replicas: [1] });
  });

  it('prefers the latest of the indexes that most know', () => {
    assert.deepEqual(compareMarks(marks([mark(70, 1), mark(64, 5)], [mark(70, 1), mark(64, 5)], [mark(70, 1), mark(64, 5)]), VOTERS), { type: 'equal', index: 70, replicas: 3 });
  });

  it('decides nothing without a majority, and knows nothing of one alone', () => {
    assert.deepEqual(compareMarks(marks([mark(64, 5)], [mark(64, 6)]), VOTERS), { type: 'undecided', index: 64, replicas: [1, 2] });
    assert.deepEqual(compareMarks(marks([mark(64, 5)], [mark(64, 6)], [mark(64, 7)]), VOTERS), { type: 'undecided', index: 64, replicas: [1, 2, 3] });
    assert.deepEqual(compareMarks(marks([mark(65, 5)], [mark(64, 6)]), VOTERS), { type: 'unknown' });
    // Two of five agree, and a learner with them: no majority of the voters.
    assert.equal(compareMarks(marks([mark(64, 5)], [mark(64, 5)], [mark(64, 6)], [mark(64, 5)]), [1, 2, 3, 5, 6]).type, 'undecided');
  });

  it('condemns a learner that differs', () => {
    assert.deepEqual(compareMarks(marks([mark(64, 5)], [mark(64, 5)], [mark(64, 5)], [mark(64, 6)]), VOTERS), { type: 'diverged', majority: mark(64, 5), replicas: [4] });
  });
});

describe('comparing replicas', () => {
  /** Handlers of the nodes, in their order. */
  let answers: RequestHandler[] = [];
  let nodes: { storage: Storage; comparison: StateComparison; damaged: string[]; log: string[] }[] = [];
  let down = new Set<string>();

  beforeEach(async () => {
    down = new Set();
    const members = ['a', 'b', 'c'].map((name) => ({ name, storeId: `store-${name}`, address: `${name}:1` }));
    const placement = foundingTopology({ clusterId: 'x', members, mintedKey: 'k' }).groups[GROUP];
    assert.ok(placement !== undefined);
    const names = placement.replicas.map(({ node }) => node);
    nodes = [];
    answers = [];
    for (const i of names.keys()) {
      const damaged: string[] = [];
      const log: string[] = [];
      const storage = await Storage.open(newDirectory(), { onDamage: (group, reason) => damaged.push(`${group}: ${reason}`) });
      await storage.createGroups([{ group: GROUP, replica: i + 1, conf: foundingConf(placement), index: 1, term: 1 }]);
      // Applied entries are in the log.
      const entries = Array.from({ length: 199 }, (_, n) => ({ index: n + 2, term: 1, type: EntryType.normal, data: Buffer.from([1]) }));
      await writeGroups(storage, { group: GROUP, entries });
      const keep = (_fields: object, line: string): void => void log.push(line);
      const logger: Logger = { ...SILENT, warn: keep, error: keep };
      const comparison = new StateComparison({
        host: {
          groups: () => [GROUP],
          isLeader: () => i === 0,
          status: () => ({ id: i + 1, role: i === 0 ? 'leader' : 'follower', term: 1, vote: 1, leader: 1, commit: 1, applied: 1, lastIndex: 1, firstIndex: 1, conf: foundingConf(placement), isConfKnown: true, progress: [2, 3].map((replica) => ({ replica, match: 1, next: 2, state: 'replicate', active: true, learner: false })), proposalsWaiting: 0, readsWaiting: 0, backlog: 0, fetchingSnapshot: false }),
        },
        storage,
        network: {
          isUp: (node) => !down.has(node),
          handle: (_kind, handler) => void answers.push(handler),
          request: (node, _kind, body, _timeoutMs, done) => void answers[names.indexOf(node)]?.(body, () => undefined)?.then((answer) => done(null, answer)),
        },
        nodeOf: (_group, replica) => names[replica - 1],
        logger,
      });
      nodes.push({ storage, comparison, damaged, log });
    }
  });

  afterEach(async () => {
    for (const { storage } of nodes) await storage.close();
  });

  const at = (i: number): (typeof nodes)[number] => {
    const node = nodes[i];
    assert.ok(node !== undefined);
    return node;
  };

  /** As the host does when it applied entries 2 to `index`; `odd` from entry 3 on. */
  function apply(i: number, index: number, isOdd = false): void {
    const { storage } = at(i);
    for (let next = 2; next <= index; next++) {
      storage.setStateHash(GROUP, next * 3 + (isOdd && next > 2 ? 1 : 0));
      storage.setApplied(GROUP, { index: next, term: 1, conf: null });
    }
  }

  it('finds replicas equal that are at different indexes, and asks no more until they move', async () => {
    apply(0, 200);
    apply(1, 130);
    apply(2, 140);
    await at(0).comparison.round();
    assert.deepEqual(at(0).comparison.stats, { comparisons: 1, mismatches: 0 });
    apply(1, 200);
    apply(2, 200);
    await at(0).comparison.round();
    await at(0).comparison.round();
    assert.deepEqual(at(0).comparison.stats, { comparisons: 2, mismatches: 0 });
    assert.deepEqual(nodes.flatMap(({ damaged }) => damaged), []);
  });

  it('takes out a follower that differs from the majority, and nobody else', async () => {
    apply(0, 70);
    apply(1, 70, true);
    apply(2, 66);
    await at(0).comparison.round();
    assert.deepEqual(nodes.map(({ damaged }) => damaged), [[], [`${GROUP}: its state differs from that of the majority at index 64`], []]);
    assert.equal(at(1).storage.stateMarks(GROUP), null);
    assert.equal(at(0).comparison.stats.mismatches, 1);
  });

  it('takes out the leader when it is the odd one', async () => {
    apply(0, 5, true);
    apply(1, 5);
    apply(2, 5);
    await at(0).comparison.round();
    assert.deepEqual(nodes.map(({ damaged }) => damaged.length), [1, 0, 0]);
  });

  it('only tells when one is away and the other two differ, until a majority answers', async () => {
    apply(0, 5, true);
    apply(1, 5);
    apply(2, 5);
    down.add('c');
    await at(0).comparison.round();
    await at(0).comparison.round();
    assert.deepEqual(nodes.flatMap(({ damaged }) => damaged), []);
    assert.deepEqual(at(0).comparison.undecided(), [`group ${GROUP}: the states of replicas 1 and 2 differ, and no majority says which is right`]);
    assert.equal(at(0).log.length, 1, 'told once');
    down.clear();
    await at(0).comparison.round();
    assert.deepEqual([at(0).damaged.length, at(0).comparison.undecided()], [1, []]);
  });

  it('ignores requests about another replica, or about a hash that is its own', async () => {
    apply(1, 5);
    const send = async (request: object): Promise<string> => Buffer.from((await answers[1]?.(Buffer.from(JSON.stringify({ request, timeoutMs: 1 })), () => undefined)) ?? []).toString();
    for (const request of [{ group: 9, replica: 2, majority: null }, { group: GROUP, replica: 3, majority: mark(5, 1) }]) assert.match(await send(request), /not_found/);
    for (const majority of [null, mark(5, 15), mark(4711, 1)]) assert.match(await send({ group: GROUP, replica: 2, majority }), /"marks":\[\{"index":5,"hash":15\}/);
    assert.deepEqual(at(1).damaged, []);
  });
});
