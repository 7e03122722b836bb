/** Addresses of nodes as host:port, and the address of this node if FASTPACA_ADVERTISE is not set. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { isIPv6 } from 'node:net';
import { networkInterfaces } from 'node:os';
import { within } from '../base/pause.ts';
import { hostOf } from '../config/hosts.ts';

const LOOKUP_MS = 3000;
const ROUTE_MS = 1000;

function join(host: string, port: string | number): string {
  return `${isIPv6(host) ? `[${host}]` : host}:${port}`;
}

/** All addresses that a name has now. Rejects if it does not resolve. */
export async function resolveAddress(address: string): Promise<string[]> {
  const port = address.slice(address.lastIndexOf(':') + 1);
  return (await lookup(hostOf(address), { all: true })).map((found) => join(found.address, port));
}

/**
 * host:port of this node, the first that exists: the advertised address; the address that it listens on; a seed that is
 * this node; the source address of packets to a seed; an IPv4 address of the machine; 127.0.0.1. Never rejects.
 */
export async function ownAddress({ advertise, host, port, clusterSeeds }: { advertise: string | null; host: string; port: number; clusterSeeds: readonly string[] }): Promise<string> {
  if (advertise !== null) return advertise;
  if (host !== '0.0.0.0' && host !== '::') return join(host, port);
  if (clusterSeeds.length === 0) return join('127.0.0.1', port);
  const interfaces = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  const own = new Set(interfaces.map(({ address }) => join(address, port)));
  const seeds = (await Promise.all(clusterSeeds.map((seed) => within(LOOKUP_MS, resolveAddress(seed).catch(() => []), [])))).flat();
  const self = seeds.find((seed) => own.has(seed));
  if (self !== undefined) return self;
  for (const seed of seeds) {
    const source = await sourceTowards(hostOf(seed));
    if (source !== null) return join(source, port);
  }
  return join(interfaces.find(({ internal, family }) => !internal && family === 'IPv4')?.address ?? '127.0.0.1', port);
}

/** Null without a route. Connecting a datagram socket sends nothing. */
async function sourceTowards(host: string): Promise<string | null> {
  const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
  try {
    socket.connect(9, host);
    await once(socket, 'connect', { signal: AbortSignal.timeout(ROUTE_MS) });
    return socket.address().address;
  } catch {
    return null;
  } finally {
    socket.close();
  }
}
