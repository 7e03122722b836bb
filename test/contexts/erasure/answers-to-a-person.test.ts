/** Answers that a backend stores without naming anybody: whose they are in a shared context. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seqsOf } from '../../../src/base/seq-ranges.ts';
import { authoredPage, POSITION_FORMAT, type Command } from '../../../src/contexts/index.ts';
import { listDrafts } from '../../../src/contexts/records/draft-rows.ts';
import { ownershipOf } from '../../../src/contexts/records/people/ownership.ts';
import {
  append,
  assistant,
  codeOf,
  MemoryRows,
  put,
  user,
} from '../../support/contexts-fixture.ts';

class Room extends MemoryRows {
  override format = POSITION_FORMAT;

  /** Each of the people has asked a question, and has got an answer. */
  static after(...people: string[]): Room {
    const room = new Room();
    room.send(put());
    for (const person of people) {
      room.ask(person);
      room.send(append([assistant()]));
    }
    return room;
  }

  send(command: Command, person = ''): void {
    assert.equal(codeOf(this.run({ ...command, origin: { person, beganAt: 0 } }).reply), 'ok');
  }

  ask(person: string): void {
    this.send(append([{ ...user(), author: person }]), person);
  }

  seqsOf(person: string): number[] {
    const ownership = ownershipOf(this.config('c') ?? assert.fail());
    const source = { rows: this, context: 'c', lastSeq: this.head.lastSeq, ownership };
    return seqsOf(authoredPage(source, { person, from: null }).seqs);
  }
}

test('an answer after a rewind is of the question that it follows', () => {
  const room = Room.after('ada', 'bob');
  room.send(append([assistant(), assistant()], { rewindTo: 1 }));
  assert.deepEqual(room.seqsOf('ada'), [1, 2, 5, 6]);
  assert.deepEqual(room.seqsOf('bob'), [3, 4]);
});

test('an answer may be to a question that was removed while it waited', () => {
  const room = Room.after('bob');
  room.ask('ada');
  room.send(append([], { rewindTo: 2 }));
  room.send(append([assistant()]));
  assert.deepEqual(room.seqsOf('ada'), [3, 4]);
});

test("an erasure ends the open draft of an answer to her, and leaves another's", () => {
  const room = Room.after('eve');
  const limits = { ttlSeconds: 60, bytesMax: 1000, openMax: 8, metadataText: Buffer.from('{}') };
  for (const person of ['ada', 'bob']) {
    room.ask(person);
    room.send({ type: 'draft_open', context: 'c', draft: `to-${person}`, ...limits });
  }
  const step = { seqs: room.seqsOf('ada'), readVersion: room.head.version, isLast: true };
  room.run({ type: 'erase_author', context: 'c', person: 'ada', ...step });
  assert.deepEqual(listDrafts(room, 'c').open, ['to-bob']);
});
