/**
 * Erasure fences stop a write that began before an erasure (by person, metadata or id prefix) from
 * storing data after it. A fence is the erasure's time, and a hash of the person or of each part of
 * the filter. A write is refused if it began before that time and matches all the fence's hashes.
 *
 * Every group needs the fence, even one that has nothing to erase. A paused node or a client's
 * retry may still hold a write that creates a context there, and only the group's own log reaches
 * every replica that can lead it by then. The gateway copies a chat only into a few groups, so the
 * fence of a family needs only those (src/catalog/chat-groups.ts).
 *
 *   before the fence in the log   A write is applied. The erasure searches once more, and finds it.
 *   after the fence               Apply refuses it. Its content would still be in the log, so the
 *                                 leader does not propose it (src/replication/keep-out-of-log.ts).
 */
import { BOOL, list, record, row, UINT, type ValueOf } from '../../../base/codec.ts';
import { COMMAND_FORMAT, type Command, type CommandOf } from '../commands.ts';
import { hasRule } from '../format-rules.ts';
import { decodeMessageRow, type NewMessage } from '../message.ts';
import { erasureTerms, hashOf } from '../metadata-index.ts';
import { contributorsIn } from './contributions.ts';
import { namesIn, type Labels } from './ownership.ts';
import type { Rows, Write } from '../tables.ts';
import { plainId, storedId, tenantOf } from '../tenants.ts';

/** How long a fence is kept: longer than a client retries, or a frozen node stays paused. */
const KEPT_MS = 86_400_000;
/**
 * A group's fences are spread over this many rows, so that each stays small under many erasures.
 */
const BUCKETS = 256;

/** A fence that is not final refuses nothing. Only older logs and rows have one. */
const FENCE = record({ hashes: list(UINT), atMs: UINT, isFinal: BOOL });
export interface Fence extends ValueOf<typeof FENCE> {}
const FENCES = row(list(FENCE));
/**
 * Time of the group's newest fence. Nearly all writes began after it, and so need to read only this
 * row.
 */
const NEWEST = row(UINT);

interface Formatted {
  readonly command: Command;
  readonly format: number;
}

type Source = Pick<Rows, 'get'>;

export function personHash(tenant: string, person: string): number {
  return hashOf(storedId(tenant, person));
}

/** The hashes of an erasure's filter. `prefix` and `terms` are in their stored forms. */
export function filterHashes(prefix: string, terms: Iterable<string>): number[] {
  return [prefixHash(prefix), ...Array.from(terms, termHash)];
}

/**
 * The leading control character keeps the hash of a prefix (or, below, of a term) distinct from
 * that of a person with the same id.
 */
function prefixHash(prefix: string): number {
  return hashOf(`\x01${prefix}`);
}

function termHash(term: string): number {
  return hashOf(`\x02${term}`);
}

/** The rows of a new fence; null if it has no hash. */
export function fenceWrites(
  rows: Source,
  stampMs: number,
  command: CommandOf<'fence'>,
): Write[] | null {
  const { hashes, isFinal } = command;
  // A write checks the buckets of all its hashes, so the fence can go in the bucket of any of its
  // own. The emptiest is chosen, because many filters may share one hash.
  const buckets = hashes.map(bucketOf).map((key) => ({ key, fences: fencesIn(rows, key) }));
  const isRepeated = (fence: { hashes: readonly number[] }) =>
    fence.hashes.join() === hashes.join();
  // A repeated erasure replaces its earlier fence, even if a wrong clock dated that fence in the
  // future. Otherwise that fence would keep refusing new writes.
  const bucket =
    buckets.find(({ fences }) => fences.some(isRepeated)) ??
    buckets.toSorted((a, b) => a.fences.length - b.fences.length)[0];
  if (bucket === undefined) return null;
  const kept = bucket.fences.filter(({ atMs }) => atMs > stampMs - KEPT_MS);
  const others = kept.filter((fence) => !isRepeated(fence) || fence.isFinal !== isFinal);
  const fences = FENCES.encode([...others, { hashes, atMs: stampMs, isFinal }]);
  const newest = NEWEST.encode(Math.max(stampMs, newestFence(rows)));
  return [
    { table: 'fence', context: '', key: bucket.key, value: fences },
    { table: 'fence', context: '', key: '', value: newest },
  ];
}

