/** Routing table: which address is which node, and which node leads which group. */

const GROUPS = 256;
const PROBE_MS = 2000;
const PROBE_MS_MAX = 300_000;

interface Address {
  /** null until an answer names the node, and after a failure. */
  node: string | null;
  /** Earliest time at which a call may go here only to learn the name. */
  probeAt: number;
  probeMs: number;
}

/** Addresses are known only by their index, so no answer can lead a call elsewhere. */
export class Routes {
  readonly #addresses: readonly Address[];
  readonly #leaders = new Map<number, string | null>();
  /** For calls without a known leader. Random at first, so that clients spread over the nodes. */
  #usual: number;

  constructor(length: number) {
    this.#addresses = Array.from({ length }, () => ({ node: null, probeAt: 0, probeMs: PROBE_MS }));
    this.#usual = Math.floor(Math.random() * length);
  }

  /** The address to try first. `mayProbe`: the call can be repeated if that address fails. */
  first(group: number | null, mayProbe: boolean): number {
    const leader = group === null ? null : this.#leaders.get(group);
    if (!leader) return this.#usual;
    const known = this.#addresses.findIndex(({ node }) => node === leader);
    if (known !== -1) return known;
    const now = performance.now();
    const unknown = this.#addresses.find(({ node, probeAt }) => node === null && probeAt <= now);
    if (unknown === undefined || !mayProbe) return this.#usual;
    // A silent address costs a timeout, so single calls probe it, at growing intervals.
    unknown.probeMs = Math.min(PROBE_MS_MAX, unknown.probeMs * 2);
    unknown.probeAt = now + unknown.probeMs;
    return this.#addresses.indexOf(unknown);
  }

  answered(index: number, group: number | null, headers: Pick<Headers, 'get'>): void {
    const address = this.#addresses[index];
    if (address === undefined || group === null) return;
    this.#leaders.set(group, headers.get('fastpaca-leader'));
    const node = headers.get('fastpaca-node');
    if (node !== null) Object.assign(address, { node, probeAt: 0, probeMs: PROBE_MS });
  }

  /** Forgets the node for all groups: others go on naming a leader that only they can reach. */
  failed(index: number): void {
    const address = this.#addresses[index];
    if (address === undefined) return;
    address.node = null;
    address.probeAt = performance.now() + address.probeMs;
    if (this.#usual === index) this.#usual = (index + 1) % this.#addresses.length;
  }
}

/** CRC-32 of the context id in a path, modulo the number of groups; null for other paths. */
export function groupIn(path: string): number | null {
  const id = /^\/contexts\/([^/?]+)/.exec(path)?.[1];
  if (id === undefined) return null;
  let crc = -1;
  for (let at = 0; at < id.length; at += id[at] === '%' ? 3 : 1) {
    crc ^= id[at] === '%' ? Number.parseInt(id.slice(at + 1, at + 3), 16) : id.charCodeAt(at);
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return (~crc >>> 0) % GROUPS;
}
