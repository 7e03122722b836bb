/** Erasures by id reach the copies that the gateway has made, and nothing else. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { groupOf } from '../../../src/base/context-id.ts';
import { Census } from '../../../src/catalog/census.ts';
import { COMMAND_FORMAT, encodeCommand, type Command } from '../../../src/contexts/index.ts';
import { ApiError } from '../../../src/base/errors.ts';
import type { Beginning } from '../../../src/service/index.ts';
import { DerivedRows } from '../../../src/storage/derived-rows.ts';
import { clock } from '../../http/tables.ts';
import { say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';
import { assistant, startApps, telling, type Message } from './setup.ts';

const { model, url, node, get, post, stored, contextsOf, hold } = await startApps();
const CARD = 'My card is CARD-4111';
const ADA = { 'fastpaca-user': 'ada' };

const unavailable = () => Promise.reject(new ApiError('raft_unavailable', ''));
const send = (method: string, path: string, body?: object, headers = {}) =>
  call(`${url}/v1/contexts/${path}`, method, body, headers);
const statusOf = async (...request: Parameters<typeof send>) => (await send(...request)).status;
const propose = (command: Command) =>
  node.router.propose(groupOf(command.context), encodeCommand(command, COMMAND_FORMAT), 'normal');
/** As the job `erasure` does once no replica has the rows. */
const finish = (context: string) => propose({ type: 'erase_done', context, version: 1000 });

async function turn(app: string, messages: readonly Message[], answer: string, headers = {}) {
  clock.now += 1000;
  model.next.push((seen) => say(seen, telling(answer)));
  const response = await post(app, { messages }, headers);
  assert.equal(response.status, 200, response.text);
  const id = response.headers.get('fastpaca-context') ?? assert.fail();
  return { id, history: [...messages, assistant(telling(answer))] };
}

async function chat(app: string, questions: readonly string[], headers = {}) {
  let last = { id: '', history: [] as Message[] };
  for (const [i, question] of questions.entries())
    last = await turn(app, [...last.history, user(question)], `A${i + 1}`, headers);
  return last;
}

/** A chat whose third question was edited, so that the gateway has forked it. */
async function forked(app: string, headers = {}, questions = [CARD, 'Q2', 'Q3', 'Q4']) {
  const { id: root, history } = await chat(app, questions, headers);
  const edited = [...history.slice(0, -4), user('Edited')];
  const { id: copy } = await turn(app, edited, 'B', headers);
  assert.notEqual(copy, root);
  return { root, copy, history };
}

/** The questions that a context has, with those of its branches. */
async function questionsIn(id: string): Promise<string[]> {
  const { messages } = await get(`${id}/messages?include=branches`);
  const all = messages as { role: string; parts: { text: string }[] }[];
  return all.filter(({ role }) => role === 'user').map(({ parts }) => parts[0]?.text ?? '');
}

test('a purge takes the family of any member, unless family=false', async () => {
  for (const [name, headers] of Object.entries({ anonymous: {}, owned: ADA })) {
    for (const named of ['root', 'copy'] as const) {
      const app = `purge-${name}-${named}`;
      const id = (await forked(app, headers))[named];
      assert.equal(await statusOf('DELETE', `${id}?purge=true&family=false`), 202);
      assert.equal((await contextsOf(app)).length, 1);
      assert.equal(await statusOf('DELETE', `${id}?purge=true`), 202);
      assert.deepEqual(await contextsOf(app), []);
    }
  }
});

test('a purge answers 204 only once the whole family is gone', async () => {
  const { root, copy } = await forked('waiting', ADA);
  await send('DELETE', copy);
  for (const context of [root, copy]) {
    assert.equal(await statusOf('DELETE', `${root}?purge=true`), 202);
    await propose({ type: 'purge_done', context });
  }
  assert.equal(await statusOf('DELETE', `${root}?purge=true`), 204);
});

