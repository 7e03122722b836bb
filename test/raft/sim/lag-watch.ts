/** The part of a simulated server that judges its lag: the real meter and judge, over modelled statuses. */
import type { NodeId } from '../../../raft/types.ts';
import { DelayMeter } from '../../../src/cluster/delay-meter.ts';
import { LagJudge, type Standing } from '../../../src/cluster/lag.ts';
import type { Clock } from './clock.ts';
import type { Life, SimNode, World } from './node.ts';

const STATUS_MS = 1000;

/** The syncs of one process, timed as the product's writer times them. */
export class Syncs {
  readonly #clock: Clock;
  /** The oldest first. */
  readonly #running = new Set<{ readonly at: number }>();
  #last = { lastBatchMs: 0, lastBatchAt: -Infinity };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  run(ms: number, done: () => void = () => {}): void {
    const sync = { at: this.#clock.now };
    this.#running.add(sync);
    this.#clock.after(ms, () => {
      this.#running.delete(sync);
      this.#last = { lastBatchMs: ms, lastBatchAt: this.#clock.now };
      done();
    });
  }

  stats() {
    const [oldest] = this.#running;
    return { ...this.#last, stalledMs: oldest === undefined ? 0 : this.#clock.now - oldest.at };
  }
}

export class LagWatch {
  readonly judge: LagJudge;
  readonly #node: SimNode;
  readonly #world: World;
  readonly #syncs: Syncs;
  readonly #meter: DelayMeter;
  readonly #standings = new Map<NodeId, Standing>();
  #linked: readonly NodeId[] = [];
  #dueAt = 0;

  constructor(node: SimNode, world: World, syncs: Syncs) {
    const now = (): number => world.clock.now;
    const log = (fields: unknown): void =>
      world.trace(() => `${node.id} ${JSON.stringify(fields)}`);
    this.#node = node;
    this.#world = world;
    this.#syncs = syncs;
    this.#meter = new DelayMeter({ now, disk: () => syncs.stats() });
    this.judge = new LagJudge({ now, isStarting: () => false, logger: { info: log, warn: log } });
  }

  standingOf(peer: NodeId): Standing | undefined {
    return this.#standings.get(peer);
  }

  /** Exchanges statuses once a second, and when a link has come up. */
  round(life: Life, linked: readonly NodeId[]): void {
    const { now } = this.#world.clock;
    for (const peer of this.#linked) if (!linked.includes(peer)) this.#meter.linkLost(peer);
    const hasNewLink = linked.some((peer) => !this.#linked.includes(peer));
    this.#linked = linked;
    if (!hasNewLink && now < this.#dueAt) return;
    this.#dueAt = now + STATUS_MS;
    // While any node writes, every node stores its checkpoints.
    if (this.#syncs.isIdle) this.#syncs.run(this.#node.diskMs());
    this.#exchange(life);
  }

  #exchange(life: Life): void {
    const sample = this.#meter.sample();
    const answers: Standing[] = [];
    let open = this.#linked.length;
    this.judge.note(sample);
    if (open === 0) this.judge.compare(sample, answers);
    for (const name of this.#linked) {
      const ended = this.#meter.requestSent(name);
      this.#ask(name, (standing) => {
        if (this.#node.life !== life) return;
        ended(standing !== undefined);
        if (standing !== undefined) {
          this.#standings.set(name, standing);
          answers.push(standing);
        }
        if (--open === 0) this.judge.compare(sample, answers);
      });
    }
  }

  #ask(name: NodeId, done: (standing: Standing | undefined) => void): void {
    const { clock, network, nodes } = this.#world;
    const oneWay = (arrive: () => void): void =>
      clock.after(network.delay(this.#node.id, name), arrive);
    oneWay(() => {
      const peer = nodes.get(name)?.life?.lag;
      const standing = peer === undefined ? undefined : peer.judge.standing(peer.#meter.sample());
      oneWay(() => done(standing));
    });
  }
}
