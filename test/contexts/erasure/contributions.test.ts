/** A person's erasure takes her titles, edits and votes out of a room, and leaves the others'. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeMessageRow, formerMessages, messageOf } from '../../../src/contexts/index.ts';
import { readAttachment, referenceText, TURN_FORMAT } from '../../../src/contexts/index.ts';
import type { Command, MessageRow, NewMessage } from '../../../src/contexts/index.ts';
import * as made from '../../support/contexts-fixture.ts';
import { after, erase } from '../models/erase-person.ts';
import { by, fresh, json, type Store } from '../models/people.ts';
import { stepOf } from '../models/restores.ts';

const NO_ID = new Uint8Array();
const said = (words: string) => made.message('user', [made.text(words)]);
/** Cy has written message 1, and Bob message 2. */
const room = () => fresh().put('').say('cy').say('bob', said('Noon?'));

function edit(store: Store, person: string, message: NewMessage | null): Store {
  const fields = { seq: 2, idText: NO_ID, ifVersion: -1, model: '', erase: false };
  const [authored = null] = message === null ? [] : by(person, [message]);
  return after(store, person, { type: 'edit', context: 'c', message: authored, ...fields });
}

function vote(store: Store, person: string, patch: object): Store {
  const fields = { seq: 2, idText: NO_ID, patchText: json(patch), bytesMax: 1_000_000 };
  return after(store, person, { type: 'patch_message', context: 'c', ...fields });
}

function shown(row: MessageRow): string {
  if (row.isErased === true) return 'erased';
  const { partsText, metadataText } = messageOf(row);
  const [{ text }] = JSON.parse(made.textOf(partsText)) as [{ text: string }];
  return `${row.author}: ${text} ${made.textOf(metadataText)}`;
}

/** All contents of a message, the oldest first. */
function contentsOf(store: Store, context = 'c', seq = 2): string[] {
  const present = decodeMessageRow(store.get('message', context, seq)) ?? assert.fail();
  const formers = [...formerMessages(store, context, seq, Number.MAX_SAFE_INTEGER)];
  return [...formers.map(({ row }) => row).toReversed(), present].map(shown);
}

/** Also checks that no row of the context has her id or her words. */
async function eraseAda(store: Store, context = 'c'): Promise<Store> {
  assert.equal(await erase(store, 'ada', context), 'nothing');
  for (const [name, value] of store.stored) {
    if (name.includes(`|${context}|`))
      assert.doesNotMatch(Buffer.from(value).toString('latin1'), /ada|HERS/, name);
  }
  return store;
}

const metadataOf = (store: Store, context = 'c') =>
  made.textOf(store.configOf(context).metadataText);

const METADATA: Record<string, [writes: [string, object][], left: string]> = {
  'her title goes': [[['ada', { title: 'HERS' }]], '{}'],
  "Bob's later title stays": [
    [
      ['ada', { title: 'HERS' }],
      ['bob', { title: 'Lunch' }],
    ],
    '{"title":"Lunch"}',
  ],
  'the title that she has replaced or deleted does not return': [
    [
      ['bob', { title: 'Card', topic: 'Card' }],
      ['ada', { title: 'HERS' }],
    ],
    '{}',
  ],
  'a value stays hers when others send it back': [
    [
      ['', { team: 'red' }],
      ['ada', { team: 'red', title: 'HERS' }],
      ['bob', { topic: 'Food', title: 'HERS', team: 'red' }],
      ['', { title: 'HERS', topic: 'Food', team: 'red', open: true }],
    ],
    '{"topic":"Food","team":"red","open":true}',
  ],
  'her part of an object goes, with its keys': [
    [
      ['ada', { notes: { ada: { text: 'HERS' } } }],
      ['bob', { notes: { ada: { text: 'HERS' }, bob: {} } }],
    ],
    '{"notes":{"bob":{}}}',
  ],
  'her elements of a list go, however they are spelt': [
    [
      ['ada', { pins: [{ by: 'ada', text: 'HERS' }, 1] }],
      ['bob', { pins: [2, { text: 'HERS', by: 'ada' }, 1, 1] }],
    ],
    '{"pins":[2,1]}',
  ],
  "the store's own fields stay": [
    [['ada', { app: 'shop', title: 'HERS', root_context: 'r', fastpaca_copy: true }]],
    '{"app":"shop","root_context":"r","fastpaca_copy":true}',
  ],
  'so do those of a stray': [
    [['ada', { title: 'HERS', fastpaca_stray: true, fastpaca_sought: ['m'] }]],
    '{"fastpaca_stray":true,"fastpaca_sought":["m"]}',
  ],
};

