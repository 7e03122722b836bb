/** A rewind finds the originals of its messages without parsing all that it takes back. */
import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { COMMAND_FORMAT, decodeMessageRow } from '../../../src/contexts/index.ts';
import type { Command, NewMessage } from '../../../src/contexts/index.ts';
import { TURN_FORMAT } from '../../../src/contexts/records/format-rules.ts';
import { append, codeOf, MemoryRows, message, put, text } from '../../support/contexts-fixture.ts';
import type { Part } from '../../support/contexts-fixture.ts';
import { begin } from '../marks/calls.ts';
import { by } from '../models/people.ts';

const ANSWERS = 20;
const TABLE = Array.from({ length: 500 }, (_, id) => ({ id, price: id * 1.5 }));
const answerOf = (page: number): NewMessage =>
  message('assistant', [{ type: 'table', rows: TABLE, page }]);
const ANSWER_BYTES = answerOf(0).partsText.length;

function from(person: string, command: Command): Command {
  return { ...command, origin: { person, beganAt: 0 } };
}

/** A room with a question of Ada, and these messages of Bob. */
function roomWith(messages: readonly NewMessage[], format: number): MemoryRows {
  const rows = Object.assign(new MemoryRows(), { format });
  rows.run(put({ tokenBudget: 100_000 }));
  rows.run(from('ada', append(by('ada', [message('user', [text()])]))));
  rows.run(from('bob', append(by('bob', messages))));
  return rows;
}

/** The characters of JSON that the command parses. */
function parsedBy(t: TestContext, rows: MemoryRows, command: Command): number {
  const parse = t.mock.method(JSON, 'parse');
  const { reply } = rows.run(from('', command));
  parse.mock.restore();
  assert.equal(codeOf(reply), 'ok');
  return parse.mock.calls.reduce((sum, call) => sum + call.arguments[0].length, 0);
}

function newestAuthors(rows: MemoryRows, length: number): (string | undefined)[] {
  const first = rows.head.lastSeq - length + 1;
  const rowAt = (seq: number) => decodeMessageRow(rows.get('message', 'c', seq));
  return Array.from({ length }, (_, i) => rowAt(first + i)?.author);
}

for (const format of [TURN_FORMAT, COMMAND_FORMAT]) {
  describe(`a rewind of large answers in format ${format}`, () => {
    const answers = Array.from({ length: ANSWERS }, (_, page) => answerOf(page));

    it('parses none of them for a short question', (t) => {
      const rewind = append([message('user', [text('Other')])], { rewindTo: 1 });
      assert.ok(parsedBy(t, roomWith(answers, format), rewind) < ANSWER_BYTES);
    });

    it('parses none of them for a new answer and a copy, which keeps its author', (t) => {
      const rows = roomWith(answers, format);
      const rewind = append([answerOf(99), answerOf(7)], { rewindTo: 1 });
      assert.ok(parsedBy(t, rows, rewind) < ANSWER_BYTES);
      assert.deepEqual(newestAuthors(rows, 2), ['', 'bob']);
    });

    it('parses at most the original of a copy that is spelt differently', (t) => {
      const rows = roomWith(answers, format);
      const respelt = message('assistant', [{ page: 7, rows: TABLE, type: 'table' }]);
      assert.ok(parsedBy(t, rows, append([respelt], { rewindTo: 1 })) < 3 * ANSWER_BYTES);
      assert.deepEqual(newestAuthors(rows, 1), ['bob']);
    });

    it('parses none of them for the copies of a model call', (t) => {
      const rows = roomWith(answers, format);
      const { turn, ...opening } = begin('c', rows.head.version);
      const copies = answers.map((_, index) => ({ index, seq: 2 + index }));
      const again = turn && { ...turn, append: append(answers, { rewindTo: 1 }), copies };
      assert.ok(parsedBy(t, rows, { ...opening, turn: again }) < ANSWER_BYTES);
      assert.deepEqual(newestAuthors(rows, 1), ['bob']);
    });
  });
}

it('beyond the limit of hashed JSON, equal bytes and respelt questions keep their authors', () => {
  const long = 'a'.repeat(900_000);
  const answers = Array.from({ length: 9 }, (_, i) => message('assistant', [text(long + i)]));
  const rows = roomWith([...answers, message('user', [text(long)])], COMMAND_FORMAT);
  const respelt = message('user', [{ text: long, type: 'text' }]);
  rows.run(from('', append([...answers.slice(-1), respelt], { rewindTo: 1 })));
  assert.deepEqual(newestAuthors(rows, 2), ['bob', 'bob']);
});

it('beyond that limit, a respelt answer keeps its author by its id, or else by its tokens', () => {
  const long = 'a'.repeat(900_000);
  const answer = (i: number, part: Part, id = ''): NewMessage => ({
    ...message('assistant', [part], { each: 100 + i }),
    idText: new TextEncoder().encode(id),
  });
  const answers = Array.from({ length: 10 }, (_, i) =>
    answer(i, text(long + i), i === 9 ? '"last"' : ''),
  );
  const rows = roomWith(answers, COMMAND_FORMAT);
  const respelt = (i: number): Part => ({ text: long + i, type: 'text' });
  const again = [answer(8, respelt(8)), answer(50, respelt(9), '"last"'), answer(51, respelt(51))];
  rows.run(from('ada', append(by('ada', again), { rewindTo: 1 })));
  assert.deepEqual(newestAuthors(rows, 3), ['bob', 'bob', 'ada']);
});
