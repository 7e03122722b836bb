/** How the client collects chunks and shares calls between drafts, against a scripted node. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Transport } from '../../sdk/src/client/transport.ts';
import { createClient } from '../../sdk/src/index.ts';

interface Add {
  readonly draft?: string;
  readonly offset: number;
  readonly chunks: readonly unknown[];
}

const baseUrl = 'http://127.0.0.1';
const added = ({ offset, chunks }: Add) => ({ offset: offset + chunks.length, stop: false });
const allAdded = (adds: readonly Add[]): unknown => ({ results: adds.map(added) });
const refusal = (error: string, status: number) =>
  Response.json({ error, message: error }, { status });

/** Open drafts with one stored chunk each. `calls` lists the later adds and ends, as `ms path offset:chunks`. */
async function writing(t: TestContext, { count = 2, answer = allAdded, options = {} } = {}) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', Date.now);
  const calls: string[] = [];
  const own = { answer: (adds: readonly Add[]): unknown => adds.map(added)[0] };
  t.mock.method(globalThis, 'fetch', async (url: string, init: RequestInit) => {
    const path = url.replace(/.*\/v1(\/contexts\/c\/drafts)?/, '');
    if (path === '') return Response.json({ offset: 0, drafts: [] });
    const body = JSON.parse(String(init.body)) ?? {};
    const adds: Add[] = body.adds ?? (body.chunks === undefined ? [] : [body]);
    const shown = adds.map(({ draft = '', offset, chunks }) => `${draft}${offset}:${chunks}`);
    calls.push([Date.now(), path, ...shown].join(' '));
    const aborted = once(init.signal ?? assert.fail(), 'abort').then(() => assert.fail('aborted'));
    const result = await Promise.race([
      path === '/drafts' ? answer(adds) : own.answer(adds),
      aborted,
    ]);
    return result instanceof Response ? result : Response.json(result ?? {});
  });
  const pass = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 10) t.mock.timers.tick(await setImmediate(10));
    for (let turn = 0; turn < 3; turn++) await setImmediate();
  };
  const client = createClient({ baseUrl, shareCalls: true, ...options });
  const chat = client.context('c');
  const drafts = Array.from({ length: count }, (_, i) => chat.draft('ab'[i] ?? `d${i}-`));
  for (const draft of drafts) await draft.add('first').then(() => draft.open());
  calls.length = 0;
  const add = (chunk: unknown) => Promise.all(drafts.map((draft) => draft.add(chunk)));
  const [draft = assert.fail()] = drafts;
  return { calls, pass, add, own, client, chat, draft, drafts };
}

test('drafts share one call every 100 ms; after a silence it is made at once', async (t) => {
  const { calls, pass, add } = await writing(t);
  for (let token = 0; token < 7; token++) await add(token).then(() => pass(30));
  await pass(500);
  await add('late').then(() => pass(0));
  assert.deepEqual(calls, [
    '0 /drafts a1:0 b1:0',
    '100 /drafts a2:1,2,3 b2:1,2,3',
    '200 /drafts a5:4,5,6 b5:4,5,6',
    '710 /drafts a8:late b8:late',
  ]);
});

test('the first chunk of a draft waits for no turn', async (t) => {
  const { calls, pass, add, chat } = await writing(t);
  await add('x').then(() => pass(10));
  await chat.draft('new').add('first');
  await pass(0);
  assert.deepEqual(calls.slice(1), ['10 /new 0:first']);
});

for (const [name, end] of [
  ['open', []],
  ['finish', ['10 /a/finish']],
  ['delete', ['10 /a']],
] as const) {
  test(`${name} sends the collected chunks first, and waits for no turn`, async (t) => {
    const { calls, pass, draft } = await writing(t, { count: 1 });
    await draft.add('x').then(() => pass(10));
    await draft.add('y').then(() => pass(0));
    await (name === 'finish' ? draft.finish({ role: 'assistant', content: 'xy' }) : draft[name]());
    assert.deepEqual(calls, ['0 /a 1:x', '10 /a 2:y', ...end]);
  });
}

test('a chunk is stored as it was when it was added', async (t) => {
  const { calls, draft } = await writing(t, { count: 1 });
  const reused = ['x'];
  const adding = draft.add(reused);
  reused[0] = 'y';
  await adding;
  await assert.rejects(draft.add('z', 1n), TypeError);
  await draft.open();
  assert.deepEqual(calls, ['0 /a 1:x']);
});

test('an add that failed is sent alone, and a stop reaches only its draft', async (t) => {
  const answer = () => ({
    results: [
      { error: 'conflict', offset: 7 },
      { offset: 2, stop: true },
    ],
  });
  const { calls, pass, add, drafts } = await writing(t, { answer });
  await add('x').then(() => pass(0));
  assert.deepEqual(calls, ['0 /drafts a1:x b1:x', '0 /a 1:x']);
  const stopped = drafts.map(({ signal }) => signal.aborted);
  assert.deepEqual(stopped, [false, true]);
});

