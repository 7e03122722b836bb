/**
 * Keeps a write that began before the erasure of its person from outliving it. Such a write may
 * create a context in any group, so the erasure leaves a fence in each: a hash of the person, and
 * the time. The erasure sets it in two rounds, and then looks for her contexts once more:
 *
 *   after round 1   the leader keeps late writes out of the log (src/replication/screen.ts). Those
 *                   that it had let in before are applied, so the last look finds and erases them.
 *   after round 2   apply refuses them too, in case a new leader has not applied round 1 yet.
 */
import { BOOL, list, record, row, UINT } from '../../../base/codec.ts';
import type { Command, CommandOf } from '../commands.ts';
import { decodeMessageRow } from '../message.ts';
import { hashOf } from '../metadata-index.ts';
import { answer, type Outcome } from '../outcome.ts';
import { namesIn } from './ownership.ts';
import type { Rows } from '../tables.ts';
import { storedId, tenantOf } from '../tenants.ts';

/** Outlasts the retries of clients, and the pause of a frozen node. */
const KEPT_MS = 86_400_000;
/** Rows of a group, so that a day of many erasures leaves each small. */
const BUCKETS = 256;

const FENCES = row(list(record({ person: UINT, atMs: UINT, isFinal: BOOL })));
/** Time of the group's newest fence. Nearly all writes began later, and read nothing else. */
const NEWEST = row(UINT);

type Source = Pick<Rows, 'get'>;

export function personHash(tenant: string, person: string): number {
  return hashOf(storedId(tenant, person));
}

export function setFence(rows: Source, stampMs: number, command: CommandOf<'fence'>): Outcome {
  const { person, isFinal } = command;
  const kept = fencesBeside(rows, person).filter(({ atMs }) => atMs > stampMs - KEPT_MS);
  const others = kept.filter((fence) => fence.person !== person || fence.isFinal !== isFinal);
  const fences = FENCES.encode([...others, { person, atMs: stampMs, isFinal }]);
  const newest = NEWEST.encode(Math.max(stampMs, newestFence(rows)));
  return {
    ...answer({ ok: true, type: 'fence' }),
    writes: [
      { table: 'fence', context: '', key: bucketOf(person), value: fences },
      { table: 'fence', context: '', key: '', value: newest },
    ],
  };
}

export function newestFence(rows: Source): number {
  return NEWEST.decode(rows.get('fence', '', '')) ?? 0;
}

/** Whether the command names a person who was erased since it began. */
export function isFenced(rows: Source, command: Command, { round }: { round: 1 | 2 }): boolean {
  const { origin, context } = command;
  if (origin === undefined || origin.beganAt >= newestFence(rows)) return false;
  return peopleIn(command).some((name) => {
    const person = personHash(tenantOf(context), name);
    const own = fencesBeside(rows, person).filter((fence) => fence.person === person);
    return own.some(({ atMs, isFinal }) => atMs > origin.beganAt && (isFinal || round === 1));
  });
}

function bucketOf(person: number): string {
  return String(person % BUCKETS);
}

function fencesBeside(rows: Source, person: number) {
  return FENCES.decode(rows.get('fence', '', bucketOf(person))) ?? [];
}

function peopleIn(command: Command): string[] {
  const people = new Set([command.origin?.person, ...namedIn(command)]);
  return [...people].flatMap((person) => person || []);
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
      const authors = command.rows.map((bytes) => decodeMessageRow(bytes)?.author);
      return [command.plan?.config.ownership?.owner, ...authors];
    }
    default:
      return [];
  }
}

function userIn(settings: { readonly metadataText?: Uint8Array } | null): string | undefined {
  return settings?.metadataText && namesIn(settings.metadataText).user;
}
