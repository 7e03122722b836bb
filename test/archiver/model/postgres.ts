/** A model of Postgres: the archive's tables as values, and every state that it has committed. */
import type { ContextSlice } from '../../../archiver/backlog.ts';
import {
  StaleProof,
  type Positions,
  type PositionStore,
  type Proof,
} from '../../../archiver/positions/ports.ts';
import { isSamePosition } from '../../../archiver/positions/record.ts';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { precedes, type ArchiveErasure } from '../../../src/contexts/index.ts';

export interface StoredMessage {
  /** Empty once it is erased. */
  readonly parts: string;
  readonly editedVersion: number;
}

export interface Tables {
  positions: Positions;
  /** By `context seq`. */
  readonly messages: Map<string, StoredMessage>;
  /** By `context image`: the texts that it has. */
  readonly images: Map<string, string>;
  readonly purged: Set<string>;
}

export class PostgresDown extends Error {}

function emptyTables(): Tables {
  const positions = {
    owner: null,
    cluster: null,
    acceptance: null,
    adoptedBy: null,
    groups: [],
    newestImages: [],
  };
  return { positions, messages: new Map(), images: new Map(), purged: new Set() };
}

export class Database {
  isDown = false;
  isReadOnly = false;
  #history = [{ at: 0, tables: emptyTables() }];

  get tables(): Tables {
    return this.#history.at(-1)?.tables ?? emptyTables();
  }

  /** Commits nothing if `change` throws. */
  async commit<T>(at: number, change: (tables: Tables) => T | Promise<T>): Promise<T> {
    if (this.isReadOnly) throw new PostgresDown();
    const { positions, messages, images, purged } = this.tables;
    const tables = {
      positions,
      messages: new Map(messages),
      images: new Map(images),
      purged: new Set(purged),
    };
    const result = await change(tables);
    this.#history.push({ at, tables });
    return result;
  }

  /** Loses the commits after this time. */
  rollBack(to: number): void {
    this.#history = this.#history.filter(({ at }) => at <= to);
  }

  fork(): Database {
    const copy = new Database();
    copy.#history = [...this.#history];
    return copy;
  }
}

export interface Connection {
  /** The database that a statement reaches now. */
  readonly database: () => Database;
  readonly now: () => number;
  /** Runs a statement between two pauses. */
  readonly send: <T>(statement: () => T | Promise<T>) => Promise<T>;
  /** A planted fault. */
  readonly skipsProofs: boolean;
}

export function modelStore(connection: Connection): PositionStore<Tables> {
  const { database, now, send } = connection;
  const write = <T>(change: (tables: Tables) => T | Promise<T>): Promise<T> =>
    send(() => database().commit(now(), change));
  return {
    read: () => send(() => database().tables.positions),
    claim: (owner) =>
      write((tables) => {
        const groups = Array(GROUP_COUNT).fill({ term: 0, count: 0, repair: null });
        if (tables.positions.owner === null)
          tables.positions = { ...tables.positions, owner, groups };
      }),
    adopt: (owner, adoptedBy) =>
      write((tables) => {
        tables.positions = { ...tables.positions, owner, acceptance: 'adoption', adoptedBy };
      }),
    checkWritable: () => write(() => undefined),
    move: (from, cluster) =>
      write((tables) => {
        const { owner, cluster: stored, adoptedBy } = tables.positions;
        if (owner !== from.owner || adoptedBy !== from.adoptedBy) return false;
        if (!isSamePosition(stored, from.cluster)) return false;
        const reset = Array(GROUP_COUNT).fill({ term: 0, count: 0, repair: 'adoption' });
        const groups = adoptedBy === null ? tables.positions.groups : reset;
        const takenUp = { acceptance: null, adoptedBy: null };
        tables.positions = { ...tables.positions, ...takenUp, cluster, groups };
        return true;
      }),
    transact: (proof, work) =>
      write((tables) => {
        if (!holds(proof, tables.positions) && !connection.skipsProofs) throw new StaleProof();
        const groups = [...tables.positions.groups];
        for (const { group, to, repair } of proof.moves)
          groups[group] = { ...to, repair: repair.to };
        tables.positions = { ...tables.positions, groups };
        return work(tables);
      }),
    erase: async (tables, erasures) => erasures.forEach((erasure) => erase(tables, erasure)),
  };
}

function holds({ owner, cluster, moves }: Proof, found: Positions): boolean {
  if (found.owner !== owner || cluster === null || found.cluster === null) return false;
  if (!cluster.runs.includes(found.cluster.run) || found.cluster.step < cluster.step) return false;
  return moves.every(({ group, from, to, repair }) => {
    const stored = found.groups[group];
    return stored?.repair === repair.from && !precedes(stored, from) && precedes(stored, to);
  });
}

export function writeSlice(
  tables: Tables,
  slice: Pick<ContextSlice, 'context' | 'messages'>,
): void {
  if (tables.purged.has(slice.context)) return;
  for (const { seq, partsText, editedVersion } of slice.messages) {
    const key = `${slice.context} ${seq}`;
    if (editedVersion > (tables.messages.get(key)?.editedVersion ?? -1))
      tables.messages.set(key, { parts: Buffer.from(partsText).toString(), editedVersion });
  }
}

export function erase(tables: Tables, { kind, context, from, upto }: ArchiveErasure): void {
  if (kind === 'context') tables.purged.add(context);
  for (const [key, message] of tables.messages) {
    const [id, seq] = key.split(' ');
    if (id !== context) continue;
    if (kind === 'context') tables.messages.delete(key);
    if (kind === 'messages' && Number(seq) >= from && Number(seq) <= upto)
      tables.messages.set(key, { ...message, parts: '' });
  }
  for (const key of tables.images.keys()) {
    const [id, image] = key.split(' ');
    const isErased = kind === 'context' || (kind === 'images' && Number(image) <= upto);
    if (id === context && isErased) tables.images.delete(key);
  }
}
