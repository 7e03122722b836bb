/**
 * Durable registry of the peers' data directories, for fencing (fencing.ts): the latest state of each, from its own node
 * and from what other peers know of it. Decides whether a peer may speak as the member that it claims to be.
 *
 * Peers share what they know for this case: A and X acknowledge an entry while B is down, and then X is rolled back.
 * B never saw the entry and would elect a leader with X. A tells B, and X itself.
 */
import { messageOf } from '../base/errors.ts';
import type { NodeFacts } from '../storage/index.ts';
import { asCount, asList, asObject, asText, encodeDocument } from './documents.ts';
import { STORES_MAX, asStores, checkLineage, type Announcement, type Refusal, type StoreState } from './fencing.ts';
import { readFact } from './identity.ts';
import type { PeerHello } from './link-frames.ts';

export const PEERS_FACT = 'peers';

interface PeerRegistryOptions {
  readonly facts: NodeFacts;
  /** This node's own store: its state is StoreFence's to check. */
  readonly storeId: string;
  /** '' while this node belongs to no cluster. */
  readonly clusterId: () => string;
  /** The store that the topology table has for a node, or null if the node is not in it. */
  readonly memberStore: (name: string) => string | null;
  /** True for the store of a member that was replaced or removed. */
  readonly isRetired: (storeId: string) => boolean;
}

interface Peer extends StoreState {
  readonly name: string;
  /** Other stores, as its node knows them. */
  readonly stores: ReadonlyMap<string, StoreState>;
}

const asPeers = asList(asObject({ storeId: asText, name: asText, generation: asCount, nonce: asText, checkpoint: asCount, stores: asStores }));

export class PeerRegistry {
  readonly #options: PeerRegistryOptions;
  /** By store. */
  readonly #peers: Map<string, Peer>;
  /** Raised by every change, and the value that is on disk. */
  #revision = 0;
  #savedRevision = 0;
  #version = 0;
  #admissions: Promise<unknown> = Promise.resolve();
  #saves: Promise<unknown> = Promise.resolve();
  /** The write that has not begun: it will carry all changes made by then. */
  #nextSave: Promise<void> | null = null;

  /** Throws IdentityError if the stored registry is damaged. */
  constructor(options: PeerRegistryOptions) {
    this.#options = options;
    const stored = readFact(options.facts, PEERS_FACT, asPeers) ?? [];
    this.#peers = new Map(stored.map((peer) => [peer.storeId, { ...peer, stores: new Map(peer.stores.map((state) => [state.storeId, state])) }]));
  }

  /** Resolves to null once the peer is admitted and its state is durable, else to the reason. Decides one peer after another. */
  admit(peer: PeerHello): Promise<Refusal | null> {
    const admission = this.#admissions.then(() => this.#admit(peer));
    this.#admissions = admission;
    return admission;
  }

  /** False once a later generation of the same store has been admitted. */
  isCurrent(peer: Pick<StoreState, 'storeId' | 'generation' | 'nonce'>): boolean {
    const known = this.#peers.get(peer.storeId);
    return known !== undefined && isSameGeneration(known, peer);
  }

  /** Stores what an admitted peer announces. Durable soon, but nothing waits for it. */
  update(peer: PeerHello, { checkpoint, stores }: Announcement): void {
    if (!this.isCurrent(peer)) return;
    this.#update(peer, checkpoint, stores);
    // A failed write stops the node elsewhere.
    if (this.#savedRevision !== this.#revision) this.#save().catch(() => undefined);
  }

  /** Checks an admitted peer against what was learned since. */
  check(peer: PeerHello): Refusal | null {
    return this.#checkMembership(peer) ?? this.#checkLineage(peer);
  }

  /** The latest state of each store, as its own node announced it. */
  stores(): readonly StoreState[] {
    return [...this.#peers.values()].slice(-STORES_MAX).map(({ storeId, generation, nonce, checkpoint }) => ({ storeId, generation, nonce, checkpoint }));
  }

  /** Changes whenever `stores` does. */
  get version(): number {
    return this.#version;
  }

  /** Resolves when all updates so far are durable, or their write failed. */
  async settled(): Promise<void> {
    await this.#admissions;
    await this.#saves;
  }

  async #admit(peer: PeerHello): Promise<Refusal | null> {
    const refusal = this.#checkCluster(peer) ?? this.check(peer);
    if (refusal !== null) return refusal;
    this.#update(peer, peer.lineage.at(-1)?.checkpoint ?? 0, peer.stores);
    try {
      if (this.#savedRevision !== this.#revision) await this.#save();
    } catch (error) {
      return { code: 'failed', reason: `cannot store the generation of node '${peer.name}': ${messageOf(error)}` };
    }
    // Other peers may have announced more during the write.
    return this.#checkLineage(peer);
  }

  #checkCluster(peer: PeerHello): Refusal | null {
    const own = this.#options.clusterId();
    if (own === '') return { code: 'not_founded', reason: 'this node belongs to no cluster yet' };
    if (peer.clusterId === '') return { code: 'not_founded', reason: `node '${peer.name}' belongs to no cluster yet` };
    return peer.clusterId === own ? null : { code: 'other_cluster', reason: `node '${peer.name}' belongs to cluster ${peer.clusterId}, not to ${own}` };
  }

  #checkMembership({ name, storeId }: PeerHello): Refusal | null {
    const member = this.#options.memberStore(name);
    const isRetired = this.#options.isRetired(storeId);
    // A store that is not retired has just joined, and the table here lags: 'store_changed' would fence it.
    if (member !== null && member !== storeId) return { code: isRetired ? 'store_changed' : 'stale', reason: `node '${name}' is a member with data directory ${member}; it came with another one (${storeId})` };
    if (!isRetired) return null;
    return { code: 'removed', reason: `data directory ${storeId} of node '${name}' was removed from the cluster; when the node starts, it joins as a new member` };
  }

