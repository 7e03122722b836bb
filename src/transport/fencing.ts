/**
 * Fencing of stale disks: a data directory that was wiped, copied or rolled back never votes as the member it was.
 *
 * 1. Every open of a data directory takes the next generation and a random nonce, synced before use (identity.ts).
 * 2. After a node promised something (a log entry, a vote), it syncs the next checkpoint within a second, and then
 *    announces it to its peers.
 * 3. Each node stores the latest generation and checkpoint that it knows of every directory (peer-registry.ts), and
 *    passes them on. So a node that was down also learns what the directories of the others have promised.
 * 4. A directory that lacks a generation or checkpoint that a peer knows of has lost promises. Peers refuse it, and its
 *    node fences itself. The next start replaces the store by an empty one (cluster/store-replacement.ts).
 *
 * A directory that was rolled back to within the last second before its node died is not detected.
 */
import { within } from '../base/pause.ts';
import type { NodeFacts } from '../storage/index.ts';
import { asCount, asList, asObject, asText, encodeDocument, type Decoder } from './documents.ts';
import { CHECKPOINT_FACT, LINEAGE_MAX, readFact, type Generation, type NodeIdentity } from './identity.ts';

const CHECKPOINT_MS = 1000;
/** A hanging disk must not delay the end of the process for the last checkpoint. */
const LAST_CHECKPOINT_MS_MAX = 1000;
export const FENCED_FACT = 'identity/fenced';
/** Stores in one document; a document with more is refused. */
export const STORES_MAX = 256;

/** Latest known state of a data directory. */
export interface StoreState {
  readonly storeId: string;
  readonly generation: number;
  readonly nonce: string;
  readonly checkpoint: number;
}

/** A node's latest checkpoint, and the states of other stores that it knows. */
export interface Announcement {
  readonly checkpoint: number;
  readonly stores: readonly StoreState[];
}

export const asStores = asList(asObject<StoreState>({ storeId: asText, generation: asCount, nonce: asText, checkpoint: asCount }), STORES_MAX);
export const asAnnouncement = asObject<Announcement>({ checkpoint: asCount, stores: asStores });

/** Reasons to refuse a peer. The first two prove that its directory lost promises; `unproven` only that it may have. */
const REFUSAL_CODES = ['rolled_back', 'duplicate', 'store_changed', 'removed', 'unproven', 'other_cluster', 'version', 'not_founded', 'stale', 'failed'] as const;
export type RefusalCode = (typeof REFUSAL_CODES)[number];

export interface Refusal {
  readonly code: RefusalCode;
  readonly reason: string;
}

const asRefusalCode: Decoder<RefusalCode> = (value) => REFUSAL_CODES.find((known) => known === value) ?? 'failed';
export const asRefusal = asObject<Refusal>({ code: asRefusalCode, reason: asText });

/**
 * Compares a directory's lineage with a state of it that `knownBy` knows ("here", "by node 'a'"). Null if the directory
 * descends from that state. Checkpoints are compared for past generations only: the current one may have advanced.
 */
export function checkLineage({ name, generation, lineage }: Pick<NodeIdentity, 'name' | 'generation' | 'lineage'>, known: StoreState, knownBy: string): Refusal | null {
  const cause = 'its data directory was rolled back or copied';
  if (generation < known.generation) {
    return { code: 'rolled_back', reason: `node '${name}' was seen ${knownBy} at generation ${known.generation} and came back at ${generation}: ${cause}` };
  }
  // The lineage ends at `generation`.
  const same = lineage.at(known.generation - generation - 1);
  if (same === undefined) {
    return { code: 'unproven', reason: `node '${name}' at generation ${generation} was last seen ${knownBy} at ${known.generation}, and can prove only ${LINEAGE_MAX} generations` };
  }
  if (same.nonce !== known.nonce) {
    if (generation === known.generation) return { code: 'duplicate', reason: `generation ${generation} of node '${name}' was opened twice (the other was seen ${knownBy}): ${cause}` };
    return { code: 'rolled_back', reason: `node '${name}' at generation ${generation} does not descend from generation ${known.generation} seen ${knownBy}: ${cause}` };
  }
  if (generation === known.generation || same.checkpoint >= known.checkpoint) return null;
  return { code: 'rolled_back', reason: `generation ${known.generation} of node '${name}' was seen ${knownBy} at checkpoint ${known.checkpoint}, but its data directory has only ${same.checkpoint}: ${cause}` };
}

/** Why this node takes no part in its cluster any more. */
interface FencedState extends Refusal {
  /** The node that refused it. */
  readonly by: string;
}

/** True if the directory lost promises or was removed, so that only a new one can take its place. */
export function isPermanent({ code }: Refusal): boolean {
  return code === 'rolled_back' || code === 'duplicate' || code === 'removed';
}

/** Null if the directory was never fenced for good. Throws IdentityError. */
export function readFenced(facts: Pick<NodeFacts, 'get'>): FencedState | null {
  return readFact(facts, FENCED_FACT, asObject<FencedState>({ by: asText, code: asRefusalCode, reason: asText }));
}

