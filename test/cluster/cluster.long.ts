/** Three nodes: founding, calls to any node, snapshots, loss of quorum, empty disks and damage. */
import assert from 'node:assert/strict';
import { open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { type Answer, call, ClusterProcesses, noise, until } from '../support/processes.ts';
import { createContexts, textsOf } from '../support/retrying.ts';

const message = (text: string) => ({ message: { role: 'user', parts: [{ type: 'text', text }] } });

async function append(url: string, id: string, text: string, key: string): Promise<Answer> {
  return call(`${url}/v1/contexts/${id}/messages`, 'POST', message(text), {
    'idempotency-key': key,
  });
}

describe('three nodes', () => {
  let cluster: ClusterProcesses;
  before(async () => {
    cluster = await ClusterProcesses.start(3, { FASTPACA_LOG_KEEP_BYTES: '65536' });
  });
  after(() => cluster.stop());
  const urls = () => cluster.nodes.map((node) => node.url);

  test('every node answers every call, and reads are linearizable', async () => {
    const [a, b, c] = urls() as [string, string, string];
    assert.equal((await call(`${a}/v1/contexts/any`, 'PUT', {})).status, 201);
    for (let i = 0; i < 30; i++) {
      const written = await append(urls()[i % 3] ?? a, 'any', `m${i}`, `k${i}`);
      assert.equal(written.status, 201, written.text);
      assert.equal(written.json['seq'], i + 1);
      const seen = await call(`${urls()[(i + 1) % 3] ?? b}/v1/contexts/any`);
      assert.equal(seen.json['last_seq'], i + 1);
    }
    const windows = await Promise.all(
      [a, b, c].map(async (url) => (await call(`${url}/v1/contexts/any/context`)).text),
    );
    assert.equal(new Set(windows).size, 1);
  });

  test('the cluster page shows one coordinator, the lowest node, and evenly spread leaders', async () => {
    await until('leaders to be spread evenly', async () => {
      const { json } = await call(`${urls()[0]}/v1/cluster`);
      const nodes = json['nodes'] as { id: string; leaders: number }[];
      const counts = nodes.map((node) => node.leaders);
      return (
        json['coordinator'] === 'node-1' &&
        counts.reduce((a, b) => a + b, 0) >= 256 &&
        Math.max(...counts) - Math.min(...counts) <= 2
      );
    });
  });

  test('a node behind the start of the log catches up by snapshot', async () => {
    const [a] = urls() as [string];
    const away = cluster.node(2);
    const contexts = await createContexts(a, 'away', 4);
    await away.kill('SIGKILL');
    const long = noise(20_000);
    for (const id of contexts) {
      for (let i = 0; i < 30; i++) {
        const answer = await append(a, id, `${i}${long}`, `away-${i}`);
        assert.equal(answer.status, 201, answer.text);
      }
    }
    // Let the survivors drop the log that the missing node would need.
    await new Promise((resolve) => setTimeout(resolve, 2500));
    await away.startReady();
    for (const id of contexts) {
      const own = await textsOf(away.url, id, '&consistency=stale');
      assert.equal(own.length, 30);
      assert.deepEqual(own, await textsOf(a, id));
    }
    const metrics = (await call(`${away.url}/metrics`)).text;
    const installed = /^fastpaca_raft_snapshots_installed_total(?:\{[^}]*\})? (\d+)/m.exec(metrics);
    assert.ok(Number(installed?.[1]) >= 1, 'at least one snapshot was installed');
  });

  test('without a quorum writes answer 503 not_applied, stale reads work, and the cluster recovers', async () => {
    const alone = cluster.node(0);
    await Promise.all([cluster.node(1).kill('SIGKILL'), cluster.node(2).kill('SIGKILL')]);
    await until('the survivor to notice', async () => {
      const { status, json } = await append(alone.url, 'any', 'lonely', 'lonely');
      return (
        status === 503 && json['error'] === 'raft_unavailable' && json['outcome'] === 'not_applied'
      );
    });
    const stale = await call(`${alone.url}/v1/contexts/any?consistency=stale`);
    assert.equal(stale.status, 200);
    assert.match(stale.headers.get('x-applied-index') ?? '', /^\d+$/);
    const recall = `${alone.url}/v1/recall?q=lonely&prefix=any`;
    assert.equal((await call(recall)).status, 503);
    assert.equal((await call(`${recall}&consistency=stale`)).status, 200);
    cluster.node(1).start();
    cluster.node(2).start();
    await cluster.ready();
    assert.equal((await append(alone.url, 'any', 'together', 'together')).status, 201);
  });

  test('a node with an empty disk and a known name, in a cluster without a secret, never votes and says what to do', async () => {
    const node = cluster.node(2);
    await node.kill('SIGKILL');
    await rm(node.dir, { recursive: true, force: true });
    node.start();
    await until('the refusal to show in readiness', async () => {
      const { status, text } = await node.readiness();
      return status === 503 && text.includes('set the same FASTPACA_CLUSTER_SECRET on every node');
    });
    await until('the log to say so too', async () => /no key in common/.test(await node.log()));
    assert.equal(
      (await append(cluster.node(0).url, 'any', 'two of three', 'two-of-three')).status,
      201,
    );
    // Its vote would be the second of three: without it nothing may commit.
    await cluster.node(1).kill('SIGKILL');
    await until(
      'the survivor to be without a quorum',
      async () => (await append(cluster.node(0).url, 'any', 'never', 'never')).status === 503,
    );
    await cluster.node(1).startReady();
    assert.equal((await append(cluster.node(0).url, 'any', 'two again', 'two-again')).status, 201);
  });
});

