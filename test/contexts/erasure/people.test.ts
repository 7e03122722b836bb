/** Whose a context is, and what the erasure of a person takes of it (docs/retention.md). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { removalOf } from '../../../src/contexts/records/commands.ts';
import { seqsOf } from '../../../src/base/seq-ranges.ts';
import {
  decodeMessageRow,
  decodeTerm,
  encodeCommand,
  ERASED_AT_ONCE,
  erasedSeqs,
  erasuresOf,
  labelledFields,
  listDrafts,
  mayHaveHadTerms,
  filterHashes,
  storedTerms,
  personHash,
  personTerm,
  retainedFields,
} from '../../../src/contexts/index.ts';
import { screen } from '../../../src/replication/keep-out-of-log.ts';
import * as made from '../../support/contexts-fixture.ts';
import { assistant, codeOf, system, textOf, user } from '../../support/contexts-fixture.ts';
import {
  anonymous,
  by,
  DONE,
  edit,
  fresh,
  json,
  named,
  older,
  openDraft,
} from '../models/people.ts';
import { repeat, room, START, type Store } from '../models/people.ts';
import { stepOf } from '../models/restores.ts';

/** The shares of Ada, Bob and Cy. */
const SHARES: Record<string, [() => Store, string]> = {
  'she creates it by an append': [() => fresh().say('ada'), 'whole none none'],
  'she creates it by a PUT': [() => fresh().put('ada').say(''), 'whole none none'],
  'she asks first, after a greeting': [
    () => fresh().say('', system(), assistant()).say('ada'),
    'part none none',
  ],
  'somebody without a name has asked before her': [() => anonymous().say('ada'), 'part none none'],
  'a third person writes': [() => room().say('cy'), 'part part part'],
  'the program names her, and Bob writes': [() => named('ada').say('bob'), 'whole part none'],
  'a PUT leaves her user_id out': [() => named('ada').put('').say('bob'), 'whole part none'],
  'a PUT leaves out that of an earlier release': [
    () => older({ user_id: 'ada' }).put(''),
    'whole none none',
  ],
  'Bob writes in hers of an earlier release': [
    () => older({ user_id: 'ada' }).say('bob'),
    'whole part none',
  ],
  'the program changes her user_id': [
    () => named('ada').say('ada').put('', { user_id: 'bob' }),
    'none whole none',
  ],
  'it does so after leaving hers out': [
    () => named('ada').say('ada').put('').put('', { user_id: 'bob' }),
    'none whole none',
  ],
  'she writes again after that': [
    () => named('ada').put('', { user_id: 'bob' }).say('ada'),
    'part whole none',
  ],
  'the program gives the one that she created to Bob': [
    () => fresh().say('ada').put('', { user_id: 'bob' }),
    'part whole none',
  ],
  'the program gives a room to Cy': [() => room().put('', { user_id: 'cy' }), 'part part whole'],
  'Bob only sets a title': [() => fresh().say('ada').put('bob', { a: 1 }), 'part part none'],
  'her request repeats an anonymous one': [() => repeat(anonymous(), 'ada'), 'whole none none'],
  'it repeats only a part': [() => repeat(anonymous(), 'ada', 1), 'none none none'],
  'the repeated one goes on': [() => repeat(anonymous(), 'ada').say(''), 'none none none'],
  'Bob goes on in it': [() => repeat(anonymous(), 'ada').say('bob'), 'none part none'],
  'her request repeats that of Bob': [() => repeat(fresh().say('bob'), 'ada'), 'none whole none'],
  'an import begins with a question without a name': [
    () => fresh().say('', user(), ...by('ada', [user()])),
    'part none none',
  ],
  'one import has two authors': [
    () => fresh().say('', ...by('ada', [user()]), ...by('bob', [user()])),
    'part part none',
  ],
};

for (const [name, [make, shares]] of Object.entries(SHARES)) {
  test(`shares of a context: ${name}`, () => assert.equal(make().shares(), shares));
}

test('a second speaker makes a context shared', () => {
  assert.equal(room().shares(), 'part part none');
});

const FORKS: Record<string, [() => Store, string]> = {
  'without her user_id': [() => named('ada').say('ada').fork('', {}), 'whole none none'],
  'of an earlier release': [() => older({ user_id: 'ada' }).fork('', {}), 'whole none none'],
  'for Bob': [() => named('ada').say('ada').fork('', { user_id: 'bob' }), 'part whole none'],
  'of a room': [() => room().fork('cy', null), 'part part whole'],
  'of a template': [() => anonymous().fork('cy', null), 'none none whole'],
  'for Cy, after her account was merged': [
    () => named('ada').say('ada').put('', { user_id: 'bob' }).fork('', { user_id: 'cy' }),
    'none part whole',
  ],
};

