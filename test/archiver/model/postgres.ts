/** A model of Postgres: the archive's tables as values, and every state that it has committed. */
import type { ContextSlice } from '../../../archiver/backlog.ts';
import {
  StaleProof,
  type Positions,
  type PositionStore,
  type Proof,
} from '../../../archiver/positions/ports.ts';
import { isSamePosition } from '../../../archiver/positions/record.ts';
import type { MessageRange } from '../../../archiver/repair/counts.ts';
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

function copyOf({ positions, messages, images, purged }: Tables): Tables {
  return {
    positions,
    messages: new Map(messages),
    images: new Map(images),
    purged: new Set(purged),
  };
}

/** Applies the rows that a commit has changed to a subscriber's tables. */
function replicate(before: Tables, after: Tables, own: Tables): void {
  const groups = after.positions.groups.map((stored, group) =>
    stored === before.positions.groups[group] ? (own.positions.groups[group] ?? stored) : stored,
  );
  own.positions = { ...after.positions, groups };
  replicateRows(before.messages, after.messages, own.messages);
  replicateRows(before.images, after.images, own.images);
  for (const context of after.purged) own.purged.add(context);
}

function replicateRows<Row>(
  before: Map<string, Row>,
  after: Map<string, Row>,
  own: Map<string, Row>,
): void {
  for (const key of before.keys()) if (!after.has(key)) own.delete(key);
  for (const [key, row] of after) if (row !== before.get(key)) own.set(key, row);
}

export class Database {
  isDown = false;
  isReadOnly = false;
  /** Somebody holds a lock on the table of messages. */
  isLocked = false;
  /** Keys of the messages and images that a node has counted, and may now delete. */
  readonly counted = new Set<string>();
  #history = [{ at: 0, tables: emptyTables() }];
  #subscriber: Database | null = null;

  get tables(): Tables {
    return this.#history.at(-1)?.tables ?? emptyTables();
  }

  /** Commits nothing if `change` throws. */
  async commit<T>(at: number, change: (tables: Tables) => T | Promise<T>): Promise<T> {
    if (this.isReadOnly) throw new PostgresDown();
    const before = this.tables;
    const tables = copyOf(before);
    const result = await change(tables);
    this.#history.push({ at, tables });
    this.#subscriber?.alter(at, (own) => replicate(before, tables, own));
    return result;
  }

  /** A commit of another session. */
  alter(at: number, change: (tables: Tables) => void): void {
    const tables = copyOf(this.tables);
    change(tables);
    this.#history.push({ at, tables });
  }

  /** A logical replica, which gets all later changes, and takes writes of its own too. */
  subscribe(): Database {
    this.#subscriber = this.fork();
    return this.#subscriber;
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
    read: () => send(() => ({ ...database().tables.positions, isReadOnly: database().isReadOnly })),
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
    move: (from, cluster, needsRewrite) =>
      write((tables) => {
        const { owner, cluster: stored, adoptedBy } = tables.positions;
        if (owner !== from.owner || adoptedBy !== from.adoptedBy) return false;
        if (!isSamePosition(stored, from.cluster)) return false;
        const reset = Array(GROUP_COUNT).fill({ term: 0, count: 0, repair: 'adoption' });
        const kept = tables.positions.groups.map((group) =>
          needsRewrite ? { ...group, repair: 'rewrite' as const } : group,
        );
        const groups = adoptedBy === null ? kept : reset;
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

export function hasRange(database: Database, range: MessageRange): boolean {
  const { context, from, end, editedVersion } = range;
  const keys = Array.from({ length: end - from }, (_, i) => `${context} ${from + i}`);
  for (const key of keys) database.counted.add(key);
  const { messages } = database.tables;
  return keys.every((key) => (messages.get(key)?.editedVersion ?? -1) >= editedVersion);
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
