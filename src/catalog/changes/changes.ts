/**
 * GET /v1/changes: which contexts have changed, over all groups, wherever their replicas are. Each
 * group is read by itself, so one without a leader delays only its own contexts.
 */
import { GROUP_COUNT } from '../../base/constants.ts';
import { ApiError } from '../../base/errors.ts';
import { FairQueue, type ClientName } from '../../base/fair-queue.ts';
import { plainId } from '../../contexts/index.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../../transport/index.ts';
import { ALL_GROUPS } from '../all-groups.ts';
import {
  bookmarkOf,
  cursorOf,
  FROM_NOW,
  FROM_THE_BEGINNING,
  isOutdated,
  newBookmark,
} from './feed-cursor.ts';
import type { Bookmark, Followed, Place } from './feed-cursor.ts';
import { ReplicaChanges } from './replica-changes.ts';
import type { Change, GroupPage, GroupPlace, LiveGroup, ReplicaParts } from './replica-changes.ts';

/** After this time, a group whose leader has not answered counts as delayed. */
const LEADER_MS = 1000;
/** Replicas of a group that one read asks. */
const HOSTS_ASKED = 2;
const PAGES = {
  what: 'pages of changes',
  running: 16,
  runningPerClient: 4,
  waiting: 4096,
  waitingPerClient: 2048,
};

export interface ChangesOptions extends ReplicaParts {
  readonly network: Pick<PeerNetwork, 'request' | 'handle' | 'isUp'>;
  /** Whether the replica on this node has a leader. */
  readonly isLed: (group: number) => boolean;
  readonly clusterId: () => string;
  /** Cluster time. */
  readonly now: () => number;
  readonly timeoutMs: number;
}

export interface ChangesQuery extends Followed {
  readonly limit: number;
}

/** Where a request begins. `isReset`: at the beginning, because its cursor no longer holds. */
export interface Start {
  readonly bookmark: Bookmark;
  readonly isReset: boolean;
}

export interface ChangesPage {
  readonly changes: readonly Change[];
  readonly bookmark: Bookmark;
  readonly hasMore: boolean;
  /** Some groups may have changes that cannot be read now. */
  readonly isDelayed: boolean;
}

/** `isCurrent`: the replica has a leader. One without still answers from what it has. */
type Answer<T> = T & { readonly isCurrent: boolean };
type Answers<T> = { readonly groups: readonly Answer<T>[] };

interface LiveRequest {
  readonly wanted: readonly GroupPlace[];
}
interface PageRequest extends LiveRequest {
  readonly query: ChangesQuery;
}

export class Changes {
  readonly #options: ChangesOptions;
  readonly #replicas: ReplicaChanges;
  readonly #pages: PeerRequests<PageRequest, Answers<GroupPage>>;
  readonly #live: PeerRequests<LiveRequest, Answers<LiveGroup>>;
  readonly #queue = new FairQueue(PAGES);

  constructor(options: ChangesOptions) {
    const { network } = options;
    this.#options = options;
    this.#replicas = new ReplicaChanges(options);
    this.#pages = new PeerRequests(network, RequestKind.changes, (asked) => this.#pageHere(asked));
    this.#live = new PeerRequests(network, RequestKind.live, (asked) => this.#liveHere(asked));
  }

  /** `cursor` null: from now on. Throws ApiError invalid_request. */
  start(cursor: string | null, followed: Followed): Start {
    const { clusterId, now } = this.#options;
    const nowMs = Math.floor(now());
    if (cursor === null) return { bookmark: newBookmark(FROM_NOW, nowMs), isReset: false };
    const bookmark = cursor === '0' ? null : bookmarkOf(cursor, followed, clusterId());
    if (bookmark !== null && !this.isOutdated(bookmark)) return { bookmark, isReset: false };
    return { bookmark: newBookmark(FROM_THE_BEGINNING, nowMs), isReset: cursor !== '0' };
  }