for (const [name, [make, shares]] of Object.entries(FORKS)) {
  test(`shares of a fork ${name}`, () => assert.equal(make().shares('f'), shares));
}

test('a restore from a backup indexes the authors again', () => {
  const step = stepOf(room());
  const store = fresh();
  store.run({ ...step, config: step.last?.config ?? assert.fail() });
  assert.equal(store.shares(), 'part part none');
});

test('an append of the owner writes no more rows than one without a name', () => {
  const tables = (person: string) => {
    const store = fresh().say(person);
    const origin = { person, beganAt: store.now };
    const { writes } = store.run({ ...made.append(by(person, [user()])), origin });
    return writes.map(({ table }) => table);
  };
  assert.deepEqual(tables('ada'), tables(''));
});

test('a context keeps its application and its user when its metadata is replaced', () => {
  const store = fresh().put('', { app: 'shop', user_id: 17 }).put('', { title: 'a' }).put('', {});
  assert.deepEqual(retainedFields(store.configOf('c')), { user_id: '17', app: 'shop' });
  assert.equal(labelledFields(store.configOf('c')).get('app'), 'shop');
  assert.deepEqual(decodeTerm(store.get('metadata', '["app","shop"]', ''))?.contexts, ['c']);
  store.put('', { app: 'other', user_id: 17 });
  assert.deepEqual(retainedFields(store.configOf('c')), {});
  assert.equal(store.get('metadata', '["app","shop"]', ''), undefined);
});

test("a person's messages include the nameless answers to her questions", () => {
  const store = fresh().say('', system());
  store.say('ada').say('', assistant()).say('bob').say('', assistant());
  store.say('ada').say('bob').say('', assistant(), system(), assistant());
  store.say('ada').say('cy', assistant());
  assert.deepEqual(store.seqsOf('ada'), [2, 3, 6, 8, 10, 11]);
  assert.deepEqual(store.seqsOf('bob'), [4, 5, 7, 8, 10]);
});

test('an answer is hers also on the next page', () => {
  const store = room().say('bob', ...Array.from({ length: 253 }, () => user()));
  assert.deepEqual(store.say('ada').say('', assistant()).seqsOf('ada'), [1, 256, 257]);
});

test("an edited message stays its author's", () => {
  const store = room();
  store.send('cy', edit('cy', 1));
  store.send('', edit('', 2));
  const authors = [1, 2].map((seq) => decodeMessageRow(store.get('message', 'c', seq))?.author);
  assert.deepEqual(authors, ['ada', 'bob']);
  assert.deepEqual([store.seqsOf('ada'), store.seqsOf('cy')], [[1], []]);
});

test('messages that a rewind appends again keep their authors', () => {
  const said = (words: string) => made.message('user', [made.text(words)]);
  const store = fresh().put('').say('ada', said('mine')).say('bob', said('his'));
  store.send('bob', made.append(by('bob', ['new', 'mine', 'his'].map(said)), { rewindTo: 0 }));
  assert.deepEqual(store.seqsOf('ada'), [1, 4]);
  assert.deepEqual(store.seqsOf('bob'), [2, 3, 5]);
});

test('a merged message does not return to its first author when it is stored again', () => {
  const merged = () => named('ada').say('ada', user()).put('', { user_id: 'bob' });
  const rewind = { ...made.append([user()]), rewindTo: 0 };
  for (const command of [rewind, edit('', 1)]) {
    const store = merged();
    assert.equal(store.send('', command), 'ok');
    assert.equal(store.shares(), 'none whole none', command.type);
  }
  assert.equal(merged().fork('', null).shares('f'), 'none whole none');
});

test('her context is purged whole, but not a room, and not one that is in use', () => {
  const purge = (store: Store, updatedBefore: number | null) => {
    const { reply } = store.run({
      type: 'purge_owned',
      context: 'c',
      person: 'ada',
      updatedBefore,
    });
    return [reply.ok && 'share' in reply && reply.share, store.head.status];
  };
  assert.deepEqual(purge(fresh().say('ada'), null), ['whole', 'purged']);
  assert.deepEqual(purge(room(), null), ['part', 'active']);
  assert.deepEqual(purge(fresh().say('ada'), START), ['none', 'active']);
});

