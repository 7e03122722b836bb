/** `fastpaca import` reads an odd layout right, or says what is odd. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Spool } from '../../../cli/src/files/spool.ts';
import { createFormats, objectIn, readRecord, Refusal } from '../../../cli/src/formats/index.ts';
import { parseMap } from '../../../cli/src/formats/map-option.ts';
import type { ImportOptions } from '../../../cli/src/import/index.ts';
import { Plan } from '../../../cli/src/import/plan.ts';
import { readFile } from '../../../cli/src/import/read-files.ts';
import { save, zip } from '../files-fixtures.ts';
import { SAMPLES } from './import-samples.ts';

/** Each value is a file. They are passed in alphabetical order, as a shell does. */
function read(files: readonly unknown[], options: ImportOptions = {}) {
  const paths = files.map((each, i) =>
    save(typeof each === 'string' ? each : JSON.stringify(each), `m_${i}.json`),
  );
  return readPaths(paths.toSorted(), options);
}

async function readPaths(paths: readonly string[], options: ImportOptions) {
  const plan = new Plan(options, new Spool(16_384));
  try {
    for (const path of paths) await readFile(path, plan, options);
    const all = [...plan.conversations()];
    const messages = all.map((each) => [...plan.messages(each)]);
    return {
      ids: all.map(({ id }) => id),
      texts: messages.map((list) => list.map(({ parts }) => parts[0]?.['text'])),
      messages: messages.flat(),
      notes: [...plan.notes.keys()].join('\n'),
    };
  } finally {
    plan.close();
  }
}

const TEXTS = Array.from({ length: 12 }, (_, i) => (i % 2 === 0 ? 'Go on.' : `Line ${i}`));
const MESSAGES = TEXTS.map((content, i) => ({ role: i % 2 === 0 ? 'user' : 'assistant', content }));
const JOIN = { id: 'chat', join: true };
const PAIRS = { map: parseMap('question=q,answer=a') };
const minute = (i: number): string => new Date(Date.UTC(2026, 0, 1, 0, i)).toISOString();

test('files with one message each are joined in order, or a note says how', async () => {
  const layouts = {
    plain: MESSAGES,
    lists: MESSAGES.map((message) => [message]),
    csv: MESSAGES.map(({ role, content }) => `role,content\n${role},${content}\n`),
    numbered: MESSAGES.map((message, i) => ({ message, message_id: i })).toReversed(),
    'one time': MESSAGES.map((message) => ({ ...message, time: minute(0) })),
    turns: MESSAGES.map((message, i) => ({ ...message, turn: Math.floor(i / 2) })),
    shuffled: MESSAGES.map((_, i) => ({ ...MESSAGES[(i * 5) % 12], time: minute((i * 5) % 12) })),
  };
  for (const [name, files] of Object.entries(layouts)) {
    assert.deepEqual((await read(files, JOIN)).texts, [TEXTS], name);
    assert.match((await read(files)).notes, /--id NAME --join/, name);
    await assert.rejects(read(files, { id: 'chat' }), /--join/, name);
  }
  assert.match((await read(MESSAGES, JOIN)).notes, /numbers in their names/);
  assert.equal((await read([MESSAGES, MESSAGES, MESSAGES[0]])).notes, '');
});

test('the members of a zip file are joined by the numbers in their names', async () => {
  const members = MESSAGES.map((each, i) => [`m_${i}.json`, JSON.stringify(each)] as const);
  const path = save(zip(Object.fromEntries(members.toReversed())), 'folder.zip');
  assert.deepEqual((await readPaths([path], JOIN)).texts, [TEXTS]);
});

test('dumps of rows with ids are joined in the order given', async () => {
  const rows = MESSAGES.map((each, i) => ({ ...each, chat: 'c', id: 'qwertyuiopas'[i] }));
  const paths = [
    save(JSON.stringify(rows.slice(0, 6)), 'jan-31.json'),
    save(JSON.stringify(rows.slice(6)), 'feb-01.json'),
  ];
  const { texts, notes } = await readPaths(paths, { join: true });
  assert.deepEqual(texts, [TEXTS]);
  assert.match(notes, /in the order given/);
});

