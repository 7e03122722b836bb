/**
 * Metrics of the last hour for GET /v1/cluster/history. Each node samples its own, in memory; the node that is asked collects
 * those of its peers. Samples are taken at multiples of the interval in the cluster's time, so those of all nodes line up.
 */
import type { NodeId } from '../../raft/types.ts';
import type { Metrics } from '../telemetry/metrics.ts';
import { PeerRequests, RequestKind, type Every, type PeerNetwork } from '../transport/index.ts';

const INTERVAL_MS = 10_000;
const SAMPLES_MAX = 360;
const CHECK_MS = 1000;
/** A node that does not answer in time is shown as it was last time. */
const TIMEOUT_MS = 2000;
/** Digits that a chart can show. */
const DIGITS = 4;

/** Null: nothing to measure, such as the latency of no appends. */
export type Sample = Readonly<Record<SeriesName, number | null>>;
export type SeriesName = (typeof SERIES)[number];
export const SERIES = ['messages_per_second', 'requests_per_second', 'failures_per_second', 'append_p99_ms', 'cpu_cores', 'storage_bytes', 'archive_lag'] as const;

/** Samples of one node. `first`: number of the interval of the first one. All series are equally long. */
export interface NodeHistory {
  readonly first: number;
  readonly series: Readonly<Record<SeriesName, readonly (number | null)[]>>;
}

interface ClusterHistory {
  readonly interval_seconds: number;
  /** Time of the first sample. */
  readonly from: string;
  readonly nodes: readonly ({ readonly id: NodeId } & NodeHistory['series'])[];
}

/** Ring of samples. An interval without one, such as during a pause of the machine, has nulls. */
export class SampleRing {
  private first = 0;
  private samples: (Sample | null)[] = [];

  add(interval: number, sample: Sample): void {
    const skipped = interval - this.first - this.samples.length;
    // The clock was set, or the pause was longer than the ring.
    if (this.samples.length === 0 || skipped < 0 || skipped >= SAMPLES_MAX) {
      this.first = interval;
      this.samples = [];
    } else {
      for (let i = 0; i < skipped; i++) this.samples.push(null);
    }
    this.samples.push(sample);
    const surplus = Math.max(0, this.samples.length - SAMPLES_MAX);
    this.samples.splice(0, surplus);
    this.first += surplus;
  }

  read(): NodeHistory {
    const seriesOf = (name: SeriesName): (number | null)[] => this.samples.map((sample) => sample?.[name] ?? null);
    return { first: this.first, series: byName(seriesOf) };
  }
}

interface HistoryOptions {
  readonly self: NodeId;
  readonly metrics: Metrics;
  readonly network: PeerNetwork;
  readonly members: () => Iterable<NodeId>;
  /** Bytes in LevelDB. */
  readonly storageBytes: () => number;
  readonly isArchiving: boolean;
  /** Time of the cluster in milliseconds. */
  readonly now: () => number;
}

export class History {
  private readonly options: HistoryOptions;
  private readonly ring = new SampleRing();
  private readonly requests: PeerRequests<object, NodeHistory>;
  /** The last answer of each node. One that is down keeps its past. */
  private readonly known = new Map<NodeId, NodeHistory>();
  private lastInterval = 0;
  private lastTotals: Totals | null = null;
  /** Null once there is a newer sample. */
  private answer: Promise<ClusterHistory> | null = null;

  constructor(options: HistoryOptions) {
    this.options = options;
    this.requests = new PeerRequests(options.network, RequestKind.history, () => this.ring.read());
  }

  /** Returns a function that stops it. */
  open(every: Every): () => void {
    return every(CHECK_MS, () => void this.sampleIfDue());
  }

  /** Collected once a sample, however many ask. */
  read(): Promise<ClusterHistory> {
    return (this.answer ??= this.collect());
  }

  private async sampleIfDue(): Promise<void> {
    const interval = Math.floor(this.options.now() / INTERVAL_MS);
    if (interval === this.lastInterval) return;
    this.lastInterval = interval;
    const { metrics, storageBytes, isArchiving } = this.options;
    const { user, system } = process.cpuUsage();
    const totals: Totals = { atMs: performance.now(), cpuMs: (user + system) / 1000, ...(await metrics.totals()) };
    const rates = this.lastTotals === null ? NO_RATES : ratesOf(this.lastTotals, totals);
    this.lastTotals = totals;
    this.ring.add(interval, { ...rates, storage_bytes: storageBytes(), archive_lag: isArchiving ? totals.archivePending : null });
    this.answer = null;
  }

