/**
 * The person and the application that a context belongs to. Clients replace metadata at will, so
 * the settings keep both apart from it. commands/people/owner.ts applies these rules to each write.
 *
 *   write                                   owner   basis     an erasure of Ada takes
 *   Ada creates it, or forks it             ada     created   all of it
 *   then Bob writes or votes                none              her messages
 *   a backend creates it, and Ada asks      ada     alone     all of it
 *   then the backend posts, without a name  none              her messages
 *   the program sets user_id to ada         ada     named     all of it, even if others write
 *   a PUT leaves user_id out                ada     named     all of it
 *   the program changes user_id to bob      bob     named     nothing: her messages are his
 */
import {
  BOOL,
  list,
  oneOf,
  record,
  STRING,
  textOf,
  UINT,
  withOptional,
  type ValueOf,
} from '../../../base/codec.ts';
import { asObject, parseOr } from '../../../base/json.ts';
import type { MessageRow } from '../message.ts';

export const USER_FIELD = 'user_id';
export const APP_FIELD = 'app';
/** Merges kept per context. Messages of a dropped merge revert to their original author. */
const MERGES_MAX = 64;

const BASE_OWNERSHIP = record({
  /** '': nobody. */
  owner: STRING,
  /**
   * `history`: it is anonymous, and a request of the owner has repeated all of it.
   * `first`: she spoke first, before ROOM_FORMAT. Only its messages tell whether she is alone.
   */
  basis: oneOf('named', 'first', 'history', 'created', 'alone'),
  /** Others than the owner have written. The table `author` lists them (authors.ts). */
  hasAuthors: BOOL,
  /** It began before messages had authors, so it may have anybody's words. */
  predatesAuthors: BOOL,
  /** Account merges, oldest first: messages that `from` wrote until `atMs` belong to `to`. */
  merges: list(record({ from: STRING, to: STRING, atMs: UINT })),
  /** The application that the metadata has named last, while it names none. */
  keptApp: STRING,
});
/** `asker`: it has no owner, and only this person has asked in it. Needs ROOM_FORMAT. */
export const OWNERSHIP = withOptional(BASE_OWNERSHIP, 'asker', STRING);
export interface Ownership extends ValueOf<typeof OWNERSHIP> {}

export const UNOWNED: Ownership = {
  owner: '',
  basis: 'named',
  hasAuthors: false,
  predatesAuthors: false,
  merges: [],
  keptApp: '',
};

/** The part of a context's settings that says whose it is. */
export interface Labels {
  readonly metadataText: Uint8Array;
  readonly ownership?: Ownership;
}

/** Contexts of earlier releases have only their metadata. */
export function ownershipOf({ ownership, metadataText }: Labels): Ownership {
  return ownership ?? { ...UNOWNED, owner: namesIn(metadataText).user, predatesAuthors: true };
}

export function isShared({ owner, hasAuthors }: Ownership): boolean {
  return owner === '' && hasAuthors;
}

/** The person who pays for its calls, in the API's bill and in SQL; '' for nobody. */
export function billedIn({ owner, basis, asker = '' }: Ownership): string {
  return owner === '' || basis === 'history' ? asker : owner;
}

/** The `user_id` of an earlier release may be a guess, and others have written since. */
export function isJoinedByOthers({
  owner,
  predatesAuthors,
  hasAuthors,
  basis,
}: Ownership): boolean {
  return owner !== '' && basis === 'named' && predatesAuthors && hasAuthors;
}

/** Whether replicas before ROOM_FORMAT can decode it. */
export function predatesRooms({ basis, asker }: Ownership): boolean {
  return basis !== 'created' && basis !== 'alone' && asker === undefined;
}

/** The user and the application in the metadata, as filters match them; '' for none. */
export function namesIn(metadataText: Uint8Array): { user: string; app: string } {
  const metadata = asObject(parseOr(textOf(metadataText), null));
  return { user: nameOf(metadata[USER_FIELD]), app: nameOf(metadata[APP_FIELD]) };
}

/** Well formed, so that a cached record equals the stored one. */
function nameOf(value: unknown): string {
  const isScalar = ['string', 'number', 'boolean'].includes(typeof value);
  return isScalar ? String(value).toWellFormed() : '';
}

/** The fields that a context's metadata lacks, and that still hold for it. */
export function retainedFields({ ownership, metadataText }: Labels): Record<string, string> {
  const { owner, basis, keptApp } = ownership ?? UNOWNED;
  const isKept = owner !== '' && basis !== 'history' && namesIn(metadataText).user !== owner;
  return { ...(isKept && { [USER_FIELD]: owner }), ...(keptApp && { [APP_FIELD]: keptApp }) };
}

export interface MetadataChange {
  /** Null for a new context. */
  readonly before: Uint8Array | null;
  readonly after: Uint8Array;
  /** `gateway`: it adds the user of a call to metadata without one, which names no owner. */
  readonly by: 'program' | 'gateway' | 'fork';
  readonly stampMs: number;
}

export function afterMetadata(ownership: Ownership, change: MetadataChange): Ownership {
  const before = change.before === null ? { user: '', app: '' } : namesIn(change.before);
  const { user, app } = namesIn(change.after);
  const next = { ...ownership, keptApp: app === '' ? before.app || ownership.keptApp : '' };
  if (user === '' || user === before.user || change.by === 'gateway') return next;
  const named = ownedBy(next, user, 'named');
  const from = before.user || (ownership.basis === 'named' ? ownership.owner : '');
  // A fork for another user is no account merge: its messages keep their authors.
  if (from === '' || from === user || change.by === 'fork') return named;
  return { ...named, merges: withMerge(next.merges, { from, to: user, atMs: change.stampMs }) };
}

type Merges = Ownership['merges'];

/** What was merged into `from` goes on to `to`. */
function withMerge(merges: Merges, merge: Merges[number]): Merges {
  const moved = merges.map((each) => (each.to === merge.from ? { ...each, to: merge.to } : each));
  const kept = moved.filter(
    ({ from, to }) => to !== merge.to || (from !== to && from !== merge.from),
  );
  return [...kept, merge].slice(-MERGES_MAX);
}

/** Whether the context can still get an owner. A claim by `history` is weak, and can be replaced. */
export function mayGetOwner({ owner, basis, hasAuthors }: Ownership): boolean {
  return (owner === '' || basis === 'history') && !hasAuthors;
}

export function ownedBy(ownership: Ownership, owner: string, basis: Ownership['basis']): Ownership {
  const { asker: _asker, ...others } = ownership;
  return { ...others, owner, basis };
}

/** The person whose message it is now; '' if its request named none. */
export function personOf(row: MessageRow, ownership: Ownership): string {
  return mergedName(row.skeleton?.author ?? row.author, row, ownership);
}

/** The askers that a row carries, under their present names. */
export function carriedBy(row: MessageRow, ownership: Ownership): readonly string[] {
  return (row.carried?.askers ?? []).map((name) => mergedName(name, row, ownership));
}

function mergedName(name: string, row: MessageRow, { merges }: Ownership): string {
  const writtenMs = Math.max(row.writtenMs, row.edit?.stampMs ?? 0);
  return merges.find(({ from, atMs }) => from === name && writtenMs <= atMs)?.to ?? name;
}
