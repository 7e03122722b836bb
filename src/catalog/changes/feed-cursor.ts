/**
 * How far a reader of the feed has come, and the cursor that carries this between nodes. A cursor is
 * encrypted, because the indexes of the groups would tell a tenant when the others write.
 */
import { createCipheriv, createDecipheriv, hash, randomBytes } from 'node:crypto';
import { list, record, row, STRING, UINT, UINT_OR_NONE } from '../../base/codec.ts';
import { GROUP_COUNT } from '../../base/constants.ts';
import { RESERVED_MS, storedId, tenantOf } from '../../contexts/index.ts';
import { isCursorOf, isInScope, readCursor, writeCursor } from '../../queries/index.ts';
import type { ListSelection } from '../../queries/index.ts';
import { ALL_GROUPS } from '../all-groups.ts';

const CIPHER = 'aes-256-gcm';
const IV_BYTES = 12;
const TAG_BYTES = 16;
const ADVICE = 'Use 0, or a cursor of GET /v1/changes with the same filters.';

/** The contexts that a reader follows. */
export type Followed = Pick<ListSelection, 'prefix' | 'patterns' | 'terms'>;

/** A reader's place in one group. */
export interface Place {
  /** It has the changes up to this Raft index. -1: it has not begun, and begins at the applied one. */
  readonly index: number;
  /** Present while it gets the contexts that existed at `index`: the last of them so far, or ''. */
  readonly listed?: string;
}

export interface Bookmark {
  /** By group. */
  readonly places: readonly Place[];
  /** The next page begins with this group, so that a busy one holds up no other. */
  readonly nextGroup: number;
  /** The reader has all changes before this time of the cluster. */
  readonly completeAt: number;
}

export const FROM_NOW: Place = { index: -1 };
export const FROM_THE_BEGINNING: Place = { index: -1, listed: '' };

/** Most groups have only an index. */
const BOOKMARK_ROW = row(
  record({
    indexes: list(UINT_OR_NONE),
    listings: list(record({ group: UINT, listed: STRING })),
    nextGroup: UINT,
    completeAt: UINT,
  }),
);

/** By its id alone. The prefix of the contexts without a tenant is also that of all others. */
export function isFollowed(followed: Followed, context: string): boolean {
  return isInScope(followed, context) && tenantOf(context) === tenantOf(followed.prefix);
}

export function newBookmark(place: Place, nowMs: number): Bookmark {
  const places = ALL_GROUPS.map(() => place);
  return { places, nextGroup: 0, completeAt: nowMs };
}

/** After this time, the nodes may have forgotten a purge that the reader has not got. */
export function isOutdated({ completeAt }: Bookmark, nowMs: number): boolean {
  return nowMs - completeAt > RESERVED_MS;
}

/** Takes the bookmark of a page: FROM_NOW cannot be encoded. */
export function cursorOf(bookmark: Bookmark, followed: Followed, clusterId: string): string {
  const { places, nextGroup, completeAt } = bookmark;
  const indexes = places.map(({ index }) => index);
  const listings: { group: number; listed: string }[] = [];
  places.forEach(({ index, listed }, group) => {
    if (index >= 0 && listed !== undefined) listings.push({ group, listed });
  });
  const plain = BOOKMARK_ROW.encode({ indexes, listings, nextGroup, completeAt });
  const iv = randomBytes(IV_BYTES);
  const cipher = createCipheriv(CIPHER, keyOf(clusterId, followed), iv);
  const sealed = Buffer.concat([iv, cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
  return writeCursor([sealed.toString('base64')], queryOf(followed));
}

/**
 * Null for a cursor of another cluster, such as the one before a restore, and for one of other
 * patterns: its reader lacks a room that was shared since, or has one that no longer is. Throws
 * ApiError invalid_request.
 */
export function bookmarkOf(cursor: string, followed: Followed, clusterId: string): Bookmark | null {
  const sealed = sealedIn(cursor, followed);
  if (sealed === null) return null;
  const key = keyOf(clusterId, followed);
  const stored = BOOKMARK_ROW.decode(unseal(Buffer.from(sealed, 'base64'), key));
  if (stored?.indexes.length !== GROUP_COUNT) return null;
  const { indexes, listings, nextGroup, completeAt } = stored;
  const places = indexes.map((index): Place => (index < 0 ? FROM_THE_BEGINNING : { index }));
  for (const { group, listed } of listings) places[group] = { index: indexes[group] ?? -1, listed };
  return { places, nextGroup, completeAt };
}

/** Null for a cursor of one of the reader's former queries. Throws ApiError invalid_request. */
function sealedIn(cursor: string, followed: Followed): string | null {
  try {
    return readCursor(cursor, queryOf(followed), isSealed, ADVICE)[0];
  } catch (error) {
    if (formerQueries(followed).some((query) => isCursorOf(cursor, query))) return null;
    throw error;
  }
}

function unseal(sealed: Buffer, key: Buffer): Buffer | undefined {
  try {
    const decipher = createDecipheriv(CIPHER, key, sealed.subarray(0, IV_BYTES), {
      authTagLength: TAG_BYTES,
    });
    decipher.setAuthTag(sealed.subarray(-TAG_BYTES));
    const plain = decipher.update(sealed.subarray(IV_BYTES, -TAG_BYTES));
    return Buffer.concat([plain, decipher.final()]);
  } catch {
    return undefined;
  }
}

/** The id is random, only operators see it, and unlike the cluster's secret it is never rotated. */
function keyOf(clusterId: string, { patterns }: Followed): Buffer {
  const lists = patterns && [patterns.prefixes.toSorted(), patterns.ids.toSorted()];
  const scope = lists === undefined ? '' : JSON.stringify(lists);
  return hash('sha256', `changes ${clusterId}${scope}`, 'buffer');
}

/** Patterns are in the key instead, so that their change resets the reader and is no error. */
function queryOf({ prefix, patterns, terms }: Followed): unknown {
  const scope = patterns === undefined ? prefix : { tenant: tenantOf(prefix) };
  return ['changes', scope, terms.toSorted()];
}

/** The reader's queries before its one prefix became several patterns, or the reverse. */
function formerQueries({ prefix, patterns, terms }: Followed): unknown[] {
  if (patterns !== undefined)
    return [storedId(tenantOf(prefix), ''), ...patterns.prefixes].map((one) =>
      queryOf({ prefix: one, terms }),
    );
  return [queryOf({ prefix, patterns: { prefixes: [], ids: [] }, terms })];
}

function isSealed(value: unknown): value is [string] {
  return Array.isArray(value) && typeof value[0] === 'string';
}