test('a shared call is tried once, and its drafts then send their own', async (t) => {
  const answers = [refusal('overloaded', 429), refusal('not_found', 404)];
  const answer = (adds: readonly Add[]) => answers.shift() ?? allAdded(adds);
  const { calls, pass, add } = await writing(t, { answer });
  const paths = async () => {
    await add('x').then(() => pass(100));
    return calls.splice(0).map((call) => call.split(' ')[1]);
  };
  assert.deepEqual(await paths(), ['/drafts', '/a', '/b']);
  assert.deepEqual(await paths(), ['/drafts', '/a', '/b']);
  assert.deepEqual(await paths(), ['/drafts']);
});

test('a shared call has at most 256 adds, and no large one', async (t) => {
  const { calls, pass, add, draft } = await writing(t, { count: 300 });
  await Promise.all([draft.add('x'.repeat(17_000)), add('x')]);
  await pass(0);
  const sizes = calls.map((call) => call.split(' ').length - 2).toSorted((a, b) => a - b);
  assert.deepEqual(sizes, [1, 43, 256]);
  await add('€'.repeat(16_000)).then(() => pass(100));
  assert.ok(calls.every((call) => Buffer.byteLength(call) < 1_000_000));
});

test('a shared call without an answer is given up after 2 s', async (t) => {
  const { calls, pass, add } = await writing(t, { answer: () => new Promise(() => undefined) });
  await add('x').then(() => pass(2000));
  assert.deepEqual(calls, ['0 /drafts a1:x b1:x', '2000 /a 1:x', '2000 /b 1:x']);
});

test('chunks that met an outage are sent again before later ones', async (t) => {
  const { calls, pass, own, draft } = await writing(t, { count: 1, options: { retries: 0 } });
  t.mock.method(own, 'answer', () => refusal('timeout', 503), { times: 1 });
  await draft.add('x').then(() => pass(100));
  await assert.rejects(draft.add('y'), { code: 'timeout' });
  await pass(100);
  assert.deepEqual(calls, ['0 /a 1:x', '100 /a 1:x', '200 /a 2:y']);
});

test('after refused chunks no later ones are sent, and the draft can be finished', async (t) => {
  const { calls, pass, own, draft } = await writing(t, { count: 1 });
  t.mock.method(own, 'answer', () => refusal('payload_too_large', 413), { times: 1 });
  await draft.add('x').then(() => pass(100));
  await assert.rejects(draft.add('y'), { code: 'payload_too_large' });
  await draft.finish({ role: 'assistant', content: 'xy' });
  assert.deepEqual(calls, ['0 /a 1:x', '100 /a/finish']);
});

test('a writer leaves a node that hangs after 6 s', async (t) => {
  const options = { baseUrl: [baseUrl, `${baseUrl}/other`] };
  const { calls, pass, own, draft } = await writing(t, { count: 1, options });
  t.mock.method(own, 'answer', () => new Promise(() => undefined), { times: 1 });
  await draft.add('x').then(() => pass(6000));
  assert.deepEqual(calls, ['0 /a 1:x', '6000 /a 1:x']);
});

test('delete waits a second for chunks under way, unless it is aborted', async (t) => {
  const { calls, pass, own, draft } = await writing(t, { count: 1 });
  t.mock.method(own, 'answer', () => new Promise(() => undefined), { times: 1 });
  await draft.add('x').then(() => pass(0));
  await assert.rejects(draft.delete({ signal: AbortSignal.abort() }), { name: 'AbortError' });
  await Promise.all([draft.delete(), pass(1000)]);
  assert.deepEqual(calls, ['0 /a 1:x', '1000 /a']);
});

test('the drafts of a tenant share calls with each other only', async (t) => {
  const { calls, pass, client } = await writing(t, { count: 1 });
  for (const [i, name] of ['acme', 'other', 'acme'].entries()) {
    void client.forTenant(name).context('c').draft(`${name}${i}-`).add('x');
  }
  await pass(0);
  assert.deepEqual(calls.toSorted(), ['0 /drafts acme0-0:x acme2-0:x', '0 /other1- 0:x']);
});

test('by default, calls are shared only if key and fetch cannot depend on the caller', (t) => {
  const shares = (options = {}): boolean =>
    new Transport({ baseUrl, ...options }).forTenant('acme').canShareCalls;
  assert.equal(shares({ apiKey: 'key' }), true);
  assert.equal(shares({ apiKey: () => 'key' }), false);
  assert.equal(shares({ fetch: (url: string) => fetch(url) }), false);
  t.mock.method(globalThis, 'fetch');
  assert.equal(shares(), false);
});

test('calls are not shared through a wrapper that replaced fetch before the import', async (t) => {
  const own = fetch;
  t.mock.property(globalThis, 'fetch', (url, init) => own(url, init));
  const loaded = await import(`${import.meta.resolve('../../sdk/src/client/transport.ts')}?again`);
  assert.equal(new loaded.Transport({ baseUrl }).canShareCalls, false);
});

test('without shared calls, each draft collects for itself', async (t) => {
  const { calls, pass, add } = await writing(t, { options: { shareCalls: false } });
  for (const token of ['x', 'y', 'z']) await add(token).then(() => pass(40));
  assert.deepEqual(calls, ['0 /a 1:x', '0 /b 1:x', '100 /a 2:y,z', '100 /b 2:y,z']);
});
