/**
 * Power loss on ext4: the filesystem is shut down under appends and loses all unsynced data.
 * test/torture cuts the power of clusters.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { Storage } from '../../src/storage/index.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { createContexts, RetryingClient, textsOf } from '../support/retrying.ts';
import { SmallDisk } from '../support/machine/small-disk.ts';

const DISK_MIB = 2048;
const CONTEXTS = 6;
const ROUND_MS_MAX = 240_000;
const ROUND_APPENDS_MAX = 4000;
const ENV = { FASTPACA_LOG_KEEP_BYTES: String(256 * 1024) };

interface Round {
  readonly characters: number;
  /** The load first runs until the node begins a new table file. */
  readonly awaitsTable?: boolean;
  /** Acknowledged appends from then until the cut. */
  readonly appends: number;
}

const SMALL_ROUNDS: readonly Round[] = [
  { characters: 400, appends: 20 },
  { characters: 400, appends: 1 },
  { characters: 4000, appends: 300 },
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
  readonly node: NodeProcess;
  readonly disk: SmallDisk;
}

/** A stopped node on an ext4 image. */
async function createSite(t: TestContext): Promise<Site> {
  const cluster = await ClusterProcesses.create(1, ENV);
  const node = cluster.node(0);
  const disk = await SmallDisk.mount(node.dir, DISK_MIB);
  t.after(async () => {
    if (node.running) await node.kill('SIGKILL');
    await disk.unmount();
    await cluster.stop();
  });
  return { node, disk };
}

const total = (writers: readonly Writer[]): number =>
  writers.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);

/** LevelDB starts a new write-ahead log when it begins to write the full buffer as a table. */
function newestLog({ dir }: NodeProcess): number {
  const logs = readdirSync(join(dir, 'db')).filter((name) => /^\d+\.log$/.test(name));
  return Math.max(...logs.map((name) => Number.parseInt(name, 10)));
}

async function untilCut(round: Round, node: NodeProcess, writers: readonly Writer[]) {
  const log = newestLog(node);
  if (round.awaitsTable) await until('a new table', () => newestLog(node) !== log, ROUND_MS_MAX);
  const target = total(writers) + round.appends;
  await until(`${target} appends`, () => total(writers) >= target, ROUND_MS_MAX);
}

async function survive({ node, disk }: Site, writers: readonly Writer[], round: Round) {
  const stop = new AbortController();
  const writing = writers.map((writer) => writer.write(node.url, round.characters, stop.signal));
  const cutting = untilCut(round, node, writers)
    .then(() => SmallDisk.cutPower([disk], [node.pid]))
    .finally(() => stop.abort());
  await Promise.all([cutting, ...writing]);
  await node.exited();
  await disk.remount();
  await node.startReady();
  for (const writer of writers) await writer.retry(node.url);
  for (const writer of writers) await writer.check(node);
}

/** Whether some messages are only in the flushed state. Restarts the node to read its logs. */
async function hasCompactedLog(node: NodeProcess, ids: readonly string[]): Promise<boolean> {
  await node.kill('SIGKILL');
  const storage = await Storage.open(node.dir);
  try {
    return ids.some((id) => storage.log(groupOf(id)).firstIndex() > 100);
  } finally {
    await storage.close();
    await node.startReady();
  }
}

test('the cut keeps synced data and loses the rest', async (t) => {
  const { disk } = await createSite(t);
  const file = join(disk.dir, 'file');
  await writeFile(file, 'synced', { flush: true });
  await writeFile(file, ', not synced', { flag: 'a' });
  await SmallDisk.cutPower([disk], []);
  await disk.remount();
  assert.equal(await readFile(file, 'utf8'), 'synced');
});

test('acknowledged messages survive power loss', async (t) => {
  const site = await createSite(t);
  await site.node.startReady();
  const ids = await createContexts(site.node.url, 'power', CONTEXTS);
  const writers = ids.map((id) => new Writer(id));
  for (const round of SMALL_ROUNDS) await survive(site, writers, round);
  // A timer compacts the logs, so a fast machine needs more appends.
  for (let appends = 500; ; appends *= 2) {
    assert.ok(appends <= ROUND_APPENDS_MAX, 'no log was compacted');
    await survive(site, writers, { characters: 32_000, appends });
    if (await hasCompactedLog(site.node, ids)) break;
  }
  await survive(site, writers, { characters: 32_000, awaitsTable: true, appends: 0 });
});