test("another owner's member stays, also in a repetition, unless family=true", async () => {
  const { root, copy } = await forked('owners', ADA);
  await send('PATCH', `${copy}/metadata`, { metadata: { user_id: 'bob' } });
  await send('DELETE', `${root}/messages/1?erase=true`);
  await send('DELETE', `${root}?purge=true`);
  await propose({ type: 'purge_done', context: root });
  assert.equal(await statusOf('DELETE', `${root}?purge=true`), 204);
  assert.deepEqual(await questionsIn(copy), [CARD, 'Q2', 'Edited']);
  await send('DELETE', `${root}?purge=true&family=true`);
  assert.equal(await statusOf('GET', copy), 404);
});

test("an earlier release's family needs family=true, unless it has an owner", async () => {
  for (const [app, headers, status] of [
    ['older-anonymous', {}, 200],
    ['older-owned', ADA, 404],
  ] as const) {
    const { root, copy } = await forked(app, headers);
    await send('PATCH', `${copy}/metadata`, { metadata: { fastpaca_copy: null } });
    await send('DELETE', `${root}?purge=true`);
    assert.equal(await statusOf('GET', copy), status);
    await send('DELETE', `${root}?purge=true&family=true`);
    assert.equal(await statusOf('GET', copy), 404);
  }
});

test('a fork that a program has asked for stays, also one of an earlier release', async () => {
  const { root, copy } = await forked('asked', ADA);
  for (const id of ['asked-new', 'asked-old']) await send('POST', `${copy}/fork`, { id });
  await send('PATCH', 'asked-old/metadata', { metadata: { root_context: root } });
  await send('DELETE', `${copy}/messages/1?erase=true`);
  await send('DELETE', `${copy}?purge=true&family=true`);
  for (const id of ['asked-new', 'asked-old']) assert.equal((await stored(id))[0], CARD);
});

test('new metadata leaves a copy in its family', async () => {
  const { root, copy } = await forked('titled', ADA);
  await send('PUT', copy, { metadata: { title: 'Refund' } });
  await send('DELETE', `${root}?purge=true`);
  assert.equal(await statusOf('GET', copy), 404);
});

test('keep_id empties the family, and its repetition spares later messages', async () => {
  const { root, copy } = await forked('emptied');
  const path = `${copy}?purge=true&keep_id=true&if_version=`;
  const version = Number((await get(copy))['version']);
  assert.equal(await statusOf('DELETE', `${path}${version - 1}`), 409);
  assert.equal((await stored(root)).length, 8);
  assert.equal(await statusOf('DELETE', `${path}${version}`), 202);
  await send('POST', `${root}/messages`, { message: user('Later') });
  for (const id of [copy, root]) {
    assert.equal(await statusOf('DELETE', `${path}${version}`), 202);
    await finish(id);
  }
  assert.equal(await statusOf('DELETE', `${path}${version}`), 204);
  assert.deepEqual([await stored(root), await stored(copy)], [['Later'], []]);
});

test("a message's erasure reaches a deleted copy, and `erasing` waits for it", async () => {
  const { root, copy } = await forked('single');
  await send('DELETE', root);
  assert.equal(await statusOf('DELETE', `${copy}/messages/1?erase=true`), 200);
  assert.deepEqual(await questionsIn(root), ['Q2', 'Q3', 'Q4']);
  assert.equal((await get(root))['status'], 'tombstoned');
  for (const id of [copy, root]) {
    assert.equal((await get(copy))['erasing'], true);
    await finish(id);
  }
  assert.equal((await get(copy))['erasing'], undefined);
});

test('with family=false, or a wrong if_version, the copies keep the message', async () => {
  const { root, copy } = await forked('kept');
  assert.equal(await statusOf('DELETE', `${copy}/messages/1?erase=true&if_version=1`), 409);
  assert.equal(await statusOf('DELETE', `${copy}/messages/1?erase=true&family=false`), 200);
  assert.equal((await stored(root))[0], CARD);
});

