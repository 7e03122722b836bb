/**
 * Records the timeline and the free disk space of this node, and answers GET /v1/cluster/events.
 * Nothing in the node depends on it: a failed write is logged, and tried again later.
 */
import type { RaftHost } from '../../../raft/host.ts';
import type { NodeId } from '../../../raft/types.ts';
import { within } from '../../base/pause.ts';
import type { Config } from '../../config/config.ts';
import type { Logger } from '../../telemetry/log.ts';
import type { PeerNetwork } from '../../transport/index.ts';
import {
  daysUntilFull,
  DISK_SAMPLE_MS,
  DISK_SAMPLES_MAX,
  diskAdvice,
  neededVoters,
  restartAdvice,
  type DiskSample,
} from '../restart-and-disk-advice.ts';
import { backupEvents } from '../backup-records.ts';
import { causeOf, type Lag } from '../lag.ts';
import type { NodeStatus, PeerStatuses } from '../peer-status.ts';
import { loadTimeline, saveTimeline, validEntries } from './timeline-file.ts';
import { eventsOf, withPeers } from './timeline-text.ts';
import { Timeline, type Entry, type Observation } from './timeline.ts';
import { canSpare } from '../topology.ts';
import type { TopologyView } from '../topology-view.ts';

/** A starting node knows no peers and leaders yet. It records once it is ready, or after this. */
const START_MS = 10_000;
/** Without changes the file is written this often; the time of a crash is known as exactly. */
const SAVE_MS = 60_000;
const LATEST_MAX = 50;
const REPORT_TIMEOUT_MS = 1000;
/** The last write must not hold up a stop on a disk that hangs. */
const CLOSE_MS = 500;

interface RecorderOptions {
  readonly self: NodeId;
  readonly config: Pick<Config, 'dataDir' | 'diskSoftFreeBytes'>;
  readonly host: RaftHost;
  readonly network: PeerNetwork;
  readonly view: TopologyView;
  readonly statuses: PeerStatuses;
  readonly status: () => NodeStatus;
  readonly isReady: () => boolean;
  /** Time of the cluster in milliseconds. */
  readonly now: () => number;
  readonly logger: Pick<Logger, 'warn'>;
}

interface Description {
  readonly nodes: readonly {
    readonly id: NodeId;
    readonly state: string;
    readonly lag?: Lag | null;
  }[];
  readonly groups: Observation['groups'];
}

export class Recorder {
  private readonly options: RecorderOptions;
  private timeline = new Timeline();
  private disk: readonly DiskSample[] = [];
  /** Null until the file is read, and after the stop. */
  private clusterId: string | null = null;
  private openedAt = 0;
  private isRecording = false;
  private saved = { at: -Infinity, revision: 0 };
  private saving: Promise<void> | null = null;
  private hasFailed = false;

  constructor(options: RecorderOptions) {
    this.options = options;
  }

  /** Reads the timeline of former runs. Never rejects. */
  async open(clusterId: string): Promise<void> {
    const { self, config, now } = this.options;
    const saved = await loadTimeline(config.dataDir, clusterId);
    this.openedAt = now();
    if (saved !== null) {
      const { savedAt: at, isFinal: isExact } = saved;
      const ended = saved.entries.map((entry) =>
        entry.until === null ? { ...entry, until: at, isExact: false } : entry,
      );
      const until = Math.max(at, this.openedAt);
      const stop: Entry = { kind: 'stopped', node: self, at, until, groups: 0, isExact };
      this.timeline = new Timeline([...ended, stop]);
      this.disk = saved.disk;
    }
    this.clusterId = clusterId;
  }

