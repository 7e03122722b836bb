/** A cluster on real, small volumes. Hours pass by jumps of the clocks. */
import assert from 'node:assert/strict';
import { createCipheriv, hash } from 'node:crypto';
import type { TestContext } from 'node:test';
import { inTurns } from '../../src/base/in-turns.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { SmallDisk } from '../support/machine/small-disk.ts';
import { buildWrongClock } from '../support/machine/wrong-clock.ts';

export const MIB = 1024 * 1024;
export const FILE_BYTES = 360 * 1024;
const QUIET_MS = 3000;
const WORKERS = 4;

interface Sizes {
  readonly volumeMib: number;
  readonly softMib: number;
  readonly hardMib: number;
  readonly ballastMib: number;
}

/** A question with a file that no compression shrinks. */
function partsOf(n: number): object[] {
  const cipher = createCipheriv('aes-256-ctr', hash('sha256', `${n}`, 'buffer'), Buffer.alloc(16));
  const file = cipher.update(Buffer.alloc(FILE_BYTES)).toString('base64');
  return [
    { type: 'text', text: `What is in picture ${n}?` },
    { type: 'file', mediaType: 'image/png', url: `data:image/png;base64,${file}` },
  ];
}

/** Three nodes, each on its own volume, and an archive. Conversations are numbered from 0. */
export async function startSite(
  t: TestContext,
  { volumeMib, softMib, hardMib, ballastMib }: Sizes,
) {
  const postgres = await PostgresServer.start({ settings: ['fsync=off'] });
  const cluster = await ClusterProcesses.create(3, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    FASTPACA_ARCHIVE_GRACE_MS: '200',
    FASTPACA_REQUEST_TIMEOUT_MS: '30000',
    FASTPACA_DISK_SOFT_FREE_BYTES: String(softMib * MIB),
    FASTPACA_DISK_HARD_FREE_BYTES: String(hardMib * MIB),
    FASTPACA_BALLAST_BYTES: String(ballastMib * MIB),
  });
  const { nodes } = cluster;
  const disks: SmallDisk[] = [];
  t.after(async () => {
    for (const node of nodes) if (node.running) await node.kill('SIGKILL');
    for (const disk of disks) await disk.unmount();
    await cluster.stop();
    await postgres.remove();
  });
  const clock = await buildWrongClock(cluster.dir);
  for (const node of nodes) disks.push(await SmallDisk.mount(node.dir, volumeMib));
  const volumeBytes = await (disks[0] as SmallDisk).freeBytes();
  for (const node of nodes) node.start(clock.env(node));
  await cluster.ready();

  const numbers: number[] = [];
  let seconds = 0;
  const urlOf = (n: number): string => `${cluster.node(n % 3).url}/v1/contexts/${n}`;
  const freeBytes = () => Promise.all(disks.map((disk) => disk.freeBytes()));

  async function write(count: number): Promise<void> {
    const next = Array.from({ length: count }, (_, i) => numbers.length + i);
    numbers.push(...next);
    await inTurns(next, WORKERS, async (n) => {
      const created = await call(urlOf(n), 'PUT', { token_budget: 100_000 });
      assert.ok(created.status < 300, `${n}: ${created.text}`);
      const message = { role: 'user', parts: partsOf(n), token_count: 100 };
      const appended = await call(`${urlOf(n)}/messages`, 'POST', { message });
      assert.equal(appended.status, 201, `${n}: ${appended.text}`);
    });
  }

  function readBack(): Promise<void> {
    return inTurns(numbers, WORKERS, async (n) => {
      const { status, text, json } = await call(`${urlOf(n)}/tail`);
      assert.equal(status, 200, text);
      const messages = json['messages'] as { parts: object[] }[];
      assert.deepEqual(
        messages.map(({ parts }) => parts),
        [partsOf(n)],
        `conversation ${n} differs`,
      );
    });
  }

  async function passMinutes(minutes: number): Promise<void> {
    seconds += minutes * 60;
    await Promise.all(nodes.map((node) => clock.jump(node, seconds)));
  }

  function untilFree(bytes: number): Promise<void> {
    const isFree = async () => Math.min(...(await freeBytes())) >= bytes;
    const logs = () => Promise.all(nodes.map((node) => node.logTail()));
    const state = async () => [...(await freeBytes()), ...(await logs())].join('\n');
    return until(`${bytes} free bytes on every volume`, isFree, 60_000, state);
  }

  /** Waits for the end of all compactions, which take space for a moment. */
  async function untilQuiet(): Promise<void> {
    let last = { free: '', at: 0 };
    await until('the volumes to rest', async () => {
      const free = (await freeBytes()).map((bytes) => Math.round(bytes / MIB)).join();
      if (free !== last.free) last = { free, at: performance.now() };
      return performance.now() - last.at > QUIET_MS;
    });
  }

  async function cold(): Promise<number[]> {
    const sql = 'SELECT DISTINCT context_id::int AS n FROM fastpaca_images ORDER BY 1';
    return (await postgres.query<{ n: number }>(sql)).map(({ n }) => n);
  }

  return {
    postgres,
    cluster,
    disks,
    volumeBytes,
    write,
    readBack,
    passMinutes,
    untilFree,
    untilQuiet,
    cold,
  };
}
