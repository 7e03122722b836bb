/** A replica that needs a snapshot while its group takes writes: two hosts with simulated disks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HOST_DEFAULTS, RaftHost } from '../../raft/host.ts';
import type { HostOptions } from '../../raft/host.ts';
import type { SnapshotFetcher } from '../../raft/ports.ts';
import type { ConfState, GroupId, NodeId, SnapshotMeta } from '../../raft/types.ts';
import { seededRandom } from './sim/clock.ts';
import { Disk, MemoryStorage } from './sim/disk.ts';

const GROUP = 7;
const ENTRY_BYTES = 100;
const ENTRIES_PER_TICK = 10;
/** A transfer takes three times as long as the load takes to fill the log that one group may keep. */
const TRANSFER_TICKS = 60;
const LIMITS = { logKeepBytesMax: 20_000, compactTicks: 5, compactEntriesMin: 4 };
const CONF: ConfState = { voters: [1], votersOutgoing: [], learners: [2], learnersNext: [], autoLeave: false };

interface Node {
  readonly storage: MemoryStorage<null>;
  readonly host: RaftHost;
}

/** Replica 1 leads; replica 2 is a learner that was away for longer than the log reaches. */
class Pair {
  readonly nodes = new Map<NodeId, Node>();
  /** Snapshots that were begun. */
  transfers = 0;
  /** Transfers that never end and never say so. */
  lost = 0;
  #now = 0;
  #work: (() => void)[] = [];
  #timers: { readonly at: number; readonly run: () => void }[] = [];

  constructor(options: Partial<HostOptions>) {
    for (const replica of [1, 2]) this.#open(replica, { ...LIMITS, ...options });
    this.node(1).host.campaign(GROUP);
  }

  node(replica: number): Node {
    return this.nodes.get(`n${replica}`) ?? assert.fail();
  }

  get lag(): number {
    return (this.node(1).host.status(GROUP)?.commit ?? 0) - (this.node(2).host.status(GROUP)?.applied ?? 0);
  }

  /** Ticks with `load` proposals each. */
  run(ticks: number, load = ENTRIES_PER_TICK): void {
    for (let tick = 0; tick < ticks; tick++) {
      this.#now += 1;
      for (let i = 0; i < load; i++) this.node(1).host.propose(GROUP, new Uint8Array(ENTRY_BYTES), () => undefined);
      for (const { host } of this.nodes.values()) host.tick();
      const due = this.#timers.filter(({ at }) => at <= this.#now);
      this.#timers = this.#timers.filter(({ at }) => at > this.#now);
      for (const { run } of due) run();
      for (let work = this.#work.shift(); work !== undefined; work = this.#work.shift()) work();
    }
  }

  #open(replica: number, options: Partial<HostOptions>): void {
    const name = `n${replica}`;
    const schedule = (work: () => void): void => void this.#work.push(work);
    const storage = new MemoryStorage<null>(new Disk<null>(name), schedule);
    // The leader's log begins at 100: what replica 2 lacks is not in it.
    const index = replica === 1 ? 100 : 1;
    storage.createGroup(GROUP, { replica, conf: CONF, index, term: 1, state: null });
    const host = new RaftHost({ ...HOST_DEFAULTS, node: name, random: seededRandom(replica), ...options }, {
      storage,
      transport: {
        send: (to, frame) => {
          schedule(() => this.nodes.get(to)?.host.receive(name, frame));
          return true;
        },
        bufferedBytes: () => 0,
      },
      machine: { apply: () => null, applyConf: () => undefined, restored: () => undefined },
      snapshots: this.#fetcher(storage),
      directory: { node: (_group, id) => `n${id}` },
      schedule,
      fatal: (error) => assert.fail(error),
    });
    this.nodes.set(name, { storage, host });
    host.addGroup(GROUP, replica);
  }

  /** Fetches the state as it was when the transfer began. */
  #fetcher(storage: MemoryStorage<null>): SnapshotFetcher {
    let underWay = false;
    return {
      fetch: (group: GroupId, from, _index, done) => {
        if (underWay) return done(new Error('under way'), null);
        this.transfers += 1;
        if (this.transfers <= this.lost) return;
        underWay = true;
        const log = this.nodes.get(from)?.storage.log(group) ?? assert.fail();
        const meta: SnapshotMeta = { index: log.appliedIndex, term: log.term(log.appliedIndex), conf: CONF };
        this.#timers.push({
          at: this.#now + TRANSFER_TICKS,
          run: () => {
            underWay = false;
            storage.stage(group, meta, null);
            done(null, meta);
          },
        });
      },
    };
  }
}

test('a replica that needs a snapshot catches up under steady load', () => {
  const pair = new Pair({});
  pair.run(TRANSFER_TICKS * 4);
  assert.ok(pair.lag <= 2 * ENTRIES_PER_TICK, `${pair.lag} entries behind after ${pair.transfers} transfers`);
  assert.equal(pair.transfers, 1);
  pair.run(50);
  assert.ok(pair.node(1).storage.logBytes(GROUP) <= LIMITS.logKeepBytesMax, 'what it needed is not kept any longer');
});

test('a follower drops the entries that its leader has dropped', () => {
  const pair = new Pair({ logKeepBytesMax: 1_000_000 });
  pair.run(TRANSFER_TICKS * 4);
  assert.ok(pair.node(2).storage.logBytes(GROUP) <= 3 * LIMITS.compactTicks * ENTRIES_PER_TICK * ENTRY_BYTES);
});

test('above the log limit of the node the transfer starts again', () => {
  const logKeepBytesNodeMax = 40_000;
  const pair = new Pair({ logKeepBytesNodeMax });
  for (let tick = 0; tick < TRANSFER_TICKS * 4; tick++) {
    pair.run(1);
    const slack = (LIMITS.compactTicks + 1) * ENTRIES_PER_TICK * ENTRY_BYTES;
    assert.ok(pair.node(1).storage.logBytes(GROUP) <= logKeepBytesNodeMax + slack);
  }
  assert.ok(pair.transfers > 1);
  pair.run(TRANSFER_TICKS * 2, 0);
  assert.equal(pair.lag, 0, 'with less to write it arrives');
});

test('a hanging snapshot transfer does not block the next one', () => {
  const pair = new Pair({});
  pair.lost = 1;
  pair.run(TRANSFER_TICKS * 4, 0);
  assert.equal(pair.lag, 0);
  assert.equal(pair.transfers, 2);
  assert.equal(pair.node(2).host.status(GROUP)?.fetchingSnapshot, false);
});
