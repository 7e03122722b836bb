import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { Server } from 'node:http';
import { connect, createServer as createTcpServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { WebSocket } from 'ws';
import type { PeerRefusal } from '../../src/telemetry/metrics.ts';
import { PeerDialer, PeerDoor, PeerKeys } from '../../src/transport/channel.ts';
import type { ClockReading } from '../../src/transport/clock.ts';
import { StoreFence } from '../../src/transport/fencing.ts';
import { type NodeIdentity, openIdentity, writeFounded } from '../../src/transport/identity.ts';
import { LINK_PATH } from '../../src/transport/link-dialer.ts';
import { FRAME_BYTES_MAX } from '../../src/transport/link-frames.ts';
import type { PeerHello } from '../../src/transport/link-frames.ts';
import { PeerLinks } from '../../src/transport/links.ts';
import { type RequestFailure, RequestKind } from '../../src/transport/peer-network.ts';
import { PeerRegistry } from '../../src/transport/peer-registry.ts';
import { Turn } from '../../src/transport/timers.ts';
import { FileFacts } from '../support/cluster-facts.ts';
import { freePort } from '../support/ports.ts';
import { until } from '../support/processes.ts';
import { newDirectory } from '../storage/stores.ts';

const CLUSTER = 'c0ffee';
const directory = newDirectory();
const running: TestNode[] = [];

afterEach(async () => {
  await Promise.all(running.splice(0).map((node) => node.stop()));
});

interface NodeOptions {
  readonly name: string;
  /** Facts file; another one is another disk. */
  readonly disk?: string;
  readonly secret?: string;
  readonly stores?: ReadonlyMap<string, string>;
  readonly retired?: string;
  readonly port?: number;
}

class TestNode {
  readonly identity: NodeIdentity;
  readonly links: PeerLinks;
  readonly fence: StoreFence;
  readonly registry: PeerRegistry;
  readonly facts: FileFacts;
  /** Raise it to have a new checkpoint. */
  promises = 0;
  readonly server: Server;
  readonly frames: { from: string; frame: Buffer }[] = [];
  readonly ups: PeerHello[] = [];
  readonly downs: string[] = [];
  readonly fenced: string[] = [];
  readonly warnings: object[] = [];
  readonly refused: PeerRefusal[] = [];
  readonly asked: { kind: number; body: string }[] = [];
  /** Clocks of peers, and the number of frames that had come before. */
  readonly readings: { from: string; reading: ClockReading; frames: number }[] = [];
  ticks = 0;
  /** Called when a link comes up. */
  greet: (peer: string) => void = () => {};
  /** Handler of requests; answers with the body by default. */
  serve = (body: Uint8Array, reply: (answer: Uint8Array) => void): void => reply(body);

  private constructor(identity: NodeIdentity, facts: FileFacts, server: Server, options: NodeOptions) {
    const keys = new PeerKeys([options.secret ?? 'secret']);
    this.identity = identity;
    this.server = server;
    this.facts = facts;
    this.links = new PeerLinks({
      self: () => ({ ...identity, clusterId: CLUSTER, address: this.address, wireFormat: 1 }),
      every: (ms, work) => {
        const timer = setInterval(() => {
          this.ticks++;
          work();
        }, ms);
        return () => clearInterval(timer);
      },
      turn: new Turn(),
      wireFormatInUse: () => 1,
      fence: (this.fence = new StoreFence({ facts, identity, promises: () => this.promises, wasMember: () => false })),
      registry: (this.registry = new PeerRegistry({ facts, storeId: identity.storeId, clusterId: () => CLUSTER, memberStore: (name) => options.stores?.get(name) ?? null, isRetired: (store) => store === options.retired })),
      dialer: new PeerDialer(keys, null),
      clock: { reading: () => ({ clockMs: 7, agreedMs: 5 }), observe: (from, reading) => this.readings.push({ from, reading, frames: this.frames.length }) },
      onFrame: (from, frame) => this.frames.push({ from, frame: Buffer.from(frame) }),
      onUp: (peer) => {
        this.ups.push(peer);
        this.greet(peer.name);
      },
      onDown: (name) => this.downs.push(name),
      onFenced: (reason) => this.fenced.push(reason),
      onPermanentlyFenced: () => undefined,
      logger: { info: () => {}, warn: (fields) => this.warnings.push(fields) },
      onRefused: (reason) => this.refused.push(reason),
    });
    for (const kind of Object.values(RequestKind)) {
      this.links.handle(kind, (body, reply) => {
        this.asked.push({ kind, body: Buffer.from(body).toString() });
        this.serve(body, reply);
      });
    }
    const door = new PeerDoor(keys, () => this.refused.push('unauthorized'));
    door.createServer(() => undefined).on('upgrade', (request, socket, head) => {
      assert.equal(request.url, LINK_PATH);
      this.links.handleUpgrade(request, socket, head);
    });
    server.on('upgrade', (request, socket, head) => door.handleUpgrade(request, socket, head));
  }

  static async start(options: NodeOptions): Promise<TestNode> {
    const facts = new FileFacts(join(directory, options.disk ?? `${options.name}-${running.length}-${Math.random()}`));
    await writeFounded(facts, { clusterId: CLUSTER, members: [{ name: 'x', storeId: 'y', address: 'z' }], mintedKey: 'k' });
    const identity = await openIdentity(facts, options.name);
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(options.port ?? 0, '127.0.0.1', resolve));
    const node = new TestNode(identity, facts, server, options);
    node.links.open();
    running.push(node);
    return node;
  }

  get port(): number {
    return (this.server.address() as AddressInfo | null)?.port ?? 0;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  async stop(): Promise<void> {
    await this.links.close();
    if (!this.server.listening) return;
    await new Promise<void>((resolve) => {
      this.server.close(() => resolve());
      this.server.closeAllConnections();
    });
  }
}

function peerMap(...nodes: TestNode[]): Map<string, string> {
  return new Map(nodes.map((node) => [node.identity.name, node.address]));
}

function introduce(...nodes: TestNode[]): void {
  for (const node of nodes) node.links.setPeers(peerMap(...nodes));
}

async function linked<const Names extends string[]>(...names: Names): Promise<{ [I in keyof Names]: TestNode }> {
  const nodes: TestNode[] = [];
  for (const name of names) nodes.push(await TestNode.start({ name }));
  introduce(...nodes);
  await until('all links up', () => nodes.every((node) => node.links.up().length === nodes.length - 1));
  return nodes as { [I in keyof Names]: TestNode };
}

/** Links `name` with `witness`, copies its disk to `DISK-copy`, and stops it after a further promise. */
async function outgrowCopy(witness: TestNode, name: string, disk: string): Promise<void> {
  const node = await TestNode.start({ name, disk });
  introduce(witness, node);
  await until('first checkpoint', () => node.fence.checkpoint === 1);
  copyFileSync(join(directory, disk), join(directory, `${disk}-copy`));
  node.promises += 1;
  // Nothing else happens: the checkpoint at the end is the one that proves it.
  await node.stop();
}

interface Outcome {
  failure: RequestFailure | null;
  answer: string | null;
}

/** Starts a request and records every call of `done`: exactly one is expected. */
function ask(node: TestNode, to: string, body: string, timeoutMs = 5000): Outcome[] {
  const outcomes: Outcome[] = [];
  node.links.request(to, RequestKind.read, Buffer.from(body), timeoutMs, (failure, answer) => {
    outcomes.push({ failure, answer: answer === null ? null : Buffer.from(answer).toString() });
  });
  return outcomes;
}

test('three nodes link pairwise and carry frames both ways in order', async () => {
  const [a, b, c] = await linked('a', 'b', 'c');
  for (let i = 0; i < 500; i++) {
    assert.ok(a.links.send('b', Buffer.from(`a${i}`)));
    assert.ok(b.links.send('a', Buffer.from(`b${i}`)));
    assert.ok(c.links.send('a', Buffer.from(`c${i}`)));
  }
  await until('frames arrive', () => a.frames.length === 1000 && b.frames.length === 500);
  const texts = (node: TestNode, from: string): string[] => node.frames.filter((f) => f.from === from).map((f) => f.frame.toString());
  assert.deepEqual(texts(b, 'a'), Array.from({ length: 500 }, (_, i) => `a${i}`));
  assert.deepEqual(texts(a, 'b'), Array.from({ length: 500 }, (_, i) => `b${i}`));
  assert.deepEqual(texts(a, 'c'), Array.from({ length: 500 }, (_, i) => `c${i}`));
  assert.deepEqual(a.ups.map((peer) => peer.name).sort(), ['b', 'c']);
});

test('a peer sends its clocks before any other frame', async () => {
  const a = await TestNode.start({ name: 'a' });
  const b = await TestNode.start({ name: 'b' });
  for (const node of [a, b]) node.greet = (peer) => node.links.send(peer, Buffer.from('at once'));
  introduce(a, b);
  await until('frames arrive', () => a.frames.length === 1 && b.frames.length === 1);
  for (const [node, peer] of [[a, 'b'], [b, 'a']] as const) assert.deepEqual(node.readings[0], { from: peer, reading: { clockMs: 7, agreedMs: 5 }, frames: 0 });
});

test('a frame may be reused by its sender at once', async () => {
  const [a, b] = await linked('a', 'b');
  const frame = Buffer.from('first');
  a.links.send('b', frame);
  frame.write('xxxxx');
  await until('frame arrives', () => b.frames.length === 1);
  assert.equal(b.frames[0]?.frame.toString(), 'first');
});

test('requests are answered by id, in whatever order the answers come', async () => {
  const [a, b] = await linked('a', 'b');
  const held: (() => void)[] = [];
  b.serve = (body, reply) => held.push(() => reply(Buffer.from(`answer to ${Buffer.from(body)}`)));
  const outcomes = Array.from({ length: 50 }, (_, i) => ask(a, 'b', `q${i}`));
  await until('requests arrive', () => held.length === 50);
  for (const answer of held.reverse()) answer();
  await until('answers arrive', () => outcomes.every((o) => o.length === 1));
  outcomes.forEach((o, i) => assert.deepEqual(o, [{ failure: null, answer: `answer to q${i}` }]));
});

test('both directions ask at once, and a second reply changes nothing', async () => {
  const [a, b] = await linked('a', 'b');
  b.serve = (body, reply) => {
    reply(body);
    reply(Buffer.from('again'));
  };
  const there = ask(a, 'b', 'x');
  const back = ask(b, 'a', 'y');
  await until('answers arrive', () => there.length + back.length === 2);
  assert.deepEqual([...there, ...back], [{ failure: null, answer: 'x' }, { failure: null, answer: 'y' }]);
});

test('a handler that throws is remote_error, and the link stays', async () => {
  const [a, b] = await linked('a', 'b');
  b.serve = () => {
    throw new Error('broken');
  };
  const failed = ask(a, 'b', 'x');
  await until('failure arrives', () => failed.length === 1);
  assert.deepEqual(failed, [{ failure: 'remote_error', answer: null }]);
  assert.ok(a.links.isUp('b'));
});

test('a request of a kind that only a later version knows is remote_error', async () => {
  const [a, b] = await linked('a', 'b');
  const failure = await new Promise((resolve) => a.links.request('b', 250 as never, Buffer.alloc(0), 5000, resolve));
  assert.deepEqual([failure, b.warnings], ['remote_error', []]);
});

test('a request without an answer is lost after its time, and a late answer is ignored', async () => {
  const [a, b] = await linked('a', 'b');
  let late = (): void => {};
  b.serve = (body, reply) => {
    late = () => reply(body);
  };
  const outcome = ask(a, 'b', 'x', 200);
  await until('time runs out', () => outcome.length === 1);
  assert.deepEqual(outcome, [{ failure: 'lost', answer: null }]);
  late();
  b.serve = (body, reply) => reply(body);
  const next = ask(a, 'b', 'y');
  await until('next answer', () => next.length === 1);
  assert.deepEqual([outcome.length, next], [1, [{ failure: null, answer: 'y' }]]);
});

test('a request to a node without a link is link_down, and not before request returned', async () => {
  const [a] = await linked('a', 'b');
  const outcome = ask(a, 'nobody', 'x');
  assert.equal(outcome.length, 0);
  await until('failure', () => outcome.length === 1);
  assert.deepEqual(outcome, [{ failure: 'link_down', answer: null }]);
  assert.equal(a.links.send('nobody', Buffer.from('x')), false);
});

test('when a link breaks, sent requests are lost, unsent ones link_down, each told once; then it comes back', async () => {
  const [a, b] = await linked('a', 'b');
  b.serve = () => {};
  const sent = Array.from({ length: 20 }, (_, i) => ask(a, 'b', `sent${i}`));
  await until('requests arrive', () => b.asked.length === 20);
  const unsent = ask(a, 'b', 'unsent');
  // Ends the link before the turn's batch is flushed.
  a.links.setPeers(new Map());
  assert.deepEqual(a.downs, ['b']);
  assert.deepEqual(unsent, [{ failure: 'link_down', answer: null }]);
  for (const outcome of sent) assert.deepEqual(outcome, [{ failure: 'lost', answer: null }]);
  await until('the other side notices', () => b.downs.length === 1);
  a.links.setPeers(peerMap(b));
  await until('link comes back', () => a.links.isUp('b') && b.links.isUp('a'));
  assert.equal(b.asked.some((request) => request.body === 'unsent'), false);
  assert.ok(sent.every((outcome) => outcome.length === 1) && unsent.length === 1);
});

/** Counts the node's ticks, which a busy machine delays as much as the work. Ten are half a second. */
async function atOnce(node: TestNode, what: string, condition: () => boolean): Promise<void> {
  const before = node.ticks;
  await until(what, condition);
  assert.ok(node.ticks - before <= 10, `${what}: after ${node.ticks - before} ticks`);
}

test('a stopped node is noticed at once and relinked when it returns on the same disk', async () => {
  const a = await TestNode.start({ name: 'a', disk: 'relink-a' });
  const b = await TestNode.start({ name: 'b', disk: 'relink-b' });
  introduce(a, b);
  await until('up', () => a.links.isUp('b'));
  const outcome: Outcome[][] = [];
  b.serve = () => {};
  outcome.push(ask(a, 'b', 'x'));
  await until('request arrives', () => b.asked.length === 1);
  const port = b.port;
  const stopping = b.stop();
  await atOnce(a, 'noticed', () => a.downs.length === 1);
  await stopping;
  assert.deepEqual(outcome, [[{ failure: 'lost', answer: null }]]);
  const again = await TestNode.start({ name: 'b', disk: 'relink-b', port });
  again.links.setPeers(peerMap(a));
  await until('up again', () => a.links.isUp('b') && again.links.isUp('a'));
  assert.equal(a.ups.at(-1)?.generation, 2);
});

test('either side of a link can dial, whichever has an outdated address', async () => {
  for (const names of [['a', 'b'], ['b', 'a']] as const) {
    const [moved, other] = [await TestNode.start({ name: names[0] }), await TestNode.start({ name: names[1] })];
    other.links.setPeers(new Map([[names[0], `127.0.0.1:${await freePort()}`]]));
    await until('the old address to refuse', () => other.links.isStopped(names[0]));
    moved.links.setPeers(peerMap(other));
    await until('up', () => moved.links.isUp(names[1]) && other.links.isUp(names[0]));
    assert.equal(other.links.isStopped(names[0]), false);
  }
});

test('of two links that both sides dialed at once, both keep the same', async (t) => {
  for (const slow of ['a', 'b']) {
    const [a, b] = [await TestNode.start({ name: 'a' }), await TestNode.start({ name: 'b' })];
    // Admissions wait until both dials have arrived, and then pass in either order.
    const waiting = new Map<TestNode, (() => void)[]>([[a, []], [b, []]]);
    let isOpen = false;
    for (const [node, queue] of waiting) {
      const admit = node.registry.admit.bind(node.registry);
      t.mock.method(node.registry, 'admit', async (peer: PeerHello) => {
        if (!isOpen) await new Promise<void>((resolve) => queue.push(resolve));
        return admit(peer);
      });
    }
    introduce(a, b);
    await until('both dials', () => [...waiting.values()].every((queue) => queue.length === 2));
    isOpen = true;
    for (const [node, queue] of waiting) for (const pass of node.identity.name === slow ? queue.reverse() : queue) pass();
    // A link that is up carries four pings a second.
    await until('a steady link', () => a.readings.length > 6 && b.readings.length > 6);
    assert.ok(a.links.isUp('b') && b.links.isUp('a'));
    assert.deepEqual([a, b].map(({ registry }) => (registry.admit as unknown as { mock: { callCount(): number } }).mock.callCount()), [2, 2], 'nobody dialed again');
  }
});

test('a peer without the key gets no link; it says why once, and the other side counts', async () => {
  const a = await TestNode.start({ name: 'a', secret: 'wrong' });
  const b = await TestNode.start({ name: 'b', secret: 'right' });
  a.links.setPeers(peerMap(b));
  await until('some tries', () => b.refused.length >= 4);
  assert.match(a.links.refusals()[0]?.reason ?? '', /no key in common/);
  assert.deepEqual([a.warnings.length, b.warnings.length, b.links.refusals().length], [1, 0, 0]);
  assert.deepEqual([a.ups, b.ups], [[], []]);
});

test('a member with a new disk waits for a peer that has not heard of it yet', async () => {
  const stores = new Map([['b', 'the-former-store']]);
  const [a, b] = [await TestNode.start({ name: 'a', stores }), await TestNode.start({ name: 'b' })];
  introduce(a, b);
  await until('refused', () => b.links.refusals().length === 1);
  assert.deepEqual([b.fenced, a.links.up(), a.refused[0]], [[], [], 'stale']);
  stores.set('b', b.identity.storeId);
  await until('up', () => b.links.isUp('a'));
});

test('a second node with the name of a member but another disk is refused with the reason', async () => {
  const b = await TestNode.start({ name: 'b' });
  const a = await TestNode.start({ name: 'a', stores: new Map([['b', 'the-real-store']]), retired: b.identity.storeId });
  introduce(a, b);
  await until('refused', () => a.links.refusals().length === 1 && b.links.refusals().length === 1);
  assert.match(a.links.refusals()[0]?.reason ?? '', /member with data directory the-real-store/);
  assert.match(b.links.refusals()[0]?.reason ?? '', /this node is fenced: .*node 'a' says: .*the-real-store/);
  assert.partialDeepStrictEqual([a.refused, b.warnings], [['store_changed'], [{ type: 'peer' }]]);
  assert.equal(b.warnings.length, 1);
  assert.deepEqual([a.links.up(), b.links.up()], [[], []]);
});

test('a removed disk is refused, and so is a peer whose admission cannot be stored', async (t) => {
  const a = await TestNode.start({ name: 'a' });
  const [b, c] = [await TestNode.start({ name: 'b' }), await TestNode.start({ name: 'c', retired: a.identity.storeId })];
  t.mock.method(b.facts, 'put', async () => assert.fail('the disk is full'));
  for (const [node, reason] of [[b, 'failed'], [c, 'removed']] as const) {
    introduce(a, node);
    await until(reason, () => node.refused.length > 0);
    assert.deepEqual([node.refused[0], node.ups], [reason, []]);
  }
});

test('a copy of a disk opened at the same generation is refused while the first one lives', async () => {
  const b = await TestNode.start({ name: 'b', disk: 'copy-b' });
  const a = await TestNode.start({ name: 'a', disk: 'copy-a' });
  copyFileSync(join(directory, 'copy-a'), join(directory, 'copy-a2'));
  // Both take generation 2 from the same past.
  await a.stop();
  const first = await TestNode.start({ name: 'a', disk: 'copy-a' });
  introduce(first, b);
  await until('first is up', () => b.links.isUp('a'));
  const second = await TestNode.start({ name: 'a', disk: 'copy-a2' });
  second.links.setPeers(peerMap(b));
  await until('second is refused', () => second.links.refusals().length === 1);
  assert.match(second.links.refusals()[0]?.reason ?? '', /opened twice/);
  assert.ok(first.links.isUp('b') && b.links.isUp('a'));
  assert.deepEqual(b.downs, []);
});

test('a rolled back disk is refused, even once restarts have carried its generation past', async () => {
  const b = await TestNode.start({ name: 'b' });
  let a = await TestNode.start({ name: 'a', disk: 'rolled' });
  copyFileSync(join(directory, 'rolled'), join(directory, 'rolled-back'));
  await a.stop();
  a = await TestNode.start({ name: 'a', disk: 'rolled' });
  await a.stop();
  a = await TestNode.start({ name: 'a', disk: 'rolled' });
  introduce(a, b);
  await until('generation 3 is up', () => b.links.isUp('a'));
  await a.stop();
  await until('down', () => b.downs.length === 1);
  for (const expected of [2, 3, 4, 5]) {
    const back = await TestNode.start({ name: 'a', disk: 'rolled-back' });
    assert.equal(back.identity.generation, expected);
    back.links.setPeers(peerMap(b));
    await until(`generation ${expected} is refused`, () => back.links.refusals().length === 1);
    assert.match(back.links.refusals()[0]?.reason ?? '', /rolled back/);
    await back.stop();
  }
  assert.equal(b.ups.length, 1);
});

test('checkpoints are written while something is promised, announced once durable, and stored by peers; an idle node writes none', async () => {
  const [a, b] = await linked('a', 'b');
  const remembered = (): number => b.registry.stores().find(({ storeId }) => storeId === a.identity.storeId)?.checkpoint ?? -1;
  await atOnce(a, 'the first checkpoint follows the link', () => remembered() === 1);
  a.promises += 1;
  await until('the second follows a promise', () => remembered() === 2);
  const puts = (): number => a.facts.puts + b.facts.puts;
  let [last, since] = [-1, 0];
  await until('nobody writes for a while', () => {
    if (puts() !== last) [last, since] = [puts(), performance.now()];
    return performance.now() - since > 2500;
  });
  assert.equal(a.fence.checkpoint, 2);
});

test('a disk rolled back within one generation is refused, and fences itself', async () => {
  const b = await TestNode.start({ name: 'b' });
  await outgrowCopy(b, 'a', 'within');
  const back = await TestNode.start({ name: 'a', disk: 'within-copy' });
  back.links.setPeers(peerMap(b));
  await until('refused', () => back.links.refusals().length === 1);
  assert.match(back.links.refusals()[0]?.reason ?? '', /is fenced: .*generation 1 .*checkpoint 2, but .* only 1/);
  await until('refused on both sides', () => b.links.refusals().length === 1);
  const sound = await TestNode.start({ name: 'a', disk: 'within' });
  sound.links.setPeers(peerMap(b));
  await until('the disk that remembers is admitted', () => sound.links.isUp('b'));
});

test('a member that knows better ends the rolled-back one for a member that does not', async () => {
  const [a, b] = [await TestNode.start({ name: 'a' }), await TestNode.start({ name: 'b' })];
  await outgrowCopy(a, 'x', 'between');
  // b never met x, and a is cut off from the one that comes back: b admits it, having nothing to hold against it.
  const back = await TestNode.start({ name: 'x', disk: 'between-copy' });
  back.links.setPeers(peerMap(b));
  b.links.setPeers(peerMap(back));
  await until('admitted by b', () => b.links.isUp('x') && back.links.isUp('b'));
  a.links.setPeers(peerMap(b));
  b.links.setPeers(peerMap(back, a));
  await until('a tells b, b ends it', () => b.downs.includes('x') && back.fence.fenced !== null);
  assert.match(b.links.refusals()[0]?.reason ?? '', /refused here: .*seen by node 'a' at checkpoint 2/);
  assert.equal(back.fence.fenced?.by, 'b');
  assert.match(back.fenced.join('\n'), /^this node is fenced: .*node 'b' says: .*rolled back/);
  await back.stop();
  // For good: its own mark comes before anything a peer could say.
  const again = await TestNode.start({ name: 'x', disk: 'between-copy' });
  again.links.setPeers(peerMap(a, b));
  b.links.setPeers(peerMap(a, again));
  assert.equal(again.links.refusals().length, 1);
  await until('nodes that dial it learn why', () => b.links.refusals().some(({ reason }) => /is fenced by node/.test(reason)));
  assert.deepEqual([again.ups, again.fenced.length, again.refused[0]], [[], 1, 'stepped_back']);
});

test('what a peer announces ends a link too: of two that run from one disk, only the later open stays', async () => {
  const [a, b] = await linked('a', 'b');
  const x = await TestNode.start({ name: 'x', disk: 'live' });
  x.links.setPeers(peerMap(a));
  a.links.setPeers(peerMap(b, x));
  await until('first checkpoint', () => x.fence.checkpoint === 1);
  copyFileSync(join(directory, 'live'), join(directory, 'live-copy'));
  // Opened while the original runs; a, which would know, is not asked.
  const copy = await TestNode.start({ name: 'x', disk: 'live-copy' });
  copy.links.setPeers(peerMap(b));
  b.links.setPeers(peerMap(a, copy));
  await until('admitted by b', () => b.links.isUp('x') && copy.links.isUp('b'));
  await until('b tells a, a ends the original', () => x.fence.fenced !== null);
  assert.match(x.fence.fenced?.reason ?? '', /seen by node 'b' at generation 2/);
  assert.deepEqual([copy.fence.fenced, b.links.isUp('x'), a.links.isUp('x')], [null, true, false]);
});

test('one member that remembers is enough: the rolled-back node leaves those that admitted it by itself', async () => {
  const [a, b] = [await TestNode.start({ name: 'a' }), await TestNode.start({ name: 'b' })];
  await outgrowCopy(a, 'x', 'one');
  // a and b never talk to each other.
  const back = await TestNode.start({ name: 'x', disk: 'one-copy' });
  introduce(back, b);
  await until('admitted by b', () => back.links.isUp('b'));
  back.links.setPeers(peerMap(a, b));
  a.links.setPeers(peerMap(back));
  await until('it leaves b on what a says', () => back.fence.fenced !== null && b.downs.includes('x'));
  assert.equal(back.fence.fenced?.by, 'a');
});

test('a newer open of the same disk takes the place of an older link', async () => {
  const b = await TestNode.start({ name: 'b' });
  const old = await TestNode.start({ name: 'a', disk: 'newer' });
  introduce(old, b);
  await until('old is up', () => b.links.isUp('a'));
  // The next open must read the checkpoint that was written when the link came up.
  await until('old has announced its checkpoint', () => old.fence.checkpoint === 1 && !old.fence.isDue);
  const young = await TestNode.start({ name: 'a', disk: 'newer' });
  young.links.setPeers(peerMap(b));
  await until('young is up', () => young.links.isUp('b'));
  await until('old is refused when it dials again', () => old.links.refusals().length === 1);
  assert.deepEqual(b.ups.map((peer) => peer.generation), [1, 2]);
  assert.deepEqual(b.downs, ['a']);
  young.links.send('b', Buffer.from('young'));
  await until('frame', () => b.frames.length === 1);
  assert.equal(b.frames[0]?.frame.toString(), 'young');
});

test('a peer that falls silent without closing is given up', async (t) => {
  const b = await TestNode.start({ name: 'b' });
  const a = await TestNode.start({ name: 'a' });
  const proxy = await FreezableProxy.start(b.port);
  t.after(() => proxy.stop());
  a.links.setPeers(new Map([['b', `127.0.0.1:${proxy.port}`]]));
  await until('up', () => a.links.isUp('b') && b.links.isUp('a'));
  proxy.freeze();
  await until('both give up', () => a.downs.length === 1 && b.downs.length === 1);
  assert.equal(a.links.isStopped('b'), false);
  proxy.thaw();
  await until('up again', () => a.links.isUp('b') && b.links.isUp('a'));
});

test('a stall of the own event loop is not held against the peer', async () => {
  const [a, b] = await linked('a', 'b');
  for (let i = 0; i < 3; i++) {
    const end = performance.now() + 1200;
    while (performance.now() < end);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  assert.deepEqual([a.downs, b.downs], [[], []]);
});

test('a peer that does not read cannot make the sender hold more than the bound', async (t) => {
  const b = await TestNode.start({ name: 'b' });
  const a = await TestNode.start({ name: 'a' });
  const proxy = await FreezableProxy.start(b.port);
  t.after(() => proxy.stop());
  a.links.setPeers(new Map([['b', `127.0.0.1:${proxy.port}`]]));
  await until('up', () => a.links.isUp('b'));
  proxy.freeze();
  const frame = Buffer.alloc(1024 * 1024);
  let sent = 0;
  while (a.links.send('b', frame) && sent < 100) sent += 1;
  assert.ok(sent >= 30 && sent < 100, `${sent} MiB accepted`);
  assert.ok(a.links.bufferedBytes('b') <= 33 * 1024 * 1024);
  const refused = ask(a, 'b', 'x'.repeat(2 * 1024 * 1024));
  await until('request is refused', () => refused.length === 1);
  assert.deepEqual(refused, [{ failure: 'link_down', answer: null }]);
  assert.equal(a.links.send('b', Buffer.alloc(FRAME_BYTES_MAX)), false);
});

test('a large frame arrives whole', async () => {
  const [a, b] = await linked('a', 'b');
  const frame = Buffer.alloc(24 * 1024 * 1024, 7);
  assert.ok(a.links.send('b', frame));
  await until('frame', () => b.frames.length === 1);
  assert.ok(b.frames[0]?.frame.equals(frame));
});

test('bytes that are not a frame end the link, and a frame before the handshake never reaches the node', async () => {
  const b = await TestNode.start({ name: 'b' });
  const ws = new WebSocket(`ws://${b.address}${LINK_PATH}`, { createConnection: new PeerDialer(new PeerKeys(['secret']), null).createConnection(1000) });
  const closed = new Promise<void>((resolve) => ws.on('close', () => resolve()));
  ws.on('open', () => ws.send(Buffer.from([1, 2, 3])));
  await closed;
  assert.deepEqual([b.frames, b.ups], [[], []]);
});

test('an upgrade cut short harms nobody', async () => {
  const b = await TestNode.start({ name: 'b' });
  for (let i = 0; i < 5; i++) {
    const socket = await new Promise<Socket>((resolve, reject) => {
      const connect = new PeerDialer(new PeerKeys(['secret']), null).connector(1000);
      connect({ hostname: '127.0.0.1', protocol: 'http:', port: String(b.port) }, (error, opened) => (error === null ? resolve(opened) : reject(error)));
    });
    const gone = new Promise<void>((resolve) => socket.on('close', () => resolve()));
    socket.write(`GET ${LINK_PATH} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n`);
    socket.destroySoon();
    await gone;
  }
  const a = await TestNode.start({ name: 'a' });
  introduce(a, b);
  await until('up', () => b.links.isUp('a'));
});

/** Forwards TCP until frozen: then it reads nothing more and closes nothing. */
class FreezableProxy {
  readonly #server = createTcpServer();
  readonly #sockets = new Set<Socket>();
  #frozen = false;

  static async start(targetPort: number): Promise<FreezableProxy> {
    const proxy = new FreezableProxy();
    proxy.#server.on('connection', (client) => {
      const upstream = connect(targetPort, '127.0.0.1');
      for (const [from, to] of [[client, upstream], [upstream, client]] as const) {
        proxy.#sockets.add(from);
        from.on('error', () => from.destroy());
        from.on('data', (chunk) => to.write(chunk));
        from.on('close', () => {
          proxy.#sockets.delete(from);
          if (!proxy.#frozen) to.destroy();
        });
        if (proxy.#frozen) from.pause();
      }
    });
    await new Promise<void>((resolve) => proxy.#server.listen(0, '127.0.0.1', resolve));
    return proxy;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  freeze(): void {
    this.#frozen = true;
    for (const socket of this.#sockets) socket.pause();
  }

  thaw(): void {
    this.#frozen = false;
    for (const socket of this.#sockets) socket.destroy();
  }

  stop(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#server.close();
  }
}
