/**
 * Whether the database has every acknowledged write. Until it has, it may show erased text, and the
 * nodes must confirm each hit of a search.
 */
import { GROUP_COUNT } from '../../src/base/constants.ts';
import { archiveState, NO_POSITION, precedes } from '../../src/contexts/records/index.ts';
import { ArchiveSetupError } from '../postgres.ts';
import type { AckedGroup, ArchiveCluster, ArchiveGroups, PositionStore } from './ports.ts';
import { FAULTS } from './recognise-archive.ts';

export interface UpToDateParts {
  readonly store: Pick<PositionStore<unknown>, 'read'>;
  readonly cluster: Pick<ArchiveCluster, 'record' | 'askAcked'>;
  readonly node: Pick<ArchiveGroups, 'groups' | 'hosts' | 'groupRows'>;
}

/**
 * Needs one replica of each group, and no quorum. Throws errors of Postgres, and ArchiveSetupError
 * if the database is not the cluster's.
 */
export async function isUpToDate(owner: string, parts: UpToDateParts): Promise<boolean> {
  const { store, cluster } = parts;
  const step = cluster.record()?.confirmed?.step ?? 0;
  const groups = await ackedInCluster(parts);
  const found = await store.read(owner);
  if (found.owner !== owner)
    throw new ArchiveSetupError(found.owner === null ? FAULTS.empty : FAULTS.foreign);
  if (groups === null || (found.cluster?.step ?? 0) < step) return false;
  // Until a keeper takes up an adoption, the positions may be those of another cluster.
  if (found.acceptance !== null) return false;
  // A repair moves the position first, and repeats older erasures later.
  if (found.groups.some(({ repair }) => repair !== null)) return false;
  return groups.every(({ group, acked }) => !precedes(found.groups[group] ?? NO_POSITION, acked));
}

export function ackedHere({ groups, hosts, groupRows }: UpToDateParts['node']): AckedGroup[] {
  return groups()
    .filter(hosts)
    .map((group) => ({ group, acked: archiveState(groupRows(group)).acked }));
}

/** Null if no replica of some group answers. */
async function ackedInCluster({ node, cluster }: UpToDateParts): Promise<AckedGroup[] | null> {
  const own = ackedHere(node);
  if (own.length === GROUP_COUNT) return own;
  const known = [...own];
  const answersByGroup = () => [...Map.groupBy(known, ({ group }) => group).values()];
  const majorities = Promise.withResolvers<void>();
  const answers = cluster.askAcked().map(async (answer) => {
    known.push(...(await answer));
    // One replica may lag, and the third may be dead.
    const withMajority = answersByGroup().filter(({ length }) => length >= 2);
    if (withMajority.length === GROUP_COUNT) majorities.resolve();
  });
  await Promise.race([majorities.promise, Promise.all(answers)]);
  // A later answer may name a write that the database gets only after it is read.
  return answersByGroup().length === GROUP_COUNT ? [...known] : null;
}
