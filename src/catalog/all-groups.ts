/** Reads that cover many groups, each on a node that has a replica of it. */
import type { Router } from '../replication/index.ts';
import { DamageError } from '../storage/index.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { ApiError } from '../base/errors.ts';
import { hedge, PeerRequests, type PeerNetwork, type RequestKind } from '../transport/index.ts';

export type GroupRouter = Pick<Router, 'hosts' | 'readsHere' | 'hostsOf' | 'barrier'>;

type Groups = readonly number[];

interface Readers<T> {
  readonly here: (groups: Groups) => Promise<T>;
  readonly there: (node: string, groups: Groups, timeoutMs: number) => Promise<T>;
}

interface HostedRead {
  readonly groups: Groups;
  readonly deadline: number | null;
}

export const ALL_GROUPS: Groups = Array.from({ length: GROUP_COUNT }, (_, group) => group);

export type GroupRequest<Query> = Query & { readonly groups: Groups };

type PartReader<Query, Part> = (request: GroupRequest<Query>, deadline: number) => Promise<Part>;

interface Cluster {
  readonly router: GroupRouter;
  readonly network: Pick<PeerNetwork, 'request' | 'handle'>;
}

interface ReadOptions {
  /** Default: all. */
  readonly groups?: Groups;
  /** By performance.now. */
  readonly deadline: number;
  /** For the part of this node. Default: `deadline`. */
  readonly localDeadline?: number;
}

/** Scatter-gather read of one kind. `readHere` reads this node's part, also when another node asks. */
export class GroupRead<Query extends object, Part extends object> {
  readonly #router: GroupRouter;
  readonly #readHere: PartReader<Query, Part>;
  readonly #requests: PeerRequests<GroupRequest<Query>, Part>;

  constructor({ router, network }: Cluster, kind: RequestKind, readHere: PartReader<Query, Part>) {
    this.#router = router;
    this.#readHere = readHere;
    this.#requests = new PeerRequests(network, kind, (request, timeoutMs) =>
      readHere(request, performance.now() + timeoutMs),
    );
  }

  /** Throws ApiError unless the parts cover all the groups. */
  parts(query: Query, options: ReadOptions): Promise<Part[]> {
    const { groups = ALL_GROUPS, deadline, localDeadline = deadline } = options;
    return readGroups(
      this.#router,
      { groups, deadline },
      {
        here: (some) => this.#readHere({ ...query, groups: some }, localDeadline),
        there: (node, some, timeoutMs) => this.partOf(node, { ...query, groups: some }, timeoutMs),
      },
    );
  }

  /** Asks only this peer. */
  partOf(node: string, request: GroupRequest<Query>, timeoutMs: number): Promise<Part> {
    return this.#requests.send(node, request, timeoutMs);
  }
}

/** Results that together cover the groups: one of this node, and one of each node that hosts others. */
export function readGroups<T>(
  router: GroupRouter,
  { groups: wanted, deadline }: { readonly groups: Groups; readonly deadline: number },
  readers: Readers<T>,
): Promise<T[]> {
  /** `asked`: nodes that have failed or are slow. */
  async function read(groups: Groups, asked: readonly string[]): Promise<T[]> {
    const timeoutMs = Math.floor(deadline - performance.now());
    const byNode = Map.groupBy(groups, (group) => {
      if (router.readsHere(group)) return null;
      const node = router.hostsOf(group).find((host) => !asked.includes(host));
      if (node === undefined || timeoutMs <= 0) throw unreachable(group);
      return node;
    });
    const parts = [...byNode].map(([node, some]) => {
      if (node === null) return readHere(some, asked);
      // A node fails the read if one of the groups moves away, but can still answer for the rest.
      let hasLostGroup = false;
      const answer = readers.there(node, some, timeoutMs).then(
        (result) => [result],
        (error: unknown) => {
          hasLostGroup = some.some((group) => !router.hostsOf(group).includes(node));
          throw error;
        },
      );
      return hedge(answer, {
        afterMs: timeoutMs / 2,
        isTransient: isUnavailable,
        read: () => read(some, hasLostGroup ? asked : [...asked, node]),
      });
    });
    return (await Promise.all(parts)).flat();
  }

  async function readHere(groups: Groups, asked: readonly string[]): Promise<T[]> {
    try {
      return [await readers.here(groups)];
    } catch (error) {
      if (!isUnavailable(error) || groups.every((group) => router.hosts(group))) throw error;
      // A replica that was removed or found damaged during the read is on other nodes too.
      return read(groups, asked);
    }
  }

  return read(wanted, []);
}

function isUnavailable(error: unknown): boolean {
  return error instanceof ApiError && error.code === 'raft_unavailable';
}

/**
 * Runs `read` over groups on this node. `deadline` null: without a barrier. Throws ApiError
 * raft_unavailable if one of them cannot be read.
 */
export async function readHostedGroups<T>(
  router: GroupRouter,
  { groups, deadline }: HostedRead,
  read: () => Promise<T>,
): Promise<T> {
  const assertHosted = (): void => {
    for (const group of groups) if (!router.hosts(group)) throw unreachable(group);
  };
  try {
    if (deadline !== null) {
      // All in one turn of the event loop, so that they share one round of messages.
      const waitMs = Math.max(1, deadline - performance.now());
      const barrier = async (group: number): Promise<void> => {
        if (!(await router.barrier(group, waitMs))) throw unreachable(group);
      };
      await Promise.all(groups.map(barrier));
    }
    assertHosted();
    const result = await read();
    // A replica that left meanwhile may have been followed by an empty one.
    assertHosted();
    return result;
  } catch (error) {
    // This read found the damage, and the replica is removed already.
    if (error instanceof DamageError) throw unreachable(error.group);
    // Its rows could not be read any more.
    assertHosted();
    throw error;
  }
}

/**
 * As `readHostedGroups`, once `turn` has come: a result of `FairQueue.enter`. The barriers run while
 * the read waits, or each read in the queue would add its round trips to those behind it.
 */
export async function readInTurn<T>(
  router: GroupRouter,
  { turn, ...hosted }: HostedRead & { readonly turn: Promise<() => void> },
  read: () => Promise<T>,
): Promise<T> {
  // A full queue has refused already, and such a read must start no barrier.
  await Promise.race([turn, Promise.resolve()]);
  try {
    return await readHostedGroups(router, hosted, () => turn.then(read));
  } finally {
    void turn.then((leave) => leave());
  }
}

function unreachable(group: number | null): ApiError {
  return new ApiError(
    'raft_unavailable',
    `Raft group ${group ?? 'unknown'} cannot be read from this node. Retry.`,
  );
}