test('of equal messages, only the erased one leaves the copy, whatever its seq', async () => {
  for (const [seq, left] of [
    [3, ['Q3', 'Yes', 'Edited']],
    [7, ['Yes', 'Q3', 'Edited']],
  ] as const) {
    const app = `equal-${seq}`;
    const { id: root, history } = await chat(app, ['Q1', 'Yes', 'Q3', 'Yes', 'Yes', 'Q6'], ADA);
    // A fork leaves out removed messages.
    await send('DELETE', `${root}/messages/1`);
    const { id: copy } = await turn(app, [...history.slice(0, 8), user('Edited')], 'B', ADA);
    await send('DELETE', `${root}/messages/${seq}?erase=true`);
    assert.deepEqual(await questionsIn(copy), left);
    assert.equal((await questionsIn(root)).length, 4);
  }
});

test('a rewind erases the copies of what it takes back, and its replay nothing', async () => {
  const { root, copy } = await forked('rewound');
  const body = { to_seq: 2, messages: [user('Edited')] };
  const key = { 'idempotency-key': 'k' };
  assert.equal(await statusOf('POST', `${root}/rewind?erase=true`, { ...body, x: 1 }), 400);
  assert.equal(
    await statusOf('POST', `${root}/rewind?erase=true`, { ...body, if_version: 1 }),
    409,
  );
  assert.deepEqual(await questionsIn(copy), [CARD, 'Q2', 'Edited']);
  for (const attempt of ['first', 'replay']) {
    assert.equal(await statusOf('POST', `${root}/rewind?erase=true`, body, key), 200, attempt);
    for (const id of [root, copy]) assert.deepEqual(await questionsIn(id), [CARD, 'Edited']);
  }
});

test('an equal message in a branch is erased too', async () => {
  const { id, history } = await chat('branch', ['Q1', 'Q2'], ADA);
  await turn('branch', [...history, user(CARD)], 'A3', ADA);
  const next = await turn('branch', [...history, user('Q3')], 'B3', ADA);
  const further = await turn('branch', [...next.history, user('Q4')], 'A4', ADA);
  await turn('branch', [...further.history, user(CARD)], 'A5', ADA);
  assert.deepEqual(await questionsIn(id), ['Q1', 'Q2', CARD, 'Q3', 'Q4', CARD]);
  await send('DELETE', `${id}/messages/11?erase=true`);
  assert.deepEqual(await questionsIn(id), ['Q1', 'Q2', 'Q3', 'Q4']);
});

test('a history that is stored again, whole or trimmed, is erased too', async () => {
  const { id, history } = await chat('again', ['Q1', CARD, 'Q3']);
  const { end } = await hold('again', [...history, user('Slow')]);
  const whole = await turn('again', [...history, user('Whole')], 'B');
  const trimmed = await turn('again', [...history.slice(2), user('Trimmed')], 'C');
  await end('Late');
  await send('DELETE', `${trimmed.id}/messages/1?erase=true`);
  assert.deepEqual(await questionsIn(id), ['Q1', 'Q3', 'Slow']);
  assert.deepEqual(await questionsIn(whole.id), ['Q1', 'Q3', 'Whole']);
});

test('a copy that was stored while the archive was down joins its family', async (t) => {
  for (const named of ['original', 'copy'] as const) {
    const app = `stray-${named}`;
    const { id: original, history } = await chat(app, [CARD, 'Q2'], ADA);
    const { marks } = node.store;
    const outage = t.mock.method(marks, 'find', async (...query: Parameters<typeof marks.find>) => {
      query[2]?.();
      return [];
    });
    const { id: copy } = await turn(app, [...history, user('Q3')], 'A3', ADA);
    const path = { original, copy }[named];
    assert.equal(await statusOf('DELETE', `${path}?purge=true`), 503);
    outage.mock.restore();
    await send('DELETE', `${path}/messages/1?erase=true`);
    assert.deepEqual(
      [await questionsIn(original), await questionsIn(copy)],
      [['Q2'], ['Q2', 'Q3']],
    );
    await send('DELETE', `${path}?purge=true`);
    assert.deepEqual(await contextsOf(app), []);
  }
});

test('the conversation that a chat gets at its sign-in is of its family', async () => {
  const { history } = await chat('signed-in', [CARD, 'Q2']);
  const { id } = await turn('signed-in', [...history, user('Q3')], 'A3', ADA);
  await send('DELETE', `${id}?purge=true`);
  assert.deepEqual(await contextsOf('signed-in'), []);
});

