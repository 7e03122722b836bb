/** Replicated state machine of the topology group: applies commands to the topology table and stores it, as JSON. */
import type { StateMachine } from '../../raft/ports.ts';
import type { Entry } from '../../raft/types.ts';
import { GROUP_COUNT, TOPOLOGY_GROUP } from '../base/constants.ts';
import { DamageError, type NodeFacts, type Storage } from '../storage/index.ts';
import { DocumentError, MEMBER_FIELDS, asBoolean, asCount, asFormats, asList, asNullable, asObject, asText, decodeDocument, encodeDocument, type Decoder } from '../transport/index.ts';
import { applyTopology, type Move, type SettledGroup, type Topology, type TopologyCommand } from './topology.ts';

/** Row of the table in the state of the topology group. */
export const TOPOLOGY_ROW = { table: 'config', context: 'topology', key: '' } as const;
/** Copy of the table, for a node whose replica of the topology group cannot be read. */
const TABLE_FACT = 'topology/copy';

export class TopologyMachine implements StateMachine {
  private readonly storage: Storage;
  private readonly onTable: (topology: Topology) => void;
  private cached: Topology | null = null;

  constructor(storage: Storage, onTable: (topology: Topology) => void) {
    this.storage = storage;
    this.onTable = onTable;
  }

  /** Null before founding, and while this node's replica is damaged. */
  table(): Topology | null {
    if (this.cached !== null) return this.cached;
    const replica = this.storage.groups().find((info) => info.group === TOPOLOGY_GROUP);
    if (replica === undefined || replica.damaged !== null) return null;
    try {
      return this.read();
    } catch (error) {
      // The storage has marked the replica. The node keeps its last table.
      if (error instanceof DamageError) return null;
      throw error;
    }
  }

  apply(_group: number, entry: Entry): unknown {
    // A new leader's no-op.
    if (entry.data.length === 0) return null;
    const command = decodeTopologyCommand(entry.data);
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
    this.cached = null;
    const topology = this.table();
    if (topology !== null) this.onTable(topology);
  }

  /** This node's replica was removed. */
  forget(): void {
    this.cached = null;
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

type Fields<T extends TopologyCommand['type']> = Omit<Extract<TopologyCommand, { readonly type: T }>, 'type'>;

const COMMAND_FIELDS: { readonly [T in TopologyCommand['type']]: Decoder<Fields<T>> } = {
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
};

/** Null for anything that is not a command: apply must be total. */
export function decodeTopologyCommand(data: Uint8Array): TopologyCommand | null {
  try {
    return decodeDocument(data, 'command', (value, path) => {
      const { type } = asObject({ type: asText })(value, path);
      if (!Object.hasOwn(COMMAND_FIELDS, type)) throw new DocumentError(path, 'a known type');
      return { type, ...COMMAND_FIELDS[type as TopologyCommand['type']](value, path) } as TopologyCommand;
    });
  } catch (error) {
    if (error instanceof DocumentError) return null;
    throw error;
  }
}