/**
 * The time of the newest fence, also among `proposed`: those that the leader has not applied yet.
 */
export function newestFence(rows: Source, proposed: readonly Fence[] = []): number {
  const stored = NEWEST.decode(rows.get('fence', '', '')) ?? 0;
  return proposed.reduce((newest, { atMs }) => Math.max(newest, atMs), stored);
}

/**
 * Whether a fence refuses the command: since its request began, an erasure has covered a person
 * that it names or the context that it would create.
 */
export function isFenced(
  rows: Rows,
  { command, format }: Formatted,
  proposed: readonly Fence[] = [],
): boolean {
  const { origin } = command;
  if (origin === undefined || origin.beganAt >= newestFence(rows, proposed)) return false;
  const own = hashesOf(rows, { command, format });
  const stored = [...new Set(own.map(bucketOf))].flatMap((key) => fencesIn(rows, key));
  return [...stored, ...proposed]
    .filter(({ atMs, isFinal }) => atMs > origin.beganAt && isFinal)
    .some(({ hashes }) => hashes.every((hash) => own.includes(hash)));
}

function bucketOf(hash: number): string {
  return String(hash % BUCKETS);
}

function fencesIn(rows: Source, bucket: string) {
  return FENCES.decode(rows.get('fence', '', bucket)) ?? [];
}

function hashesOf(rows: Rows, { command, format }: Formatted): number[] {
  const { context } = command;
  const tenant = tenantOf(context);
  const people = peopleIn(command, format).map((person) => personHash(tenant, person));
  const settings = creationIn(command);
  // Filter hashes matter only for a command that creates its context. If the context exists, the
  // erasure finds and purges it, and a purged context refuses late writes anyway.
  if (settings === null || rows.header(context) !== undefined) return people;
  return [
    ...people,
    ...contextHashes(context, { metadataText: new Uint8Array(), ...settings }, format),
  ];
}

/**
 * The hashes of a context. A filter matches it if all the filter's `filterHashes` are among them.
 */
export function contextHashes(
  context: string,
  labels: Labels | null,
  format = COMMAND_FORMAT,
): number[] {
  const tenant = tenantOf(context);
  const id = plainId(context);
  const prefixes = Array.from({ length: id.length + 1 }, (_, end) => id.slice(0, end));
  return [
    ...prefixes.map((prefix) => prefixHash(storedId(tenant, prefix))),
    ...erasureTerms(tenant, labels, format).map(termHash),
  ];
}

/** The settings with which the command creates its context if there is none; else null. */
function creationIn(command: Command): Partial<Labels> | null {
  switch (command.type) {
    case 'put':
      return command.mustExist ? null : command.settings;
    case 'append':
    case 'call_begin':
      return command.create;
    case 'copy':
      return command.plan?.config ?? null;
    default:
      return null;
  }
}

function peopleIn(command: Command, format: number): string[] {
  const authors = hasRule(format, 'givenAuthors')
    ? furtherMessagesIn(command).map(({ author }) => author)
    : [];
  const people = new Set([command.origin?.person, ...namedIn(command), ...authors]);
  return [...people].flatMap((person) => person || []);
}

/** The new messages of commands other than `append` that may name their authors. */
function furtherMessagesIn(command: Command): readonly NewMessage[] {
  if (command.type === 'compact') return command.replacement;
  return command.type === 'draft_finish' ? command.append.messages : [];
}

/** The people whom a command makes the owner or an author, beside the one who sent it. */
function namedIn(command: Command): (string | undefined)[] {
  switch (command.type) {
    case 'put':
      return [userIn(command.settings)];
    case 'append':
      return [userIn(command.create), ...command.messages.map(({ author }) => author)];
    case 'call_begin':
      return [userIn(command.create)];
    case 'copy': {
      const rows = command.rows.map(decodeMessageRow);
      const authors = rows.flatMap((each) => [each?.author, ...(each?.carried?.askers ?? [])]);
      const { ownership, contributors = [] } = command.plan?.config ?? {};
      const others = rows.flatMap((each) => (each === null ? [] : contributorsIn(each)));
      return [ownership?.owner, ...authors, ...others, ...contributors.map(({ person }) => person)];
    }
    default:
      return [];
  }
}

function userIn(settings: { readonly metadataText?: Uint8Array } | null): string | undefined {
  return settings?.metadataText && namesIn(settings.metadataText).user;
}
