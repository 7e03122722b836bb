/** Power loss on ext4: filesystems are shut down under appends and lose all unsynced data. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { groupOf } from '../../src/base/constants.ts';
import { Storage } from '../../src/storage/index.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { createContexts, RetryingClient, textsOf } from '../support/retrying.ts';
import { SmallDisk } from '../support/small-disk.ts';

const DISK_MIB = 2048;
const CONTEXTS = 6;
const ROUND_MS_MAX = 240_000;
const ENV = { FASTPACA_LOG_KEEP_BYTES: String(256 * 1024) };

interface Round {
  readonly characters: number;
  /** The load first runs until each node begins a new table file. */
  readonly awaitsTable?: boolean;
  /** Acknowledged appends from then until the cut. */
  readonly appends: number;
}

/** The largest comes last, as each round reads everything back. */
const ROUNDS: readonly Round[] = [
  { characters: 400, appends: 20 },
  { characters: 400, appends: 1 },
  { characters: 4000, appends: 300 },
  { characters: 32_000, awaitsTable: true, appends: 0 },
];

/** Appends to one context, one message at a time, and knows what its log must hold. */
class Writer {
  readonly id: string;
  readonly acknowledged: string[] = [];
  /** Sent without a successful answer: it may be stored or not. */
  #unanswered: string | null = null;

  constructor(id: string) {
    this.id = id;
  }

  /** Ends at the first failure or at the signal. */
  async write(url: string, characters: number, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const hash = createHash('shake256', { outputLength: (characters * 3) / 4 });
      const text = hash.update(this.#key).digest('base64');
      this.#unanswered = text;
      const answer = await call(url + this.#path, ...this.#request(text)).catch(() => null);
      if (answer?.status !== 201) return;
      this.#acknowledge(text, answer.json['seq']);
    }
  }

  /** Repeats the unanswered append, as a client does. Its key must have survived with it. */
  async retry(url: string): Promise<void> {
    const text = this.#unanswered;
    if (text === null) return;
    const answer = await new RetryingClient([url]).send(this.#path, ...this.#request(text));
    assert.equal(answer.status, 201, answer.text);
    this.#acknowledge(text, answer.json['seq']);
  }

  /** Compares the node's own replica with all acknowledged messages. */
  async check({ name, url }: NodeProcess): Promise<void> {
    const { id, acknowledged } = this;
    await until(`${name} to hold ${acknowledged.length} messages of ${id}`, async () => {
      const { json } = await call(`${url}/v1/contexts/${id}?consistency=stale`);
      return Number(json['last_seq']) >= acknowledged.length;
    });
    const stored = await textsOf(url, id, '&consistency=stale');
    assert.equal(stored.length, acknowledged.length, `messages of ${id} on ${name}`);
    const wrong = acknowledged.findIndex((text, i) => text !== stored[i]);
    assert.equal(wrong, -1, `seq ${wrong + 1} of ${id} differs on ${name}`);
  }

  get #path(): string {
    return `/v1/contexts/${this.id}/messages`;
  }

  get #key(): string {
    return `${this.id}-${this.acknowledged.length}`;
  }

  #request(text: string): [string, object, Record<string, string>] {
    // Counting the tokens of random text would take most of the test's time.
    const message = { role: 'user', parts: [{ type: 'text', text }], token_count: 100 };
    return ['POST', { message }, { 'idempotency-key': this.#key }];
  }

  #acknowledge(text: string, seq: unknown): void {
    assert.equal(seq, this.acknowledged.push(text), `${this.id} lost or repeated messages`);
    this.#unanswered = null;
  }
}

interface Site {
  readonly cluster: ClusterProcesses;
  readonly disks: readonly SmallDisk[];
}