test('a fork that has read its source before the erasure stores nothing after it', async (t) => {
  for (const [app, path] of [
    ['late-purge', '?purge=true'],
    ['late-message', '/messages/1?erase=true'],
  ] as const) {
    const { id, history } = await chat(app, [CARD, 'Q2', 'Q3', 'Q4']);
    const { reads } = node.store;
    const read = reads.read.bind(reads);
    const double = t.mock.method(reads, 'read', async (...query: Parameters<typeof read>) => {
      const answer = await read(...query);
      if (query[1].verb !== 'copy') return answer;
      double.mock.restore();
      clock.now += 1000;
      await send('DELETE', `${id}${path}`);
      return answer;
    });
    model.next.push((seen) => say(seen, 'B'));
    const { status } = await post(app, { messages: [...history.slice(0, 4), user('Edited')] });
    assert.equal(status, 404);
    assert.ok((await contextsOf(app)).every(({ texts }) => !texts.includes(CARD)));
  }
});

test('an erasure that fails in a copy says so, and its repetition completes it', async (t) => {
  const { root, copy } = await forked('failing');
  const double = t.mock.method(node.store, 'eraseCopied', () =>
    Promise.reject(new ApiError('raft_unavailable', '')),
  );
  assert.equal(await statusOf('DELETE', `${copy}/messages/1?erase=true`), 503);
  double.mock.restore();
  assert.equal(await statusOf('DELETE', `${copy}/messages/1?erase=true`), 200);
  assert.deepEqual(await questionsIn(root), ['Q2', 'Q3', 'Q4']);
});

test('visitors who share only a greeting have unrelated conversations', async () => {
  for (const opening of [[], [user('Be brief.'), assistant('OK')]]) {
    const app = `greeting-${opening.length}`;
    const { id, history } = await turn(app, [...opening, user('Hi')], 'Hello');
    assert.equal((await turn(app, [...history, user(CARD)], 'A')).id, id);
    assert.equal((await turn(app, [...history, user(CARD)], 'Regenerated')).id, id);
    const bob = await turn(app, [...history, user('I am Bob')], 'B');
    assert.deepEqual((await get(bob.id))['metadata'], { app });
    for (const text of ['Q3', 'Q3, edited'])
      assert.equal((await turn(app, [...bob.history, user(text)], 'C')).id, bob.id);
    await send('DELETE', `${bob.id}?purge=true`);
    assert.equal((await questionsIn(id)).at(-1), CARD);
  }
});

test('a history that arrives whole is more than a first exchange', async () => {
  const older = [user(CARD), assistant('Noted.'), user('Where is my parcel?')];
  const { id, history } = await turn('whole', older, 'A2');
  for (const text of ['Q3', 'Edited'])
    assert.equal((await turn('whole', [...history, user(text)], 'A3')).id, id);
});

test('calls that take one answer as an example are unrelated chats', async () => {
  const labelled = [user(CARD), assistant('billing'), user('Where is my parcel?')];
  for (const other of [[], [user('Invoice 7 is wrong'), assistant('billing')]]) {
    const app = `examples-${other.length}`;
    const { history } = await turn(app, labelled, 'It belongs to the shipping team.');
    const examples = [...other, ...history.slice(-2)];
    const ids = new Set<string>();
    for (const ticket of ['Ticket 1', 'Ticket 2', 'Ticket 3'])
      ids.add((await turn(app, [...examples, user(ticket)], `Done: ${ticket}`)).id);
    assert.equal(ids.size, 3);
  }
});

test("the copy of a short opening joins its user's family, unless it is a greeting", async () => {
  for (const [opening, status] of [
    [CARD, 404],
    ['Hi', 200],
  ] as const) {
    const app = `short-${status}`;
    model.next.push((seen) => say(seen, 'Noted.'));
    const first = await post(app, { messages: [user(opening)] }, ADA);
    const history = [user(opening), assistant('Noted.')];
    const { id } = await turn(app, [...history, user('Q2')], 'A2', ADA);
    assert.equal(id, first.headers.get('fastpaca-context'));
    const copy = await turn(app, [...history, user('Edited')], 'B', ADA);
    assert.notEqual(copy.id, id);
    await send('DELETE', `${id}?purge=true`);
    assert.equal(await statusOf('GET', copy.id), status);
  }
});

