/**
 * The person and the application that a context belongs to. Clients may replace the metadata at any
 * time, so both are stored in a separate field of the settings. commands/people/owner.ts applies
 * these rules to each write:
 *
 *   write                                   owner   basis     an erasure of Ada removes
 *   Ada creates the context, or forks it    ada     created   the whole context
 *   then Bob writes or votes                none              her messages
 *   a backend creates it, and Ada asks      ada     alone     the whole context
 *   then the backend posts, without a name  none              her messages
 *   the program sets user_id to ada         ada     named     the whole context, whoever writes
 *   a PUT leaves user_id out                ada     named     the whole context
 *   the program changes user_id to bob      bob     named     nothing: her messages are now Bob's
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
   * Why `owner` owns the context. The table above explains `named`, `created` and `alone`.
   * `history`: a guess. The context is anonymous, and a request of the owner repeated all its
   * messages as its history.
   * `first`: the owner spoke first, before ROOM_FORMAT. Only the messages show whether anybody
   * else, such as a backend, has posted too.
   */
  basis: oneOf('named', 'first', 'history', 'created', 'alone'),
  /** People other than the owner have written. The table `author` lists them (authors.ts). */
  hasAuthors: BOOL,
  /** The context was created before messages had authors, so it may contain anybody's words. */
  predatesAuthors: BOOL,
  /** Account merges, oldest first: messages that `from` wrote until `atMs` belong to `to`. */
  merges: list(record({ from: STRING, to: STRING, atMs: UINT })),
  /** The last `app` that the metadata had. Set only while the metadata has no `app`. */
  keptApp: STRING,
});
/**
 * `asker`: in a context without an owner, the only person who has asked questions, and who is
 * therefore billed. Needs ROOM_FORMAT.
 */
const BILLED_OWNERSHIP = withOptional(BASE_OWNERSHIP, 'asker', STRING);
/**
 * `hadUser`: the metadata had a `user_id` from the gateway until the context became shared, so
 * model calls with `Fastpaca-User` stay guarded. Needs CHOICE_FORMAT.
 */
export const OWNERSHIP = withOptional(BILLED_OWNERSHIP, 'hadUser', BOOL, 1);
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

/** A context's ownership. Contexts of earlier releases store none: their `user_id` is the owner. */
export function ownershipOf({ ownership, metadataText }: Labels): Ownership {
  return ownership ?? { ...UNOWNED, owner: namesIn(metadataText).user, predatesAuthors: true };
}

export function isShared({ owner, hasAuthors }: Ownership): boolean {
  return owner === '' && hasAuthors;
}

/** The person billed for the context's calls, both in the API and in SQL; '' for nobody. */
export function billedIn({ owner, basis, asker = '' }: Ownership): string {
  return owner === '' || basis === 'history' ? asker : owner;
}

/**
 * Whether other people have written in a context that has its owner from the `user_id` of an
 * earlier release. That `user_id` may have been a guess, so the context may really be shared.
 */
export function isJoinedByOthers({
  owner,
  predatesAuthors,
  hasAuthors,
  basis,
}: Ownership): boolean {
  return owner !== '' && basis === 'named' && predatesAuthors && hasAuthors;
}

/** Whether replicas before ROOM_FORMAT can decode this ownership. */
export function predatesRooms({ basis, asker }: Ownership): boolean {
  return basis !== 'created' && basis !== 'alone' && asker === undefined;
}

/** The user and the application in the metadata, as filters match them; '' for none. */
export function namesIn(metadataText: Uint8Array): { user: string; app: string } {
  const metadata = asObject(parseOr(textOf(metadataText), null));
  return { user: nameOf(metadata[USER_FIELD]), app: nameOf(metadata[APP_FIELD]) };
}

/**
 * A scalar metadata value as a string; '' for any other value. Lone surrogates are replaced, as
 * UTF-8 encoding would do, so that a cached record equals the stored one.
 */
function nameOf(value: unknown): string {
  const isScalar = ['string', 'number', 'boolean'].includes(typeof value);
  return isScalar ? String(value).toWellFormed() : '';
}

/** The `user_id` and `app` that still apply to a context although its metadata lacks them. */
export function retainedFields({ ownership, metadataText }: Labels): Record<string, string> {
  const { owner, basis, keptApp } = ownership ?? UNOWNED;
  const isKept = owner !== '' && basis !== 'history' && namesIn(metadataText).user !== owner;
  return { ...(isKept && { [USER_FIELD]: owner }), ...(keptApp && { [APP_FIELD]: keptApp }) };
}

export interface MetadataChange {
  /** Null for a new context. */
  readonly before: Uint8Array | null;
  readonly after: Uint8Array;
  /**
   * Who changes the metadata. The gateway only fills in a missing `user_id` with the user of a
   * call, which does not make that user a `named` owner.
   */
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

/** Adds an account merge. Earlier merges into `merge.from` are redirected to `merge.to`. */
function withMerge(merges: Merges, merge: Merges[number]): Merges {
  const moved = merges.map((each) => (each.to === merge.from ? { ...each, to: merge.to } : each));
  const kept = moved.filter(
    ({ from, to }) => to !== merge.to || (from !== to && from !== merge.from),
  );
  return [...kept, merge].slice(-MERGES_MAX);
}

/** Whether the context can still get an owner. An owner by `history` is a replaceable guess. */
export function mayGetOwner({ owner, basis, hasAuthors }: Ownership): boolean {
  return (owner === '' || basis === 'history') && !hasAuthors;
}

export function ownedBy(ownership: Ownership, owner: string, basis: Ownership['basis']): Ownership {
  const { asker: _asker, ...others } = ownership;
  return { ...others, owner, basis };
}

/** The person to whom a message belongs after account merges; '' if it has no author. */
export function personOf(row: MessageRow, ownership: Ownership): string {
  return mergedName(row.skeleton?.author ?? row.author, row, ownership);
}

/** The askers stored in a copied or late answer (`row.carried`), after account merges. */
export function carriedBy(row: MessageRow, ownership: Ownership): readonly string[] {
  return (row.carried?.askers ?? []).map((name) => mergedName(name, row, ownership));
}

function mergedName(name: string, row: MessageRow, { merges }: Ownership): string {
  const writtenMs = Math.max(row.writtenMs, row.edit?.stampMs ?? 0);
  return merges.find(({ from, atMs }) => from === name && writtenMs <= atMs)?.to ?? name;
}
