/** A refused or repeated write leaves nothing: no file, and after an erasure no entry in the log. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { groupOf } from '../../src/base/constants.ts';
import { play, startApi } from '../http/tables.ts';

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
  await play(app, 'erased', `${sent} => 409 error: context_purged`);
  assert.equal(entriesOf('erased'), purged);
});