  #checkLineage(peer: PeerHello): Refusal | null {
    const known = this.#peers.get(peer.storeId);
    const refusal = known === undefined ? null : checkLineage(peer, known, 'here');
    if (refusal !== null) return refusal;
    for (const { name, stores } of this.#peers.values()) {
      const state = stores.get(peer.storeId);
      const objection = state === undefined ? null : checkLineage(peer, state, `by node '${name}'`);
      // A state too old to compare binds only the node that was away.
      if (objection !== null && objection.code !== 'unproven') return objection;
    }
    return null;
  }

  #update(peer: PeerHello, checkpoint: number, stores: readonly StoreState[]): void {
    const { storeId, name, generation, nonce } = peer;
    const before = this.#peers.get(storeId);
    const isSame = before !== undefined && isSameGeneration(before, peer);
    const merged = this.#merge(before?.stores ?? new Map(), stores);
    if (isSame && checkpoint <= before.checkpoint && merged === before.stores) return;
    this.#revision += 1;
    if (!isSame || checkpoint > before.checkpoint) this.#version += 1;
    this.#peers.set(storeId, { storeId, name, generation, nonce, checkpoint: isSame ? Math.max(before.checkpoint, checkpoint) : checkpoint, stores: merged });
  }

  /** The later state of each store. Where all nodes are linked this node knows as much itself, and nothing changes. */
  #merge(known: ReadonlyMap<string, StoreState>, stores: readonly StoreState[]): ReadonlyMap<string, StoreState> {
    const later = stores.filter((state) => {
      if (state.storeId === this.#options.storeId) return false;
      const own = this.#peers.get(state.storeId);
      const before = known.get(state.storeId);
      return !(own !== undefined && isSameGeneration(own, state) && own.checkpoint >= state.checkpoint) && (before === undefined || isLater(state, before));
    });
    if (later.length === 0) return known;
    const merged = new Map(known);
    for (const state of later) {
      // At the bound the store known longest is evicted. It takes as many replaced disks to get there.
      const oldest = merged.has(state.storeId) || merged.size < STORES_MAX ? undefined : merged.keys().next().value;
      if (oldest !== undefined) merged.delete(oldest);
      merged.set(state.storeId, state);
    }
    return merged;
  }

  #save(): Promise<void> {
    if (this.#nextSave !== null) return this.#nextSave;
    const save = this.#saves.then(async () => {
      this.#nextSave = null;
      const revision = this.#revision;
      await this.#options.facts.put(PEERS_FACT, encodeDocument([...this.#peers.values()].map((peer) => ({ ...peer, stores: [...peer.stores.values()] }))));
      this.#savedRevision = revision;
    });
    this.#nextSave = save;
    this.#saves = save.catch(() => undefined);
    return save;
  }
}

function isSameGeneration(a: Pick<StoreState, 'generation' | 'nonce'>, b: Pick<StoreState, 'generation' | 'nonce'>): boolean {
  return a.generation === b.generation && a.nonce === b.nonce;
}

function isLater(state: StoreState, before: StoreState): boolean {
  if (state.generation !== before.generation) return state.generation > before.generation;
  return state.nonce === before.nonce && state.checkpoint > before.checkpoint;
}
