/** TCP relays on loopback, in front of each node's address for peers and in front of Postgres. */
import { once } from 'node:events';
import { readdir, readFile, readlink } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { finished } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { freePort } from './ports.ts';
import type { NodeProcess } from './processes.ts';

const READY_FOR_QUERY = 'Z\0\0\0\x05';

/** Returns the address of a relay to `target`. It keeps no process alive. */
async function relay(
  target: () => number,
  join: (from: Socket, to: Socket) => void,
): Promise<string> {
  const port = await freePort();
  const server = createServer((from) => {
    const to = connect(target(), '127.0.0.1');
    for (const socket of [from, to]) socket.setNoDelay().on('error', () => undefined);
    join(from, to);
  });
  await once(server.listen(port, '127.0.0.1').unref(), 'listening');
  return `127.0.0.1:${port}`;
}

/** Passes on the bytes and the end of `from` in their order, each after the current delay. */
function forward(from: Socket, to: Socket, delayMs: () => number): void {
  let queue: Promise<unknown> = Promise.resolve();
  const later = (step: () => void): void => {
    const due = delayMs() > 0 ? delay(delayMs()) : null;
    queue = queue.then(() => due).then(step);
  };
  from.on('data', (bytes) => later(() => to.writable && to.write(bytes)));
  finished(from, () => later(() => to.destroy()));
}

