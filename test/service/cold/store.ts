/** A whole node in this process, with an archive. The test sets its time and runs its cooling. */
import assert from 'node:assert/strict';
import { groupOf } from '../../../src/base/context-id.ts';
import { loadConfig } from '../../../src/config/config.ts';
import type { ContextHeader } from '../../../src/contexts/index.ts';
import { Node } from '../../../src/node.ts';
import { createLogger } from '../../../src/telemetry/log.ts';
import { newDirectory } from '../../storage/stores.ts';
import { until } from '../../support/mesh.ts';
import { freePort } from '../../support/ports.ts';
import { call } from '../../support/processes.ts';

/** Longer values are stored as large texts. */
export const MESSAGE_BYTES_MAX = 100_000;
const PATIENCE_MS = 60_000;

export type Store = Awaited<ReturnType<typeof openStore>>;

export async function openStore(settings: Record<string, string>, now: () => number) {
  const config = loadConfig({
    FASTPACA_HOST: '127.0.0.1',
    PORT: String(await freePort()),
    FASTPACA_RAFT_DATA_DIR: newDirectory(),
    FASTPACA_BALLAST_BYTES: '0',
    FASTPACA_ARCHIVER_ENABLED: 'true',
    // Only `settle` flushes.
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '3600000',
    FASTPACA_ARCHIVE_GRACE_MS: '0',
    FASTPACA_TAIL_KEEP: '2',
    FASTPACA_MAX_MESSAGE_BYTES: String(MESSAGE_BYTES_MAX),
    FASTPACA_REQUEST_TIMEOUT_MS: String(PATIENCE_MS),
    ...settings,
  });
  const errors: string[] = [];
  const logger = createLogger(
    { level: 'error', node: null },
    { write: (line) => errors.push(line) },
  );
  const node = await Node.start(config, logger, { fatal: assert.ifError, restart: assert.fail });
  const { machine, router, clock } = node['cluster'];
  const { storage } = node['base'];
  const services = node['services'];
  const { flushes, watch } = services.archive ?? assert.fail();
  clock.now = now;
  // The test's time stands still, so no write would ever outlast the grace.
  Object.defineProperty(watch, 'settledBefore', { get: () => now() + 1 });
  // Cleaning files and index takes seconds, and changes no answer.
  services.jobs.erasure['cleaner'].answer = () => true;
  services.archiveControl.cleanIndex = async () => undefined;
  // The test writes the summaries, so that both stores get them at the same version.
  await services.summaries?.close();
  const url = `http://127.0.0.1:${config.port}`;
  await until('readiness', async () => (await call(`${url}/health/ready`)).status === 200);

  await until('the archive', () => watch.mayWrite, PATIENCE_MS);

  const ids = new Set<string>();
  machine.subscribe({ applied: (_, id) => void ids.add(id) });
  const headerOf = (id: string): ContextHeader | undefined => machine.rowsOf(id).header(id);

  /** Waits until all is archived and erased, and ended drafts are gone. */
  async function settle(): Promise<void> {
    const lists = (table: 'draft' | 'unarchived' | 'purging'): boolean =>
      [...ids].some((id) => storage.get(groupOf(id), table, id, '') !== undefined);
    if (lists('draft')) await services.jobs.expiry['scanAll']();
    const isDone = (): boolean => {
      if (!lists('unarchived')) return !lists('purging');
      flushes.noteAppended(1_000_000);
      return false;
    };
    await until('the jobs', isDone, PATIENCE_MS);
  }

  const close = () => node.close();
  return { url, errors, ids, machine, router, services, headerOf, settle, close };
}
