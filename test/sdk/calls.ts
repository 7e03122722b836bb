/** Each call of the client. */
import { all, matches, rejects, textOf, thrownBy, until, user, type Cases } from './cases.ts';

export const calls: Cases = {
  'creates a context with its first message, and reads the window for a model': async ({ context }) => {
    const chat = context('shop/17', { budget: 5000, metadata: { user_id: 'u-1' } });
    matches(await chat.append({ role: 'system', content: 'You help.' }), { seq: 1, version: 1, token_estimate: 3 });
    matches(await chat.append([user('Hello'), user('Hello?')]), { messages: [{ seq: 2 }, { seq: 3 }], version: 3 });
    matches(await chat.context(), { version: 3, token_budget: 5000, needs_compaction: false });
    matches((await chat.window({ for: 'openai' })).messages[0], { role: 'system', content: 'You help.' });
    matches((await chat.update({ trigger: 1 })).trigger_ratio, 1);
    matches(await chat.info(), { id: chat.id, trigger_ratio: 1, metadata: { user_id: 'u-1' } });
  },

  'names the person of a write, whatever her id': async ({ client, context }) => {
    const { id } = context('authors');
    const users = ['ada', 'voilà', 'Ã©', ' a%20 ', 'a%20', "UTF-8''a", '🦙', '李'.repeat(249)];
    for (const name of users) await client.forUser(name).context(id).append(user('Hello'));
    matches((await client.context(id).getTail()).map(({ author }) => author), users);
  },

  'reads messages over any number of pages': async ({ context }) => {
    const chat = context('pages');
    await chat.append(Array.from({ length: 230 }, (_, i) => user(`m${i + 1}`)));
    matches((await all(chat.messages())).map(textOf), Array.from({ length: 230 }, (_, i) => `m${i + 1}`));
    matches((await all(chat.messages({ from_seq: 20, limit: 3 }))).map(({ seq }) => seq), [20, 21, 22]);
    matches((await chat.getTail({ limit: 2, offset: 1 })).map(textOf), ['m228', 'm229']);
  },

  'edits a conversation: replace, remove, rewind, fork, save by ids': async ({ context }) => {
    const chat = context('edits');
    await chat.append([{ id: 'q', ...user('one') }, { id: 'a b/c', role: 'assistant', content: 'two' }, user('three')]);
    matches((await chat.replace('q', user('ONE'))).seq, 1);
    matches(textOf(await chat.get(1)), 'ONE');
    matches((await chat.remove('a b/c')).version, 5);
    await rejects(chat.remove('a b/c'), { code: 'message_not_found', status: 404, outcome: 'not_applied' });
    const copy = await chat.fork(`${chat.id}-2`, { at_seq: 1 });
    matches((await all(copy.messages())).map(textOf), ['ONE']);
    matches((await chat.rewind(1, [user('four')])).messages.length, 1);
    await chat.append([{ id: 'q', ...user('ONE') }, { id: 'new', ...user('five') }], { upsert: true });
    matches((await all(chat.messages())).map(textOf), ['ONE', 'four', 'five']);
  },

  'writes a summary in pieces': async ({ context }) => {
    const chat = context('summary', { budget: 1000, policy: { strategy: 'summary' } });
    await chat.append(['one', 'two', 'three'].map((text) => ({ ...user(text), token_count: 400 })));
    matches(await chat.compactWith((messages) => messages.map(textOf).join(), { piece_tokens: 500 }), true);
    matches((await chat.window()).messages.map(textOf), ['Summary of the conversation so far: (background, not a request)\none,two', 'three']);
  },

  'compacts under a claim, and reports usage': async ({ context }) => {
    const chat = context('compact');
    await chat.append([user('one'), user('two')]);
    const { claim } = await chat.claim();
    await rejects(chat.claim(), { code: 'claim_held', status: 409 });
    matches(await chat.compact([user('summary')], { keep_from_seq: 2, claim }), { version: 3 });
    matches((await chat.window()).messages.map(textOf), ['summary', 'two']);
    matches((await chat.usage({ version: 3, input_tokens: 900 })).changed, true);
  },

  'finds the newest contexts of a user, and deletes': async ({ client, context }) => {
    const owner = context('owner').id;
    for (const id of ['l1', 'l2', 'l3']) await context(id, { metadata: { owner } }).append(user(id));
    const query = { metadata: { owner }, order: 'updated_at', include: 'last_message' } as const;
    const newest = await all(client.contexts({ ...query, limit: 2 }));
    matches(newest.map(({ id, last_message: last }) => [id, last?.seq]), [[context('l3').id, 1], [context('l2').id, 1]]);
    matches(await client.deleteContext(context('l1').id), { status: 'done' });
    await rejects(context('l1').append(user('more')), { code: 'context_tombstoned' });
    matches(await client.undeleteContext(context('l1').id), { status: 'active' });
    matches(await client.deleteContext(context('l2').id, { purge: true }), { status: 'purging' });
    await rejects(context('l2').window(), { code: 'context_not_found' });
    await rejects(all(client.search('brakes')), { code: 'archive_off' });
  },

  'pages through a sidebar, which votes and titles do not change': async ({ client, context }) => {
    const owner = context('sidebar').id;
    for (const id of ['side1', 'side2']) await context(id, { metadata: { owner } }).append({ ...user(id), id: 'a/b' });
    matches(await context('side1').patchMessageMetadata('a/b', { vote: 'up' }), { seq: 1, version: 2 });
    matches((await context('side1').get(1)).metadata, { vote: 'up' });
    matches((await context('side1').patchMetadata({ title: 'Hi' })).metadata, { owner, title: 'Hi' });
    const query = { metadata: { owner }, order: 'last_message_at', limit: 1 } as const;
    const first = await client.contextsPage({ ...query, cursor: null });
    const second = await client.contextsPage({ ...query, cursor: first.next_cursor });
    matches([...first.contexts, ...second.contexts].map(({ id }) => id), [context('side2').id, context('side1').id]);
    matches(second.next_cursor, null);
  },

  'errors say what is wrong, where, and what to do': async ({ sdk, context, url, closed }) => {
    const chat = context('errors');
    await chat.append(user('one'));
    await rejects(chat.append(user('two'), { if_version: 0 }), { code: 'conflict', status: 409, outcome: 'not_applied', details: { expected: 0, found: 1 } });
    await rejects(chat.window({ budget_tokens: 0 }), { code: 'invalid_request', status: 400, path: 'budget_tokens' });
    await rejects(sdk.createClient({ baseUrl: url, apiKey: 'wrong' }).context(chat.id).info(), { code: 'unauthorized' });
    await rejects(sdk.createClient({ baseUrl: closed, retries: 1 }).context('a').info(), { code: 'unreachable', status: 0, outcome: 'not_applied' });
    for (const [options, message] of [[{ baseUrl: 'localhost' }, 'baseUrl must be the address of a node'], [{}, 'set FASTPACA_URL']] as const) {
      const error = await thrownBy(Promise.resolve().then(() => sdk.createClient(options)));
      matches(String(error).includes(message), true, String(error));
    }
  },

  'a signal ends a call, a wait between two attempts, and a stream': async ({ sdk, context, closed }) => {
    const reason = new Error('the user left');
    const ends = async (call: Promise<unknown>): Promise<void> => matches((await thrownBy(call)) === reason, true, 'the reason');
    const chat = context('signals');
    await chat.append([user('one'), user('two')]);
    await ends(chat.info({ signal: AbortSignal.abort(reason) }));
    const waiting = new AbortController();
    const call = sdk.createClient({ baseUrl: closed, retries: Infinity }).context('a').info({ signal: waiting.signal });
    setTimeout(() => waiting.abort(reason), 50);
    await ends(call);
    const reading = new AbortController();
    const next = chat.stream({ cursor: 2, signal: reading.signal });
    matches((await next.next()).value, { type: 'context' });
    setTimeout(() => reading.abort(reason), 50);
    await ends(next.next());
    const leaving = new AbortController();
    const log = chat.stream({ cursor: 0, signal: leaving.signal });
    matches((await log.next()).value, { type: 'message' });
    leaving.abort(reason);
    await ends(log.next());
    await ends(log.next());
  },

  'streams changes from a version on, and ends with the context': async ({ client, context }) => {
    const chat = context('stream');
    await chat.append([user('one'), user('two')]);
    const frames = all(chat.stream({ cursor: 1 }));
    await chat.rewind(1);
    await client.deleteContext(chat.id);
    matches((await frames).filter(({ type }) => type !== 'context').map((frame) => [frame.type, 'version' in frame && frame.version]), [['message', 2], ['rewound', 3], ['tombstoned', 4]]);
    matches(await all(chat.stream({ cursor: 4 })), []);
    const other = context('stream-2');
    await other.append(user('one'));
    await using open = other.stream();
    const pending = open.next().then(() => open.next());
    await open.return();
    matches(await pending, { done: true, value: undefined });
  },

  'writes a draft that others follow, stop and find again': async ({ context }) => {
    const chat = context('drafts');
    await chat.append(user('Tell me a story'));
    matches(await all(chat.draft('latest').stream()), []);
    await using draft = await chat.draft().open();
    const reader = all(chat.draft('latest').stream());
    for (let i = 0; i < 2500; i++) await draft.add({ n: i });
    matches(draft.signal.aborted, false);
    await chat.draft('latest').stop();
    await until('the request to stop', async () => {
      await draft.add('more');
      return draft.signal.aborted;
    });
    matches((await draft.finish({ role: 'assistant', content: 'The end' })).seq, 2);
    const chunks = await reader;
    matches(chunks.slice(0, 2500), Array.from({ length: 2500 }, (_, n) => ({ n })));
    await rejects(draft.add('late').then(() => draft.finish(user('again'))), { code: 'draft_ended', details: { reason: 'finished', seq: 2 } });
    {
      await using unfinished = await chat.draft('b').open();
      await unfinished.add(1);
    }
    matches(await all(chat.draft('latest').stream()), [], 'drafts after one that was left');
  },
};
