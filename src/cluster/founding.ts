/**
 * Founding decides once who the first members of a cluster are, in two phases. The node with the lowest name proposes a
 * record of exactly `clusterSize` members. Each member promises one record in its life, synced before it answers. With
 * all promises the proposer commits, and the others commit when they learn of it.
 *
 * Absence never founds a cluster: a record needs the promise of every member, and no member promises two. A node without
 * a promise that meets a founded cluster never founds: it asks to join.
 */
import { randomBytes, randomUUID } from 'node:crypto';
import type { FastifyInstance } from 'fastify';
import { ApiError, messageOf } from '../base/errors.ts';
import type { Logger } from '../telemetry/log.ts';
import type { NodeFacts } from '../storage/index.ts';
import { asFoundingRecord, asObject, asText, compareNames, encodeDocument, readFact, readFounded, recordDigest, writeFounded, type FoundingRecord, type Member, type NodeIdentity, type PeerDialer, type PeerKeys } from '../transport/index.ts';
import { asAdmission, asJoinRequest, type Admission } from './admission.ts';
import { Discovery, HELLO_PATH, asNodeHello, publicRecord, type NodeHello, type PublicRecord } from './discovery.ts';
import { commonFormats, OWN_FORMATS } from './formats.ts';
import { readRejoin, type Rejoin } from './store-replacement.ts';
import { writeTableCopy } from './topology-machine.ts';

const PROMISE_PATH = '/founding/promise';
const COMMIT_PATH = '/founding/commit';
const JOIN_PATH = '/join';
export const PROMISE_FACT = 'founding/promise';
const JOIN_RETRY_MS = 500;
const ONLY_SEEDS = '; without FASTPACA_CLUSTER_SECRET, each must be in FASTPACA_CLUSTER_SEED';

/**
 * `refused`: the promise or the data directory of this node contradicts the cluster that exists.
 * `joiner`: the cluster that exists was founded without this data directory, which asks to join.
 */
export type FoundingState = 'founding' | 'founded' | 'refused' | 'joiner';

interface FoundingOptions {
  readonly facts: NodeFacts;
  readonly identity: NodeIdentity;
  /** This node as the cluster should know it. */
  readonly self: Member;
  /** Exact number of founding members. 1: founds at once, unless a seed belongs to a cluster. */
  readonly clusterSize: number;
  /** The only node that may found a cluster of one; null: any. */
  readonly founder: string | null;
  readonly seeds: readonly string[];
  readonly keys: PeerKeys;
  readonly dialer: PeerDialer;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
  /** Called once, after the record is synced; during `open` if it was synced before. */
  readonly onFounded: (record: FoundingRecord) => void;
  /** Decides about a node that wants to join. Throws ApiError. */
  readonly admit: (member: Member, record: FoundingRecord) => Promise<Admission>;
  /** Member `by` knows this directory as a member, but it has lost its promise. */
  readonly onRolledBack: (by: string, reason: string) => void;
  readonly fatal: (error: Error) => void;
}

export class Founding {
  readonly #options: FoundingOptions;
  readonly discovery: Discovery;
  readonly #rejoin: Rejoin | null;
  #state: FoundingState = 'founding';
  #record: FoundingRecord | null = null;
  #promise: FoundingRecord | null = null;
  /** Why this node can never found or join. */
  #blocked: string | null = null;
  /** Why it has not joined yet; null before the first answer. */
  #notAdmitted: string | null = null;
  #joinedAtMs = Number.NEGATIVE_INFINITY;
  /** Answers to the own proposal: null for a promise, else why not. Not stored: asking again is harmless. */
  readonly #promises = new Map<string, string | null>();
  /** Writes of the promise and the record, one after another. */
  #lastWrite: Promise<unknown> = Promise.resolve();
  #isStepping = false;
  #isStepDue = false;
  #closed = false;

