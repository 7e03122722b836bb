import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import type { FastifyInstance } from 'fastify';
import { buildPeerApp } from '../../src/http/peer-app.ts';
import { PeerKeys, PeerDialer, PeerDoor } from '../../src/transport/channel.ts';
import { Founding } from '../../src/cluster/founding.ts';
import { encodeDocument } from '../../src/transport/documents.ts';
import {
  recordDigest,
  openIdentity,
  readFounded,
  type FoundingRecord,
} from '../../src/transport/identity.ts';
import { readTableCopy } from '../../src/cluster/topology-machine.ts';
import { foundingTopology } from '../../src/cluster/topology.ts';
import { ApiError } from '../../src/base/errors.ts';
import { Crash, FileFacts } from '../support/cluster-facts.ts';
import type { CrashPoint } from '../support/cluster-facts.ts';
import { newDirectory } from '../storage/stores.ts';
import { until as untilOrTell } from '../support/processes.ts';

const members: Member[] = [];

afterEach(async () => {
  await Promise.all(members.splice(0).map((member) => member.retire()));
});

/** One node: an address and a disk that outlive its crashes. */
class Member {
  readonly name: string;
  readonly size: number;
  readonly secrets: readonly string[];
  readonly server: Server = createServer();
  seeds: readonly string[] = [];
  founder: string | null = null;
  /** Told to others instead of its address. */
  advertised: string | null = null;
  disk = join(newDirectory(), 'disk');
  facts = new FileFacts(this.disk);
  founding: Founding | null = null;
  /** Askers whose hello is not answered, by name. */
  readonly deafTo = new Set<string>();
  readonly records: FoundingRecord[] = [];
  fatals = 0;
  /** Lets others join. */
  admits = false;
  app: FastifyInstance | null = null;
  #door: PeerDoor | null = null;
  readonly #sockets = new Set<Socket>();
  /** Calls of other nodes so far. */
  asked = 0;