test("an anonymous visitor's purge spares another who went through the same short menu", async () => {
  const menu: Message[] = [];
  for (const [question, answer] of [
    ['Hi', 'Hello!'],
    ['1', 'Sales.'],
  ] as const) {
    model.next.push((seen) => say(seen, answer));
    await post('menu', { messages: [...menu, user(question)] });
    menu.push(user(question), assistant(answer));
  }
  const first = await turn('menu', [...menu, user('Where is my parcel?')], 'A');
  const second = await turn('menu', [...menu, user('Can I pay later?')], 'B');
  await send('DELETE', `${first.id}?purge=true`);
  assert.equal(await statusOf('GET', second.id), 200);
});

test('a question that was refused follows the greeting too', async () => {
  const { id, history } = await turn('refused', [user('Hi')], 'Hello');
  model.next.push(({ out }) => void out.writeHead(400).end('{"error":{"message":"No."}}'));
  assert.equal((await post('refused', { messages: [...history, user(CARD)] })).status, 400);
  assert.notEqual((await turn('refused', [...history, user('I am Bob')], 'B')).id, id);
  assert.equal((await turn('refused', [...history, user(CARD)], 'A')).id, id);
});

test('a shorter history removes no stored message', async () => {
  const questions = ['Q1', 'Q2', 'Q3', 'Q4'];
  // Each number has a bit for each exchange that the request keeps.
  for (let kept = 0; kept < 15; kept++) {
    const app = `shorter-${kept}`;
    const { id, history } = await chat(app, questions, ADA);
    const shorter = history.filter((_, i) => kept & (1 << (i >> 1)));
    await turn(app, [...shorter, user('New')], 'B', ADA);
    const { messages } = await get(`${id}/messages?include=branches`);
    const seqs = (messages as { seq: number }[]).map(({ seq }) => seq);
    assert.deepEqual(seqs.slice(0, 8), [1, 2, 3, 4, 5, 6, 7, 8], app);
  }
});

const joinAsSupport = (id: string) =>
  send('POST', `${id}/messages`, { message: user('Support here') }, { 'fastpaca-user': 'agent' });

test("a message's erasure reaches the copies, whichever member support has joined", async () => {
  for (const joined of ['root', 'copy'] as const) {
    for (const named of ['root', 'copy'] as const) {
      const ids = await forked(`joined-${joined}-${named}`, ADA);
      await joinAsSupport(ids[joined]);
      assert.equal(await statusOf('DELETE', `${ids[named]}/messages/1?erase=true`), 200);
      for (const id of [ids.root, ids.copy]) assert.equal((await questionsIn(id))[0], 'Q2');
    }
  }
});

test("a room's purge takes the copies of its first speaker, and a copy's leaves the room", async () => {
  for (const [named, other, status] of [
    ['root', 'copy', 404],
    ['copy', 'root', 200],
  ] as const) {
    const ids = await forked(`room-${named}`, ADA);
    await joinAsSupport(ids.root);
    const bobs = `bobs-${named}`;
    await send('POST', `${ids.root}/fork`, { id: bobs, at_seq: 2 }, { 'fastpaca-user': 'bob' });
    const metadata = { root_context: ids.root, fastpaca_copy: bobs };
    await send('PATCH', `${bobs}/metadata`, { metadata });
    await send('DELETE', `${ids[named]}?purge=true`);
    assert.equal(await statusOf('GET', ids[other]), status);
    assert.equal(await statusOf('GET', bobs), 200);
  }
});