describe('damage', () => {
  let cluster: ClusterProcesses;
  let contexts: string[];
  before(async () => {
    cluster = await ClusterProcesses.start(3);
    contexts = await createContexts(cluster.node(0).url, 'rot', 8);
    for (const id of contexts)
      for (let i = 0; i < 20; i++)
        assert.equal(
          (await append(cluster.node(0).url, id, `${i} ${'y'.repeat(3000)}`, `rot-${i}`)).status,
          201,
        );
  });
  after(() => cluster.stop());

  test('a flipped bit in a table is logged, the group stays available, and the replica is replaced', async () => {
    const url = cluster.node(0).url;
    const victim = cluster.node(1);
    // Opening moves what the write-ahead log holds into tables.
    await victim.restart('SIGTERM');
    await victim.kill('SIGTERM');
    await flipByteOfText(victim.dir, /\.ldb$/, 'y'.repeat(200));
    await victim.startReady();
    await until('the damage to be found', async () => {
      for (const id of contexts)
        await call(`${victim.url}/v1/contexts/${id}/messages?consistency=stale`);
      return /"type":"damage"/.test(await victim.log());
    });
    for (const id of contexts)
      assert.equal(
        (await textsOf(victim.url, id)).length,
        20,
        'the damaged node answers from sound replicas',
      );
    assert.equal((await append(url, contexts[0] ?? '', 'still here', 'after')).status, 201);
    await until(
      'another replica to take its place',
      async () => {
        const { groups, moves } = (await call(`${victim.url}/v1/cluster`)).json as {
          groups: { state: string }[];
          moves: unknown[];
        };
        return (
          /"type":"replicas_made"/.test(await victim.log()) &&
          moves.length === 0 &&
          groups.every(({ state }) => state !== 'damaged')
        );
      },
      60_000,
    );
  });

  test('a flipped bit in the write-ahead log prevents the start, and the others keep serving', async () => {
    const victim = cluster.node(2);
    await victim.kill('SIGKILL');
    await flipByteOfText(victim.dir, /\.log$/, 'y'.repeat(200));
    victim.start();
    assert.deepEqual(await victim.exited(), { code: 2, signal: null });
    assert.match(await victim.logTail(), /is damaged at byte \d+/);
    for (const id of contexts.slice(1))
      await until(
        `${id} to be read`,
        async () =>
          (await call(`${cluster.node(0).url}/v1/contexts/${id}`)).json['last_seq'] === 20,
      );
  });
});

/** Flips one bit inside the first occurrence of `text` in the node's LevelDB files. */
async function flipByteOfText(dir: string, pattern: RegExp, text: string): Promise<void> {
  const files = (await readdir(dir, { recursive: true })).filter((name) => pattern.test(name));
  for (const name of files) {
    const file = await open(join(dir, name), 'r+');
    try {
      const bytes = await file.readFile();
      const at = bytes.indexOf(text);
      if (at < 0) continue;
      await file.write(Buffer.from([(bytes[at + 50] ?? 0) ^ 1]), 0, 1, at + 50);
      return;
    } finally {
      await file.close();
    }
  }
  throw new Error('no file holds the text');
}