  constructor(name: string, size: number, secrets: readonly string[]) {
    this.name = name;
    this.size = size;
    this.secrets = secrets;
    members.push(this);
    this.server.on('connection', (socket: Socket) => this.#sockets.add(socket));
    this.server.on('upgrade', (request, socket, head) =>
      this.#door === null ? socket.destroy() : this.#door.handleUpgrade(request, socket, head),
    );
  }

  async listen(): Promise<this> {
    await new Promise<void>((resolve) => this.server.listen(0, '127.0.0.1', resolve));
    return this;
  }

  get address(): string {
    const address = this.server.address();
    return typeof address === 'object' && address !== null ? `127.0.0.1:${address.port}` : '';
  }

  async start(crash: CrashPoint | null = null): Promise<void> {
    this.facts = new FileFacts(this.disk, crash);
    const keys = new PeerKeys(this.secrets);
    const door = new PeerDoor(keys, () => undefined);
    const identity = await openIdentity(this.facts, this.name);
    const founding = new Founding({
      facts: this.facts,
      identity,
      self: {
        name: identity.name,
        storeId: identity.storeId,
        address: this.advertised ?? this.address,
      },
      clusterSize: this.size,
      founder: this.founder,
      seeds: this.seeds,
      keys,
      dialer: new PeerDialer(keys, null),
      logger: { info: () => {}, warn: () => {} },
      admit: async () => {
        const record = founding.record;
        if (record === null || !this.admits) throw new ApiError('raft_unavailable', 'not today');
        return { record, table: foundingTopology(record) };
      },
      onRolledBack: () => undefined,
      onFounded: (record) => this.records.push(record),
      fatal: (error) => {
        if (!(error instanceof Crash)) console.error(error);
        this.fatals += 1;
        void this.stop();
      },
    });
    this.founding = founding;
    this.app = await buildPeerApp({
      serverFactory: (handler) => door.createServer(handler),
      mount: (app) => this.#mount(app, founding),
      metrics: { peerRefused: () => undefined },
    });
    this.#door = door;
    await founding.open();
  }

  /** The process ends; address and disk stay. */
  async stop(): Promise<void> {
    const founding = this.founding;
    this.founding = null;
    this.#door = null;
    for (const socket of this.#sockets) socket.destroy();
    this.#sockets.clear();
    await founding?.close();
  }

  async retire(): Promise<void> {
    await this.stop();
    await new Promise<void>((resolve) => {
      this.server.close(() => resolve());
      this.server.closeAllConnections();
    });
  }

  /** Founding record on its disk. */
  get founded(): FoundingRecord | null {
    return readFounded(new FileFacts(this.disk));
  }

  get missing(): string {
    return this.founding?.missing().join('\n') ?? '';
  }

  #mount(app: FastifyInstance, founding: Founding): void {
    app.addHook('preHandler', ({ body, socket }, _reply, serve) => {
      this.asked += 1;
      const asker =
        typeof body === 'object' && body !== null && 'name' in body ? String(body.name) : '';
      if (this.deafTo.has(asker)) socket.destroy();
      else serve();
    });
    // A process that has just died answers nothing.
    app.addHook('onSend', async ({ socket }, { statusCode }) => {
      if (this.founding === null || statusCode === 500) socket.destroy();
    });
    founding.mount(app);
  }
}

interface GroupOptions {
  readonly size?: number;
  readonly secrets?: readonly string[];
}

async function group<const Names extends readonly string[]>(
  names: Names,
  options: GroupOptions = {},
) {
  const made = await Promise.all(
    names.map((name) =>
      new Member(name, options.size ?? names.length, options.secrets ?? ['s']).listen(),
    ),
  );
  for (const member of made) member.seeds = made.map((other) => other.address);
  return made as { [At in keyof Names]: Member };
}

const states = async (): Promise<string> =>
  members.map((m) => `${m.name}: ${m.founding?.state} ${m.missing}`).join('\n');
const until = (condition: () => boolean, what: string, boundMs = 30_000): Promise<void> =>
  untilOrTell(what, condition, boundMs, states);

const allFounded = (group: readonly Member[]): boolean =>
  group.every((member) => member.founding?.state === 'founded');

/** No two committed records share a store, which is what "never two clusters" means. */
function assertOneCluster(group: readonly Member[]): void {
  const clusterOf = new Map<string, string>();
  for (const member of group) {
    for (const record of [...member.records, member.founded]) {
      if (record === null) continue;
      for (const { storeId } of record.members) {
        assert.equal(clusterOf.get(storeId) ?? recordDigest(record), recordDigest(record));
        clusterOf.set(storeId, recordDigest(record));
      }
    }
  }
}

async function untilOneCluster(nodes: readonly Member[]): Promise<void> {
  await until(() => allFounded(nodes), 'founded');
  assertOneCluster(nodes);
}

const found = (nodes: readonly Member[]): Promise<void> =>
  Promise.all(nodes.map((node) => node.start())).then(() => untilOneCluster(nodes));

/** Lets every member look around a few more times, so that what must not happen had its chance. */
async function letThemLook(group: readonly Member[]): Promise<void> {
  const asked = (): number => group.reduce((sum, member) => sum + member.asked, 0);
  const before = asked();
  await until(() => asked() - before >= 8 * group.length, 'further questions');
}

test('three nodes found one cluster of themselves, each told once', async () => {
  const nodes = await group(['c', 'a', 'b']);
  await found(nodes);
  assert.deepEqual(
    nodes[0]?.founded?.members.map((member) => member.name),
    ['a', 'b', 'c'],
  );
  for (const node of nodes) {
    assert.equal(node.records.length, 1);
    assert.equal(node.missing, '');
  }
});

test('a seed is enough: the others are learned from it', async () => {
  const nodes = await group(['a', 'b', 'c']);
  for (const node of nodes) node.seeds = [nodes[1]?.address ?? ''];
  await found(nodes);
});

test('a node alone founds at once, without seeds, and is the same cluster after a restart', async () => {
  const [node] = await group(['solo']);
  node.seeds = [];
  await node.start();
  assert.equal(node.founding?.state, 'founded');
  const clusterId = node.founding?.record?.clusterId;
  await node.stop();
  await node.start();
  assert.equal(node.founding?.record?.clusterId, clusterId);
  assert.equal(node.records.length, 2);
});

test('a cluster of one is founded only if no seed belongs to a cluster', async () => {
  const [first, second] = await group(['b', 'a'], { size: 1 });
  first.admits = true;
  await first.start();
  await second.start();
  await until(() => allFounded([first, second]), 'both to belong to a cluster');
  assert.equal(second.founded?.clusterId, first.founded?.clusterId);
});

test('with a named founder, another node waits for it and joins', async () => {
  const [founder, other] = await group(['b', 'a'], { size: 1 });
  for (const member of [founder, other]) Object.assign(member, { founder: 'b', admits: true });
  await other.start();
  assert.match(other.missing, /waiting for the cluster that node 'b' founds/);
  await until(() => other.asked > 2, 'it to have found only itself');
  await founder.start();
  await until(() => allFounded([founder, other]), 'both to belong to a cluster');
  assert.deepEqual(
    other.founded?.members.map(({ name }) => name),
    ['b'],
  );
});

test('two of three wait, name who is missing, and found when the third comes', async () => {
  const nodes = await group(['a', 'b', 'c']);
  const [a, b, c] = nodes;
  await Promise.all([a.start(), b.start()]);
  await until(() => /seen a, b; 1 more needed/.test(a.missing), 'the reason');
  await letThemLook([a, b]);
  assert.match(a.missing, new RegExp(`no answer from ${c.address}`));
  assert.equal(a.founded, null);
  await c.start();
  await untilOneCluster(nodes);
});

for (const victim of ['a', 'b', 'c']) {
  for (const put of [1, 2]) {
    for (const when of ['before', 'after'] as const) {
      test(`a crash of ${victim} ${when} its ${put === 1 ? 'promise' : 'commit'} is written ends, after a restart, in one cluster`, async () => {
        const nodes = await group(['a', 'b', 'c']);
        const crashing = nodes.find((node) => node.name === victim);
        assert.ok(crashing);
        await Promise.all(
          nodes.map((node) => node.start(node === crashing ? { put, when } : null)),
        );
        await until(() => crashing.fatals === 1 && crashing.founding === null, 'the crash');
        await crashing.start();
        await untilOneCluster(nodes);
        for (const node of nodes) assert.equal(new Set(node.records.map(recordDigest)).size, 1);
      });
    }
  }
}

test('all three crash again and again at every step and still end in one cluster', async () => {
  const nodes = await group(['a', 'b', 'c']);
  const points: (CrashPoint | null)[] = [
    { put: 1, when: 'after' },
    { put: 1, when: 'before' },
    { put: 1, when: 'after' },
    null,
  ];
  const life = async (node: Member): Promise<void> => {
    for (const point of points) {
      const before = node.fatals;
      await node.start(point);
      if (point === null) return;
      await until(
        () => node.fatals > before || node.founding?.state === 'founded',
        'crash or founding',
        3000,
      ).catch(() => undefined);
      await node.stop();
    }
  };
  await Promise.all(nodes.map(life));
  await untilOneCluster(nodes);
});

test('islands never found, and become one cluster when they meet', async () => {
  const nodes = await group(['a', 'b', 'c']);
  const [a, b, c] = nodes;
  for (const node of [a, b]) node.deafTo.add('c');
  c.deafTo.add('a').add('b');
  await Promise.all(nodes.map((node) => node.start()));
  await until(
    () => /seen a, b;/.test(a.missing) && /seen c; 2 more needed/.test(c.missing),
    'reasons',
  );
  await letThemLook(nodes);
  assert.ok(nodes.every((node) => node.founded === null && node.founding?.state === 'founding'));
  for (const node of nodes) node.deafTo.clear();
  await untilOneCluster(nodes);
});

test('proposers with different views never share a member', async () => {
  // a sees b and c; b sees c and d: both views are complete for a cluster of three, and both contain b and c.
  const nodes = await group(['a', 'b', 'c', 'd'], { size: 3 });
  const [a, b, c, d] = nodes;
  d.deafTo.add('a');
  a.deafTo.add('b').add('c').add('d');
  await Promise.all(nodes.map((node) => node.start()));
  await until(() => nodes.some((node) => node.founding?.hello().promised !== null), 'a promise');
  await letThemLook([b, c, d]);
  assertOneCluster(nodes);
  a.deafTo.clear();
  d.deafTo.clear();
  await letThemLook(nodes);
  assertOneCluster(nodes);
});

test('a node that comes after the founding is a joiner and says so', async () => {
  const nodes = await group(['a', 'b', 'c', 'd'], { size: 3 });
  for (const node of nodes.slice(0, 2)) await node.start();
  const [, , c, d] = nodes;
  await d?.start();
  await until(() => allFounded(nodes.filter((node) => node !== c)), 'a, b, d found');
  await c?.start();
  await until(() => c?.founding?.state === 'joiner', 'c is a joiner');
  await until(
    () => /node '[abd]' does not admit this node: not today/.test(c?.missing ?? ''),
    'the reason',
  );
  assertOneCluster(nodes);
  for (const node of nodes) node.admits = true;
  await untilOneCluster(nodes);
  assert.ok(
    c && readTableCopy(c.facts) !== null,
    'with the table, for its members are not what the record says',
  );
});

for (const secrets of [[], ['s']]) {
  test(`a store that took the place of another founds nothing; without seeds it joins the cluster of the old one (${secrets.length} secrets)`, async () => {
    const [lone, a, c] = await group(['lone', 'a', 'c'], { size: 1, secrets });
    a.seeds = [];
    a.admits = true;
    await a.start();
    const { clusterId, mintedKey } = a.founded ?? assert.fail('a is founded');
    const inherit = (node: Member, addresses: readonly string[]): Promise<void> => {
      node.seeds = [];
      return new FileFacts(node.disk).put(
        'rejoin',
        encodeDocument({ clusterId, mintedKey, addresses, reason: 'it forgot' }),
      );
    };
    await inherit(lone, []);
    await lone.start();
    assert.deepEqual([lone.founding?.state, lone.founded], ['joiner', null]);
    assert.match(lone.missing, /was replaced, .* \(it forgot\)/);
    await inherit(c, [a.address]);
    await c.start();
    await until(() => c.founding?.state === 'founded', 'it joined');
    assert.equal(c.founded?.clusterId, clusterId);
    assert.equal(lone.founded, null);
  });
}

test('a store that took the place of another does not join a cluster that it is no heir of', async () => {
  const [b, c] = await group(['b', 'c'], { size: 1 });
  Object.assign(b, { seeds: [], admits: true });
  await b.start();
  await new FileFacts(c.disk).put(
    'rejoin',
    encodeDocument({ clusterId: 'lost', mintedKey: '', addresses: [], reason: 'it forgot' }),
  );
  await c.start();
  await until(
    () => /node 'b' belongs to cluster .*, but this node to cluster lost/.test(c.missing),
    'the reason',
  );
  await letThemLook([b]);
  assert.deepEqual([c.founding?.state, c.founded], ['joiner', null]);
});

test('more nodes than the cluster has members: the lowest names them all and proposes nothing', async () => {
  const nodes = await group(['a', 'b', 'c', 'd'], { size: 3 });
  const others = nodes.slice(1);
  // a, which alone may propose, sees nobody until the others are there.
  for (const node of others) node.deafTo.add('a');
  await Promise.all(nodes.map((node) => node.start()));
  await until(
    () => others.every((node) => node.founding?.discovery.seen().length === 3),
    'the others see all',
  );
  // The three higher names must not found without the lowest, which they see.
  assert.ok(others.every((node) => node.founding?.hello().promised === null));
  await until(
    () => /4 nodes are here: a, b, c, d; FASTPACA_CLUSTER_SIZE/.test(others[0]?.missing ?? ''),
    'the reason',
  );
  assert.ok(nodes.every((node) => node.founded === null));
});

test('two nodes with one name are reported and do not found', async () => {
  const nodes = await group(['a', 'b', 'b'], { size: 3 });
  await Promise.all(nodes.map((node) => node.start()));
  await until(
    () => nodes.every((node) => /more than one node is named 'b'/.test(node.missing)),
    'the clash',
  );
  await letThemLook(nodes);
  assert.ok(nodes.every((node) => node.founded === null));
});

test('an address that leads to another node brings no promise: nobody promises for somebody else', async () => {
  const [a, b] = await group(['a', 'b']);
  b.advertised = a.address;
  await Promise.all([a.start(), b.start()]);
  await until(
    () => /'b' has not promised .*: another node answers at/.test(a.missing),
    'the reason',
  );
  assert.deepEqual([a.founded, b.founded], [null, null]);
});

test('nodes that disagree on the size do not found', async () => {
  const [a] = await group(['a', 'b'], { size: 2 });
  const [other] = await group(['b2'], { size: 3 });
  a.seeds = [other.address];
  other.seeds = [a.address];
  await Promise.all([a.start(), other.start()]);
  await until(() => /'b2' founds a cluster of 3, this node one of 2/.test(a.missing), 'the reason');
  await letThemLook([a]);
  assert.equal(a.founded, null);
});

for (const secrets of [['s'], []]) {
  test(`a member whose disk was emptied is told why it is not let in, and founds nothing (${secrets.length === 0 ? 'open founding' : 'secret'})`, async () => {
    const nodes = await group(['a', 'b', 'c'], { secrets });
    await found(nodes);
    const c = nodes[2];
    const old = c.founded;
    await c.stop();
    c.disk += '-new';
    await c.start();
    if (secrets.length > 0) {
      await until(() => c.founding?.state === 'joiner', 'it asks to come back');
      await until(() => /does not admit this node: not today/.test(c.missing), 'the reason');
    } else {
      // It lost the key that founding minted.
      await until(
        () =>
          /a node at .* has a key that this node lacks/.test(c.missing) &&
          /set the same FASTPACA_CLUSTER_SECRET on every node/.test(c.missing),
        'the reason',
      );
    }
    assert.equal(c.founded, null);
    assert.notEqual(old, null);
  });
}

test('a wiped node that met the founded cluster does not found with other empty nodes', async () => {
  const nodes = await group(['a', 'b', 'c']);
  await found(nodes);
  const [a, b, c] = nodes;
  await c.stop();
  c.disk += '-new';
  await c.start();
  await until(() => c.founding?.state === 'joiner', 'it wants to join');
  await Promise.all([a.stop(), b.stop()]);
  const empties = await group(['aa', 'ab'], { size: 3 });
  for (const node of empties) {
    node.seeds = [c.address, ...empties.map((other) => other.address)];
    await node.start();
  }
  await letThemLook(empties);
  assert.ok(empties.every((node) => node.founded === null));
  assert.match(
    empties[0]?.missing ?? '',
    /node 'c' cannot take part: node '[abc]' (asks to join|does not admit)|asking node '[ab]' to join failed/,
  );
  assert.equal(empties[0]?.founding?.hello().promised, null);
});

test('a disk rolled back to before its promise is refused, not taken for a member', async () => {
  const nodes = await group(['a', 'b', 'c']);
  const [, , c] = nodes;
  await c.start();
  copyFileSync(c.disk, `${c.disk}-early`);
  await Promise.all(nodes.slice(0, 2).map((node) => node.start()));
  await untilOneCluster(nodes);
  await c.stop();
  c.disk += '-early';
  await c.start();
  await until(() => c.founding?.state === 'refused', 'refused');
  assert.match(c.missing, /rolled back/);
});

test('a member promises one record for ever and names both when asked for another', async () => {
  const [node] = await group(['b'], { size: 2 });
  node.seeds = [];
  await node.start();
  const storeId = node.founding?.hello().storeId ?? '';
  const record = (clusterId: string): FoundingRecord => ({
    clusterId,
    members: [
      { name: 'a', storeId: 'a-store', address: 'nowhere.invalid:1' },
      { name: 'b', storeId, address: node.address },
    ],
    mintedKey: 'k',
  });
  const ask = async (path: string, body: object): Promise<{ status: number; body: object }> => {
    const answer = (await node.app?.inject({ method: 'POST', path, body })) ?? assert.fail(path);
    return { status: answer.statusCode, body: answer.json() };
  };
  // Two proposals at the same moment: one wins, and stays the winner.
  const [first, second] = await Promise.all(
    ['one', 'two'].map((id) => ask('/founding/promise', { record: record(id) })),
  );
  assert.deepEqual([first?.status, second?.status], [200, 409]);
  assert.match(
    JSON.stringify(second?.body),
    /has promised cluster one of a, b; it cannot promise cluster two/,
  );
  await node.stop();
  await node.start();
  assert.equal((await ask('/founding/promise', { record: record('two') })).status, 409);
  assert.equal((await ask('/founding/promise', { record: record('one') })).status, 200);
  assert.equal(
    (await ask('/founding/commit', { digest: recordDigest(record('two')) })).status,
    409,
  );
  assert.equal(node.founded, null);
  assert.equal(
    (await ask('/founding/commit', { digest: recordDigest(record('one')) })).status,
    200,
  );
  assert.deepEqual(
    node.records.map((committed) => committed.clusterId),
    ['one'],
  );
  assert.equal((await ask('/founding/promise', { record: { clusterId: 'x' } })).status, 400);
});

test('without the key nobody takes part', async () => {
  const [a] = await group(['a'], { size: 2, secrets: ['right'] });
  const [b] = await group(['b'], { size: 2, secrets: ['wrong'] });
  a.seeds = [b.address];
  b.seeds = [a.address];
  await Promise.all([a.start(), b.start()]);
  await until(
    () => /no key in common/.test(a.missing) && /no key in common/.test(b.missing),
    'the reason',
  );
  assert.deepEqual([a.founded, b.founded], [null, null]);
});

test('nodes without any key found openly and demand the minted key afterwards', async () => {
  const nodes = await group(['a', 'b', 'c'], { secrets: [] });
  await found(nodes);
  const [late] = await group(['d'], { size: 3, secrets: [] });
  late.seeds = nodes.map(({ address }) => address);
  await late.start();
  await until(() => /no key in common/.test(late.missing), 'a fourth is turned away');
  assert.equal(late.founded, null);
});

for (const name of ['0', 'z']) {
  test(`without a secret, the node '${name}' outside the seeds neither founds nor joins`, async () => {
    const nodes = await group(['a', 'b', 'c'], { secrets: [] });
    const [stray] = await group([name], { size: 3, secrets: [] });
    stray.seeds = nodes[0].seeds;
    for (const node of nodes) node.admits = true;
    await Promise.all([nodes[0].start(), nodes[1].start(), stray.start()]);
    await letThemLook([...nodes, stray]);
    assert.match(nodes[0].missing, /seen a, b; 1 more needed; without FASTPACA_CLUSTER_SECRET/);
    await nodes[2].start();
    await untilOneCluster(nodes);
    await until(() => /no key in common/.test(stray.missing), 'the stray node to be turned away');
    assert.equal(stray.founded, null);
  });
}

test('without a secret, a node promises no record that its proposer has not shown', async () => {
  const [a, b] = await group(['a', 'b', 'c'], { secrets: [] });
  await Promise.all([a.start(), b.start()]);
  await letThemLook([a, b]);
  const known = [a, b].map(({ name, address, founding }) => ({
    name,
    address,
    storeId: founding?.hello().storeId,
  }));
  const record = {
    clusterId: 'forged',
    members: [...known, { name: 'z', address: a.address, storeId: 'z' }],
    mintedKey: 'k',
  };
  for (const node of [a, b]) {
    const answer = await node.app?.inject({
      method: 'POST',
      path: '/founding/promise',
      body: { record },
    });
    assert.match(answer?.body ?? '', /no node of its FASTPACA_CLUSTER_SEED proposes/);
  }
});
