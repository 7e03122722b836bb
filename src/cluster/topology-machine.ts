/** Replicated state machine of the topology group: applies commands to the topology table and to the archive's record, and stores both as JSON. */
import { applyToRecord, type ArchiveRecord, type RecordCommand } from '../../archiver/index.ts';
import type { StateMachine } from '../../raft/ports.ts';
import type { Entry } from '../../raft/types.ts';
import { GROUP_COUNT, TOPOLOGY_GROUP } from '../base/constants.ts';
import { DamageError, type NodeFacts, type Storage } from '../storage/index.ts';
import { DocumentError, MEMBER_FIELDS, asBoolean, asCount, asFormats, asList, asNullable, asObject, asText, decodeDocument, encodeDocument, type Decoder } from '../transport/index.ts';
import { applyTopology, type Move, type SettledGroup, type Topology, type TopologyCommand } from './topology.ts';

/** Row of the table in the state of the topology group. */
export const TOPOLOGY_ROW = { table: 'config', context: 'topology', key: '' } as const;
/** It changes every few seconds, so it is no part of the table. */
const ARCHIVE_ROW = { table: 'config', context: 'archive', key: '' } as const;
/** Copy of the table, for a node whose replica of the topology group cannot be read. */
const TABLE_FACT = 'topology/copy';

export class TopologyMachine implements StateMachine {
  private readonly storage: Storage;
  private readonly onTable: (topology: Topology) => void;
  private cached: Topology | null = null;
  private cachedRecord: ArchiveRecord | null | undefined;

  constructor(storage: Storage, onTable: (topology: Topology) => void) {
    this.storage = storage;
    this.onTable = onTable;
  }

  /** Null before founding, and while this node's replica is damaged. */
  table(): Topology | null {
    if (this.cached !== null) return this.cached;
    return this.readIfSound(() => this.read());
  }

  /** Null if the cluster has no archive, and while this node has no sound replica. */
  archiveRecord(): ArchiveRecord | null {
    return this.cachedRecord === undefined ? this.readIfSound(() => this.readRecord()) : this.cachedRecord;
  }

  apply(_group: number, entry: Entry): unknown {
    // A new leader's no-op.
    if (entry.data.length === 0) return null;
    const command = decodeTopologyCommand(entry.data);
    if (command !== null && isRecordCommand(command)) return this.applyToRecord(command);
    const current = this.cached ?? this.read();
    if (command === null || current === null) return { ok: false, code: 'invalid_command' };
    const { topology, reply } = applyTopology(current, command);
    if (topology !== current) {
      this.cached = topology;
      this.storage.put(TOPOLOGY_GROUP, { ...TOPOLOGY_ROW, value: encodeDocument(topology) });
      this.onTable(topology);
    }
    return reply;
  }

  restored(): void {
    this.forget();
    const topology = this.table();
    if (topology !== null) this.onTable(topology);
  }

  /** This node's replica was removed. */
  forget(): void {
    this.cached = null;
    this.cachedRecord = undefined;
  }

  private applyToRecord(command: RecordCommand): { ok: boolean } {
    const before = this.cachedRecord ?? this.readRecord();
    const record = applyToRecord(before, command);
    if (record === before) return { ok: false };
    this.cachedRecord = record;
    this.storage.put(TOPOLOGY_GROUP, { ...ARCHIVE_ROW, value: record && encodeDocument(record) });
    return { ok: true };
  }

  private readRecord(): ArchiveRecord | null {
    const row = this.storage.get(TOPOLOGY_GROUP, ARCHIVE_ROW.table, ARCHIVE_ROW.context, ARCHIVE_ROW.key);
    this.cachedRecord = row === undefined ? null : decodeDocument(row, 'archive', asArchiveRecord);
    return this.cachedRecord;
  }

  private readIfSound<T>(read: () => T | null): T | null {
    const replica = this.storage.groups().find((info) => info.group === TOPOLOGY_GROUP);
    if (replica === undefined || replica.damaged !== null) return null;
    try {
      return read();
    } catch (error) {
      // The storage has marked the replica. The node keeps its last table.
      if (error instanceof DamageError) return null;
      throw error;
    }
  }

  private read(): Topology | null {
    const row = this.storage.get(TOPOLOGY_GROUP, TOPOLOGY_ROW.table, TOPOLOGY_ROW.context, TOPOLOGY_ROW.key);
    if (row !== undefined) this.cached = decodeTopology(row);
    return this.cached;
  }
}

