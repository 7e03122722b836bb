/** The probe for load balancers of applications that are answered while the store is down. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { newDirectory } from '../storage/stores.ts';
import { appFor } from '../support/http-double.ts';

const CASES = [
  { name: 'support', choice: 'answer', expected: 200 },
  { name: '*', choice: 'answer', expected: 200 },
  { name: 'support', choice: 'fail', expected: 503 },
];

for (const { name, choice, expected } of CASES) {
  test(`with "${choice}" for ${name}, a node that is cut off answers ${expected}`, async (t) => {
    const file = join(newDirectory(), 'apps.json');
    writeFileSync(file, JSON.stringify({ [name]: { if_store_fails: choice } }));
    const { app, health } = await appFor(t, { FASTPACA_APPS_FILE: file });
    health.state = { ready: false, status: 'cut_off', reason: 'silence' };
    const response = await app.inject('/health/ready?or=answering');
    assert.equal(response.statusCode, expected);
    assert.deepEqual(response.json(), { status: 'cut_off', reason: 'silence' });
    assert.equal((await app.inject('/health/ready')).statusCode, 503);
    health.state = { ready: false, status: 'starting', reason: null };
    assert.equal((await app.inject('/health/ready?or=answering')).statusCode, 503);
  });
}
