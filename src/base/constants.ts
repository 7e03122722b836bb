/** Constants of the stored data and of the protocol between nodes. Existing disks cannot be read with other values. */
import manifest from '../../package.json' with { type: 'json' };

/** Number of data groups. */
export const GROUP_COUNT = 256;
/** Metadata filters of one call. */
export const FILTERS_MAX = 8;

/** Raft group of the cluster topology: nodes, placement and format versions. */
export const TOPOLOGY_GROUP = 256;
/** Format of the LevelDB keys and values. A node does not start on a disk with a newer one. */
export const DISK_FORMAT = 1;
/** Newest and oldest supported format of frames between nodes. */
export const WIRE_FORMAT = 1;
export const WIRE_FORMAT_MIN = 1;
/** Upgrade header of connections between nodes. Changes with the handshake that negotiates the wire format. */
export const PEER_PROTOCOL = 'fastpaca-peer';

/** Version of this program. */
export const PROGRAM_VERSION = manifest.version;

/** Time that a stopping node gives the gateway's answers. */
export const MODEL_ANSWERS_MS = 45_000;
