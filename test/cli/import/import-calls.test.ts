/** The calls that an import makes for its conversations. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Session } from '../../../cli/src/connection.ts';
import { Plan } from '../../../cli/src/import/plan.ts';
import { TenantStores } from '../../../cli/src/import/tenant-stores.ts';
import { createClient } from '../../../sdk/src/index.ts';

const NOT_FOUND = { error: 'context_not_found', message: 'There is no such context.' };

/** Prepares the import of Bob's chats of these texts into an empty store. */
async function checkedImport(chats: number, texts: readonly string[]) {
  const stored = new Map<string, object>();
  const appended: string[] = [];
  const fetch: typeof globalThis.fetch = async (url, { method = 'GET' } = {}) => {
    const [, , , id] = new URL(url as string).pathname.split('/');
    if (id === undefined) return Response.json({ contexts: [], next_cursor: null });
    if (method === 'GET' && stored.has(id)) return Response.json(stored.get(id));
    if (method !== 'POST') return Response.json(NOT_FOUND, { status: 404 });
    appended.push(id);
    return Response.json({ messages: [], version: 1 });
  };
  const client = createClient({ baseUrl: 'http://127.0.0.1', fetch });
  const access = { via: 'key', contexts: ['*'], tenant: null };
  const plan = new Plan({});
  const entries = texts.map((text) => ({
    message: { role: 'user', parts: [{ type: 'text', text }] },
  }));
  for (let copy = 1; copy <= chats; copy++) {
    const origin = { place: 'chats', format: 'conversations', copy, source: 1 };
    plan.add(`chat-${copy}`, { arrangement: 'list', entries }, origin);
  }
  const session = { client, access } as unknown as Session;
  const stores = new TenantStores(session, plan, { settings: {}, sessionIn: assert.fail });
  for (const conversation of plan.conversations()) await stores.admit(conversation);
  await stores.check();
  const first = plan.conversations().next().value ?? assert.fail();
  const addFirst = () => stores.add({ ...first, owner: { user_id: 'bob' } }, () => {});
  return { stored, appended, addFirst };
}

test('an empty conversation that another owner creates during an import gets no message', async () => {
  const { stored, appended, addFirst } = await checkedImport(200, ['I am Bob.']);
  // It has version 0, so `if_version` cannot tell it from one that is absent.
  const empty = { id: 'chat-1', status: 'active', version: 0, message_count: 0 };
  stored.set(empty.id, { ...empty, metadata: { user_id: 'ada' } });
  await assert.rejects(addFirst(), /chat-1 has other messages already/);
  assert.deepEqual(appended, []);
});

test('a request has about a megabyte of messages', async () => {
  const texts = ['a', 'b', 'c'].map((letter) => `${letter} `.repeat(200_000));
  const { appended, addFirst } = await checkedImport(1, texts);
  await addFirst();
  assert.equal(appended.length, 2);
});

test('conversations share a call only within their tenant', () => {
  const plan = new Plan({});
  const entry = {
    message: { role: 'assistant', parts: [{ type: 'text', text: 'Hello.' }] },
    usage: { id: 'msg_01XFDUDYJgAACzvnptvVoYEL', model: 'm', usage: { input_tokens: 9 } },
  };
  for (const [copy, tenant] of ['acme', 'acme', 'globex'].entries()) {
    const origin = { place: 'chats', format: 'conversations', copy, source: 1 };
    plan.add(`chat-${copy}`, { arrangement: 'list', entries: [entry], tenant }, origin);
  }
  const calls = [...plan.conversations()].flatMap((chat) => [...chat.calls.values()].flat());
  assert.deepEqual(
    calls.map(({ origin }) => plan.sharedCalls.has(origin)),
    [true, true, false],
  );
});