test('the purge of a room waits for each of its authors, and leaves none in the index', () => {
  const store = room();
  store.run({ type: 'purge', context: 'c' });
  const purging = store.get('purging', 'c', '') ?? assert.fail();
  assert.ok(mayHaveHadTerms(purging, [personTerm('bob')]));
  const rows = ['"ada"', '"bob"'].map((key) => ({ table: 'author' as const, key }));
  store.run({ type: 'purge_step', context: 'c', rows });
  assert.equal(store.shares(), 'none none none');
});

test('an erasure in a room takes her messages, drafts and id, and leaves the rest', () => {
  const store = fresh().put('');
  store.say('ada').send('ada', openDraft('hers'));
  store.say('bob').send('bob', openDraft('his'));
  store.say('ada', user(), assistant()).say('bob');
  const { updatedAt } = store.head;
  assert.deepEqual(store.eraseAuthor('ada'), DONE);
  assert.deepEqual(seqsOf(erasedSeqs(store, 'c')), [1, 3, 4]);
  assert.equal(store.shown(), '2,5');
  assert.deepEqual(listDrafts(store, 'c'), { open: ['his'], ended: [] });
  assert.equal(store.shares(), 'none part none');
  assert.equal(erasuresOf(store, 'c').at(-1)?.person, personHash('', 'ada'));
  assert.equal(store.head.updatedAt, updatedAt);
  assert.equal(store.say('cy').shares(), 'none part part');
});

test("a draft ends with its person's question, even if another has spoken before it opened", () => {
  const store = room().say('bob', assistant()).say('ada').say('bob');
  store.send('ada', openDraft('hers'));
  store.send('bob', openDraft('his'));
  store.run({ type: 'edit', context: 'c', ...removalOf(store.head.lastSeq - 1) });
  assert.deepEqual(listDrafts(store, 'c'), { open: ['his'], ended: ['hers'] });
});

test('a deleted room loses her messages, and stays deleted', () => {
  const store = room();
  store.run(made.TOMBSTONE);
  assert.deepEqual(store.eraseAuthor('ada'), DONE);
  assert.deepEqual([store.head.status, seqsOf(erasedSeqs(store, 'c'))], ['tombstoned', [1]]);
});

test('a compaction of hers goes, even if she has written no message', () => {
  const store = named('bob').say('bob');
  store.send('ada', made.compact(by('ada', [user()])));
  assert.equal(store.shown(), 'r0');
  assert.deepEqual(store.eraseAuthor('ada'), DONE);
  assert.equal(store.shown(), '');
  assert.equal(textOf(store.configOf('c').metadataText), '{"user_id":"bob"}');
});

test('she stays in the index if she has written since her messages were read', () => {
  const store = room();
  const read = { seqs: store.seqsOf('ada'), readVersion: store.head.version };
  assert.deepEqual(store.say('ada').eraseAuthor('ada', read), { ...DONE, isDone: false });
  assert.equal(store.shares(), 'part part none');
  const tooMany = { ...read, seqs: Array.from({ length: ERASED_AT_ONCE + 1 }, () => 1) };
  assert.equal(codeOf(store.eraseAuthor('ada', tooMany)), 'invalid_command');
});

test('a write that began before the erasure of its person is refused', () => {
  const store = fresh();
  const create = (metadata: object) => made.put({ metadataText: json(metadata) });
  const screened = (person: string) =>
    screen(store, encodeCommand({ ...create({}), origin: { person, beganAt: START } }, 9));
  store.fence('ada', true);
  assert.deepEqual(screened('ada'), { ok: false, code: 'write_fenced' });
  assert.equal(screened('bob'), null);
  assert.equal(store.send('ada', create({}), START), 'write_fenced');
  assert.equal(store.send('', create({ user_id: 'ada' }), START), 'write_fenced');
  assert.equal(store.send('bob', create({}), START), 'ok');
  assert.equal(store.say('ada').shares(), 'part part none');
});

test('a repeated erasure replaces a fence that wrong clocks have set in the future', () => {
  const store = fresh();
  const metadataText = json({ a: 1, b: 2 });
  const hashes = filterHashes('', storedTerms('', { metadataText }));
  const fence = { type: 'fence', context: '', hashes, isFinal: true } as const;
  store.run(fence, START + 3_600_000);
  assert.equal(store.send('', made.put({ metadataText }), START + 1), 'write_fenced');
  store.run(fence, START);
  assert.equal(store.send('', made.put({ metadataText }), START + 1), 'ok');
});

test('a fence that is not final refuses no write, so that the erasure finds it', () => {
  const store = fresh();
  store.fence('ada', false);
  assert.equal(store.send('ada', made.put(), START), 'ok');
  assert.equal(store.shares(), 'whole none none');
});