test("a copy's metadata makes a member only under the copy's id", async () => {
  const { root, copy } = await forked('borrowed', ADA);
  const metadata = (await get(copy))['metadata'] as object;
  await send('PUT', 'scratch', { metadata });
  await send('PUT', 'scratch-old', { metadata: { ...metadata, fastpaca_copy: undefined } });
  const imported = (id: string, more = {}) =>
    send('POST', `${id}/messages`, {
      create: { metadata: { ...metadata, ...more } },
      imported: {},
      message: user(CARD),
    });
  await imported('renamed');
  await imported('same-id', { fastpaca_copy: 'same-id' });
  for (const id of ['scratch', 'scratch-old', 'renamed']) {
    assert.equal(await statusOf('DELETE', `${id}?purge=true`), 202);
    assert.equal(await statusOf('GET', root), 200, id);
  }
  await send('DELETE', `${root}?purge=true`);
  assert.equal(await statusOf('GET', 'same-id'), 404);
});

test('an anonymous copy that shares only short questions needs family=true', async () => {
  const ada = await chat('hours', ['Hi', 'Opening hours?', CARD, 'Q4']);
  const bob = await turn('hours', [...ada.history.slice(0, 4), user('I am Bob')], 'B');
  assert.notEqual(bob.id, ada.id);
  await send('DELETE', `${bob.id}?purge=true`);
  assert.equal(await statusOf('GET', ada.id), 200);
  await send('DELETE', `${bob.id}?purge=true&family=true`);
  assert.equal(await statusOf('GET', ada.id), 404);
});

test('a rewind that is refused for an id erases no copy', async () => {
  const { root, copy } = await forked('taken-id', ADA);
  await send('PUT', `${root}/messages/1`, { message: { ...user(CARD), id: 'first' } });
  for (const ids of [['first'], ['twice', 'twice']]) {
    const body = { to_seq: 2, messages: ids.map((id) => ({ ...user('New'), id })) };
    assert.ok((await statusOf('POST', `${root}/rewind?erase=true`, body)) >= 400);
    assert.deepEqual(await questionsIn(copy), [CARD, 'Q2', 'Edited']);
  }
});

test('equal words with another file are another message', async () => {
  const text = 'Please read this receipt';
  const files = {
    linked: (name: string) => `https://example.invalid/${name}.png`,
    stored: (name: string) => `data:image/png;base64,${btoa(name.repeat(20_000))}`,
  };
  for (const [app, urlOf] of Object.entries(files)) {
    const question = (name: string) => {
      const image = { type: 'image_url', image_url: { url: urlOf(name) } };
      return { role: 'user', content: [{ type: 'text', text }, image] } as unknown as Message;
    };
    const root = await turn(app, [question('passport')], 'A1', ADA);
    let { history } = root;
    for (const next of ['Q2', 'Q3', 'Q4'])
      ({ history } = await turn(app, [...history, user(next)], `To ${next}`, ADA));
    const copy = await turn(app, [...history.slice(0, 4), question('lunch')], 'B', ADA);
    await send('DELETE', `${root.id}/messages/1?erase=true`);
    assert.deepEqual(await questionsIn(copy.id), ['Q2', text]);
  }
});

test('family=true on an erased message names the copy that still has it', async () => {
  const { root, copy } = await forked('again-erased', ADA);
  const erase = (id: string, family: boolean) =>
    send('DELETE', `${id}/messages/1?erase=true&family=${family}`);
  await erase(root, false);
  const { status, text } = await erase(root, true);
  assert.equal(status, 409);
  assert.ok(text.includes(copy));
  for (const id of [copy, copy, root]) assert.equal((await erase(id, true)).status, 200);
});

test('reads stop searching for the family once its erasure is complete', async (t) => {
  const { root, copy } = await forked('settled', ADA);
  for (const seq of [1, 3]) {
    await send('DELETE', `${root}/messages/${seq}?erase=true`);
    await finish(root);
    assert.equal((await get(root))['erasing'], true);
    await finish(copy);
    const down = t.mock.method(Census.prototype, 'take', unavailable);
    assert.equal(await statusOf('GET', root), 503);
    down.mock.restore();
    assert.equal((await get(root))['erasing'], undefined);
  }
  const take = t.mock.method(Census.prototype, 'take');
  await get(root);
  assert.equal(take.mock.callCount(), 0);
});

