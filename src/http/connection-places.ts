/**
 * Divides the open files and the memory of the process. A place is one connection: of a client, of
 * another node, or to another node for a relayed stream. LevelDB must always get a file, or the
 * node stops. With 20,000 files and 2 GiB:
 *
 *     20,000 files
 *     ├─  1,320  LevelDB, links to other nodes, probes
 *     └─ 18,680  connections
 *        ├─  4,670  never taken by streams
 *        └─ 14,010  streams: at most 13,134 for this node's clients, and 4,670 for other nodes
 */
import { totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import type { Config } from '../config/config.ts';
import type { StreamLimits } from '../streams/index.ts';
import type { Logger } from '../telemetry/log.ts';
import { GUESTS_MAX } from './connections.ts';

const KiB = 1024;
const MiB = 1024 * KiB;
/** For the database, links to other nodes, snapshots, traces and webhooks. */
const RESERVED_FILES = 256;
/** LevelDB keeps so many tables open, and at most a fifth of the limit. */
const TABLE_FILES_MAX = 1000;
/** A lower limit is logged as a warning. */
const FILES_LOW = 4096;
/** Memory of a busy node without streams, plus the bound on unread frames. */
const RESERVED_BYTES = 768 * MiB;
/** Covers a stream with TLS, its socket in the kernel, and garbage that is not yet collected. */
const STREAM_BYTES = 80 * KiB;
/** Twice the heap of a stream, so that streams fill at most half of it. */
const STREAM_HEAP_BYTES = 32 * KiB;
/** Places beyond those of clients' streams, once for calls and once for other nodes' streams. */
const SPARE_PLACES = 5000;
/** Clients leave this part of the streams' files to other nodes. */
const PEER_SHARE = 1 / 16;
/** Streams that a node takes however little memory it has, unless the setting gives a number. */
const STREAMS_MIN = 512;

export interface Resources {
  /** The limit of open files (ulimit -n). */
  readonly files: number;
  readonly postgresFiles: number;
  readonly memoryBytes: number;
  readonly heapBytes: number;
}

interface ConnectionPlaces {
  /** All places, those of streams included. */
  readonly connections: number;
  readonly streams: StreamLimits;
}

/** Logs the number of streams, and a warning if files are few. */
export function connectionPlaces(config: Config, logger: Logger): ConnectionPlaces {
  const limit = openFilesLimit();
  const resources = {
    files: limit,
    postgresFiles: config.archiver?.poolSize ?? 0,
    // Without a limit, constrainedMemory() is 0 or 2^64.
    memoryBytes: Math.min(process.constrainedMemory() || totalmem(), totalmem()),
    heapBytes: getHeapStatistics().heap_size_limit,
  };
  const places = dividePlaces(resources, config.streamConnectionsMax);
  const { connections } = places;
  const { clients: streams, limitedBy } = places.streams;
  logger.info(
    { type: 'stream_limit', streams, limited_by: limitedBy, connections },
    `taking up to ${streams} streams, limited by ${limitedBy}`,
  );
  if (limit < FILES_LOW) {
    logger.warn(
      { type: 'open_files_low', limit, connections, streams, peerStreams: places.streams.peers },
      `open files are limited to ${limit}, which leaves ${connections} connections and ` +
        `${streams} streams: raise the limit (ulimit -n, LimitNOFILE)`,
    );
  }
  return places;
}

/** `setting` is FASTPACA_STREAM_MAX_CONNECTIONS, or null if it is unset. */
export function dividePlaces(resources: Resources, setting: number | null): ConnectionPlaces {
  const files = filesForConnections(resources);
  const quarter = Math.floor(files / 4);
  const streamFiles = 3 * quarter;
  // 0.4.0 took so many streams with any memory, even if all were relayed.
  const guaranteed = Math.min(setting ?? STREAMS_MIN, quarter);
  const byMemory = (resources.memoryBytes - RESERVED_BYTES) / STREAM_BYTES;
  const byHeap = resources.heapBytes / STREAM_HEAP_BYTES;
  const bounds = [
    { limitedBy: 'open files (ulimit -n)', count: streamFiles * (1 - PEER_SHARE) },
    { limitedBy: 'memory', count: Math.max(byMemory, guaranteed) },
    { limitedBy: 'the heap (--max-old-space-size)', count: Math.max(byHeap, guaranteed) },
  ];
  const lowest = bounds.reduce((a, b) => (b.count < a.count ? b : a));
  const allowed = Math.floor(lowest.count);
  const clients = Math.min(setting ?? allowed, allowed);
  // A low setting bounds the streams, and leaves each of them a place for a relay.
  const clientPlaces = Math.max(Math.min(2 * clients, allowed), 2 * guaranteed);
  const peers = Math.min(quarter, SPARE_PLACES + Math.floor(clientPlaces / 2));
  // Other nodes' streams take memory too, so only as many as in 0.4.0 come on top of the clients'.
  const places = Math.min(streamFiles, clientPlaces + Math.min(peers, SPARE_PLACES + guaranteed));
  const limitedBy = clients === setting ? 'FASTPACA_STREAM_MAX_CONNECTIONS' : lowest.limitedBy;
  return {
    connections: Math.min(files, places + SPARE_PLACES),
    streams: { clients, clientPlaces, peers, places, limitedBy, placesLimitedBy: lowest.limitedBy },
  };
}

function filesForConnections({ files, postgresFiles }: Resources): number {
  const tables = Math.min(TABLE_FILES_MAX, Math.ceil(files / 5));
  const reserved = RESERVED_FILES + tables + postgresFiles + GUESTS_MAX;
  return Math.max(files - reserved, Math.floor(files / 2));
}

export function hasFewFiles(): boolean {
  return openFilesLimit() < FILES_LOW;
}

/** Infinity if there is no limit, or it is unknown. */
function openFilesLimit(): number {
  const report: { userLimits?: { open_files?: { soft?: unknown } } } = process.report.getReport();
  const soft = report.userLimits?.open_files?.soft;
  return typeof soft === 'number' ? soft : Number.POSITIVE_INFINITY;
}
