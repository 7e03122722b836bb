/** Connects the archive to this node: its groups, rows and proposals. */
import { Backlog, openArchive, type Archive, type ArchiveNode } from '../../archiver/index.ts';
import type { ClusterNode, NodeParts } from '../cluster/index.ts';
import { groupOf, TOPOLOGY_GROUP } from '../base/constants.ts';
import type { OwnPrices } from '../config/prices-file.ts';
import { FACTS_FORMAT, newestImage } from '../contexts/index.ts';
import { policyText, Prices, renderMessage, type Indexes } from '../service/index.ts';

/** null where no archive is configured; nothing of Postgres is loaded then. */
export async function openNodeArchive({ config, storage, metrics, logger, prices, indexes }: NodeParts & { readonly prices: OwnPrices; readonly indexes: Indexes }, { host, machine, router }: ClusterNode): Promise<Archive | null> {
  if (config.archiver === null) return null;
  const node: ArchiveNode = {
    storage,
    withWork: indexes.withWork,
    groupOf,
    rowsOf: (context) => machine.rowsOf(context),
    groups: () => host.groups().filter((group) => group !== TOPOLOGY_GROUP),
    leads: (group) => host.isLeader(group),
    newestImage: (group) => newestImage(machine.rows(group)),
    hosts: (group) => router.hosts(group),
    catchUp: (group) => router.barrier(group).catch(() => false),
    isUpgraded: () => router.hasFormat(FACTS_FORMAT),
    prices: Prices.loader(prices),
    propose: (group, command) => router.proposeLed(group, command),
    renderMessage,
    renderPolicy: policyText,
    tailKeep: config.tailKeep,
    trimmed: metrics.archive.trimmed,
  };
  return openArchive({ config: config.archiver, backlog: new Backlog(node), metrics: metrics.archive, log: logger, random: Math.random }, node);
}