interface StoreFenceOptions {
  readonly facts: NodeFacts;
  readonly identity: NodeIdentity;
  /** A number that changes with every write of Raft state, when it begins and when it is durable. */
  readonly promises: () => number;
  /** True once this process has taken part in its cluster. */
  readonly wasMember: () => boolean;
}

/** Checkpoints of this node's own directory, and whether it is fenced. */
export class StoreFence {
  readonly #options: StoreFenceOptions;
  #checkpoint = 0;
  /** `promises` at the last checkpoint. NaN: the first checkpoint is due at once. */
  #promised = Number.NaN;
  #writing: Promise<void> | null = null;
  #fenced: FencedState | null;

  constructor(options: StoreFenceOptions) {
    this.#options = options;
    this.#fenced = readFenced(options.facts);
  }

  /** The last checkpoint that is durable. */
  get checkpoint(): number {
    return this.#checkpoint;
  }

  get fenced(): FencedState | null {
    return this.#fenced;
  }

  lineage(): readonly Generation[] {
    const { nonce, lineage } = this.#options.identity;
    return [...lineage.slice(0, -1), { nonce, checkpoint: this.#checkpoint }];
  }

  /** True if something was promised since the last checkpoint began. */
  get isDue(): boolean {
    return this.#writing === null && this.#options.promises() !== this.#promised;
  }

  /** Asks for a checkpoint although nothing was promised. Peers store it too, so every linked node measures a sync. */
  makeDue(): void {
    this.#promised = Number.NaN;
  }

  /** Resolves when the next checkpoint is durable. Rejects if the disk fails. */
  writeCheckpoint(): Promise<void> {
    if (this.#writing !== null) return this.#writing;
    // Read before the write is queued: the storage keeps the order, so all promises counted here are on disk before it.
    this.#promised = this.#options.promises();
    const next = this.#checkpoint + 1;
    this.#writing = this.#options.facts.put(CHECKPOINT_FACT, encodeDocument({ nonce: this.#options.identity.nonce, checkpoint: next })).then(() => {
      this.#checkpoint = next;
      this.#writing = null;
    });
    return this.#writing;
  }

  /** Checks this directory against what peer `by` knows of it. */
  check(stores: readonly StoreState[], by: string): Refusal | null {
    const { identity } = this.#options;
    const known = stores.find(({ storeId }) => storeId === identity.storeId);
    if (known === undefined) return null;
    const refusal = checkLineage({ ...identity, lineage: this.lineage() }, known, `by node '${by}'`);
    if (refusal !== null || known.generation !== identity.generation || known.checkpoint <= this.#checkpoint) return refusal;
    // Checkpoints are announced after they count here, so the memory of this process was rolled back.
    return { code: 'rolled_back', reason: `checkpoint ${known.checkpoint} of node '${identity.name}' was seen by node '${by}', but this process has only ${this.#checkpoint}: its machine was rolled back` };
  }

  /**
   * Fences this node, until the next start if its directory may still be sound. Resolves when the mark is durable: to true if
   * the directory is to be replaced now.
   */
  async fence(by: string, refusal: Refusal): Promise<boolean> {
    if (this.#fenced !== null) return false;
    this.#fenced = { ...refusal, by };
    // A node that is removed while it runs must not join again at once: its operator is about to stop it.
    if (refusal.code === 'store_changed' || (refusal.code === 'removed' && this.#options.wasMember())) return false;
    await this.#options.facts.put(FENCED_FACT, encodeDocument(this.#fenced));
    return isPermanent(refusal);
  }
}

/** Writes checkpoints while there is something new, at most one a second, and announces them to all peers. */
export class Checkpoints {
  readonly #fence: StoreFence;
  readonly #known: { readonly version: number; stores(): readonly StoreState[] };
  readonly #announce: (announcement: Announcement) => void;
  #startedAtMs = Number.NEGATIVE_INFINITY;
  #announcedVersion = -1;

  /** `known`: what this node knows of other stores; its version changes with every change. */
  constructor(fence: StoreFence, known: { readonly version: number; stores(): readonly StoreState[] }, announce: (announcement: Announcement) => void) {
    this.#fence = fence;
    this.#known = known;
    this.#announce = announce;
  }

  /** Call often while there are links. */
  tick(nowMs: number): void {
    if (nowMs - this.#startedAtMs < CHECKPOINT_MS || !(this.#fence.isDue || this.#known.version !== this.#announcedVersion)) return;
    this.#startedAtMs = nowMs;
    void this.#next();
  }

  /** The checkpoint at a clean stop; resolves when it is announced, or after LAST_CHECKPOINT_MS_MAX. */
  async last(): Promise<void> {
    // The first one may have begun before the last promise.
    await within(LAST_CHECKPOINT_MS_MAX, this.#fence.writeCheckpoint().then(() => this.#next(), () => undefined), undefined);
  }

  /** Never rejects: a failed write stops the node elsewhere. */
  async #next(): Promise<void> {
    try {
      if (this.#fence.isDue) await this.#fence.writeCheckpoint();
    } catch {
      return;
    }
    this.#announcedVersion = this.#known.version;
    this.#announce({ checkpoint: this.#fence.checkpoint, stores: this.#known.stores() });
  }
}
