/** Cluster secrets are set and replaced node by node without losing the quorum. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { PeerCaller } from '../support/peers.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';

const SECRET_A = 'the-secret-of-before';
const SECRET_B = 'the-secret-of-after';
const APPEND_PAUSE_MS = 20;
/** A node that dies without a word leaves its groups without a leader for about a second. */
const QUORUM_MS = 5_000;

/** Three nodes with a client that never stops. */
class Rotation {
  readonly cluster: ClusterProcesses;
  appended = 0;

  private constructor(cluster: ClusterProcesses) {
    this.cluster = cluster;
  }

  static async start(env: Record<string, string>): Promise<Rotation> {
    const cluster = await ClusterProcesses.start(3, env);
    assert.equal((await call(`${cluster.node(0).url}/v1/contexts/c`, 'PUT', { token_budget: 100_000 })).status, 201);
    return new Rotation(cluster);
  }

  /** Restarts every node with the secret, one after the other, while a client appends through the others. */
  async pass(secret: string): Promise<void> {
    for (let i = 0; i < 3; i++) await this.restart(i, secret);
  }

  private async restart(i: number, secret: string): Promise<void> {
    const node = this.cluster.node(i);
    let isDone = false;
    const client = async (): Promise<void> => {
      for (let n = 0; !isDone; n++) {
        await this.append((i + 1 + (n % 2)) % 3, `while node ${i} restarts with ${secret}`);
        await delay(APPEND_PAUSE_MS);
      }
    };
    const restarted = async (): Promise<void> => {
      try {
        await node.restart('SIGKILL', { FASTPACA_CLUSTER_SECRET: secret });
        await until(`node ${i} to be linked with both`, async () => (await metric(node.url, 'fastpaca_peers_up')) === 2);
      } finally {
        isDone = true;
      }
    };
    await Promise.all([client(), restarted()]);
  }

  /** One message through one node, tried again under its key as clients do. A quorum that is lost for long shows as a failure. */
  private async append(via: number, what: string): Promise<void> {
    const deadline = performance.now() + QUORUM_MS;
    const body = { message: { role: 'user', parts: [{ type: 'text', text: `${this.appended}` }] } };
    for (;;) {
      const { status, text } = await call(`${this.cluster.node(via).url}/v1/contexts/c/messages`, 'POST', body, { 'idempotency-key': `k${this.appended}` });
      if (status === 201) break;
      assert.ok(status === 503 && performance.now() < deadline, `${what}, through node ${via}: ${status} ${text}`);
      await delay(APPEND_PAUSE_MS);
    }
    this.appended++;
  }
}

test('three nodes change from one secret to another, and then refuse the old one', async (t) => {
  const rotation = await Rotation.start({ FASTPACA_CLUSTER_SECRET: SECRET_A });
  const { cluster } = rotation;
  t.after(() => cluster.stop());
  for (const secret of [`${SECRET_B},${SECRET_A}`, SECRET_B]) await rotation.pass(secret);
  for (const node of cluster.nodes) {
    const listed = await call(`${node.url}/v1/contexts/c/messages?limit=1000`);
    assert.equal(Array.isArray(listed.json['messages']) ? listed.json['messages'].length : 0, rotation.appended);
    await assert.rejects(new PeerCaller(SECRET_A).post(node.port, '/hello', '{}'), /no key in common/);
    assert.equal((await new PeerCaller(SECRET_B).post(node.port, '/hello', '{}')).status, 400);
    assert.equal(await metric(node.url, 'fastpaca_peer_refused_total\\{reason="unauthorized"\\}'), 1, 'nobody was refused but the call above');
  }
});

test('a cluster founded without a secret gets one, and then a new node joins', async (t) => {
  const rotation = await Rotation.start({});
  const { cluster } = rotation;
  t.after(() => cluster.stop());
  const late = await cluster.add('node-4');
  late.start();
  await until('the new node to say what to do', async () => /no key in common.*set the same FASTPACA_CLUSTER_SECRET on every node/.test((await late.readiness()).text));
  await rotation.pass(SECRET_A);
  await late.restart('SIGTERM', { FASTPACA_CLUSTER_SECRET: SECRET_A });
});

async function metric(url: string, name: string): Promise<number> {
  const { text } = await call(`${url}/metrics`);
  return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1]);
}
