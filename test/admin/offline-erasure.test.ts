/** The erasure of people from saved rows, and the register by which a restore knows of them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eraseOffline } from '../../src/admin/offline-erasure.ts';
import { personDigest } from '../../src/catalog/index.ts';
import { markedAnswers, markWrites } from '../../src/contexts/records/answer-marks.ts';
import { ERASURES_MAX, pastErasures, RESTORED_TABLES } from '../../src/contexts/index.ts';
import type { RowKey, StoredRow, Table } from '../../src/contexts/index.ts';
import { edit, fresh, named, START, type Store } from '../contexts/models/people.ts';
import { message, text } from '../support/contexts-fixture.ts';

const asks = (words: string) => message('user', [text(words)]);
const answers = (words: string) => message('assistant', [text(words)]);

function savedRows(store: Store): StoredRow[] {
  return [...store.stored].flatMap(([name, value]) => {
    const [table, context, key] = name.split('|') as [Table, string, string];
    const isNumber = RESTORED_TABLES[table]?.keys === 'number';
    return context === 'c' ? [{ table, context, key: isNumber ? Number(key) : key, value }] : [];
  });
}

/** The planted words and the names that remain in any row; null if no row does. */
async function remainsOf(store: Store, ...people: string[]): Promise<string[] | null> {
  const rows = savedRows(store);
  const remainder = await eraseOffline({ context: 'c', rows, people, stampMs: store.now });
  if (remainder === null) return null;
  const all = remainder.rows.map(({ key, value }) => `${key} ${Buffer.from(value).toString()}`);
  return [...new Set(all.join().match(/[A-Z]{3}-\w|ada|bob|eve/g))].toSorted();
}

function roomOf(...people: string[]): Store {
  const store = fresh().put('');
  for (const person of people) {
    const word = person.toUpperCase();
    store.say(person, asks(`${word}-Q`)).say('', answers(`${word}-A`));
  }
  return store;
}

test('a room loses the questions, answers and ids of its erased people, and no others', async () => {
  const room = roomOf('ada', 'bob', 'eve', 'ada');
  assert.deepEqual(await remainsOf(room, 'ada', 'eve'), ['BOB-A', 'BOB-Q', 'bob']);
});

test("her edit of another's message goes, and his words stay", async () => {
  const room = roomOf('ada', 'bob');
  assert.equal(room.send('ada', edit('ada', 3)), 'ok');
  assert.deepEqual(await remainsOf(room, 'ada'), ['BOB-A', 'BOB-Q', 'bob']);
});

test('the answers to her lose their marks, and the others keep theirs', async () => {
  const room = roomOf('ada', 'bob');
  for (const seq of [2, 4]) {
    for (const { table, context, key, value } of markWrites(room, { context: 'c', seq }, [
      `m${seq}`,
    ]))
      room.stored.set(`${table}|${context}|${key}`, value ?? assert.fail());
  }
  const erasure = { context: 'c', rows: savedRows(room), people: ['ada'], stampMs: room.now };
  const { rows } = (await eraseOffline(erasure)) ?? assert.fail();
  const get = (table: Table, _: string, key: RowKey) =>
    rows.find((row) => row.table === table && row.key === key)?.value;
  assert.deepEqual(markedAnswers({ get }, 'c'), [{ mark: 'm4', seq: 4 }]);
});

test('a deleted room loses them too', async () => {
  const room = roomOf('ada', 'bob');
  room.run({ type: 'tombstone', context: 'c' }, ++room.now);
  assert.deepEqual(await remainsOf(room, 'ada'), ['BOB-A', 'BOB-Q', 'bob']);
});

test('nothing remains of a conversation that she owns', async () => {
  assert.equal(await remainsOf(named('ada').say('bob', asks('BOB-Q')), 'ada'), null);
});

test('she may have more messages than a conversation can list as being erased', async () => {
  const room = roomOf('bob');
  for (let count = 0; count <= ERASURES_MAX; count += 50)
    room.say('ada', ...Array.from({ length: 50 }, () => asks('ADA-Q')));
  assert.deepEqual(await remainsOf(room, 'ada'), ['BOB-A', 'BOB-Q', 'bob']);
});

test('the digest of a person never changes, and differs between tenants', () => {
  assert.equal(personDigest('', 'ada'), '1sNxWxjPOPd4LtNAUoS7EP');
  assert.notEqual(personDigest('acme', 'ada'), personDigest('', 'ada'));
});

test('the register has the last erasure of each scope, and an undo spares later ones', () => {
  const store = fresh();
  const ofAda = { context: '', digest: personDigest('', 'ada') };
  const entries = () =>
    pastErasures(store, ofAda.digest).map(
      ({ atMs, scope }) => `${scope.join()} at ${atMs - START}`,
    );
  for (const [at, scope] of [[1], [2], [1]].entries())
    store.run({ type: 'note_erasure', ...ofAda, scope }, START + at);
  assert.deepEqual(entries(), ['2 at 1', '1 at 2']);
  const kept = [{ atMs: START, scope: [3] }];
  store.run({ type: 'undo_erasure', ...ofAda, upToMs: START + 1, kept });
  assert.deepEqual(entries(), ['3 at 0', '1 at 2']);
  store.run({ type: 'undo_erasure', ...ofAda, upToMs: START + 2, kept: [] });
  assert.equal(store.stored.size, 0);
});