  constructor(options: FoundingOptions) {
    this.#options = options;
    this.#rejoin = readRejoin(options.facts);
    this.discovery = new Discovery({
      seeds: [...new Set([...options.seeds, ...(this.#rejoin?.addresses ?? [])])],
      self: () => this.hello(),
      storeId: options.identity.storeId,
      dialer: options.dialer,
      isOpen: () => options.keys.isOpen,
      onChange: () => void this.#steps(),
    });
  }

  /** Continues from what the disk says. Founding goes on after this resolves, until `onFounded`. */
  async open(): Promise<void> {
    const { facts, keys, clusterSize, founder, identity, seeds } = this.#options;
    const promise = readFact(facts, PROMISE_FACT, asFoundingRecord);
    if (promise !== null) this.#setPromise(promise);
    const record = readFounded(facts);
    if (record !== null) this.#setFounded(record);
    else if (this.#rejoin !== null) {
      keys.setFounded(this.#rejoin.mintedKey);
      this.#state = 'joiner';
      this.#notAdmitted = `the store of this node was replaced, and it looks for its cluster to join it again (${this.#rejoin.reason})`;
    } else if (clusterSize === 1 && promise === null) {
      if (founder !== null && founder !== identity.name) this.#notAdmitted = `waiting for the cluster that node '${founder}' founds (FASTPACA_CLUSTER_FOUNDER)`;
      if (this.#notAdmitted !== null || (await this.discovery.findsCluster())) this.#state = 'joiner';
      else await this.#commit(this.#createRecord([]));
    }
    const isAlone = seeds.length === 0 && this.#rejoin === null && this.#record?.members.length === 1;
    if (!isAlone) this.discovery.open();
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.discovery.close();
    // A write under way may still call `onFounded`.
    await this.#lastWrite;
  }

  get state(): FoundingState {
    return this.#state;
  }

  /** The committed record, or null. */
  get record(): FoundingRecord | null {
    return this.#record;
  }

  hello(): NodeHello {
    const { self, identity, clusterSize } = this.#options;
    return {
      ...self,
      clusterId: this.#record?.clusterId ?? '',
      generation: identity.generation,
      clusterSize,
      founded: this.#record === null ? null : publicRecord(this.#record),
      promised: this.#promise === null ? null : recordDigest(this.#promise),
      blocked: this.#blocked ?? (this.#state === 'joiner' ? this.#joinReason() : null),
      known: [...(this.#record?.members ?? []), ...this.discovery.seen()].map(({ address }) => address),
      formats: OWN_FORMATS,
    };
  }

  /** Why this node is not founded, one line each; empty once it is. */
  missing(): readonly string[] {
    if (this.#state === 'founded') return [];
    if (this.#blocked !== null) return [this.#blocked];
    if (this.#state === 'joiner') return [this.#joinReason()];
    const lines = [...(this.#promise === null ? this.#obstacles() : this.#missingPromises(this.#promise)), ...this.discovery.unanswered()];
    return lines.length > 0 ? lines : ['all nodes are here; waiting for the one with the lowest name to propose the cluster'];
  }

  /** Serves the calls of other nodes, which have proved a key. Handlers throw ApiError and DocumentError. */
  mount(app: FastifyInstance): void {
    app.post(HELLO_PATH, async ({ body }) => {
      this.discovery.learn(asNodeHello(body, 'hello'));
      return this.hello();
    });
    app.post(PROMISE_PATH, async ({ body }) => this.#givePromise(asObject({ record: asFoundingRecord })(body, 'body').record));
    app.post(COMMIT_PATH, async ({ body }) => this.#commitPromised(asObject({ digest: asText })(body, 'body').digest));
    app.post(JOIN_PATH, async ({ body }) => {
      const member = asJoinRequest(body, 'body');
      if (this.#record === null) throw refusal('this node belongs to no cluster yet');
      return this.#options.admit(member, this.#record);
    });
  }

  // --- the proposer ------------------------------------------------------------------------------------------------

  async #steps(): Promise<void> {
    this.#isStepDue = true;
    if (this.#isStepping) return;
    this.#isStepping = true;
    try {
      while (this.#isStepDue && this.#state !== 'founded' && !this.#closed) {
        this.#isStepDue = false;
        await this.#step();
      }
    } catch (error) {
      this.#fail(error);
    }
    this.#isStepping = false;
  }

  async #step(): Promise<void> {
    const founded = this.discovery.seen().flatMap((hello) => (hello.founded === null ? [] : [{ hello, record: hello.founded }]));
    const clusters = new Map(founded.map(({ hello, record }) => [record.clusterId, hello.name]));
    if (clusters.size > 1) {
      this.#notAdmitted = `nodes of ${clusters.size} clusters answer: ${[...clusters].map(([cluster, name]) => `'${name}' of ${cluster}`).join(', ')}`;
      if (this.#state === 'founding' && this.#promise === null) this.#state = 'joiner';
      return;
    }
    for (const { hello, record } of founded) if (this.#record === null) await this.#meetCluster(hello, record);
    if (this.#record !== null || this.#state !== 'founding') return;
    if (this.#promise === null && this.#obstacles().length === 0 && this.#isLowest()) await this.#promiseOnce(this.#createRecord(this.discovery.seen()));
    if (this.#promise !== null && this.#isProposer(this.#promise)) await this.#collectPromises(this.#promise);
  }

  /** Why this node cannot propose a record yet; empty if it sees all members. */
  #obstacles(): readonly string[] {
    const { clusterSize, identity, keys } = this.#options;
    const seen = this.discovery.seen();
    const clashes = this.discovery.nameClashes();
    if (clashes.length > 0) return clashes;
    const names = [identity.name, ...seen.map((hello) => hello.name)].sort(compareNames);
    // A member with an emptied disk and no secret must not found a second cluster beside its own.
    const obstacles = keys.isOpen ? this.discovery.strangers().map((address) => `a node at ${address} has a key that this node lacks, and may belong to an existing cluster`) : [];
    if (names.length > clusterSize) obstacles.push(`founding a cluster of ${clusterSize}, but ${names.length} nodes are here: ${names.join(', ')}; FASTPACA_CLUSTER_SIZE must be the exact number`);
    if (names.length < clusterSize) obstacles.push(`founding a cluster of ${clusterSize}: seen ${names.join(', ')}; ${clusterSize - names.length} more needed${keys.isOpen ? ONLY_SEEDS : ''}`);
    for (const hello of seen) {
      if (hello.clusterSize !== clusterSize) obstacles.push(`node '${hello.name}' founds a cluster of ${hello.clusterSize}, this node one of ${clusterSize} (FASTPACA_CLUSTER_SIZE)`);
      if (hello.blocked !== null) obstacles.push(`node '${hello.name}' cannot take part: ${hello.blocked}`);
      if (hello.promised !== null && hello.founded === null && this.#isLowest()) obstacles.push(`node '${hello.name}' has promised to found another cluster (record ${short(hello.promised)})`);
    }
    return obstacles;
  }

  #isLowest(): boolean {
    return this.discovery.seen().every((hello) => compareNames(this.#options.identity.name, hello.name) < 0);
  }

  #isProposer(record: FoundingRecord): boolean {
    return record.members[0]?.storeId === this.#options.identity.storeId;
  }

  #createRecord(others: readonly NodeHello[]): FoundingRecord {
    const members = [this.#options.self, ...others].map(({ name, storeId, address, zone }): Member => ({ name, storeId, address, ...(zone === undefined ? {} : { zone }) }));
    members.sort((a, b) => compareNames(a.name, b.name));
    const record = { clusterId: randomUUID(), members, mintedKey: this.#options.keys.isOpen ? randomBytes(32).toString('hex') : '' };
    const spoken = others.flatMap(({ formats }) => formats ?? []);
    // An older founder ignores `formats`, and all founders must make the same table.
    return spoken.length < others.length ? record : { ...record, formats: commonFormats([OWN_FORMATS, ...spoken]) };
  }

  /** Asks every member that has not promised, and commits once all have. */
  async #collectPromises(record: FoundingRecord): Promise<void> {
    const others = record.members.slice(1);
    const digest = recordDigest(record);
    const missing = others.filter(({ name }) => this.#promises.get(name) !== null);
    await Promise.all(missing.map(async (member) => void this.#promises.set(member.name, await this.#requestPromise(member, record))));
    if (this.#closed || others.some(({ name }) => this.#promises.get(name) !== null)) return;
    await this.#commit(record);
    // Best effort: a member that misses it sees a founded one at its next poll.
    await Promise.allSettled(others.map((member) => this.discovery.call(member.address, COMMIT_PATH, { digest })));
  }

  /** Null if the member promised, else why not. */
  async #requestPromise(member: Member, record: FoundingRecord): Promise<string | null> {
    // The member may have moved since the record was written.
    const address = this.discovery.addresses().get(member.name) ?? member.address;
    try {
      const { promised, storeId } = asObject({ promised: asText, storeId: asText })(await this.discovery.call(address, PROMISE_PATH, { record }), 'answer');
      return promised === recordDigest(record) && storeId === member.storeId ? null : `another node answers at ${address}`;
    } catch (error) {
      return messageOf(error);
    }
  }

  #missingPromises(promise: FoundingRecord): readonly string[] {
    if (!this.#isProposer(promise)) return [`promised ${describe(promise)}; waiting for node '${promise.members[0]?.name ?? ''}' to commit it`];
    const missing = promise.members.slice(1).filter(({ name }) => this.#promises.get(name) !== null);
    return missing.map(({ name }) => `node '${name}' has not promised ${describe(promise)}: ${this.#promises.get(name) ?? 'not asked yet'}`);
  }

  // --- every member --------------------------------------------------------------------------------------------------

  async #givePromise(record: FoundingRecord): Promise<object> {
    this.#checkRecord(record);
    const { name, storeId } = this.#options.identity;
    const promised = await this.#promiseOnce(record);
    const digest = recordDigest(record);
    if (recordDigest(promised) !== digest) throw refusal(`node '${name}' has promised ${describe(promised)}; it cannot promise ${describe(record)}`);
    return { promised: digest, storeId };
  }

  #checkRecord(record: FoundingRecord): void {
    const { identity, clusterSize } = this.#options;
    const { name, storeId } = identity;
    if (this.#record !== null && recordDigest(this.#record) !== recordDigest(record)) throw refusal(`node '${name}' belongs to ${describe(this.#record)} already`);
    if (this.#blocked !== null) throw refusal(this.#blocked);
    if (this.#state === 'joiner') throw refusal(this.#joinReason());
    if (record.members.length !== clusterSize) throw refusal(`node '${name}' founds a cluster of ${clusterSize}, not of ${record.members.length}`);
    const self = record.members.find((member) => member.name === name);
    if (self === undefined) throw refusal(`${describe(record)} does not name node '${name}'`);
    if (self.storeId !== storeId) throw refusal(`${describe(record)} names node '${name}' with another data directory (store ${self.storeId}, here ${storeId})`);
    // Without a secret the caller may be anyone, so the proposer must show the record at a seed's address.
    const proposer = this.discovery.seen().find((hello) => hello.storeId === record.members[0]?.storeId);
    if (this.#options.keys.isOpen && this.#promise === null && proposer?.promised !== recordDigest(record)) {
      throw refusal(`node '${name}' has no FASTPACA_CLUSTER_SECRET, and no node of its FASTPACA_CLUSTER_SEED proposes ${describe(record)}`);
    }
  }

  /** Promises `record` unless this node has promised before. Resolves to the promise that holds, synced. */
  #promiseOnce(record: FoundingRecord): Promise<FoundingRecord> {
    return this.#write(async () => {
      if (this.#promise !== null) return this.#promise;
      if (this.#closed) throw new Error('this node is closing');
      await this.#options.facts.put(PROMISE_FACT, encodeDocument(record));
      this.#setPromise(record);
      return record;
    });
  }

  #setPromise(record: FoundingRecord): void {
    this.#promise = record;
    this.#options.keys.addMinted(record.mintedKey);
  }

  async #commitPromised(digest: string): Promise<object> {
    const record = this.#record ?? this.#promise;
    if (record === null || recordDigest(record) !== digest) {
      throw refusal(`node '${this.#options.identity.name}' has not promised record ${short(digest)}${record === null ? '' : ` but ${describe(record)}`}`);
    }
    await this.#commit(record);
    return { committed: digest };
  }

  async #meetCluster(hello: NodeHello, founded: PublicRecord): Promise<void> {
    const { identity } = this.#options;
    if (this.#promise !== null) {
      if (recordDigest(this.#promise) === founded.digest) return this.#commit(this.#promise);
      // Its promise may yet commit: it cannot belong to both.
      return this.#block(`node '${hello.name}' belongs to cluster ${founded.clusterId}, but this node has promised ${describe(this.#promise)}`);
    }
    if (founded.members.some((member) => member.storeId === identity.storeId)) {
      const reason = `node '${identity.name}' is a member of cluster ${founded.clusterId}, but its data directory has lost its promise: it was rolled back`;
      if (this.#blocked === null) this.#options.onRolledBack(hello.name, reason);
      return this.#block(reason);
    }
    const own = this.#rejoin?.clusterId ?? '';
    if (own !== '' && own !== founded.clusterId) return this.#setNotAdmitted(`node '${hello.name}' belongs to cluster ${founded.clusterId}, but this node to cluster ${own}`);
    await this.#join(hello, founded);
  }

  async #join(hello: NodeHello, founded: PublicRecord): Promise<void> {
    if (performance.now() - this.#joinedAtMs < JOIN_RETRY_MS) return;
    this.#joinedAtMs = performance.now();
    this.#state = 'joiner';
    try {
      const admission = asAdmission(await this.discovery.call(hello.address, JOIN_PATH, this.#options.self), 'answer');
      if (recordDigest(admission.record) !== founded.digest) throw new Error('it sent the record of another cluster');
      if (!this.#closed) await this.#commit(admission.record, admission.table);
    } catch (error) {
      this.#setNotAdmitted(`node '${hello.name}' does not admit this node: ${messageOf(error)}`);
    }
  }

  #joinReason(): string {
    return this.#notAdmitted ?? `node '${this.#options.identity.name}' asks to join a cluster that was founded without its data directory`;
  }

  #setNotAdmitted(reason: string): void {
    if (this.#notAdmitted === reason) return;
    this.#notAdmitted = reason;
    this.#options.logger.warn({ type: 'founding', reason }, 'not admitted to the cluster yet');
  }

  /** `table`: for a node that joins. */
  #commit(record: FoundingRecord, table: Admission['table'] | null = null): Promise<void> {
    return this.#write(async () => {
      if (this.#record !== null || this.#closed) return;
      // First: a member that joined needs the table to know its place.
      if (table !== null) await writeTableCopy(this.#options.facts, table);
      await writeFounded(this.#options.facts, record);
      this.#setFounded(record);
    });
  }

  #setFounded(record: FoundingRecord): void {
    this.#record = record;
    this.#state = 'founded';
    const { keys, logger } = this.#options;
    keys.setFounded(record.mintedKey);
    if (keys.all.length === 0) logger.warn({ type: 'founding' }, 'no other node can connect: this cluster needs FASTPACA_CLUSTER_SECRET for that, which is not set');
    this.discovery.settle();
    logger.info({ type: 'founding', cluster_id: record.clusterId, founders: record.members.map((member) => member.name) }, 'this node is a member of a cluster');
    this.#options.onFounded(record);
  }

  #block(reason: string): void {
    if (this.#blocked !== null) return;
    this.#blocked = reason;
    this.#state = 'refused';
    this.#options.logger.warn({ type: 'founding', reason }, 'this node cannot found or join');
  }

  #write<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#lastWrite.then(work);
    // After a failed write only a restart can tell what the disk holds.
    this.#lastWrite = result.catch((error: unknown) => this.#fail(error));
    return result;
  }

  #fail(error: unknown): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#options.fatal(error instanceof Error ? error : new Error(String(error)));
  }
}

function refusal(message: string): ApiError {
  return new ApiError('conflict', message);
}

function describe(record: FoundingRecord): string {
  return `cluster ${short(record.clusterId)} of ${record.members.map((member) => member.name).join(', ')}`;
}

function short(id: string): string {
  return id.slice(0, 8);
}
