import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import type { Usage } from '../../../src/contexts/index.ts';
import { UnbilledCalls } from '../../../src/models/unbilled-calls.ts';
import type { AtomicCalls, Ending } from '../../../src/service/index.ts';
import { newDirectory } from '../../storage/stores.ts';
import { until } from '../../support/processes.ts';
import { madeCall } from './made-call.ts';

test('records outlast a restart and a torn line, and one that fails holds up no other', async () => {
  const file = join(newDirectory(), 'unbilled.jsonl');
  const billed: string[] = [];
  const queueWithout = (down: string) => {
    const addToLedger = async (tenant: string) => {
      if (tenant === down) throw new ApiError('raft_unavailable', 'No quorum.');
      billed.push(tenant);
    };
    return new UnbilledCalls({
      store: { addToLedger, atomicCalls: assert.fail },
      logger: console,
      file,
    });
  };
  const tenants = Array.from({ length: 40 }, () => 'down');

  const first = queueWithout('down');
  for (const tenant of [...tenants, 'up']) await first.write({} as Usage, { tenant });
  await until('the last record is written', () => billed.length === 1);
  await first.close();
  await appendFile(file, '\n{"report":');

  await queueWithout('none').open();
  await until('the file is gone', () => !existsSync(file));
  assert.deepEqual(billed, ['up', ...tenants]);
});

test("a context's record has the time of its call, however late it is written", async () => {
  const file = join(newDirectory(), 'unbilled.jsonl');
  const atMs = Date.parse('2026-01-05T23:59:00Z');
  const place = { context: 'c', call: 'a' };
  await appendFile(file, JSON.stringify({ report: madeCall({ id: 'a' }), atMs, tag: 1, place }));
  const { promise: ended, resolve: end } = Promise.withResolvers<Ending>();
  const atomicCalls = async () => ({ end }) as unknown as AtomicCalls;
  const store = { addToLedger: assert.fail as never, atomicCalls };
  await new UnbilledCalls({ store, logger: console, file }).open();
  assert.equal((await ended).report?.details?.atMs, atMs);
});
