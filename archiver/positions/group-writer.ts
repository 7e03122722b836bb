/**
 * The right of a group's leader to write to the archive. It lasts for one Raft term, and until
 * Postgres is found to have lost one of its transactions. All that depends on those ends with it.
 *
 * A position is the term and a count, so Raft has chosen it before Postgres sees it, and no two
 * transactions have the same one. Each transaction requires the position of the last one that has
 * committed. So if Postgres has a position, it has all that was acknowledged up to there.
 */
import {
  ACKS_MAX,
  encodeCommand,
  POSITION_FORMAT,
  type ArchiveAck,
  type ArchiveErasure,
  type Command,
  type GroupPosition,
} from '../../src/contexts/records/index.ts';
import { hasOutlastedGrace } from './grace-before-trim.ts';
import type { ArchiveCluster, ArchiveGroups, GroupMove, RepairKind } from './ports.ts';
import type { Watch } from './watch.ts';

export interface WriterParts {
  readonly node: ArchiveGroups & { readonly tailKeep: number };
  readonly cluster: Pick<ArchiveCluster, 'now'>;
  readonly watch: Pick<Watch, 'settledBefore' | 'hasSeen'>;
}

/** All that a writer had committed at some moment. */
export interface Written {
  readonly writer: GroupWriter;
  readonly position: GroupPosition;
  /** The cluster's time. */
  readonly at: number;
}

export class GroupWriter {
  readonly group: number;
  readonly term: number;
  /** Flushes and erasures wait while a repair is due. */
  repair: RepairKind | null;
  /** Of the last transaction that is known to have committed. */
  position: GroupPosition;
  readonly #parts: WriterParts;
  /** Of the last transaction that was begun. */
  #count: number;
  #isRevoked = false;

  /** `previous`: the group's last writer on this node, whose transactions may still arrive. */
  constructor(
    parts: WriterParts,
    start: Pick<GroupWriter, 'group' | 'term' | 'position' | 'repair'>,
    previous?: GroupWriter,
  ) {
    this.#parts = parts;
    this.group = start.group;
    this.term = start.term;
    this.position = start.position;
    this.repair = start.repair;
    const storedCount = start.position.term === start.term ? start.position.count : 0;
    this.#count = Math.max(storedCount, previous === undefined ? 0 : previous.#count);
  }

  get isLive(): boolean {
    return !this.#isRevoked && this.#parts.node.termLed(this.group) === this.term;
  }

  revoke(): void {
    this.#isRevoked = true;
  }

  /** The move of the next transaction. */
  nextMove(repairAfter = this.repair): GroupMove {
    const to = { term: this.term, count: ++this.#count };
    const repair = { from: this.repair, to: repairAfter };
    return { group: this.group, from: this.position, to, repair };
  }

  written(): Written {
    return { writer: this, position: this.position, at: this.#parts.cluster.now() };
  }

  /** Whether the nodes may delete their copy: a majority has seen it in Postgres after the grace. */
  isSettled({ position, at }: Written): boolean {
    const { watch } = this.#parts;
    return this.isLive && hasOutlastedGrace({ group: this.group, position, at }, watch);
  }

  /** Records committed writes in Raft. False unless that is done: they must then be repeated. */
  async acknowledge({
    acks = [],
    erasures = [],
  }: {
    readonly acks?: readonly ArchiveAck[];
    readonly erasures?: readonly ArchiveErasure[];
  }): Promise<boolean> {
    const { node, watch } = this.#parts;
    if (acks.length > ACKS_MAX) throw new Error(`${acks.length} acks are too many for one command`);
    const { position } = this;
    const limits = { tailKeep: node.tailKeep, dropBefore: watch.settledBefore };
    return this.propose({ type: 'archive_ack', context: '', position, acks, erasures, ...limits });
  }

  /** True once the command is applied here. It is never sent to another leader. */
  async propose(command: Command): Promise<boolean> {
    const { node } = this.#parts;
    return this.isLive && node.propose(this.group, encodeCommand(command, POSITION_FORMAT));
  }
}