/** Stopped nodes, each on an ext4 image of its own. */
async function createSite(t: TestContext, nodes: number): Promise<Site> {
  const cluster = await ClusterProcesses.create(nodes, ENV);
  const disks: SmallDisk[] = [];
  t.after(async () => {
    for (const node of cluster.nodes) if (node.running) await node.kill('SIGKILL');
    for (const disk of disks) await disk.unmount();
    await cluster.stop();
  });
  for (const node of cluster.nodes) disks.push(await SmallDisk.mount(node.dir, DISK_MIB));
  return { cluster, disks };
}

const total = (writers: readonly Writer[]): number =>
  writers.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);

/** LevelDB starts a new write-ahead log when it begins to write the full buffer as a table. */
function newestLog({ dir }: NodeProcess): number {
  const logs = readdirSync(join(dir, 'db')).filter((name) => /^\d+\.log$/.test(name));
  return Math.max(...logs.map((name) => Number.parseInt(name, 10)));
}

async function untilCut(round: Round, victims: readonly NodeProcess[], writers: readonly Writer[]) {
  const logs = victims.map(newestLog);
  const haveTables = (): boolean => victims.every((node, i) => newestLog(node) !== logs[i]);
  if (round.awaitsTable) await until('new table files', haveTables, ROUND_MS_MAX);
  const target = total(writers) + round.appends;
  await until(`${target} appends`, () => total(writers) >= target, ROUND_MS_MAX);
}

async function survive(
  { cluster, disks }: Site,
  writers: readonly Writer[],
  round: Round & { victims: readonly NodeProcess[] },
): Promise<void> {
  const { victims, characters } = round;
  const lost = disks.filter(({ dir }) => victims.some((node) => node.dir === dir));
  const stop = new AbortController();
  const writing = writers.map((writer, i) =>
    writer.write(cluster.node(i % cluster.nodes.length).url, characters, stop.signal),
  );
  const cutting = untilCut(round, victims, writers)
    .then(() =>
      SmallDisk.cutPower(
        lost,
        victims.map(({ pid }) => pid),
      ),
    )
    .finally(() => stop.abort());
  await Promise.all([cutting, ...writing]);
  for (const node of victims) await node.exited();
  for (const disk of lost) await disk.remount();
  for (const node of victims) node.start();
  await cluster.ready();
  for (const writer of writers) await writer.retry(cluster.node(0).url);
  for (const node of cluster.nodes) for (const writer of writers) await writer.check(node);
}

/** Proves that the rounds were long enough: logs are compacted only behind flushed state. */
async function assertCompacted(node: NodeProcess, ids: readonly string[]): Promise<void> {
  await node.kill('SIGKILL');
  const storage = await Storage.open(node.dir);
  try {
    assert.ok(
      ids.some((id) => storage.log(groupOf(id)).firstIndex() > 100),
      'no log was compacted',
    );
  } finally {
    await storage.close();
  }
}

test('the cut keeps synced data and loses the rest', async (t) => {
  const disk = (await createSite(t, 1)).disks[0] ?? assert.fail();
  const file = join(disk.dir, 'file');
  await writeFile(file, 'synced', { flush: true });
  await writeFile(file, ', not synced', { flag: 'a' });
  await SmallDisk.cutPower([disk], []);
  await disk.remount();
  assert.equal(await readFile(file, 'utf8'), 'synced');
});

for (const nodes of [1, 3]) {
  test(`acknowledged messages survive power loss of ${nodes} of ${nodes} nodes`, async (t) => {
    const site = await createSite(t, nodes);
    const { cluster } = site;
    for (const node of cluster.nodes) node.start();
    await cluster.ready();
    const ids = await createContexts(cluster.node(0).url, 'power', CONTEXTS);
    const writers = ids.map((id) => new Writer(id));
    for (const round of ROUNDS) await survive(site, writers, { ...round, victims: cluster.nodes });
    await survive(site, writers, { characters: 400, appends: 50, victims: [cluster.node(0)] });
    await assertCompacted(cluster.node(0), ids);
  });
}