test('files are joined with a map, and by the conversation that they name', async () => {
  const map = parseMap('role=role,text=content');
  assert.deepEqual((await read(MESSAGES, { ...JOIN, map })).texts, [TEXTS]);
  const turns = [1, 2].map((i) => ({ q: `q${i}`, a: `a${i}` }));
  assert.deepEqual((await read(turns, { ...JOIN, ...PAIRS })).texts, [['q1', 'a1', 'q2', 'a2']]);
  assert.match((await read(turns, PAIRS)).notes, /--id NAME --join/);
  const named = ['a', 'b'].flatMap((chat) => MESSAGES.map((message) => ({ chat, ...message })));
  assert.deepEqual((await read(named, { join: true })).texts, [TEXTS, TEXTS]);
  assert.match((await read(named, JOIN)).notes, /different conversations/);
  assert.match((await read([MESSAGES, MESSAGES], { join: true })).notes, /--id NAME --join/);
});

test('two lists of texts are the turns of one conversation', async () => {
  const row = {
    chat: 'c',
    q: ['q1', 'q2', 'q3'],
    a: ['a1', null, 'a3'],
    at: [1, 2, 3].map(minute),
  };
  const { ids, texts, messages } = await read([row], { map: { ...PAIRS.map, time: 'at' } });
  assert.deepEqual([ids, texts], [['c'], [['q1', 'a1', 'q2', 'q3', 'a3']]]);
  assert.equal(messages.map(({ role }) => role[0]).join(''), 'uauua');
  assert.deepEqual(
    messages.map((each) => each.inserted_at),
    [1, 1, 2, 3, 3].map(minute),
  );
  const saves = [1, 2, 3].map((n) => ({ chat: 'c', q: row.q.slice(0, n), a: row.a.slice(0, n) }));
  assert.deepEqual((await read([saves], PAIRS)).texts, texts);
});

test('lists that cannot be paired are refused or named', async () => {
  const q = ['q1', 'q2'];
  await assert.rejects(read([{ q, a: ['a1'] }], PAIRS), /lists "q" and "a" have 2 and 1/);
  await assert.rejects(read([{ q, a: q }]), /--map question=/);
  await assert.rejects(read([{ role: ['user', 'assistant'], content: q }]), /or a list/);
  await assert.rejects(read([{ q, a: q }], { map: parseMap('role=q,text=a') }), /"q" is a list/);
  for (const list of [q.map((text) => ({ text })), JSON.stringify(q), "['q1', 'q2']"]) {
    assert.match((await read([{ q: list, a: list }], PAIRS)).notes, /lists .* one turn: "q", "a"/);
  }
  assert.match((await read([{ q, a: 'a1' }], PAIRS)).notes, /lists .* one turn: "q"$/);
  const sorting = await read([{ q: '[2,1]', a: '[1,2]' }], PAIRS);
  assert.deepEqual([sorting.texts, sorting.notes], [[['[2,1]', '[1,2]']], '']);
});

test('a column that names a person but makes no owner gets a note', async () => {
  const people = 'customer_id,username,uid,E-Mail,memberId,author,created_by,from_end_user_id';
  for (const column of people.split(',')) {
    const note = new RegExp(`no user_id.*owner: "${column}"$`, 'm');
    assert.match((await read([`role,content,${column}\nuser,Hi,ada\n`])).notes, note);
    assert.match((await read([`q,a,${column}\nHi,Ho,ada\n`], PAIRS)).notes, note);
    assert.match((await read([{ [column]: 'ada', messages: MESSAGES }])).notes, note);
    const owned = await read([`role,content,${column},userId\nuser,Hi,ada,7\n`]);
    assert.doesNotMatch(owned.notes, /no user_id/);
  }
  const others = 'sender,content,user_agent,order_id,email\nclient,Hi,curl,7,\n';
  const role = new Map([['client', 'user']]);
  assert.doesNotMatch((await read([others], { role })).notes, /no user_id/);
});

/** Copies of a value, each with one member replaced. */
function* withEachReplaced(value: unknown, odd: unknown): Generator<unknown> {
  if (typeof value !== 'object' || value === null) return;
  for (const [key, member] of Object.entries(value)) {
    for (const other of [odd, ...withEachReplaced(member, odd)]) {
      yield Array.isArray(value) ? value.with(Number(key), other) : { ...value, [key]: other };
    }
  }
}

function readRecords(records: readonly unknown[], formats = createFormats()): void {
  for (const record of records.flat().map(objectIn)) {
    const format = formats.find(({ recognises }) => recognises(record));
    const result = format && readRecord(format, record, { options: {}, isCsv: false, note() {} });
    if (result && 'records' in result) readRecords(result.records, formats);
  }
}

test('an object with a member toString, in any field of any format, is read or refused', () => {
  for (const { records } of SAMPLES) {
    for (const changed of withEachReplaced(records, { toString: 1 })) {
      try {
        readRecords(changed as unknown[]);
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
      }
    }
  }
});
