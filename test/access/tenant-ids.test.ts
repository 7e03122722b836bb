/** The ids that the routes pass to the store. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { storedId } from '../../src/contexts/index.ts';
import { startApp } from '../support/http-double.ts';

test('a request names only contexts of its tenant', async (t) => {
  const { app, store } = await startApp();
  t.after(() => app.close());
  const read = (id: string, headers = {}) =>
    app.inject({ url: `/v1/contexts/${encodeURIComponent(id)}`, headers });
  await read('c');
  await read('c', { 'fastpaca-tenant': 'acme' });
  await read('c', { 'fastpaca-tenant': 'other' });
  assert.equal((await read(storedId('acme', 'c'))).statusCode, 400);
  const ids = store.calls.map(({ id }) => id);
  assert.deepEqual(ids, ['c', storedId('acme', 'c'), storedId('other', 'c')]);
  assert.equal(new Set(ids).size, 3);
});
