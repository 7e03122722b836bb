/** Reads that cover many groups, each on a node that has a replica of it. */
import type { Router } from '../replication/index.ts';
import { DamageError } from '../storage/index.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { ApiError } from '../base/errors.ts';

export type GroupRouter = Pick<Router, 'hosts' | 'hostsOf' | 'barrier'>;

type Groups = readonly number[];

interface Readers<T> {
  readonly here: (groups: Groups) => Promise<T>;
  readonly there: (node: string, groups: Groups, timeoutMs: number) => Promise<T>;
}

const ALL_GROUPS: Groups = Array.from({ length: GROUP_COUNT }, (_, group) => group);

/** Results that together cover the groups: one of this node, and one of each node that hosts others. */
export function readAllGroups<T>(
  router: GroupRouter,
  deadline: number,
  readers: Readers<T>,
): Promise<T[]> {
  return readGroups(router, { groups: ALL_GROUPS, deadline }, readers);
}

/** As `readAllGroups`, for some of them. */
export async function readGroups<T>(
  router: GroupRouter,
  { groups: wanted, deadline }: { readonly groups: Groups; readonly deadline: number },
  readers: Readers<T>,
): Promise<T[]> {
  const results: T[] = [];
  const failed = new Set<string>();
  for (let left = wanted; left.length > 0;) {
    // Half of the time left, so that a node that does not answer leaves time for the next one.
    const timeoutMs = Math.floor((deadline - performance.now()) / 2);
    const here = left.filter((group) => router.hosts(group));
    const byNode = Map.groupBy(
      left.filter((group) => !router.hosts(group)),
      (group) => {
        const node = router.hostsOf(group).find((host) => !failed.has(host));
        if (node === undefined || timeoutMs <= 0) throw unreachable(group);
        return node;
      },
    );
    left = [];
    const retry = (error: unknown, again: Groups): void => {
      if (!(error instanceof ApiError) || error.code !== 'raft_unavailable') throw error;
      left = left.concat(again);
    };
    const readHere = async (): Promise<void> => {
      try {
        if (here.length > 0) results.push(await readers.here(here));
      } catch (error) {
        // A replica that was removed or found damaged during the read is on other nodes too.
        if (here.every((group) => router.hosts(group))) throw error;
        retry(error, here);
      }
    };
    const readThere = async ([node, groups]: [string, Groups]): Promise<void> => {
      try {
        results.push(await readers.there(node, groups, timeoutMs));
      } catch (error) {
        failed.add(node);
        retry(error, groups);
      }
    };
    await Promise.all([...[...byNode].map(readThere), readHere()]);
  }
  return results;
}

/**
 * Runs `read` over groups on this node. `deadline` null: without a barrier. Throws ApiError
 * raft_unavailable if one of them cannot be read.
 */
export async function readHostedGroups<T>(
  router: GroupRouter,
  { groups, deadline }: { readonly groups: Groups; readonly deadline: number | null },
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

function unreachable(group: number | null): ApiError {
  return new ApiError(
    'raft_unavailable',
    `Raft group ${group ?? 'unknown'} cannot be read from this node. Retry.`,
  );
}
