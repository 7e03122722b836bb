/** The erasure, the bill and the feed of a context that is not one person's (docs/retention.md). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seqsOf } from '../../src/base/seq-ranges.ts';
import { billedIn, DEFAULT_CONFIG, departedHashes } from '../../src/contexts/index.ts';
import { ownershipOf, personHash, RESERVED_MS } from '../../src/contexts/index.ts';
import { POSITION_FORMAT, ROOM_FORMAT, TURN_FORMAT } from '../../src/contexts/index.ts';
import { COMMAND_FORMAT, removalOf, type Command } from '../../src/contexts/index.ts';
import * as made from '../support/contexts-fixture.ts';
import { assistant, system, user } from '../support/contexts-fixture.ts';
import { after, erase, isNamed, peopleOf } from './models/erase-person.ts';
import {
  anonymous,
  edit,
  fresh,
  json,
  named,
  older,
  repeat,
  room,
  type Store,
} from './models/people.ts';
import { begin } from './marks/calls.ts';
import { stepOf } from './models/restores.ts';

const TITLE = { title: 'My diagnosis' };
const announcement = () => made.message('announcement', [made.text('Release 2 is out.')]);

function vote(store: Store, person: string, seq: number): Store {
  const patch = { idText: new Uint8Array(), patchText: json({ vote: 1 }), bytesMax: 10_000 };
  return after(store, person, { type: 'patch_message', context: 'c', seq, ...patch });
}

function instruct(person: string): Store {
  const summary = { instructions: 'Keep my diagnosis.', tokens: 0 };
  return after(room(), person, made.put({ policy: made.policy({ strategy: 'summary', summary }) }));
}

function report(store: Store, person: string): Store {
  const counts = { inputTokens: 10, outputTokens: 5, cachedTokens: 0, toolTokens: 0 };
  return after(store, person, {
    type: 'model_call',
    context: 'c',
    version: store.head.version,
    ...counts,
  });
}

/** Written by 0.3.0, and then upgraded. */
function released(write: (store: Store) => Store): Store {
  const store = fresh();
  store.format = POSITION_FORMAT;
  write(store).format = ROOM_FORMAT;
  return store;
}

/** Written by 0.5.0, which stored no editors or voters, and then upgraded. */
function withoutContributions(write: (store: Store) => Store): Store {
  const store = fresh();
  store.format = TURN_FORMAT;
  write(store.put('').say('ada').say('bob')).format = COMMAND_FORMAT;
  return store;
}

const byBackend = (metadata = {}) => fresh().put('', metadata).say('', system());
const hers = (metadata = {}) => fresh().put('ada', metadata).say('ada').say('', assistant());
const channel = (store: Store) => store.put('').say('ada').say('', user());

