/**
 * Decides when contexts cool: after FASTPACA_COLD_AFTER_MS, or else while a disk is short and their
 * leaving can relieve it (`canBeRelieved` in src/storage/disk-space.ts).
 */
import { GROUP_COUNT } from '../base/constants.ts';
import type { ClusterNode } from '../cluster/index.ts';
import type { CoolingOptions } from './cooling.ts';

const PRESSURE_IDLE_MS = 3_600_000;

export function coolingTrigger(
  coldAfterMs: number | null,
  cluster: Pick<ClusterNode, 'host' | 'diskDemand'>,
): Pick<CoolingOptions, 'idleMs' | 'groups' | 'bytesMax'> {
  if (coldAfterMs === null) {
    return {
      idleMs: PRESSURE_IDLE_MS,
      groups: () => cluster.diskDemand().groups,
      bytesMax: () => cluster.diskDemand().bytes,
    };
  }
  const { host } = cluster;
  return {
    idleMs: coldAfterMs,
    groups: () => host.groups().filter((group) => group < GROUP_COUNT && host.isLeader(group)),
  };
}
