/** `fastpaca backup` behind a proxy that limits the rate. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { waitAfterLimit } from '../../cli/src/backup/backup.ts';

const date = 'Sun, 06 Nov 2033 08:49:37 GMT';
const waitOf = (headers: Record<string, string>) => waitAfterLimit(new Headers(headers));

test('a backup waits for Retry-After, from one second to a minute', () => {
  const values = ['3', 'Sun, 06 Nov 2033 08:49:41 GMT', 'soon', '-5', '9999999999'];
  const waits = values.map((value) => waitOf({ date, 'retry-after': value }));
  assert.deepEqual(waits, [3000, 4000, 1000, 1000, 60_000]);
});

test('a backup does not repeat a 429 with X-Should-Retry: false', () => {
  assert.equal(waitOf({ 'retry-after': '1', 'x-should-retry': 'false' }), null);
});
