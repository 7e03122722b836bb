/** `if_store_fails: "answer"`: a question whose command is applied after its call has ended. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { newDirectory } from '../../storage/stores.ts';
import { call, until } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';
import { startApps, telling } from './setup.ts';

const file = join(newDirectory(), 'apps.json');
writeFileSync(file, '{"*": {"if_store_fails": "answer"}}');
const { node, url, ask, get, stored, contextsOf } = await startApps({
  env: { FASTPACA_APPS_FILE: file },
});
const { store } = node;
const KEY = { 'idempotency-key': 'k' };

interface Steps {
  /** Between the answer and the command. */
  readonly before?: () => Promise<unknown>;
  /** Between the command and its reply. */
  readonly after?: () => Promise<unknown>;
}

/** Holds back the call's first command until it is answered. Resolves to its context. */
async function askWithLateWrite(t: TestContext, app: string, headers = {}, steps: Steps = {}) {
  const calls = await store.atomicCalls();
  const answered = Promise.withResolvers<void>();
  const applied = Promise.withResolvers<string>();
  let isProposed = false;
  const { mock } = t.mock.method(calls, 'begin');
  mock.mockImplementationOnce(async (beginning) => {
    isProposed = true;
    mock.restore();
    await answered.promise;
    await steps.before?.();
    const outcome = calls.begin(beginning).finally(steps.after);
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

test('its new context is purged', async (t) => {
  const id = await askWithLateWrite(t, 'plain');
  await until('it is purged', async () => (await get(id))['error'] === 'context_not_found');
});

test('with a key it is taken back, and a retry is stored in its place', async (t) => {
  const id = await askWithLateWrite(t, 'keyed', KEY);
  await until('it is taken back', async () => (await stored(id)).length === 0);
  await until('a retry is stored', async () => {
    await ask('keyed', [user('Q1')], telling('A2'), KEY);
    return (await stored(id)).length === 2;
  });
  assert.deepEqual(await stored(id), ['Q1', telling('A2')]);
});

test('a retry that was faster than the taking back stays', async (t) => {
  const end = t.mock.method(await store.atomicCalls(), 'end');
  const after = () =>
    until('a retry is stored', async () => {
      await ask('faster', [user('Q1')], telling('A2'), KEY);
      return (await contextsOf('faster'))[0]?.texts.length === 2;
    });
  const id = await askWithLateWrite(t, 'faster', KEY, { after });
  const takingBack = () => end.mock.calls.find(({ arguments: [ending] }) => ending.takeBack);
  await until('the late call ends', () => takingBack() !== undefined);
  await takingBack()?.result;
  assert.deepEqual(await stored(id), ['Q1', telling('A2')]);
});

// The command itself is refused, so a crash of its node leaves nothing to undo.
for (const [app, filter, headers] of [
  ['named', 'user=ada', { ...KEY, 'fastpaca-user': 'ada' }],
  ['labelled', 'metadata.app=labelled', KEY],
  ['prefixed', 'prefix=prefixed-', {}],
] as const) {
  test(`it is refused after an erasure by ${filter}`, async (t) => {
    const erase = () => call(`${url}/v1/contexts?purge=true&${filter}`, 'DELETE');
    const before = () => until('it is complete', async () => (await erase()).status === 204);
    await assert.rejects(askWithLateWrite(t, app, headers, { before }), { code: 'conflict' });
    assert.deepEqual(await contextsOf(app), []);
  });
}
