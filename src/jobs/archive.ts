/** Connects the archive to this node: its groups, rows and proposals. */
import { ackedHere, Backlog, openArchive, settleLosses, type Archive, type ArchiveCluster, type ArchiveNode } from '../../archiver/index.ts';
import { hostsData, type ClusterNode, type NodeParts } from '../cluster/index.ts';
import { groupOf } from '../base/context-id.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import type { OwnPrices } from '../config/prices-file.ts';
import { decodeHeader, isVisible } from '../contexts/index.ts';
import { policyText, renderMessage } from '../queries/index.ts';
import { Prices } from '../prices/index.ts';
import type { Indexes } from '../catalog/index.ts';
import { contextPages, type Storage } from '../storage/index.ts';
import { encodeDocument } from '../transport/index.ts';
import { ArchiveControl } from './archive-control.ts';
import { ArchivePeers } from './archive-peers.ts';
import { ArchiveRecovery } from './archive-recovery.ts';
import { Losses } from './losses.ts';

const PAGE = 1000;

export interface NodeArchive {
  /** null where no archive is configured; nothing of Postgres is loaded then. */
  readonly archive: Archive | null;
  readonly archiveControl: ArchiveControl;
  readonly recovery: ArchiveRecovery;
}

export async function openNodeArchive({ config, storage, metrics, logger, identity, prices, indexes }: NodeParts & { readonly prices: OwnPrices; readonly indexes: Indexes }, { host, machine, router, links, view, clock, topologyMachine, formats }: ClusterNode): Promise<NodeArchive> {
  const node: ArchiveNode = {
    storage,
    withWork: indexes.withWork,
    groupOf,
    rowsOf: (context) => machine.rowsOf(context),
    groups: () => host.groups().filter((group) => group !== TOPOLOGY_GROUP),
    leads: (group) => host.isLeader(group),
    termLed: (group) => host.termLed(group),
    groupRows: (group) => machine.rows(group),
    hosts: (group) => router.hosts(group),
    catchUp: (group) => router.barrier(group).catch(() => false),
    prices: Prices.loader(prices),
    propose: (group, command) => router.proposeLed(group, command),
    renderMessage,
    renderPolicy: policyText,
    tailKeep: config.tailKeep,
    trimmed: metrics.archive.trimmed,
    losses: new Losses({ storage, router, indexes, logger, rowsOf: (context) => machine.rowsOf(context), lostMessages: metrics.archive.lostMessages }),
  };
  const peers = new ArchivePeers({ network: links, others: () => [...view.members().keys()].filter((name) => name !== identity.name), acked: () => ackedHere(node) });
  const cluster: ArchiveCluster = {
    record: () => topologyMachine.archiveRecord(),
    catchUp: () => node.catchUp(TOPOLOGY_GROUP),
    propose: (command) => router.propose(TOPOLOGY_GROUP, encodeDocument(command), 'essential').then((reply) => (reply as { ok: boolean }).ok, () => false),
    // A dead member loses its replicas, and then counts against no majority.
    askMembers: () => [...peers.ask((name) => view.table !== null && hostsData(view.table, name)).values()],
    askAcked: () => peers.askAcked(),
    hasArchivedContexts: () => hasArchivedContexts(storage, node.groups().filter(node.hosts)),
    now: () => clock.now(),
  };
  const archive = config.archiver && (await openArchive({ config: config.archiver, backlog: new Backlog(node), metrics: metrics.archive, log: logger, random: Math.random }, node, cluster));
  const commandFormat = () => formats.commandFormat(performance.now() + config.requestTimeoutMs);
  const archiveControl = new ArchiveControl({ self: identity.name, archive, cluster, peers, commandFormat });
  const settle = (contexts: readonly string[]) => settleLosses(null, contexts, node);
  const recovery = new ArchiveRecovery({ control: archiveControl, node, storage, settle, db: archive?.reads ?? null, router, network: links, timeoutMs: config.requestTimeoutMs });
  return { archive, archiveControl, recovery };
}

async function hasArchivedContexts(storage: Pick<Storage, 'contexts'>, groups: readonly number[]): Promise<boolean> {
  for (const group of groups) {
    for await (const page of contextPages(storage, { group, limit: PAGE })) {
      const headers = page.map(({ header }) => decodeHeader(header) ?? undefined);
      if (headers.some((header) => isVisible(header) && header.archivedRevision >= 0 && header.lost?.isImage !== true)) return true;
    }
  }
  return false;
}
