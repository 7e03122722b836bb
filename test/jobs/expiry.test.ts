/** The expiry of drafts, with rows in memory and a clock that the test sets. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { COMMAND_FORMAT, decodeCommand, formatOf } from '../../src/contexts/index.ts';
import { Expiry, type ExpiryOptions } from '../../src/jobs/expiry.ts';
import { created } from '../support/contexts-fixture.ts';
import { until } from '../support/processes.ts';

const OPENED_AT = 1_700_000_000_000;

test('a renewed draft lasts for its whole ttl from the renewal, and no longer', async (t) => {
  const rows = created();
  const limits = { ttlSeconds: 60, bytesMax: 99, openMax: 1 };
  const draft = { context: 'c', draft: 'd', metadataText: Buffer.from('{}'), ...limits };
  rows.run({ type: 'draft_open', ...draft }, OPENED_AT);
  let now = OPENED_AT + 50_000;
  let passes = 0;
  const proposed = new Set<string>();
  const storage: ExpiryOptions['storage'] = {
    listed: async (_group, table, page) => (table === 'draft' && !page.after ? ['c'] : []),
    get: (_group, table, context, key) => rows.get(table, context, key),
  };
  const expiry = new Expiry({
    storage,
    host: {
      groups() {
        passes++;
        return [0];
      },
      isLeader: () => true,
      status: () => ({ applied: 1 }),
    },
    router: {
      hasFormat: () => true,
      async propose(_group, command) {
        proposed.add(`${decodeCommand(command)?.type} in ${formatOf(command)}`);
        return { ok: true, type: 'draft_end', isLeft: false };
      },
    },
    logger: { warn: () => undefined },
    now: () => now,
    scanIntervalMs: 1,
  });
  const proposedAt = async (afterMs: number) => {
    now = OPENED_AT + afterMs;
    const end = passes + 2;
    await until('a whole pass', () => passes >= end);
    return [...proposed];
  };
  expiry.renewDraft('c', 'd');
  expiry.open();
  t.after(() => expiry.job.close());
  assert.deepEqual(await proposedAt(109_999), []);
  assert.deepEqual(await proposedAt(110_000), [`draft_end in ${COMMAND_FORMAT}`]);
});
