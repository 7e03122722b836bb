/** Connects the archive to this node: its groups, rows and proposals. */
import { Backlog, openArchive, type Archive } from '../../archiver/index.ts';
import type { ClusterNode, NodeParts } from '../cluster/index.ts';
import { groupOf, TOPOLOGY_GROUP } from '../base/constants.ts';
import { policyText, renderMessage } from '../service/index.ts';

/** null where no archive is configured; nothing of Postgres is loaded then. */
export async function openNodeArchive({ config, storage, metrics, logger }: NodeParts, { host, machine, router }: ClusterNode): Promise<Archive | null> {
  if (config.archiver === null) return null;
  const backlog = new Backlog({
    storage,
    groupOf,
    rowsOf: (context) => machine.rowsOf(context),
    groups: () => host.groups().filter((group) => group !== TOPOLOGY_GROUP),
    leads: (group) => host.isLeader(group),
    propose: (group, command) => router.proposeLed(group, command),
    renderMessage,
    renderPolicy: policyText,
    tailKeep: config.tailKeep,
    trimmed: metrics.archive.trimmed,
  });
  return openArchive({ config: config.archiver, backlog, metrics: metrics.archive, log: logger, random: Math.random });
}