/** Peers speak TLS, so only Linux knows which process has opened a connection. */
async function isDialedBy({ pid }: NodeProcess, socket: Socket): Promise<boolean> {
  const hex = (port = 0): string => `0100007F:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const ends = `${hex(socket.remotePort)} ${hex(socket.localPort)}`;
  const lines = (await readFile('/proc/net/tcp', 'latin1')).split('\n');
  const fields = (lines.find((line) => line.includes(ends)) ?? '').trim().split(/ +/);
  const target = (fd: string) => readlink(`/proc/${pid}/fd/${fd}`).catch(() => '');
  const files = await Promise.all((await readdir(`/proc/${pid}/fd`)).map(target));
  return files.includes(`socket:[${fields[9]}]`);
}

/** A node whose links are slower than the others, by this round trip. */
interface Distant {
  readonly node: NodeProcess;
  readonly roundTripMs: number;
}

/** Network between nodes. Bytes wait in a cut direction, and arrive late when it is healed. */
export class Network {
  roundTripMs = 0;
  readonly #connections = new Map<Socket, { to: Socket; node: NodeProcess }>();
  #cuts: readonly (readonly [sender: NodeProcess, receiver: NodeProcess])[] = [];
  #distant: Distant | null = null;
  /** Connections from or to a distant node. An entry counts only while it equals `#distant`. */
  readonly #slowed = new WeakMap<Socket, Distant>();

  /** From their next start on, the nodes reach each other through this network. */
  async connect(nodes: readonly NodeProcess[]): Promise<void> {
    const addresses = await Promise.all(nodes.map((node) => this.#relayTo(node)));
    for (const [i, { env }] of nodes.entries()) {
      env['FASTPACA_ADVERTISE'] = addresses[i] ?? '';
      env['FASTPACA_CLUSTER_SEED'] = addresses.join();
    }
  }

  #relayTo(node: NodeProcess): Promise<string> {
    return relay(
      () => node.port,
      (from, to) => {
        const delayMs = (): number => this.#roundTripOf(from) / 2;
        this.#connections.set(from, { to, node });
        from.on('close', () => this.#connections.delete(from));
        forward(to, from, delayMs);
        const applied = [this.#apply(from, to, node), this.#markIfDistant(from, node)];
        void Promise.all(applied).then(() => forward(from, to, delayMs));
      },
    );
  }

  #roundTripOf(from: Socket): number {
    const slowed = this.#slowed.get(from);
    return this.roundTripMs + (slowed === this.#distant ? slowed.roundTripMs : 0);
  }

  /** Replaces the earlier distant node. */
  async setDistant(distant: Distant | null): Promise<void> {
    this.#distant = distant;
    for (const [from, { node }] of this.#connections) await this.#markIfDistant(from, node);
  }

  async #markIfDistant(from: Socket, target: NodeProcess): Promise<void> {
    const distant = this.#distant;
    if (distant === null) return;
    const isEnd =
      target === distant.node || (await isDialedBy(distant.node, from).catch(() => false));
    if (isEnd && distant === this.#distant) this.#slowed.set(from, distant);
  }

  /** Replaces all earlier cuts. */
  async cut(cuts: readonly (readonly [NodeProcess, NodeProcess])[]): Promise<void> {
    this.#cuts = cuts;
    for (const [from, { to, node }] of this.#connections) await this.#apply(from, to, node);
  }

  async #apply(from: Socket, to: Socket, node: NodeProcess): Promise<void> {
    const cuts = this.#cuts;
    for (const socket of [from, to]) if (socket.isPaused()) socket.resume();
    for (const [sender, receiver] of cuts.filter((ends) => ends.includes(node))) {
      const [dialer, source] = receiver === node ? [sender, from] : [receiver, to];
      const isCut = await isDialedBy(dialer, from).catch(() => false);
      if (isCut && cuts === this.#cuts) source.pause();
    }
  }
}

/** Sends a statement, and ends the connection after its answer: PgBouncer would drop it sooner. */
async function sendLast(to: Socket, statement: Buffer): Promise<void> {
  if (to.destroyed) return;
  const closed = new Promise((resolve) => to.on('close', resolve));
  to.on('data', (bytes: Buffer) => bytes.includes(READY_FOR_QUERY) && to.end()).write(statement);
  await closed;
}

/** Finds the messages of one connection that commit something. */
class Commits {
  /** Statements of the open transaction; null outside one. */
  #open: string | null = null;

  /** Returns the statements that these bytes commit, or null. */
  add(text: string): string | null {
    const command = /^Q[^]{4}\s*(BEGIN|COMMIT|ROLLBACK)/.exec(text)?.[1];
    if (command === 'BEGIN') this.#open = '';
    // Outside a transaction, only a whole statement can run later. It ends with the message Sync.
    if (this.#open === null) return text.endsWith('S\0\0\0\x04') ? text : null;
    const statements = this.#open + text;
    this.#open = command === 'COMMIT' || command === 'ROLLBACK' ? null : statements;
    return command === 'COMMIT' ? statements : null;
  }
}

/** Network between the nodes and Postgres. */
export class ArchiveRelay {
  /** Of each statement. */
  delayMs = 0;
  readonly #traps = new Set<(statement: string, deliver: () => Promise<unknown>) => boolean>();
  readonly #watches = new Set<(statement: string) => Promise<void> | null>();

  #target = 0;
  /** Open connections, with the port that each leads to. */
  readonly #ports = new Map<Socket, number>();

  /** As with a name in DNS, open connections stay where they are. */
  moveTo(target: number): void {
    this.#target = target;
  }

  connectionsTo(port: number): number {
    return [...this.#ports.values()].filter((each) => each === port).length;
  }

  connect(target: number): Promise<string> {
    this.moveTo(target);
    return relay(
      () => this.#target,
      (from, to) => {
        this.#ports.set(from, this.#target);
        from.on('close', () => this.#ports.delete(from));
        forward(to, from, () => 0);
        let queue: Promise<unknown> = Promise.resolve();
        const commits = new Commits();
        const close = (): void => void queue.then(() => to.end());
        from.on('close', close).on('data', (bytes: Buffer) => {
          const text = bytes.toString('latin1');
          const deliver = () => queue.then(() => sendLast(to, bytes));
          const committed = commits.add(text);
          const isHeld = committed !== null && [...this.#traps].some((t) => t(committed, deliver));
          if (isHeld) return void from.off('close', close).destroy();
          const due = this.delayMs > 0 ? delay(this.delayMs) : null;
          const holds = [...this.#watches].map((watch) => watch(text));
          queue = queue.then(() => Promise.all([due, ...holds])).then(() => to.write(bytes));
        });
      },
    );
  }

  /** Notices statements with all these texts until `end`. `holds`: they wait until then. */
  watch(texts: readonly string[], { holds = false } = {}) {
    const ended = Promise.withResolvers<void>();
    let hasArrived = false;
    const watch = (statement: string): Promise<void> | null => {
      if (!texts.every((text) => statement.includes(text))) return null;
      hasArrived = true;
      return holds ? ended.promise : null;
    };
    this.#watches.add(watch);
    const end = (): void => {
      this.#watches.delete(watch);
      ended.resolve();
    };
    return { hasArrived: () => hasArrived, end };
  }

  /** Holds back the next commit of statements with these texts. Its node loses the connection. */
  trap(...texts: string[]): { isHeld(): boolean; deliver(): Promise<unknown> } {
    let held: (() => Promise<unknown>) | undefined;
    const trap = (statement: string, deliver: () => Promise<unknown>): boolean => {
      if (texts.every((text) => statement.includes(text))) held = deliver;
      return held !== undefined && this.#traps.delete(trap);
    };
    this.#traps.add(trap);
    return { isHeld: () => !!held, deliver: async () => this.#traps.delete(trap) || held?.() };
  }
}
