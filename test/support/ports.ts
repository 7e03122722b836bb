/**
 * Ports for the servers that tests start. A restarted server must find its port free, so ports are below the ephemeral
 * range, and each test process reserves a block of them by listening on its first port.
 */
import { once } from 'node:events';
import { createServer, type AddressInfo, type Server } from 'node:net';

const FIRST = 10_000;
const BLOCKS = 220;
const BLOCK_PORTS = 100;

let blockEnd = 0;
let next = 0;
let leased: Promise<void> | null = null;

/** A port nobody listens on, given to nobody else; `count`: the first of so many in a row. */
export async function freePort(count = 1): Promise<number> {
  for (;;) {
    while (next + count > blockEnd) {
      leased ??= leaseBlock().finally(() => void (leased = null));
      await leased;
    }
    const port = next;
    next += count;
    const free = await Promise.all(Array.from({ length: count }, (_, i) => isFree(port + i)));
    if (free.every(Boolean)) return port;
  }
}

/** Listens on loopback, on a port that the system picks, and resolves to that port. */
export async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

async function leaseBlock(): Promise<void> {
  for (;;) {
    const start = FIRST + BLOCK_PORTS * Math.floor(Math.random() * BLOCKS);
    const holder = await listens(start);
    if (holder === null) continue;
    holder.unref();
    next = start + 1;
    blockEnd = start + BLOCK_PORTS;
    return;
  }
}

async function isFree(port: number): Promise<boolean> {
  const server = await listens(port);
  if (server === null) return false;
  await new Promise((resolve) => server.close(resolve));
  return true;
}

/** Null where somebody else listens. */
async function listens(port: number): Promise<Server | null> {
  const server = createServer().listen(port, '127.0.0.1');
  try {
    await once(server, 'listening');
  } catch {
    return null;
  }
  return server;
}