for (const [name, [writes, left]] of Object.entries(METADATA)) {
  test(`a room's metadata: ${name}`, async () => {
    const store = room();
    for (const [person, metadata] of writes) store.put(person, metadata);
    assert.equal(metadataOf(await eraseAda(store)), left);
  });
}

test('the title that she gave her own chat goes once it is shared', async () => {
  const store = fresh().put('ada', { title: 'HERS' }).say('bob');
  assert.equal(metadataOf(await eraseAda(store)), '{}');
});

test("her vote leaves all contents of Bob's message, and the others' votes stay theirs", async () => {
  const store = vote(room(), 'ada', { votes: { ada: 'HERS' } });
  await eraseAda(vote(store, 'cy', { votes: { cy: 1 } }));
  const voted = 'bob: Noon? {"votes":{"cy":1}}';
  assert.deepEqual(contentsOf(store), ['bob: Noon? {}', 'bob: Noon? {}', voted, voted]);
  assert.equal(await erase(store, 'cy'), '1');
  assert.deepEqual(new Set(contentsOf(store)), new Set(['bob: Noon? {}']));
});

test('the content before her edit returns only as a removed message, with later votes', async () => {
  const store = vote(edit(room(), 'ada', said('HERS')), 'cy', { up: 1 });
  const contents = ['bob: Noon? {}', 'erased', 'erased', 'bob: Noon? {"up":1}'];
  assert.deepEqual(contentsOf(await eraseAda(store)), contents);
  assert.equal(store.shown(), '1');
});

test("a value that she has replaced or deleted in Bob's message does not return", async () => {
  const store = vote(vote(room(), 'bob', { a: 1, b: 1 }), 'ada', { a: 'HERS', b: null });
  const contents = contentsOf(await eraseAda(store));
  assert.deepEqual([contents[1], contents.at(-1)], ['bob: Noon? {"a":1,"b":1}', 'bob: Noon? {}']);
  assert.equal(store.shown(), '1,2');
});

test('a later edit stays, and never falls back on an erased one', async () => {
  const store = edit(edit(room(), 'ada', said('HERS')), 'cy', said('One?'));
  assert.deepEqual(contentsOf(await eraseAda(store)), ['bob: Noon? {}', 'erased', 'bob: One? {}']);
  await erase(store, 'cy');
  assert.deepEqual(contentsOf(store), ['bob: Noon? {}', 'erased', 'erased', 'bob: Noon? {}']);
});

test('an edit that she has taken back herself leaves nothing', async () => {
  const store = edit(edit(room(), 'ada', said('HERS')), 'ada', said('Noon?'));
  assert.equal(contentsOf(await eraseAda(store)).at(-1), 'bob: Noon? {}');
  assert.equal(store.shown(), '1,2');
});

test('more contents than one step takes are erased, also those that share their parts', async () => {
  const store = vote(edit(room(), 'ada', said('HERS '.repeat(100))), 'ada', { note: 'HERS' });
  for (let up = 0; up < 30; up++) vote(store, 'cy', { up });
  assert.equal(contentsOf(await eraseAda(store)).at(-1), 'bob: Noon? {"up":29}');
});

test('a compaction that may quote her edit is withdrawn', async () => {
  const store = edit(room(), 'ada', said('HERS'));
  after(store, '', made.compact([said('A summary')]));
  assert.ok(store.head.window.replacementVersion > 0);
  await eraseAda(store);
  assert.equal(store.head.window.replacementCount, 0);
});