  private async collect(): Promise<ClusterHistory> {
    const { self, network, members } = this.options;
    const names = [...members()];
    await Promise.all(names.filter((name) => network.isUp(name)).map(async (name) => {
      const answer = await this.requests.send(name, {}, TIMEOUT_MS).catch(() => null);
      if (answer !== null) this.known.set(name, answer);
    }));
    for (const name of this.known.keys()) if (!names.includes(name)) this.known.delete(name);
    this.known.set(self, this.ring.read());
    return align(new Map(names.flatMap((name) => {
      const history = this.known.get(name);
      return history === undefined ? [] : [[name, history] as const];
    })));
  }
}

/** Brings the samples of all nodes to the same intervals: the last hour, or less if no node has run for so long. */
export function align(histories: ReadonlyMap<NodeId, NodeHistory>): ClusterHistory {
  const all = [...histories.values()].filter(({ series }) => series.storage_bytes.length > 0);
  const ends = all.map(({ first, series }) => first + series.storage_bytes.length);
  const latest = Math.max(0, ...ends);
  // Some nodes may not have taken the latest sample yet.
  const end = Math.min(latest, ...ends.filter((one) => one === latest - 1));
  const first = Math.max(end - SAMPLES_MAX, Math.min(end, ...all.map((one) => one.first)));
  // A node of another version may lack a series.
  const within = (history: NodeHistory, name: SeriesName): (number | null)[] => Array.from({ length: end - first }, (_, i) => rounded(history.series[name]?.[first + i - history.first] ?? null));
  return {
    interval_seconds: INTERVAL_MS / 1000,
    from: new Date(first * INTERVAL_MS).toISOString(),
    nodes: [...histories].map(([id, history]) => ({ id, ...byName((name) => within(history, name)) })),
  };
}

function rounded(value: number | null): number | null {
  return value === null ? null : Number(value.toPrecision(DIGITS));
}

function byName<T>(valueOf: (name: SeriesName) => T): Record<SeriesName, T> {
  return Object.fromEntries(SERIES.map((name) => [name, valueOf(name)])) as Record<SeriesName, T>;
}

type Totals = Awaited<ReturnType<Metrics['totals']>> & { readonly atMs: number; readonly cpuMs: number };
type Rates = Omit<Sample, 'storage_bytes' | 'archive_lag'>;

const NO_RATES: Rates = { messages_per_second: null, requests_per_second: null, failures_per_second: null, append_p99_ms: null, cpu_cores: null };

function ratesOf(before: Totals, after: Totals): Rates {
  const ms = after.atMs - before.atMs;
  const perSecond = (total: (totals: Totals) => number): number => ((total(after) - total(before)) * 1000) / ms;
  return {
    messages_per_second: perSecond(({ appended }) => appended),
    requests_per_second: perSecond(({ answered }) => answered),
    failures_per_second: perSecond(({ failed }) => failed),
    append_p99_ms: quantile(0.99, before.appendBuckets, after.appendBuckets),
    cpu_cores: (after.cpuMs - before.cpuMs) / ms,
  };
}

/** Upper bound of a bucket in milliseconds, and the number of observations up to it. */
export type Bucket = readonly [upTo: number, count: number];

/** Estimated as by Prometheus: observations are spread evenly within their bucket. Null without any between the two readings. */
export function quantile(share: number, before: readonly Bucket[], after: readonly Bucket[]): number | null {
  const counts = after.map(([upTo, count], i) => [upTo, count - (before[i]?.[1] ?? 0)] as const);
  const rank = share * (counts.at(-1)?.[1] ?? 0);
  if (rank === 0) return null;
  const at = counts.findIndex(([, count]) => count >= rank);
  const [low, below] = counts[at - 1] ?? [0, 0];
  const [high, upTo] = counts[at] ?? [0, 0];
  // The last bucket has no bound.
  return high === Infinity ? low : low + ((high - low) * (rank - below)) / (upTo - below);
}
