/** Reads the state of a node's parts for a scrape of the metrics. */
import type { RaftHost } from '../../raft/host.ts';
import type { NodeSample } from './metrics.ts';

type Counts<Name extends string> = Readonly<Record<Name, number>>;

/** The rooms that own these come after telemetry, so only their shapes are named. */
interface NodeState {
  readonly host: Pick<RaftHost, 'groups' | 'status' | 'stats'>;
  readonly cluster: Counts<'members' | 'peersUp' | 'snapshotsSent'>;
  readonly comparison: Counts<'comparisons' | 'mismatches'>;
  readonly disk: Counts<'level0Files' | 'sizeBytes' | 'freeBytes'>;
  readonly cooling: { readonly contexts: Counts<'hot' | 'cold'>; readonly isDiskGuarded: boolean };
  readonly backups: Partial<Record<'finished' | 'failed', Counts<'at'> | null | undefined>>;
  readonly streams: Counts<'open' | 'evicted'>;
  readonly tls: { readonly certificate: { readonly validToDate: Date } } | null;
  readonly apps: { readonly problem: unknown };
  readonly authenticator: { readonly isStale: boolean };
  readonly unbilled: Counts<'size'> | null;
  readonly contextsLost: number;
}

export function sampleNode(state: NodeState): NodeSample {
  const { host, cluster, comparison, disk, cooling, backups, streams, tls } = state;
  const groups = host.groups();
  const statuses = groups.flatMap((group) => host.status(group) ?? []);
  const { stats } = host;
  return {
    raftGroups: groups.length,
    raftLeaders: statuses.filter(({ role }) => role === 'leader').length,
    raftApplyLagEntries: statuses.reduce((sum, { commit, applied }) => sum + commit - applied, 0),
    raftTermChangesTotal: stats.termChanges,
    raftElectionsTotal: stats.elections,
    raftProposalsTotal: stats.proposals,
    raftSnapshotsSentTotal: cluster.snapshotsSent,
    raftSnapshotsInstalledTotal: stats.snapshotsInstalled,
    stateComparisonsTotal: comparison.comparisons,
    stateMismatchesTotal: comparison.mismatches,
    clusterMembers: cluster.members,
    peersUp: cluster.peersUp,
    peerBytesSentTotal: stats.bytesOut,
    peerBytesReceivedTotal: stats.bytesIn,
    certificateExpiresAt: tls === null ? 0 : tls.certificate.validToDate.getTime() / 1000,
    appsStale: Number(state.apps.problem !== null),
    keysStale: Number(state.authenticator.isStale),
    callsUnbilled: state.unbilled?.size ?? 0,
    streamsOpen: streams.open,
    streamsEvictedTotal: streams.evicted,
    levelZeroFiles: disk.level0Files,
    storageBytes: disk.sizeBytes,
    diskFreeBytes: disk.freeBytes,
    diskGuarded: Number(cooling.isDiskGuarded),
    contextsHot: cooling.contexts.hot,
    contextsCold: cooling.contexts.cold,
    contextsLost: state.contextsLost,
    backupFinishedAt: (backups.finished?.at ?? 0) / 1000,
    backupFailedAt: (backups.failed?.at ?? 0) / 1000,
  };
}