test("the file of her edit goes, and that of Bob's content stays", async () => {
  const [his, hers] = ['b'.repeat(64), 'c'.repeat(64)];
  const withFile = (store: Store, person: string, sha: string): Store => {
    const file = { sha, bytes: 3, piece: 0, content: new Uint8Array(3) };
    after(store, '', { type: 'attach', context: 'c', ...file });
    return edit(store, person, said(JSON.parse(`"AAAA${referenceText(sha)}"`) as string));
  };
  const store = await eraseAda(withFile(withFile(room(), 'bob', his), 'ada', hers));
  assert.deepEqual(readAttachment(store, 'c', his)?.seqs, [2]);
  assert.equal(readAttachment(store, 'c', hers), null);
});

test("a removed message loses her vote or her edit, and keeps Bob's words", async () => {
  for (const store of [vote(room(), 'ada', { note: 'HERS' }), edit(room(), 'ada', said('HERS'))]) {
    const contents = contentsOf(await eraseAda(edit(store, '', null)));
    assert.deepEqual([contents[0], contents.at(-1)], ['bob: Noon? {}', 'bob: Noon? {}']);
    assert.equal(store.shown(), '1');
  }
});

test('a deleted room loses her words, stays deleted, and keeps its age', async () => {
  const store = after(edit(room(), 'ada', said('HERS')), '', made.TOMBSTONE);
  const { updatedAt } = store.head;
  await eraseAda(store);
  assert.deepEqual([store.head.status, store.head.updatedAt], ['tombstoned', updatedAt]);
});

const contributed = () => vote(room().put('ada', { title: 'HERS' }), 'ada', { note: 'HERS' });

test('a fork carries her words as hers, and its own title as that of its maker', async () => {
  const store = contributed().fork('cy', { title: 'HERS', topic: 'Food' });
  await eraseAda(store, 'f');
  assert.equal(contentsOf(store, 'f').at(-1), 'bob: Noon? {}');
  assert.deepEqual(store.configOf('f').contributors, [{ person: 'cy', values: [0, 1] }]);
});

test('a fork that has only her edit of a message loses that message', async () => {
  const store = edit(room(), 'ada', said('HERS')).fork('', null);
  assert.equal(await erase(store, 'ada', 'f'), '2');
});

test("a message stays Bob's in a fork whose first content was her edit", async () => {
  const store = edit(room(), 'ada', said('HERS')).fork('', null);
  const [message = null] = by('bob', [said('One?')]);
  const fields = { seq: 2, idText: NO_ID, ifVersion: -1, model: '', erase: false };
  await eraseAda(after(store, 'bob', { type: 'edit', context: 'f', message, ...fields }), 'f');
  assert.equal(await erase(store, 'bob', 'f'), '2');
});

test('a rewind that stores a message again keeps her vote hers', async () => {
  const store = contributed();
  const again = { ...said('Noon?'), metadataText: json({ note: 'HERS' }) };
  after(store, 'cy', made.append(by('cy', [again]), { rewindTo: 1 }));
  await eraseAda(store);
  assert.equal(contentsOf(store, 'c', 3).at(-1), 'bob: Noon? {}');
});

test('a backup carries her words as hers, which older replicas cannot read', async () => {
  const step = stepOf(contributed());
  const restore: Command = { ...step, config: step.last?.config ?? assert.fail() };
  const store = fresh();
  store.format = TURN_FORMAT;
  assert.equal(made.codeOf(store.run({ ...restore, last: null }).reply), 'invalid_command');
  assert.equal(metadataOf(await eraseAda(after(fresh(), '', restore))), '{}');
});

test('metadata that is too large to be followed makes her erasure name the room', async () => {
  const store = vote(vote(room(), 'ada', { note: 'HERS' }), 'cy', { long: 'x'.repeat(70_000) });
  assert.equal(await erase(store), 'nothing, named');
});