/** The later of a store's two tables: that of its replica, and the copy. Null if it has neither. */
export function latestTable(machine: TopologyMachine, facts: NodeFacts): Topology | null {
  const tables = [machine.table(), readTableCopy(facts)].filter((table) => table !== null);
  return tables.sort((a, b) => b.revision - a.revision)[0] ?? null;
}

/** Tables come from this program's checksummed rows, or from an authenticated member. */
export const asTopology: Decoder<Topology> = (value, path) => {
  const table = value as Topology | null;
  if (!Array.isArray(table?.groups) || table.groups.length !== GROUP_COUNT + 1 || !Array.isArray(table.nodes)) throw new DocumentError(path, 'a topology table');
  return table;
};

/** Throws DocumentError. */
export function decodeTopology(bytes: Uint8Array): Topology {
  return decodeDocument(bytes, 'topology', asTopology);
}

export function readTableCopy(facts: Pick<NodeFacts, 'get'>): Topology | null {
  const bytes = facts.get(TABLE_FACT);
  return bytes === undefined ? null : decodeTopology(bytes);
}

/** Resolves when synced. */
export function writeTableCopy(facts: NodeFacts, table: Topology): Promise<void> {
  return facts.put(TABLE_FACT, encodeDocument(table));
}

const asRoles = asList(asObject({ id: asCount, voter: asBoolean }));

const CONFIRMED = { run: asText, step: asCount, at: asCount };
const asArchiveRecord = asObject<ArchiveRecord>({ runs: asList(asObject({ id: asText, lastStep: asCount })), confirmed: asNullable(asObject(CONFIRMED)) });

type GroupCommand = TopologyCommand | RecordCommand;

function isRecordCommand(command: GroupCommand): command is RecordCommand {
  return command.type.startsWith('archive_');
}

type Fields<T extends GroupCommand['type']> = Omit<Extract<GroupCommand, { readonly type: T }>, 'type'>;

const COMMAND_FIELDS: { readonly [T in GroupCommand['type']]: Decoder<Fields<T>> } = {
  coordinator: asObject<Fields<'coordinator'>>({ ifEpoch: asCount, name: asText }),
  moved: asObject<Fields<'moved'>>(MEMBER_FIELDS),
  speaks: asObject<Fields<'speaks'>>({ name: asText, storeId: asText, formats: asFormats }),
  formats: asObject<Fields<'formats'>>({ ifEpoch: asCount, formats: asFormats }),
  join: asObject<Fields<'join'>>({ ...MEMBER_FIELDS, replaces: asNullable(asText) }),
  drain: asObject<Fields<'drain'>>({ name: asText, drain: asBoolean }),
  remove: asObject<Fields<'remove'>>({ name: asText, lost: asBoolean }),
  place: asObject<Fields<'place'>>({
    ifEpoch: asNullable(asCount),
    moves: asList(asObject<Move>({ group: asCount, remove: asNullable(asCount), add: asNullable(asText) })),
    roles: asRoles,
    preferred: asList(asObject({ group: asCount, node: asText })),
  }),
  backup: asObject<Fields<'backup'>>({ at: asCount, error: asNullable(asText) }),
  settled: asObject<Fields<'settled'>>({ groups: asList(asObject<SettledGroup>({ group: asCount, members: asRoles, gone: asList(asCount) })) }),
  archive_begin: asObject<Fields<'archive_begin'>>({ run: asText, ifNewest: asNullable(asText), seen: asNullable(asText) }),
  archive_confirm: asObject<Fields<'archive_confirm'>>(CONFIRMED),
  archive_detach: asObject<Fields<'archive_detach'>>({}),
};

/** Null for anything that is not a command: apply must be total. */
export function decodeTopologyCommand(data: Uint8Array): GroupCommand | null {
  try {
    return decodeDocument(data, 'command', (value, path) => {
      const { type } = asObject({ type: asText })(value, path);
      if (!Object.hasOwn(COMMAND_FIELDS, type)) throw new DocumentError(path, 'a known type');
      return { type, ...COMMAND_FIELDS[type as GroupCommand['type']](value, path) } as GroupCommand;
    });
  } catch (error) {
    if (error instanceof DocumentError) return null;
    throw error;
  }
}