  /** Called once a second. */
  observe({ nodes, groups }: Description): void {
    if (this.clusterId === null) return;
    const { self, network, statuses, isReady } = this.options;
    const now = this.options.now();
    const isStuck = !this.isRecording && !isReady() && Math.abs(now - this.openedAt) > START_MS;
    this.isRecording ||= isStuck || isReady();
    if (this.isRecording) {
      const linked = statuses.linked();
      const seen = nodes.map(({ id, state, lag }) => {
        const isUp = id === self || network.isUp(id);
        return {
          id,
          state,
          isUp,
          lags: causeOf(lag) !== null,
          startedAt: linked.get(id)?.startedAt ?? null,
        };
      });
      // A start without any leader has been an outage from its beginning.
      if (isStuck && groups.every(({ leader }) => leader === null)) {
        this.timeline.observe({ nodes: seen, groups }, this.openedAt);
      }
      this.timeline.observe({ nodes: seen, groups }, now);
    }
    if (Math.abs(now - (this.disk.at(-1)?.at ?? 0)) >= DISK_SAMPLE_MS) {
      const sample = { at: now, freeBytes: this.options.status().freeBytes };
      this.disk = [...this.disk, sample].slice(-DISK_SAMPLES_MAX);
    }
    const isDue = performance.now() - this.saved.at >= SAVE_MS;
    if (this.saving !== null || (!isDue && this.saved.revision === this.timeline.revision)) return;
    this.saving = this.save(this.clusterId, false).finally(() => (this.saving = null));
  }

  async close(): Promise<void> {
    const { clusterId } = this;
    this.clusterId = null;
    if (clusterId === null) return;
    const written = Promise.resolve(this.saving).then(() => this.save(clusterId, true));
    await within(CLOSE_MS, written, undefined);
  }

  /** The status of this node with its report and timeline. */
  detailedStatus(): NodeStatus {
    const { host, view, network, config, isReady } = this.options;
    const status = this.options.status();
    const needs = status.leads.flatMap((group) => {
      const raft = host.status(group);
      if (raft === undefined) return [];
      const voters = neededVoters(raft, (id) => network.isUp(view.node(group, id) ?? ''));
      return voters.flatMap((id) => view.node(group, id) ?? []);
    });
    const roomBytes = status.freeBytes - config.diskSoftFreeBytes;
    const diskFullInDays = status.cooling?.isDiskGuarded
      ? null
      : daysUntilFull(this.disk, roomBytes);
    const report = { isReady: isReady(), needs: [...new Set(needs)], diskFullInDays };
    return { ...status, report, timeline: this.timeline.entries };
  }

  /** The events of GET /v1/cluster, from this node's timeline alone. */
  latest(): { at: string; text: string }[] {
    const events = eventsOf(this.timeline.entries, this.options.now());
    return events.slice(0, LATEST_MAX).map(({ at, text }) => ({ at, text }));
  }

  /** Events that lasted until `since` or later, and advice from answers that nodes give now. */
  async read(since: number) {
    const { self, view, now } = this.options;
    const statuses = await this.options.statuses.detailed(REPORT_TIMEOUT_MS);
    statuses.set(self, this.detailedStatus());
    const { table } = view;
    if (table === null) return { events: [], nodes: [] };
    const members = table.nodes.filter(({ state }) => state !== 'removed');
    const peers = members
      .filter(({ name }) => name !== self)
      .map(({ name }) => validEntries(statuses.get(name)?.timeline));
    const entries = withPeers(this.timeline.entries, peers, table.groups.length);
    const replicas = table.groups.flatMap((group) => group.replicas);
    const facts = {
      hosts: [...new Set(replicas.map(({ node }) => node))].toSorted(),
      groups: table.groups.length,
      isMoving: replicas.some(({ phase }) => phase !== 'settled'),
      statuses,
    };
    return {
      events: [...eventsOf(entries, now()), ...backupEvents(table.backups)]
        .filter(({ until }) => until === null || Date.parse(until) >= since)
        .toSorted((a, b) => Date.parse(b.at) - Date.parse(a.at)),
      nodes: members.map(({ name }) => {
        const days = statuses.get(name)?.report?.diskFullInDays ?? null;
        return {
          id: name,
          restart: restartAdvice(name, facts),
          disk_full: days === null ? null : diskAdvice(name, days),
          spare: canSpare(table, name),
        };
      }),
    };
  }

  private async save(clusterId: string, isFinal: boolean): Promise<void> {
    const { config, logger, now, status } = this.options;
    const { entries, revision } = this.timeline;
    this.saved = { at: performance.now(), revision };
    // The last space of a full disk is for Raft.
    if (status().space === 'hard') return;
    try {
      const saved = { clusterId, savedAt: now(), isFinal, entries, disk: this.disk };
      await saveTimeline(config.dataDir, saved);
      this.hasFailed = false;
    } catch (error) {
      if (!this.hasFailed) {
        logger.warn({ type: 'events_not_saved', reason: String(error) }, 'events not saved');
      }
      this.hasFailed = true;
    }
  }
}
