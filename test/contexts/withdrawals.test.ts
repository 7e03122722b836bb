/** Which changes of the log end an open draft. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readDraft, type Command, type NewMessage } from '../../src/contexts/index.ts';
import { POSITION_FORMAT } from '../../src/contexts/records/format-rules.ts';
import { append, assistant, call, codeOf, compact, created } from '../support/contexts-fixture.ts';
import { finishDraft, message, system, text, tool } from '../support/contexts-fixture.ts';
import { open } from './models/drafts.ts';
import { edit, patch, rewind, withId } from './models/edits.ts';

const asks = (words: string) => message('user', [text(words)]);
const QUESTION = withId('q', asks('Bergen?'));
const EDITED = withId('q', asks('Kiel?'));
const REORDERED = withId('q', message('user', [{ text: 'Bergen?', type: 'text' }]));
const ADDITION = withId('t', asks('Today'));
const CHAT = [system(), asks('Hello'), assistant(), QUESTION];
const LOOP = [QUESTION, assistant(call('1')), tool('1'), assistant(call('2')), tool('2')];
const ROOM = ['ada', 'bob'].map((author) => ({ ...asks('Hello'), author }));
const INSERTION = rewind(3, [assistant(), QUESTION]);

type Cases = Record<string, [log: NewMessage[], ...changes: Command[]]>;

const WITHDRAWALS: Cases = {
  'an edit': [CHAT, edit(4, EDITED)],
  'an upsert': [CHAT, append([EDITED], { upsert: true })],
  'a removal': [CHAT, edit(4, null)],
  'an erasure': [CHAT, edit(4, null, { erase: true })],
  'a rewind': [CHAT, rewind(3, [EDITED])],
  'a rewind of everything': [CHAT, rewind(0)],
  "another draft's upsert": [CHAT, open('b'), finishDraft('b', [EDITED], { upsert: true })],
  "an edit after another's append": [CHAT, append([asks('Hi')]), edit(4, EDITED)],
  'an edit of the first of two messages': [[...CHAT, asks('Today')], edit(4, EDITED)],
  "the last speaker's edit": [ROOM, edit(2, EDITED)],
  'an edit before a note': [[...CHAT, system()], edit(4, EDITED)],
  "an edit of a tool loop's task": [LOOP, edit(1, EDITED)],
  'a rewind of an unanswered result': [LOOP, rewind(1)],
  'an edit of a question that has moved': [CHAT, INSERTION, edit(6, EDITED)],
  'an edit of the last of two messages that have moved': [
    [...CHAT, ADDITION],
    rewind(3, [assistant(), QUESTION, ADDITION]),
    edit(8, withId('t', asks('Tomorrow'))),
  ],
  'a rewind to equal words with another id': [CHAT, rewind(3, [withId('r', asks('Bergen?'))])],
  'a rewind to equal words': [[asks('Yes'), assistant(), asks('Yes')], rewind(0, [asks('Yes')])],
};

const HARMLESS: Cases = {
  'another order of keys': [CHAT, edit(4, REORDERED)],
  'an insertion that changes the order of keys': [CHAT, rewind(3, [assistant(), REORDERED])],
  'a vote': [CHAT, patch(4, '{"vote":1}')],
  'new metadata': [CHAT, edit(4, { ...QUESTION, metadataText: Buffer.from('{"a":1}') })],
  'a new count of tokens': [CHAT, edit(4, { ...QUESTION, tokens: 99, tokensGiven: true })],
  "another's message and its changes": [CHAT, append([asks('Hi')]), edit(5, asks('Ho')), rewind(4)],
  "an earlier speaker's edit": [ROOM, edit(1, EDITED)],
  'a compaction': [CHAT, compact([asks('Summary')])],
  'a new system prompt': [[system(), QUESTION], edit(1, message('system', [text('Be brief')]))],
  'the removal of an earlier exchange': [CHAT, edit(3, null), edit(2, null)],
  'the removal of an answered result': [LOOP, edit(3, null)],
  'a regeneration': [[...LOOP, assistant()], rewind(1)],
  "the writer's checkpoint": [[...CHAT, assistant()], edit(5, assistant(text('So far')))],
  'an insertion before the question': [CHAT, INSERTION, INSERTION],
};

function finishAfter([log, ...changes]: Cases[string], format?: number) {
  const rows = created({}, log);
  rows.format = format ?? rows.format;
  for (const command of [open('a'), ...changes]) assert.ok(rows.run(command).reply.ok);
  const { reply } = rows.run(finishDraft('a', [assistant()]));
  const { state, asked } = readDraft(rows, 'c', 'a') ?? assert.fail();
  return { end: `${codeOf(reply)} ${state}`, asked };
}

for (const [name, each] of Object.entries(WITHDRAWALS)) {
  test(`a draft ends with ${name}, except in the format before`, () => {
    assert.equal(finishAfter(each).end, 'draft_ended stopped');
    assert.deepEqual(finishAfter(each, POSITION_FORMAT), { end: 'ok finished', asked: undefined });
  });
}

for (const [name, each] of Object.entries(HARMLESS)) {
  test(`a draft outlasts ${name}`, () => assert.equal(finishAfter(each).end, 'ok finished'));
}
