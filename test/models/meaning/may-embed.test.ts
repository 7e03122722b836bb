import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ledgerOf } from '../../../src/models/meaning/may-embed.ts';

const WITHOUT_UPSTREAMS = { of: () => ({ ifStoreFails: 'fail' }) as const };

test('a chat that went to its own upstream is not embedded by a node whose file lacks that', () => {
  const ledgerWith = (follows: string[]) =>
    ledgerOf('c', { metadata: {}, app: { name: 'clinic', follows } } as never, WITHOUT_UPSTREAMS);
  assert.equal(ledgerWith(['upstream']), null);
  assert.notEqual(ledgerWith([]), null);
});
