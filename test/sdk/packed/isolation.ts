/** Users of one client get only their own conversations, whatever others abandon. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { Worker } from 'node:worker_threads';
import { textOf, user } from '../cases.ts';
import { app, client, sdk, url } from '../setup.ts';

const WORKER = `
  const { module, baseUrl, id } = process.getBuiltinModule('node:worker_threads').workerData;
  import(module).then(async ({ createClient }) => {
    const chat = createClient({ baseUrl }).context(id);
    for (let i = 0; i < 20; i++) if ((await chat.info()).id !== id) throw new Error('mixed up');
    await chat.stream({ cursor: 0 }).next();
    process.exit(0);
  });`;

describe('users of one client', () => {
  test('read their own messages beside half-read answers, streams and ending workers', async () => {
    let calls = 0;
    const halving: typeof fetch = async (to, init) => {
      const answer = await fetch(to, init);
      if (calls++ % 3 !== 0) return answer;
      const reader = answer.body?.getReader();
      await reader?.read();
      await reader?.cancel();
      throw new TypeError('terminated');
    };
    const shared = sdk.createClient({ baseUrl: url, fetch: halving });
    const module = join(app, 'node_modules/@fastpaca/client/dist/index.js');
    await Promise.all(
      Array.from({ length: 12 }, async (_, i) => {
        const chat = shared.context(`isolated-${i}`);
        const text = `${chat.id} `.repeat(20_000);
        await chat.append({ ...user(text), token_count: 1 });
        const workerData = { module, baseUrl: url, id: chat.id };
        const exit = i < 2 ? once(new Worker(WORKER, { eval: true, workerData }), 'exit') : [0];
        for (let round = 0; round < 3; round++) {
          await chat.window({ signal: AbortSignal.timeout(round) }).catch(() => undefined);
          await using frames = chat.stream({ cursor: 0 });
          const { value } = await frames.next();
          assert.ok(value?.type === 'message' && textOf(value.message) === text);
          assert.ok(textOf(await chat.get(1)) === text);
        }
        assert.deepEqual(await exit, [0]);
      }),
    );
  });

  test('free the connection of a stream that is aborted while nobody reads it', async () => {
    let request: RequestInit | undefined;
    const watching: typeof fetch = (to, init) => fetch(to, (request = init));
    const chat = sdk.createClient({ baseUrl: url, fetch: watching }).context('abandoned');
    await chat.append(user('Hi'));
    const caller = new AbortController();
    await using frames = chat.stream({ cursor: 0, signal: caller.signal });
    await frames.next();
    caller.abort();
    assert.equal(request?.signal?.aborted, true);
  });

  test('never share a conversation because an id is missing', () => {
    for (const id of [undefined, null, {}, Promise.resolve('a')]) {
      assert.throws(() => client.context(id as never), /Pass a string/);
    }
    assert.doesNotThrow(() => client.context(17 as never));
  });

  test('never reach another context through an id that is a dot', async () => {
    await client.context('context', { metadata: { user_id: 'other' } }).append(user('Hi'));
    await assert.rejects(client.context('.').window(), /Use another id/);
  });
});