const ERASURES: Record<string, [() => Store, string, person?: string]> = {
  'she created it, and a backend has posted': [() => hers().say('', user()), 'purged'],
  "it has only her messages, the model's and a system prompt": [
    () =>
      byBackend(TITLE)
        .say('ada')
        .say('', assistant(), made.message('ai', [made.text('a')])),
    'purged',
  ],
  'announcements follow her question': [
    () => byBackend().say('ada').say('', announcement(), assistant()),
    '2,4, named',
  ],
  'they follow it in a room that Bob has opened': [
    () => fresh().say('bob').say('ada').say('', announcement()),
    '2, named',
  ],
  'nameless messages of the model follow an answer that has her name': [
    () => fresh().say('bob').say('ada').say('ada', assistant()).say('', assistant(), assistant()),
    '2,3, named',
  ],
  'Bob speaks during her tool call': [
    () => {
      const called = room().say('', assistant()).say('ada');
      called.say('', made.message('assistant', [made.call('a')])).say('bob');
      return called.say('', made.message('tool', [made.result('a')]), assistant());
    },
    '1,3,4,5,7,8',
  ],
  'it begins with a greeting': [() => byBackend().say('', assistant()).say('ada'), '3, named'],
  'Bob has only voted': [() => vote(hers(), 'bob', 2), '1,2'],
  'she spoke second in a room with a title and a system prompt': [
    () => byBackend(TITLE).say('bob').say('ada').say('', assistant()),
    '3,4',
  ],
  'she asked first in the room that Bob has created': [
    () => fresh().put('bob', TITLE).say('ada'),
    '1',
  ],
  "the gateway's fields are its only metadata": [() => hers({ app: 'shop' }).say('bob'), '1,2'],
  'a backend has given her room a title': [() => room().put('', TITLE), '1, named'],
  'she has set its title': [() => room().put('cy', TITLE), 'nothing', 'cy'],
  'she has set its instructions for summaries': [() => instruct('cy'), 'nothing, named', 'cy'],
  'a backend has set them': [() => instruct('').put('cy', TITLE), 'nothing', 'cy'],
  'she has set its title in 0.5.0': [
    () => withoutContributions((store) => store.put('cy', TITLE)),
    'nothing, named',
    'cy',
  ],
  'Bob has replaced her title of 0.5.0': [
    () => withoutContributions((store) => store.put('cy', TITLE)).put('bob', { title: 'Lunch' }),
    'nothing',
    'cy',
  ],
  'she has voted in 0.5.0': [
    () => withoutContributions((store) => vote(store, 'cy', 2)),
    'nothing, named',
    'cy',
  ],
  'a moderator has renamed an empty room': [() => byBackend().put('cy', TITLE), 'nothing', 'cy'],
  'a moderator has edited its prompt': [
    () => after(byBackend(), 'cy', edit('cy', 1)),
    'nothing',
    'cy',
  ],
  'Bob has only rewound it': [
    () => after(hers(), 'bob', made.append([], { rewindTo: 1 })),
    'purged',
  ],
  'Bob votes after she has claimed an anonymous chat': [
    () => vote(repeat(anonymous(), 'ada'), 'bob', 2),
    'nothing, named',
  ],
  'Bob votes before that': [() => repeat(vote(anonymous(), 'bob', 2), 'ada'), 'nothing, named'],
  'a moderator has edited': [() => after(room(), 'cy', edit('cy', 2)), 'nothing', 'cy'],
  'her message was moderated': [() => after(room(), 'cy', edit('cy', 1)), '1'],
  "she has voted on Bob's message": [() => vote(room(), 'ada', 2), '1'],
  'she has voted on her own answer': [
    () => vote(fresh().say('bob').say('ada').say('', assistant()), 'ada', 3),
    '2,3',
  ],
  'she spoke first in a channel of 0.3.0': [() => released(channel), '1, named'],
  'she was alone in 0.3.0': [
    () => released((store) => store.put('').say('', system()).say('ada').say('', assistant())),
    'purged',
  ],
  'she opened a room with a title in 0.3.0': [
    () => released((store) => store.put('ada', TITLE).say('ada').say('bob')),
    '1, named',
  ],
  'she moderated in 0.3.0': [
    () => released((store) => after(store.put('').say('ada').say('bob'), 'cy', edit('cy', 2))),
    'nothing, named',
    'cy',
  ],
};

for (const [name, [make, result, person]] of Object.entries(ERASURES)) {
  test(`an erasure: ${name}`, async () => assert.equal(await erase(make(), person), result));
}

test("a backend's channel is not its only speaker's", async () => {
  const store = channel(fresh());
  assert.equal(store.shares(), 'part none none');
  assert.equal(await erase(store), '1, named');
  assert.equal(store.say('bob').shown(), '2,3');
});

test('an erasure names the room whose title may be hers', async () => {
  const store = hers().put('', TITLE).say('bob', assistant());
  assert.equal(await erase(store), '1,2, named');
  assert.equal(await erase(store), 'left');
  assert.ok(isNamed(store, 'ada'));
  assert.equal(await erase(store, 'bob'), '1,2,3');
});

test('an erasure that needs trimmed messages can bring them back', () => {
  const store = after(
    fresh().put(''),
    '',
    made.put({ policy: { ...DEFAULT_CONFIG.policy, limit: 4 } }),
  );
  store.say('bob', user(), assistant()).say('ada').say('', announcement(), assistant());
  const { version, erasedVersion } = store.head;
  const acks = [{ context: 'c', upto: 5, version, configRevision: 0 }];
  store.run({ type: 'ack_archived', context: 'c', acks, tailKeep: 2 });
  const reply = store.eraseAuthor('ada', { seqs: [5, 3], readVersion: version });
  assert.ok(!reply.ok && reply.code === 'rows_needed');
  assert.equal(reply.erasedVersion, erasedVersion);
});

test('her fork of a room is hers until another person writes in it', async () => {
  const inFork = (command: Command): Command => ({ ...command, context: 'f' });
  const forked = () => after(room().fork('cy', null), 'cy', inFork(edit('cy', 1)));
  assert.equal(await erase(forked(), 'cy', 'f'), 'purged');
  assert.equal(await erase(forked(), 'bob', 'f'), '2');
  const joined = after(forked(), 'bob', inFork(made.append([{ ...user(), author: 'bob' }])));
  assert.equal(await erase(joined, 'cy', 'f'), 'nothing');
});

test('the fork of her chat is named, even if a vote has made that shared', async () => {
  const store = vote(fresh().put('ada', TITLE).say('', user()), 'cy', 1).fork('', null);
  assert.equal(await erase(store, 'ada', 'f'), 'nothing, named');
});

