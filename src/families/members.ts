/** Finds the members of a family that an erasure covers, and keeps late copies from joining it. */
import { ApiError, nullOn } from '../base/errors.ts';
import type { ClientName } from '../base/fair-queue.ts';
import { inTurns } from '../base/in-turns.ts';
import { invalid } from '../base/validation.ts';
import { ALL_GROUPS, groupsOfFamily, type BulkEraser } from '../catalog/index.ts';
import { metadataTerm, plainId, ROOT_FIELD, storedId, tenantOf } from '../contexts/index.ts';
import { ownerHashOf, ROOM_HASH, type Membership } from '../contexts/index.ts';
import type { ContextInfo } from '../queries/index.ts';
import type { ContextService } from '../service/index.ts';

const AT_ONCE = 16;
/** Messages searched for a chat's first speaker. */
const OPENING_MESSAGES = 16;
/**
 * Limit on the rounds of a sweep. A fence follows each round, so only a copy that was requested
 * after that fence makes another round necessary.
 */
const ROUNDS_MAX = 8;

export interface FamilyParts {
  readonly store: ContextService;
  readonly eraser: Pick<BulkEraser, 'find' | 'fence'>;
}

/** How far a caller's erasure reaches. */
export interface Extent {
  readonly client: ClientName;
  /** Which members are erased too. True: all. False: none. Null: those with the same owner. */
  readonly family: boolean | null;
  /** Whether the caller may erase the context with this id, given without the tenant's prefix. */
  readonly covers: (id: string) => boolean;
  /** The erasure takes only copies of given messages, so it harms nobody else in a room. */
  readonly isOfMessages?: boolean;
}

export interface Member {
  readonly id: string;
  /** Null if readers do not find it: it is still being copied, or it is a root that is gone. */
  readonly info: ContextInfo | null;
}

export interface Members {
  /** The members to erase, without the context that the caller has named. */
  readonly others: readonly Member[];
  /** There are further members, which the caller may not erase. */
  readonly hasUncovered: boolean;
  /** Stored ids of the members that only family=true reaches: rooms, and those of other owners. */
  readonly spared: readonly string[];
  /** A replica or the archive may still have rows of a purged copy. */
  readonly isPurging: boolean;
}

const NONE: Members = { others: [], hasUncovered: false, spared: [], isPurging: false };

/** The family of one context. All methods throw ApiError. */
export class Family {
  readonly #parts: FamilyParts;
  readonly #named: Membership & { readonly id: string };
  readonly #extent: Extent;
  readonly #root: string;

  constructor(parts: FamilyParts, named: Membership & { readonly id: string }, extent: Extent) {
    this.#parts = parts;
    this.#named = named;
    this.#extent = extent;
    this.#root = named.root ?? plainId(named.id);
  }

  /** Whether the erasure covers only the context that it names. */
  get isAlone(): boolean {
    return !(this.#extent.family ?? this.#named.ownerHash !== undefined);
  }

  /** The groups in which a member can be created. */
  get groups(): readonly number[] {
    // family=true also covers members that programs or older releases have created in any group.
    return this.#extent.family === true ? ALL_GROUPS : groupsOfFamily(this.#root);
  }

  /**
   * Lists the members. Expired copies in the groups `expiredIn` count as purging, and their cleanup
   * begins now.
   */
  async members(expiredIn?: readonly number[]): Promise<Members> {
    if (this.isAlone) return NONE;
    const { store, eraser } = this.#parts;
    const tenant = tenantOf(this.#named.id);
    const filter = this.#filter();
    const found = filter && (await eraser.find(tenant, filter, expiredIn));
    const root = storedId(tenant, this.#root);
    const ids = new Set([root, ...(found?.ids ?? [])]);
    ids.delete(this.#named.id);
    const all: Member[] = [];
    const spared: string[] = [];
    await inTurns([...ids], AT_ONCE, async (id) => {
      const info = await store.typed.info(id, 'linearizable').catch(nullOn('context_not_found'));
      const isMember = info === null || id === root || info.family?.root === this.#root;
      if (!isMember) return;
      if (await this.#reaches({ id, info })) all.push({ id, info });
      else spared.push(id);
    });
    const others = all.filter(({ id }) => this.#extent.covers(plainId(id)));
    const hasUncovered = all.some(
      (member) => !others.includes(member) && (member.info !== null || member.id !== root),
    );
    return { others, hasUncovered, spared, isPurging: found?.isPurging === true };
  }

  /**
   * Runs `erase` on each member, also on those that are being made. A request may have read a member
   * before its erasure, and store the copy after it. So a fence follows each erasure, and the members
   * are listed after it. Resolves to the last list.
   *
   * `erase` resolves to true if it has erased something. `hasErased`: the caller has just done so.
   * `first`: a list that the caller has already. `expiredIn`: for the lists after a fence.
   */
  async sweep(
    erase: (member: Member) => Promise<boolean>,
    hasErased: boolean,
    { first, expiredIn }: { first?: Members; expiredIn?: readonly number[] } = {},
  ): Promise<Members> {
    if (this.isAlone) return NONE;
    let needsFence = hasErased;
    for (let round = 0; round < ROUNDS_MAX; round++) {
      if (needsFence) await this.#fence();
      const members: Members = needsFence
        ? await this.members(expiredIn)
        : (first ?? (await this.members()));
      needsFence = false;
      await inTurns(members.others, AT_ONCE, async (member) => {
        if (await erase(member)) needsFence = true;
      });
      if (!needsFence) return members;
    }
    throw new ApiError(
      'timeout',
      'A program keeps copying this conversation, so its erasure is incomplete. Stop the program, and repeat the call.',
      { outcome: 'unknown' },
    );
  }

  /**
   * Refuses the copies of this family that are under way. Skipped if the caller may not erase the
   * root, because the fence would also fail calls in members that are not the caller's.
   */
  async #fence(): Promise<void> {
    const filter = this.#filter();
    if (filter !== null && this.#extent.covers(this.#root))
      await this.#parts.eraser.fence(tenantOf(this.#named.id), filter, this.groups);
  }

  async #reaches({ id, info }: Member): Promise<boolean> {
    if (info === null || this.#extent.family === true) return true;
    const [own, other] = [this.#named.ownerHash, info.family?.ownerHash];
    if (other === undefined) return false;
    if (own !== ROOM_HASH && other !== ROOM_HASH) return own === other;
    if (this.#extent.isOfMessages === true) return true;
    if (other === ROOM_HASH) return false;
    // The named context is a room, so it has no owner to compare. The copy is reached if its owner
    // is also its first speaker, or if its first messages have no author.
    const range = { fromSeq: 1, limit: OPENING_MESSAGES, files: 'links' } as const;
    const reading = { freshness: 'linearizable', client: this.#extent.client } as const;
    const page = await this.#parts.store.typed
      .page(id, range, reading)
      .catch(nullOn('context_not_found'));
    const speaker = page?.messages.find(({ author }) => author !== undefined)?.author;
    return speaker === undefined || ownerHashOf(this.#root, speaker) === other;
  }

  /**
   * The census filter for the family's members. Null if the root's id is too long for the metadata
   * index, which never happens with an id that the store has chosen.
   */
  #filter() {
    const tenant = tenantOf(this.#named.id);
    const term = metadataTerm(ROOT_FIELD, this.#root);
    if (term !== null) return { prefix: storedId(tenant, ''), terms: [storedId(tenant, term)] };
    if (this.#extent.family === null) return null;
    throw invalid(
      'family',
      'The id of the first context of this family is too long to find the others. Erase in each member by its id.',
    );
  }
}
