/** `if_store_fails: "answer"`: a question whose command is applied after its call has ended. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { newDirectory } from '../../storage/stores.ts';
import { until } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';
import { startApps, telling } from './setup.ts';

const file = join(newDirectory(), 'apps.json');
writeFileSync(file, '{"*": {"if_store_fails": "answer"}}');
const { node, ask, get, stored } = await startApps({ env: { FASTPACA_APPS_FILE: file } });
const { store } = node;

/** Holds back the call's first command until it is answered. Resolves to its context. */
async function askWithLateWrite(t: TestContext, app: string, headers = {}): Promise<string> {
  const calls = await store.atomicCalls();
  const answered = Promise.withResolvers<void>();
  const applied = Promise.withResolvers<string>();
  let isProposed = false;
  const { mock } = t.mock.method(calls, 'begin');
  mock.mockImplementationOnce(async (beginning) => {
    isProposed = true;
    mock.restore();
    await answered.promise;
    const outcome = calls.begin(beginning);
    applied.resolve(outcome.then(() => beginning.context));
    return outcome;
  });
  // On a slow machine, a call gives up on the store before it has a command.
  await until('a call has proposed', async () => {
    await ask(app, [user('Q1')], telling('A1'), headers);
    return isProposed;
  });
  answered.resolve();
  return applied.promise;
}

test('its new context is purged, because an erasure may have missed it', async (t) => {
  const id = await askWithLateWrite(t, 'plain');
  await until('it is purged', async () => (await get(id))['error'] === 'context_not_found');
});

test('with a key it is taken back, and a retry is stored in its place', async (t) => {
  const key = { 'idempotency-key': 'k' };
  const id = await askWithLateWrite(t, 'keyed', key);
  await until('it is taken back', async () => (await stored(id)).length === 0);
  await until('a retry is stored', async () => {
    await ask('keyed', [user('Q1')], telling('A2'), key);
    return (await stored(id)).length === 2;
  });
  assert.deepEqual(await stored(id), ['Q1', telling('A2')]);
});
