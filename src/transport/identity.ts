/**
 * Identity of a data directory: node name, store id, generation, and the founding record of its cluster.
 * Every open takes the next generation; fencing.ts says why.
 */
import { createHash, randomBytes, randomUUID } from 'node:crypto';
import { StartError } from '../base/errors.ts';
import type { NodeFacts } from '../storage/index.ts';
import { DocumentError, asCount, asList, asObject, asOptional, asString, asText, decodeDocument, encodeDocument, type Decoder } from './documents.ts';

const IDENTITY_FACT = 'identity';
/** A fact of its own, because it is written often. */
export const CHECKPOINT_FACT = 'identity/checkpoint';
const FOUNDED_FACT = 'founding/record';
/** Generations that a node can prove to a peer that was away. */
export const LINEAGE_MAX = 1024;

/** The data directory belongs to another node, or what it says of itself cannot be read. */
export class IdentityError extends StartError {}

/** One open of a data directory. */
export interface Generation {
  readonly nonce: string;
  /** The last checkpoint that it synced. */
  readonly checkpoint: number;
}

export interface NodeIdentity {
  readonly name: string;
  /** Random, created with the data directory. */
  readonly storeId: string;
  /** '' until founded or joined. */
  readonly clusterId: string;
  readonly generation: number;
  readonly nonce: string;
  /** The latest generations, oldest first; the last is the current one. */
  readonly lineage: readonly Generation[];
}

export interface Member {
  readonly name: string;
  readonly storeId: string;
  /** host:port at which peers reach it. */
  readonly address: string;
  /** FASTPACA_ZONE; absent: a zone of its own. */
  readonly zone?: string;
}

/** The result of founding. Every founding member stores it before it counts itself founded. */
export interface FoundingRecord {
  readonly clusterId: string;
  /** In byte order of name. */
  readonly members: readonly Member[];
  /** Hex key of the connections between members; empty if the cluster was founded with a secret. */
  readonly mintedKey: string;
  /** The highest that all founders speak; absent if one did not tell. Not in the digest, which older versions compute too. */
  readonly formats?: Formats;
}

/** Versions of the formats on disk, between nodes and in the log. */
export interface Formats {
  readonly disk: number;
  readonly wire: number;
  readonly command: number;
}

export const asFormats = asObject<Formats>({ disk: asCount, wire: asCount, command: asCount });
export const MEMBER_FIELDS = { name: asText, storeId: asText, address: asText, zone: asOptional(asText) };
export const asLineage = asList(asObject<Generation>({ nonce: asText, checkpoint: asCount }));

/** At least one member, with distinct names in byte order and distinct stores. */
export const asMembers: Decoder<Member[]> = (value, path) => {
  const members = asList(asObject<Member>(MEMBER_FIELDS))(value, path);
  const isOrdered = members.every((member, i) => i === 0 || compareNames(members[i - 1]?.name ?? '', member.name) < 0);
  if (members.length === 0 || !isOrdered || new Set(members.map(({ storeId }) => storeId)).size !== members.length) {
    throw new DocumentError(path, 'distinct members in byte order of their names');
  }
  return members;
};

export const asFoundingRecord = asObject<FoundingRecord>({ clusterId: asText, members: asMembers, mintedKey: asString, formats: asOptional(asFormats) });

type StoredIdentity = Pick<NodeIdentity, 'name' | 'storeId' | 'generation' | 'lineage'>;
const asStoredIdentity = asObject<StoredIdentity>({ name: asText, storeId: asText, generation: asCount, lineage: asLineage });

/**
 * Takes the next generation with a new nonce; resolves when they are synced. The first open also creates store id and
 * name. Rejects with IdentityError if `configuredName` is not the stored one. Null: the stored or a random name.
 */
export async function openIdentity(facts: NodeFacts, configuredName: string | null): Promise<NodeIdentity> {
  checkStoredName(facts, configuredName);
  const stored = storedIdentity(facts);
  const nonce = randomBytes(8).toString('hex');
  const next = {
    name: stored?.name ?? configuredName ?? `node-${randomBytes(4).toString('hex')}`,
    storeId: stored?.storeId ?? randomUUID(),
    generation: (stored?.generation ?? 0) + 1,
    lineage: [...(stored?.lineage ?? []), { nonce, checkpoint: 0 }].slice(-LINEAGE_MAX),
  };
  await facts.put(IDENTITY_FACT, encodeDocument(next));
  return { ...next, nonce, clusterId: readFounded(facts)?.clusterId ?? '' };
}

/** The identity as the last open left it; null for a new directory. Throws IdentityError. */
export function storedIdentity(facts: Pick<NodeFacts, 'get'>): StoredIdentity | null {
  const stored = readFact(facts, IDENTITY_FACT, asStoredIdentity);
  const last = readFact(facts, CHECKPOINT_FACT, asObject<Generation>({ nonce: asText, checkpoint: asCount }));
  return stored === null ? null : { ...stored, lineage: stored.lineage.map((generation) => (generation.nonce === last?.nonce ? last : generation)) };
}

/** Turns the directory into a new store of node `name`, which no peer knows; resolves when synced. */
export function renewIdentity(facts: NodeFacts, name: string, storeId: string): Promise<void> {
  return facts.put(IDENTITY_FACT, encodeDocument({ name, storeId, generation: 0, lineage: [] }));
}

/** Throws IdentityError if the directory belongs to a node of another name. */
export function checkStoredName(facts: Pick<NodeFacts, 'get'>, configuredName: string | null): void {
  const stored = readFact(facts, IDENTITY_FACT, asStoredIdentity);
  if (stored === null || configuredName === null || configuredName === stored.name) return;
  throw new IdentityError(`FASTPACA_NODE_NAME is '${configuredName}', but this data directory belongs to node '${stored.name}'. Give the node its own data directory, or set the old name.`);
}

/** The founding record of this directory's cluster, or null if it belongs to none. */
export function readFounded(facts: Pick<NodeFacts, 'get'>): FoundingRecord | null {
  return readFact(facts, FOUNDED_FACT, asFoundingRecord);
}

/** Makes this directory a member of the record's cluster; resolves when synced. */
export function writeFounded(facts: NodeFacts, record: FoundingRecord): Promise<void> {
  return facts.put(FOUNDED_FACT, encodeDocument(record));
}

/** Null if the fact was never written. Throws IdentityError if it is damaged: a default would give away what it protects. */
export function readFact<T>(facts: Pick<NodeFacts, 'get'>, key: string, decode: Decoder<T>): T | null {
  const bytes = facts.get(key);
  try {
    return bytes === undefined ? null : decodeDocument(bytes, key, decode);
  } catch (error) {
    if (error instanceof DocumentError) throw new IdentityError(`the data directory is damaged: ${error.message}`);
    throw error;
  }
}

/** SHA-256 over the record's fields in a fixed order, hex. */
export function recordDigest(record: FoundingRecord): string {
  const members = record.members.map((member) => [member.name, member.storeId, member.address, member.zone ?? null]);
  return createHash('sha256').update(JSON.stringify([record.clusterId, members, record.mintedKey])).digest('hex');
}

/** Byte order (of UTF-8) of two node names; the "lowest ID" of a cluster is the first in this order. */
export function compareNames(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}