test('a restore keeps the editors and the leftovers of a room', async () => {
  const saved = withoutContributions((old) => after(old.put('ada', TITLE), 'cy', edit('cy', 2)));
  await erase(saved);
  const step = stepOf(saved);
  const store = fresh();
  store.run({ ...step, config: step.last?.config ?? assert.fail() });
  assert.ok(isNamed(store, 'ada'));
  assert.equal(await erase(store, 'cy'), '1, named');
});

test('the export of an older context leaves out those who have joined it', async () => {
  const joined = (store: Store) => store.say('bob').say('', assistant()).say('ada');
  const { share, others } = await peopleOf(joined(older({ user_id: 'ada' }))).shareOf('c', 'ada');
  assert.deepEqual([share, seqsOf(others)], ['whole', [3, 4]]);
  assert.deepEqual((await peopleOf(joined(named('ada'))).shareOf('c', 'ada')).others, []);
});

test("a model call that would remove another's message is refused, whatever its plan", () => {
  const removing = (seq: number) => ({ edits: [removalOf(seq)] });
  const rewinding = { append: made.append([], { rewindTo: 1 }) };
  for (const [caller, changes, code] of [
    ['ada', removing(2), 'others_messages'],
    ['ada', rewinding, 'others_messages'],
    ['', rewinding, 'others_messages'],
    ['ada', removing(1), 'ok'],
    ['bob', rewinding, 'ok'],
  ] as const) {
    const store = fresh().say('ada').say('bob');
    const command = begin('c', store.head.version);
    const turn = { ...(command.turn ?? assert.fail()), ...changes };
    assert.equal(store.send(caller, { ...command, turn }), code);
  }
});

test("a model call without a name may remove another's answer only if that broke off", () => {
  const ending = (receipt: object) => ({
    ...assistant(),
    metadataText: json({ fastpaca_answer: { count: 1, ...receipt } }),
  });
  for (const [answers, code] of [
    [[ending({ brokeOff: true })], 'ok'],
    [[ending({})], 'others_messages'],
    [[assistant(), ending({ brokeOff: true })], 'others_messages'],
  ] as const) {
    const store = room().say('bob', ...answers);
    const command = begin('c', store.head.version);
    const turn = { ...(command.turn ?? assert.fail()), append: made.append([], { rewindTo: 2 }) };
    assert.equal(store.send('', { ...command, turn }), code);
  }
});

const PAYERS: Record<string, [() => Store, string]> = {
  'she created it': [() => hers(), 'ada'],
  'she is alone in it': [() => byBackend().say('ada'), 'ada'],
  'an agent has answered, and Bob has voted': [
    () => vote(hers().say('cy', assistant()), 'bob', 2).say('ada'),
    'ada',
  ],
  'she asks alone after a greeting': [() => byBackend().say('', assistant()).say('ada'), 'ada'],
  'Bob created it, and only she asks': [() => fresh().put('bob').say('ada'), 'ada'],
  'Bob asks too': [() => hers().say('bob').say('ada'), ''],
  'somebody without a name asks too': [() => channel(fresh()), ''],
  'somebody without a name asks later': [() => vote(hers(), 'bob', 2).say(''), ''],
  'Bob reports a call': [() => report(hers(), 'bob'), ''],
  'the program has named her': [() => named('ada').say('bob').say('cy'), 'ada'],
};

for (const [name, [make, payer]] of Object.entries(PAYERS)) {
  test(`the bill of a context: ${name}`, () =>
    assert.equal(billedIn(ownershipOf(make().configOf('c'))), payer));
}

test('nobody inherits the calls of an erased person', async () => {
  const store = vote(report(hers(), 'ada'), 'bob', 2);
  await erase(store);
  assert.equal(billedIn(ownershipOf(store.say('bob').configOf('c'))), '');
});

test('a context has the hashes of those who have lost it, for two days', async () => {
  const store = named('cy').say('ada').put('', { user_id: 'bob' });
  const hashesOf = (...people: string[]) => people.map((person) => personHash('', person));
  const mergedAt = store.now;
  await erase(store);
  store.run({ type: 'purge', context: 'c' }, ++store.now);
  assert.deepEqual(departedHashes(store, 'c'), hashesOf('cy', 'ada', 'bob'));
  store.run({ type: 'forget_departures', context: 'c' }, mergedAt + RESERVED_MS);
  assert.deepEqual(departedHashes(store, 'c'), hashesOf('ada', 'bob'));
  store.run({ type: 'forget_departures', context: 'c' }, store.now + RESERVED_MS);
  assert.equal(store.get('departed', 'c', ''), undefined);
});
