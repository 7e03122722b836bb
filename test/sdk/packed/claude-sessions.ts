/** The session store of the Claude Agent SDK, without that package: test/frameworks has the rest. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import type * as Adapter from '../../../sdk/src/claude-agent-sdk.ts';
import { until } from '../../support/processes.ts';
import { app, client } from '../setup.ts';

const path = join(app, 'node_modules/@fastpaca/client/dist/claude-agent-sdk.js');
const { FastpacaSessionStore }: typeof Adapter = await import(pathToFileURL(path).href);
const store = new FastpacaSessionStore({ client, settings: { budget: 1_000_000 } });
const keyOf = (sessionId: string): Adapter.SessionKey => ({ projectKey: 'p', sessionId });
const range = (length: number): number[] => [...Array(length).keys()];

function said(uuid: string, content: unknown = uuid, type = 'user'): Adapter.SessionEntry {
  return { type, uuid, message: { role: type, content } };
}

describe('the session store of the Claude Agent SDK', () => {
  test('stores a repeated entry once, unless it has no uuid', async () => {
    const [key, tag] = [keyOf('repeated'), { type: 'tag' }];
    const entries = range(1100).map((i) => said(`u${i}`));
    await store.append(key, [...entries, tag]);
    await store.append(key, [...entries, said('new'), said('new'), tag]);
    assert.deepEqual(await store.load(key), [...entries, tag, said('new'), tag]);
  });

  test('returns large entries whole, and windows still pair their results', async () => {
    const noise = createHash('shake128', { outputLength: 1_500_000 }).digest('base64');
    const entries = [
      said('question'),
      { type: 'progress', noise: `${noise}!` },
      said('call', [{ type: 'tool_use', id: 'c', name: 'Read', input: {} }], 'assistant'),
      said('result', [{ type: 'tool_result', tool_use_id: 'c', content: 'line '.repeat(500_000) }]),
    ];
    await store.append(keyOf('large'), entries);
    assert.deepEqual(await store.load(keyOf('large')), entries);
    const { messages } = await client.context('claude:p:main:large').window({ for: 'openai' });
    assert.equal(messages.length, 3);
    assert.match(JSON.stringify(messages[2]), /"tool".*more characters/);
  });

  test('returns entries of any shape', async () => {
    const deep = range(100).reduce<object>((inner) => ({ inner }), {});
    const contents = [
      '',
      '\0\ud800',
      [],
      null,
      [null],
      [{ type: '' }],
      [{ type: 'text' }],
      [{ type: 'x', deep }],
    ];
    const entries = [
      ...contents.map((each, i) => said('.'.repeat(i), each)),
      { type: 'user', message: 'x' },
    ];
    await store.append(keyOf('shapes'), entries);
    assert.deepEqual(await store.load(keyOf('shapes')), entries);
  });

  test('bills a call at its own time, unless reportUsage is false', async () => {
    const reports: Promise<unknown>[] = [];
    const timestamp = '2026-01-05T09:30:00.000Z';
    const message = { id: 'm', content: [], usage: { input_tokens: 5 } };
    for (const reportUsage of [true, false]) {
      const waitUntil = (work: Promise<unknown>) => reports.push(work);
      const writer = new FastpacaSessionStore({ client, reportUsage, waitUntil });
      await writer.append(keyOf(`usage-${reportUsage}`), [
        { type: 'assistant', timestamp, message },
      ]);
      await Promise.all(reports);
      const { calls } = await client.context(`claude:p:main:usage-${reportUsage}`).costs();
      assert.deepEqual(
        calls.map(({ at }) => at),
        reportUsage ? [timestamp] : [],
      );
    }
  });

  test('bills a call with its provider, and not again if an earlier client has stored it', async () => {
    const reports: Promise<unknown>[] = [];
    const writer = new FastpacaSessionStore({ client, waitUntil: (work) => reports.push(work) });
    const entries = ['msg_old', 'msg_bdrk_1', 'msg_vrtx_1'].map((id) => {
      const message = { id, model: 'claude-haiku-4-5-20251001', usage: { input_tokens: 100_000 } };
      return { type: 'assistant', uuid: id, message };
    });
    const [key, context] = [keyOf('providers'), client.context('claude:p:main:providers')];
    await new FastpacaSessionStore({ client, reportUsage: false }).append(key, entries.slice(0, 1));
    await context.usage({ version: 0, model: 'claude-haiku-4-5', input_tokens: 100_000 });
    await writer.append(key, entries);
    await Promise.all(reports);
    const { total } = await client.costs({ prefix: context.id });
    // Bedrock charges a tenth more.
    assert.deepEqual([total.calls, total.usd?.toFixed(3)], [3, '0.310']);
  });

  test('takes long keys', async () => {
    const long = 'ü:/\n'.repeat(300);
    const key = { projectKey: long, sessionId: long };
    await store.append(key, [said(long)]);
    await store.append({ ...key, subpath: long }, [said('sub')]);
    assert.deepEqual(
      (await store.listSessions(long)).map(({ sessionId }) => sessionId),
      [long],
    );
    assert.deepEqual([await store.listSubkeys(key), await store.load(key)], [[long], [said(long)]]);
    await assert.rejects(store.append({ ...key, subpath: '' }, [said('a')]), /subpath is empty/);
  });

  test('keeps all entries of concurrent writers, each in its order', async () => {
    const writers = range(4).map(() => new FastpacaSessionStore({ client }));
    await Promise.all(
      writers.flatMap((writer, w) =>
        range(10).map((i) => writer.append(keyOf('race'), [{ type: `w${w}`, i }])),
      ),
    );
    const entries = (await store.load(keyOf('race'))) ?? [];
    for (const w of range(4)) {
      assert.deepEqual(
        entries.filter(({ type }) => type === `w${w}`).map(({ i }) => i),
        range(10),
      );
    }
  });

  test('erases a session with its subagents, and another user can take its id', async () => {
    const storeOf = (owner: string) =>
      new FastpacaSessionStore({ client, settings: { metadata: { owner } } });
    const first = async (owner: string) =>
      (await client.contexts({ metadata: { owner } }).next()).value?.id;
    const key = keyOf('erased');
    for (const each of [key, { ...key, subpath: 's' }])
      await storeOf('old').append(each, [said('u', 'secret')]);
    await store.delete(key);
    for (const id of ['claude:p:main:erased', 'claude:p:sub:erased:s']) {
      const read = () =>
        client.request({ path: `/contexts/${id}/messages`, query: { include: 'all' } });
      await until(
        'the content is erased',
        async () => !JSON.stringify(await read()).includes('secret'),
      );
    }
    await storeOf('new').append(key, [said('u')]);
    assert.deepEqual(await store.load(key), [said('u')]);
    assert.deepEqual([await first('old'), await first('new')], [undefined, 'claude:p:main:erased']);
  });
});
