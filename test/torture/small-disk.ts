/** The fault `small-disk`: a node's free space shrinks past both limits, under writes and erasures. */
import assert from 'node:assert/strict';
import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, rename, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { buildPreload } from '../support/machine/faulty-disk.ts';
import { History } from '../support/history.ts';
import { call, type NodeProcess } from '../support/processes.ts';
import { createContexts } from '../support/retrying.ts';
import type { Site } from './site.ts';

const MIB = 1024 * 1024;
const VOLUME_BYTES = 512 * MIB;
const SOFT_BYTES = 64 * MIB;
/** Tables have 1 MiB here, so this is to them about as the default is to the largest tables. */
const HARD_BYTES = 20 * MIB;
const LIMITS = {
  FASTPACA_DISK_SOFT_FREE_BYTES: String(SOFT_BYTES),
  FASTPACA_DISK_HARD_FREE_BYTES: String(HARD_BYTES),
  FASTPACA_BALLAST_BYTES: String(8 * MIB),
};
/** Another program takes this much in each step. */
const STEP_BYTES = 3 * MIB;
const STEP_MS = 200;
const FILE_BYTES = 360 * 1024;
const FILES_EACH = 6;
/** A conversation with files is purged when so many have followed it. */
const CONVERSATIONS_KEPT = 8;
/** Enough that the victim leads some of them. */
const PROBED_CONTEXTS = 30;

type Plan = Site & { readonly victim: NodeProcess; readonly last: () => Promise<void> };

/** Controls small-volume.c. */
class Volume {
  readonly #dir: string;
  #roomBytes = VOLUME_BYTES;

  constructor(dir: string) {
    this.#dir = dir;
  }

  get hasRunFull(): boolean {
    return existsSync(`${this.#dir}.full`);
  }

  /** Takes space until at most `bytes` are free. */
  async leaveFree(bytes: number): Promise<void> {
    let usedBytes = 0;
    for (const name of await readdir(this.#dir, { recursive: true })) {
      const file = await stat(join(this.#dir, name)).catch(() => null);
      usedBytes += file?.size ?? 0;
    }
    await this.#setRoom(Math.min(this.#roomBytes, usedBytes + bytes));
  }

  free(): Promise<void> {
    return this.#setRoom(VOLUME_BYTES);
  }

  async #setRoom(bytes: number): Promise<void> {
    this.#roomBytes = bytes;
    await writeFile(`${this.#dir}.next`, `${VOLUME_BYTES} ${bytes}`);
    await rename(`${this.#dir}.next`, `${this.#dir}.size`);
  }
}

function messageWithFile(): object {
  const url = `data:image/png;base64,${randomBytes(FILE_BYTES).toString('base64')}`;
  return { role: 'user', parts: [{ type: 'file', mediaType: 'image/png', url }], token_count: 1 };
}

/** Writes conversations with files through another node, and purges each a little later. */
async function churn({ nodes, victim, journal }: Plan, isOver: () => boolean): Promise<void> {
  const { url } = nodes.find((node) => node !== victim) ?? assert.fail();
  const send = async (method: string, path: string, body?: object): Promise<number> => {
    const { status, text } = await call(`${url}/v1/contexts/${path}`, method, body);
    assert.ok(status !== 500, `internal error: ${method} ${path}: ${text}`);
    return status;
  };
  const ids: string[] = [];
  while (!isOver()) {
    const id = `files-${randomUUID()}`;
    ids.push(id);
    let status = await send('PUT', id, {});
    for (let i = 0; i < FILES_EACH && status < 300; i++) {
      status = await send('POST', `${id}/messages`, { message: messageWithFile() });
    }
    const oldest = ids.at(-1 - CONVERSATIONS_KEPT);
    if (oldest !== undefined) await send('DELETE', `${oldest}?purge=true`);
    await journal.sleep(STEP_MS);
  }
  for (const id of ids) {
    // A conversation whose creation was refused is not found.
    const isGone = async () => [202, 204, 404].includes(await send('DELETE', `${id}?purge=true`));
    await journal.until(`the purge of ${id}`, isGone);
  }
}

/** Shrinks the free space until the victim has refused an append, and then until it has halted. */
async function squeeze(plan: Plan, volume: Volume, contexts: string[]): Promise<History> {
  const { victim, journal } = plan;
  const state = { freeBytes: SOFT_BYTES + 32 * MIB, hasRefused: false, steps: 0 };
  const history = new History(contexts, async (...request) => {
    const answer = await call(...request);
    const { error, outcome } = answer.json;
    if (error === 'read_only' && outcome === 'not_applied') state.hasRefused = true;
    return answer;
  });
  const step = async (leastBytes: number): Promise<void> => {
    state.freeBytes = Math.max(leastBytes, state.freeBytes - STEP_BYTES);
    await volume.leaveFree(state.freeBytes);
    const id = contexts[state.steps++ % contexts.length] ?? assert.fail();
    await Promise.all([history.append(victim.url, id), journal.sleep(STEP_MS)]);
  };
  const halts = async () => (await victim.log()).split('"type":"disk_full"').length;
  const haltsBefore = await halts();
  await journal.until(`${victim.name} to refuse an append`, async () => {
    await step(SOFT_BYTES - 8 * MIB);
    return state.hasRefused;
  });
  journal.note(`REFUSED with at most ${state.freeBytes / MIB} MiB free`);
  await journal.until(`${victim.name} to halt`, async () => {
    await step(HARD_BYTES - MIB);
    return (await halts()) > haltsBefore;
  });
  journal.note(`HALTED with at most ${state.freeBytes / MIB} MiB free`);
  return history;
}

export async function shrinkDisk(plan: Plan): Promise<void> {
  const { cluster, victim, journal, start, stop, recovered, last } = plan;
  const volume = new Volume(victim.dir);
  const library = await buildPreload(cluster.dir, 'small-volume');
  const LD_PRELOAD = `${library} ${victim.env['LD_PRELOAD']}`;
  await volume.free();
  await stop([victim], 'SIGTERM');
  start(victim, undefined, { ...LIMITS, LD_PRELOAD, SMALL_VOLUME: victim.dir });
  await recovered();

  const contexts = await createContexts(victim.url, `probed-${randomUUID()}`, PROBED_CONTEXTS);
  const state = { isOver: false };
  const churning = journal.watch(churn(plan, () => state.isOver));
  const history = await squeeze(plan, volume, contexts);
  // The archive frees space, so the node resumes meanwhile, and may halt again.
  await last().then(last);
  state.isOver = true;
  await volume.free();
  await churning;
  await recovered();
  assert.ok(!volume.hasRunFull, `a write of ${victim.name} has met a full disk`);
  await history.check(victim.url);

  await stop([victim], 'SIGTERM');
  start(victim);
}
