/** A refused or repeated write leaves nothing: no file, and after an erasure no entry in the log. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import {
  COMMAND_FORMAT,
  encodeCommand,
  formerKey,
  type Command,
} from '../../src/contexts/index.ts';
import { eraseMessages } from '../../src/jobs/message-erasure.ts';
import { DONE, PURGE, stepOf } from '../contexts/models/restores.ts';
import { HI, play, startApi, talk } from '../http/tables.ts';
import { created, user } from '../support/contexts-fixture.ts';

const { app, node } = await startApi();

function photo(fill: number): { message: string; sha: string } {
  const content = Buffer.alloc(60_000, Uint8Array.of(0, fill));
  const url = `data:image/png;base64,${content.toString('base64')}`;
  return {
    message: `{role: user, parts: [{type: file, mediaType: "image/png", url: "${url}"}]}`,
    sha: hash('sha256', content),
  };
}

const entriesOf = (id: string): number => node.host.status(groupOf(id))?.applied ?? assert.fail();

test('a refused write stores none of its files', async () => {
  const { message, sha } = photo(1);
  await play(
    app,
    'refused',
    `
    PUT ~ {} => 201
    POST ~/messages {message: {id: a, role: user, content: hi}} | idempotency-key: k => 201
    POST ~/messages {message: ${message}} | idempotency-key: k => 409
    POST ~/messages {message: ${message}, if_version: 0} => 409
    PUT ~/messages/7 {message: ${message}} => 404
    POST ~/rewind {to_seq: 7, messages: [${message}]} => 404
    POST ~/compact {replacement: [${message}], if_version: 0} => 409
    POST ~/drafts/none/finish {message: ${message}} => 404
    GET ~/attachments/${sha} => 404`,
  );
  assert.equal(node.machine.rowsOf('refused').get('attachment', 'refused', sha), undefined);
  await play(
    app,
    'refused',
    `
    POST ~/compact {replacement: [${message}]} => 200
    GET ~/attachments/${sha} => 200`,
  );
});

test('after an erasure, repeated and refused writes get their answers without an entry', async () => {
  const { message } = photo(2);
  const sent = `POST ~/messages {message: ${message}, create: true} | idempotency-key: k`;
  await play(
    app,
    'erased',
    `
    ${sent} => 201 seq: 1
    DELETE ~/messages/1?erase=true => 200`,
  );
  const entries = entriesOf('erased');
  await play(
    app,
    'erased',
    `
    ${sent} => 201 seq: 1, "@idempotent-replayed": "true"
    PUT ~/messages/1 {message: ${message}} => 404`,
  );
  assert.equal(entriesOf('erased'), entries);
  await play(
    app,
    'erased',
    `
    POST ~/messages {message: ${message}} => 201 seq: 2
    DELETE ~?purge=true => 202`,
  );
  const purged = entriesOf('erased');
  await play(
    app,
    'erased',
    `${sent} => 409 error: context_purged
    PUT ~ {metadata: {name: Ann}} => 409
    POST ~/drafts {metadata: {name: Ann}} => 409`,
  );
  assert.equal(entriesOf('erased'), purged);
});

test('a 404 advises a PUT only where a PUT creates the context', async () => {
  const advisesPut = async (path: string) => {
    const response = await app.inject(`/v1/contexts/advised${path}`);
    assert.equal(response.statusCode, 404);
    return response.body.includes('PUT');
  };
  const advice = () => Promise.all(['', '/messages', '/context'].map(advisesPut));
  assert.deepEqual(await advice(), [true, true, true]);
  await play(
    app,
    'advised',
    `PUT ~ {} => 201
    DELETE ~?purge=true => 202
    PUT ~ {} => 409`,
  );
  assert.deepEqual(await advice(), [false, false, false]);
});

test('a 404 advises no PUT to an id that an unfinished restore holds', async () => {
  const step = stepOf(created({}, [user()]), { context: 'held', last: null });
  await node.router.propose(groupOf('held'), encodeCommand(step, COMMAND_FORMAT), 'normal');
  await play(app, 'held', 'PUT ~ {} => 409 error: context_exists');
  for (const method of ['GET', 'DELETE'] as const) {
    const response = await app.inject({ method, url: '/v1/contexts/held' });
    assert.equal(response.statusCode, 404);
    assert.match(response.body, /restore is unfinished/);
    assert.doesNotMatch(response.body, /PUT/);
  }
});

test('a repeated fork brings no erased file back, and a refused one enters no log', async () => {
  const { message, sha } = photo(3);
  await play(
    app,
    'source',
    `
    POST ~/messages {message: ${message}, create: true} => 201
    POST ~/fork {id: copy} => 201
    DELETE /contexts/copy/messages/1?erase=true => 200
    PUT /contexts/taken {} => 201`,
  );
  const propose = (command: Command) =>
    node.router.propose(groupOf('copy'), encodeCommand(command, 1), 'normal');
  await eraseMessages({ storage: node.storage, group: groupOf('copy'), context: 'copy', propose });
  const entries = ['copy', 'taken'].map(entriesOf);
  await play(
    app,
    'source',
    `
    POST ~/fork {id: copy} => 201
    POST ~/fork {id: taken} => 409`,
  );
  assert.equal(node.machine.rowsOf('copy').get('attachment', 'copy', sha), undefined);
  assert.deepEqual(['copy', 'taken'].map(entriesOf), entries);
});

test('versions that a restore skipped are refused by name', async () => {
  const run = (command: Command) =>
    node.router.propose(groupOf('c'), encodeCommand(command, COMMAND_FORMAT), 'normal');
  const step = stepOf(created({}, [user()]));
  await play(app, 'c', `POST ~/messages {${talk(3)}, create: true} => 201`);
  for (const command of [PURGE, DONE, step]) await run(command);
  await play(
    app,
    'c',
    `
    GET ~/messages?after_version=3 => 409 error: conflict
    POST ~/messages {message: ${HI}} => 201 version: 6
    GET ~/messages?after_version=1 => 200 messages.seq: [2]
    GET ~/messages?after_version=3 => 409 error: conflict
    GET ~/context?at_version=3 => 400 message: "Version 3 was skipped when this context was restored from a backup."
    POST ~/usage {version: 3, input_tokens: 9} => 400
    POST ~/usage {version: 5, input_tokens: 9} => 200`,
  );
});

test('a retry that is older than a purge with keep_id stores nothing, and a new write may use its key', async () => {
  const body = { message: { role: 'user', content: 'hi' }, create: true };
  const write = (headers: object) =>
    app.inject({
      method: 'POST',
      url: '/v1/contexts/emptied/messages',
      headers: { 'idempotency-key': 'k', ...headers },
      payload: body,
    });
  await play(app, 'emptied', `POST ~/messages {message: ${HI}, create: true} => 201`);
  assert.equal((await write({})).statusCode, 201);
  assert.equal((await write({ 'fastpaca-retry-age': '9000' })).json().seq, 2);
  await play(app, 'emptied', 'wait 1000\nDELETE ~?purge=true&keep_id=true => 202\nwait 2000');
  const entries = entriesOf('emptied');
  const late = await write({ 'fastpaca-retry-age': '3000' });
  assert.deepEqual([late.statusCode, late.json().error], [409, 'idempotency_conflict']);
  assert.equal(entriesOf('emptied'), entries);
  await play(
    app,
    'emptied',
    `wait 3000\nPOST ~/rewind {to_seq: 0, messages: [${HI}]} | fastpaca-retry-age: 3000 => 409`,
  );
  assert.equal((await write({ 'fastpaca-retry-age': '1.5' })).statusCode, 400);
  assert.equal((await write({ 'fastpaca-retry-age': '1999' })).json().seq, 3);
});

test('votes on a long answer share its parts, and each former content reads whole', async () => {
  const [first, second] = ['a', 'b'].map((letter) => letter.repeat(4000));
  const vote = (n: number): string => `PATCH ~/messages/1/metadata {metadata: {vote: ${n}}} => 200`;
  await play(
    app,
    'voted',
    `
    POST ~/messages {message: {role: assistant, content: ${first}}, create: true} => 201
    ${[1, 2, 3].map(vote).join('\n')}
    PUT ~/messages/1 {message: {role: assistant, content: ${second}}} => 200
    ${[4, 5, 6].map(vote).join('\n')}
    GET ~/messages?include=all => 200 messages.metadata.vote: [absent, 1, 2, 3, absent, 4, 5, 6]
    GET ~/messages?include=all => 200 messages.parts.text: [${[first, second].flatMap((text) => Array(4).fill(`[${text}]`))}]
    GET ~/context?at_version=3 => 200 messages.parts.text: [[${first}]], messages.metadata.vote: [2]`,
  );
  const rows = node.machine.rowsOf('voted');
  const isWhole = (number: number): boolean =>
    (rows.get('former', 'voted', formerKey(1, number))?.length ?? 0) > 4000;
  assert.deepEqual([0, 1, 2, 3, 4, 5, 6].filter(isWhole), [0, 4]);
});