  isOutdated(bookmark: Bookmark): boolean {
    return isOutdated(bookmark, this.#options.now());
  }

  /** For the bookmark of a page. */
  cursorOf(bookmark: Bookmark, followed: Followed): string {
    return cursorOf(bookmark, followed, this.#options.clusterId());
  }

  /** Linearizable, unless the page is delayed. Throws ApiError: overloaded, raft_unavailable. */
  page(bookmark: Bookmark, query: ChangesQuery, client: ClientName): Promise<ChangesPage> {
    return this.#queue.run(client, async () => {
      const { now, timeoutMs } = this.#options;
      const startedAt = Math.floor(now());
      const order = ALL_GROUPS.map((i) => (bookmark.nextGroup + i) % GROUP_COUNT);
      const answers = await this.#ask(placesIn(bookmark.places, order), {
        here: (wanted) => this.#pageHere({ wanted, query }),
        there: (node, wanted) => this.#pages.send(node, { wanted, query }, timeoutMs),
      });
      const page = merged(bookmark, order, { answers, limit: query.limit });
      if (![...answers.values()].some(isCurrent)) throw unreachable();
      // A reader without a cursor needs a starting index in every group.
      if (page.bookmark.places.includes(FROM_NOW)) throw unreachable();
      const isComplete = !page.hasMore && !page.isDelayed;
      return isComplete ? { ...page, bookmark: { ...page.bookmark, completeAt: startedAt } } : page;
    });
  }

  /**
   * The changes of all tenants after these places, by group. `completeAt`: as that of a bookmark;
   * null if a group is delayed. Throws ApiError raft_unavailable.
   */
  async live(places: readonly Place[]) {
    const startedAt = Math.floor(this.#options.now());
    const groups = await this.#ask(placesIn(places, ALL_GROUPS), {
      here: (wanted) => this.#liveHere({ wanted }),
      there: (node, wanted) => this.#live.send(node, { wanted }, LEADER_MS),
    });
    const current = [...groups.values()].filter(isCurrent).length;
    if (current === 0) throw unreachable();
    return { groups, completeAt: current === GROUP_COUNT ? startedAt : null };
  }

  /** Reads each group here if it can, and asks another replica until one is current. */
  async #ask<T extends { readonly group: number }>(
    all: readonly GroupPlace[],
    readers: {
      readonly here: (wanted: readonly GroupPlace[]) => Promise<Answers<T>>;
      readonly there: (node: string, wanted: readonly GroupPlace[]) => Promise<Answers<T>>;
    },
  ): Promise<Map<number, Answer<T>>> {
    const answers = new Map<number, Answer<T>>();
    for (let attempt = 0; attempt < HOSTS_ASKED; attempt++) {
      const open = all.filter(({ group }) => answers.get(group)?.isCurrent !== true);
      const byHost = Map.groupBy(open, ({ group }) => this.#hostOf(group, attempt));
      const reads = [...byHost].map(async ([host, wanted]) => {
        if (host === undefined) return;
        const read = host === null ? readers.here(wanted) : readers.there(host, wanted);
        const { groups } = await read.catch(noAnswers);
        for (const answer of groups) answers.set(answer.group, answer);
      });
      await Promise.all(reads);
    }
    return answers;
  }

  /** null: this node. undefined: no further replica can be reached. */
  #hostOf(group: number, attempt: number): string | null | undefined {
    const { router, network } = this.#options;
    const isHere = router.readsHere(group);
    if (isHere && attempt === 0) return null;
    const others = router.hostsOf(group).filter((node) => network.isUp(node));
    return others[isHere ? attempt - 1 : attempt];
  }

  async #pageHere({ wanted, query }: PageRequest): Promise<Answers<GroupPage>> {
    const { router, isLed } = this.#options;
    const current = new Set<number>();
    // All in one turn of the event loop, so that they share one round of messages.
    const barriers = wanted.map(async ({ group }) => {
      if (isLed(group) && (await router.barrier(group, LEADER_MS).catch(() => false)))
        current.add(group);
    });
    await Promise.all(barriers);
    const pages = await this.#replicas.page(this.#hosted(wanted), query);
    const groups = pages.map((page) => ({ ...page, isCurrent: current.has(page.group) }));
    return { groups: this.#hosted(groups) };
  }

  async #liveHere({ wanted }: LiveRequest): Promise<Answers<LiveGroup>> {
    const { isLed } = this.#options;
    const groups = this.#hosted(await this.#replicas.live(this.#hosted(wanted)));
    return { groups: groups.map((live) => ({ ...live, isCurrent: isLed(live.group) })) };
  }

  /** Also after a read: a replica that has left meanwhile may have been followed by an empty one. */
  #hosted<T extends { readonly group: number }>(items: readonly T[]): T[] {
    return items.filter(({ group }) => this.#options.router.hosts(group));
  }
}

/** A change as clients get it. */
export function renderChange({ context, version, lastSeq, status, hasLeft }: Change): object {
  const left = hasLeft && { left: true };
  return { id: plainId(context), version, last_seq: lastSeq, status, ...left };
}

function placesIn(places: readonly Place[], groups: readonly number[]): GroupPlace[] {
  return groups.map((group) => ({ group, place: places[group] ?? FROM_NOW }));
}

function isCurrent(answer: Answer<object>): boolean {
  return answer.isCurrent;
}

/** The first `limit` changes of the groups in `order`. Each node may have found as many. */
function merged(
  before: Bookmark,
  order: readonly number[],
  { answers, limit }: { answers: ReadonlyMap<number, Answer<GroupPage>>; limit: number },
): ChangesPage {
  const places = [...before.places];
  const changes: Change[] = [];
  let nextGroup: number | null = null;
  for (const group of order) {
    const answer = answers.get(group);
    if (answer === undefined) continue;
    const taken = answer.changes.slice(0, limit - changes.length);
    const isCut = taken.length < answer.changes.length;
    changes.push(...taken.map(({ change }) => change));
    const place = isCut ? taken.at(-1)?.place : answer.place;
    // A listing that has not begun needs no place, which keeps the cursor short.
    if (place !== undefined && place.listed !== '') places[group] = place;
    if (!isCut && !answer.hasMore) continue;
    // The next page continues a listing. After changes it moves on, so a busy group starves no other.
    const hasHadTurn = taken.length > 0 && places[group]?.listed === undefined;
    nextGroup ??= hasHadTurn ? (group + 1) % GROUP_COUNT : group;
  }
  return {
    changes,
    bookmark: { ...before, places, nextGroup: nextGroup ?? before.nextGroup },
    hasMore: nextGroup !== null,
    isDelayed: order.some((group) => answers.get(group)?.isCurrent !== true),
  };
}

/** For a node that does not answer, or is stopping. */
function noAnswers(error: unknown): Answers<never> {
  if (error instanceof ApiError) return { groups: [] };
  throw error;
}

function unreachable(): ApiError {
  const message =
    'This node cannot read the changes of its cluster now. Retry, or use another node.';
  return new ApiError('raft_unavailable', message);
}
