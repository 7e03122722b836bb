/**
 * A backup under load: four nodes, so that each relays some groups, take more than 1,000 messages a second. The new cluster of
 * three has every message that was acknowledged before the backup began, and answers like the old one.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { backup } from '../../cli/src/backup.ts';
import { restoreCommand } from '../../src/admin/index.ts';
import { answersAbout, createKinds } from '../service/conversation-kinds.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';

const SECRET = { FASTPACA_CLUSTER_SECRET: 'secret-of-the-backup-test' };
const WRITERS = 128;
const MESSAGES = Array.from({ length: 20 }, (_, i) => ({ role: 'user', parts: [{ type: 'text', text: `message ${i}` }] }));

/** Append to contexts of their own until they are stopped. */
class Writers {
  /** Messages that were acknowledged, by context. */
  readonly acknowledged = new Map<string, number>();
  private isStopped = false;
  private readonly running: Promise<unknown>;

  constructor(urls: readonly string[]) {
    this.running = Promise.all(Array.from({ length: WRITERS }, (_, i) => this.write(`${urls[i % urls.length]}/v1/contexts/busy-${i}/messages`, `busy-${i}`)));
  }

  get count(): number {
    return [...this.acknowledged.values()].reduce((sum, count) => sum + count, 0);
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.running;
  }

  private async write(url: string, id: string): Promise<void> {
    while (!this.isStopped) {
      const { status, json } = await call(url, 'POST', { messages: MESSAGES, create: { token_budget: 1_000_000 } });
      if (status === 201) this.acknowledged.set(id, Number(json['version']));
    }
  }
}

test('a backup during 1,000 messages a second becomes an equal cluster', async (t) => {
  const source = await ClusterProcesses.start(4, SECRET);
  t.after(() => source.stop());
  const target = await ClusterProcesses.create(3, SECRET);
  t.after(() => target.stop());
  const [{ url }, folder] = [source.node(0), join(source.dir, 'backup')];
  const kinds = await createKinds(url);
  const answers = await answersAbout(url, kinds);

  const writers = new Writers(source.nodes.map((node) => node.url));
  await until('every writer to be at work', () => writers.acknowledged.size === WRITERS);
  const acknowledged = new Map(writers.acknowledged);
  const [count, startedAt] = [writers.count, performance.now()];
  await backup({ urls: [url], apiKey: '', folder });
  const seconds = (performance.now() - startedAt) / 1000;
  t.diagnostic(`${((writers.count - count) / seconds).toFixed(0)} messages a second during a backup of ${seconds.toFixed(1)} s`);
  await writers.stop();

  const { name, dir } = target.node(0);
  // Without its address, as in a pod of its own.
  const { code, err } = await restoreCommand(folder, { FASTPACA_NODE_NAME: name, FASTPACA_RAFT_DATA_DIR: dir });
  assert.deepEqual([code, err], [0, '']);
  // All at once, as after an installation: the empty ones join.
  for (const node of target.nodes) node.start();
  await target.ready();
  for (const node of target.nodes) assert.deepEqual(await answersAbout(node.url, kinds), answers, node.name);
  for (const [id, least] of acknowledged) {
    const restored = `${target.node(1).url}/v1/contexts/${id}`;
    const { version, last_seq: lastSeq } = (await call(restored)).json;
    assert.ok(Number(lastSeq) >= least, `${id} has ${String(lastSeq)} messages, ${least} were acknowledged before the backup`);
    for (const path of [`/messages?to_seq=${String(lastSeq)}`, `/context?at_version=${String(version)}`]) {
      const [was, is] = await Promise.all([`${url}/v1/contexts/${id}`, restored].map((context) => call(`${context}${path}`, 'GET', undefined, path.startsWith('/messages') ? { accept: 'application/x-ndjson' } : {})));
      assert.deepEqual([is?.status, is?.text], [200, was?.text], `${id}${path}`);
    }
    const next = await call(`${restored}/messages`, 'POST', { message: { role: 'user', parts: [{ type: 'text', text: 'after the restore' }] } });
    assert.deepEqual([next.status, next.json['seq']], [201, Number(lastSeq) + 1]);
  }
});
