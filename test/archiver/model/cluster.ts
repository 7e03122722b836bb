/** Three simulated nodes, their database, and the faults of both. */
import type { ArchiveState } from '../../../archiver/index.ts';
import { Clients, GROUPS } from './clients.ts';
import { ModelNode } from './node.ts';
import { Database } from './postgres.ts';
import { Volumes } from './raft.ts';
import { Scheduler } from './scheduler.ts';

export const GRACE_MS = 4000;
const NODES = [0, 1, 2];

/** Faults that are planted in the nodes. */
export interface Mutation {
  readonly graceMs?: number;
  readonly skipsProofs?: boolean;
}

export class ModelCluster {
  readonly scheduler: Scheduler;
  readonly volumes: Volumes;
  readonly clients: Clients;
  database: Database;
  /** A node whose statements reach another database. */
  astray: { readonly node: number; readonly database: Database } | null = null;
  /** The share of the answers of Raft and Postgres that get lost. */
  lostAnswers = 0;
  /** Faults that a node has reported at any step. */
  readonly alarms = new Set<string>();
  readonly counts = { rollbacks: 0, missing: 0, cold: 0, trimmed: 0 };
  readonly #mutation: Mutation;
  readonly #nodes: (ModelNode | null)[] = NODES.map(() => null);
  readonly #errors: unknown[] = [];

  constructor(
    scheduler: Scheduler,
    from: Mutation & Partial<Pick<ModelCluster, 'volumes' | 'database'>> = {},
  ) {
    this.scheduler = scheduler;
    this.volumes = from.volumes ?? new Volumes(scheduler, GROUPS);
    this.database = from.database ?? new Database();
    this.clients = new Clients(scheduler, this.volumes);
    this.#mutation = from;
    this.startAll();
  }

  /** A cluster that has confirmed its first position for longer than the grace. */
  static async start(seed: number, mutation: Mutation = {}): Promise<ModelCluster> {
    const cluster = new ModelCluster(new Scheduler(seed), mutation);
    await cluster.until(() => (cluster.volumes.record?.confirmed ?? null) !== null);
    await cluster.play(GRACE_MS, () => undefined);
    return cluster;
  }

  /** The faults that nodes report now. */
  get faults(): string[] {
    return this.#nodes.flatMap((node) => node?.watch.fault ?? []);
  }