test('a purge takes its own context although the search fails', async (t) => {
  const { root, copy } = await forked('unsearched', ADA);
  const down = t.mock.method(Census.prototype, 'take', unavailable);
  assert.equal(await statusOf('DELETE', `${root}?purge=true`), 503);
  down.mock.restore();
  assert.equal(await statusOf('GET', root), 404);
  await send('DELETE', `${root}?purge=true`);
  assert.equal(await statusOf('GET', copy), 404);
});

test('the erasure of a chat without copies takes a few commands, and scans no index', async (t) => {
  const { id } = await chat('lone', ['Q1', 'Q2'], ADA);
  const proposals = t.mock.method(node.router, 'propose');
  await send('DELETE', `${id}/messages/1?erase=true`);
  assert.equal(proposals.mock.callCount(), 9);
  const take = t.mock.method(Census.prototype, 'take');
  const scan = t.mock.method(DerivedRows.prototype, 'scan');
  await send('DELETE', `${id}?purge=true`);
  const uncached = scan.mock.calls.filter(({ arguments: [range] }) => range.isCached !== true);
  assert.deepEqual([proposals.mock.callCount(), take.mock.callCount(), uncached], [18, 2, []]);
});

test('a purge finds a copy whose root is beyond the fields that the index has', async () => {
  const { id: root, history } = await chat('wide', [CARD, 'Q2', 'Q3', 'Q4'], ADA);
  const metadata = Object.fromEntries(Array.from({ length: 70 }, (_, i) => [`f${i}`, i]));
  await send('PATCH', `${root}/metadata`, { metadata });
  const { id: copy } = await turn('wide', [...history.slice(0, 4), user('Edited')], 'B', ADA);
  await send('DELETE', `${root}?purge=true`);
  assert.equal(await statusOf('GET', copy), 404);
});

test('a history that was matched before the erasure is not stored after it', async (t) => {
  for (const [app, first, later] of [
    ['late-busy', ADA, ADA],
    ['late-sign-in', {}, ADA],
  ] as const) {
    const { id, history } = await chat(app, ['Q1', CARD, 'Q3'], first);
    const busy = first === ADA ? await hold(app, [...history, user('Slow')], ADA) : null;
    const calls = await node.store.atomicCalls();
    const double = t.mock.method(calls, 'begin', async (beginning: Beginning) => {
      double.mock.restore();
      clock.now += 1000;
      await send('DELETE', `${id}?purge=true`);
      return calls.begin(beginning);
    });
    model.next.push((seen) => say(seen, 'B'));
    await post(app, { messages: [...history, user('Q4')] }, later);
    await busy?.end('Late');
    assert.deepEqual(await contextsOf(app), [], app);
  }
});

test('a purge that is not complete yet scans for expiries only in the groups of its family', async (t) => {
  const { id } = await chat('unswept', ['Q1'], ADA);
  const listed = t.mock.method(node.storage, 'listed');
  await send('DELETE', `${id}?purge=true`);
  const scans = listed.mock.calls.filter(({ arguments: [, table] }) => table === 'expired');
  assert.equal(new Set(scans.map(({ arguments: [group] }) => group)).size, 8);
});

test('a purge names the members that it spares, in each of its answers', async () => {
  for (const [app, query] of Object.entries({ spared: '', 'spared-kept': '&keep_id=true' })) {
    const { root, copy } = await forked(app, ADA);
    await joinAsSupport(root);
    const version = query && `&if_version=${Number((await get(copy))['version'])}`;
    for (const expected of [202, 204]) {
      const { status, headers } = await send('DELETE', `${copy}?purge=true${query}${version}`);
      assert.equal(status, expected);
      assert.match(headers.get('fastpaca-warning') ?? '', new RegExp(`: ${root}\\. .*family=true`));
      await (query ? finish(copy) : propose({ type: 'purge_done', context: copy }));
    }
    for (const family of [false, true]) {
      const { headers } = await send('DELETE', `${copy}?purge=true&family=${family}`);
      assert.equal(headers.get('fastpaca-warning'), null);
    }
  }
  const { root } = await forked('none-spared', ADA);
  assert.equal((await send('DELETE', `${root}?purge=true`)).headers.get('fastpaca-warning'), null);
});
