import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import type { Usage } from '../../../src/contexts/index.ts';
import { UnbilledCalls } from '../../../src/models/unbilled-calls.ts';
import { newDirectory } from '../../storage/stores.ts';
import { until } from '../../support/processes.ts';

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