  /** Clients write for so long. `atStep` may inject a fault. */
  async play(ms: number, atStep: () => void): Promise<void> {
    const { scheduler, clients, counts } = this;
    await this.#pass(ms, () => {
      if (scheduler.chance(0.03)) clients.act(this.database.tables);
      atStep();
    });
    counts.cold += clients.count('cold');
    counts.trimmed += clients.count('trimmed');
  }

  /** False if it has not held within a minute. */
  async until(holds: () => boolean): Promise<boolean> {
    for (let second = 0; second < 60; second++) {
      await this.#pass(1000);
      if (holds()) return true;
    }
    return false;
  }

  /** Ends all faults, and returns how the archive still differs from what the clients know. */
  async heal(orElse: () => boolean = () => false): Promise<string[]> {
    this.lostAnswers = 0;
    Object.assign(this.database, { isDown: false, isReadOnly: false, isLocked: false });
    this.astray = null;
    this.startAll();
    const differences = (): string[] => this.clients.differences(this.database.tables);
    await this.until(() => (differences().length === 0 && this.faults.length === 0) || orElse());
    return differences();
  }

  /** Now and then a node crashes or starts, a leader changes, or Postgres goes away for a while. */
  shake(): void {
    const { scheduler, database } = this;
    this.lostAnswers = 0.02;
    if (scheduler.chance(0.02)) this.#start(scheduler.pick(NODES));
    if (database.isDown && scheduler.chance(0.02)) database.isDown = false;
    // Calm times let writes outlast the grace.
    if (scheduler.now % (5 * GRACE_MS) > 2 * GRACE_MS) return;
    if (scheduler.chance(0.002)) this.crash(scheduler.pick(NODES));
    if (scheduler.chance(0.0003)) this.crashAll();
    if (scheduler.chance(0.003)) this.#elect(scheduler.pick(GROUPS));
    if (scheduler.chance(0.001)) database.isDown = true;
  }

  /**
   * Postgres loses a message, its last edit or an image, behind the positions' back. Once the nodes
   * have counted a row, it may be the last copy at any moment.
   */
  loseRow(): void {
    const { scheduler, database } = this;
    const { messages, images } = database.tables;
    const keys = [...messages.keys(), ...images.keys()].filter((key) => !database.counted.has(key));
    if (keys.length === 0) return;
    const key = scheduler.pick(keys);
    database.alter(scheduler.now, (tables) => {
      const hasEdit =
        (messages.get(key)?.editedVersion ?? 0) > 0 && messages.get(key)?.parts !== '';
      if (hasEdit) tables.messages.set(key, { parts: 'before the edit', editedVersion: 0 });
      else tables.messages.delete(key);
      tables.images.delete(key);
    });
  }

  /** What each running node answers to `fastpaca archive status`. */
  async status(): Promise<ArchiveState[]> {
    const nodes = this.#nodes.filter((node) => node !== null);
    const states: ArchiveState[] = [];
    for (const node of nodes) void node.report().then(({ state }) => states.push(state));
    await this.scheduler.run(this.#steps(() => states.length === nodes.length));
    return states;
  }

  /** As an operator does it, who repeats a command that fails. */
  async adopt(): Promise<void> {
    for (let isAdopted = false; !isAdopted;) {
      let isDone = false;
      void this.#nodes[0]?.keeper
        .adopt()
        .then(
          (result) => (isAdopted = result),
          () => undefined,
        )
        .finally(() => (isDone = true));
      await this.scheduler.run(this.#steps(() => isDone));
    }
  }

  crash(index: number): void {
    const node = this.#nodes[index] ?? null;
    if (node === null) return;
    node.isRunning = false;
    this.#nodes[index] = null;
    for (const group of node.terms.keys()) this.#elect(group);
  }

  crashAll(): void {
    for (const index of NODES) this.crash(index);
  }

  startAll(): void {
    for (const index of NODES) this.#start(index);
  }

  #pass(ms: number, atStep?: () => void): Promise<void> {
    const end = this.scheduler.now + ms;
    return this.scheduler.run(this.#steps(() => this.scheduler.now >= end, atStep));
  }

  *#steps(isDone: () => boolean, atStep?: () => void): Generator<void> {
    while (!isDone()) {
      atStep?.();
      yield;
      this.#afterStep();
    }
  }

  #afterStep(): void {
    if (this.#errors.length > 0) throw this.#errors[0];
    for (const fault of this.faults) this.alarms.add(fault);
    if (this.scheduler.chance(0.01)) for (const node of this.#nodes) node?.learnTerms();
  }

  #start(index: number): void {
    const { scheduler, volumes, clients } = this;
    if (this.#nodes[index] !== null) return;
    this.#nodes[index] = new ModelNode({
      scheduler,
      volumes,
      graceMs: this.#mutation.graceMs ?? GRACE_MS,
      skipsProofs: this.#mutation.skipsProofs ?? false,
      others: () => this.#nodes.filter((_, other) => other !== index),
      database: () => (this.astray?.node === index ? this.astray.database : this.database),
      losesAnswer: () => scheduler.chance(this.lostAnswers),
      imageRows: clients.imageRows,
      onRollback: () => this.counts.rollbacks++,
      onMissing: () => this.counts.missing++,
      onError: (error) => this.#errors.push(error),
    });
    const isLed = (group: number): boolean =>
      this.#nodes.some((node) => node?.terms.get(group) === volumes.group(group).term);
    for (const group of GROUPS) if (!isLed(group)) this.#elect(group);
  }

  /** The former leader learns of it only later. */
  #elect(group: number): void {
    const running = this.#nodes.filter((node) => node !== null);
    const term = this.volumes.group(group).elect();
    if (running.length > 0) this.scheduler.pick(running).terms.set(group, term);
  }
}
