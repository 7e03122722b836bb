/** Generated commands of three people and a backend, with few texts, so that messages often recur. */
import * as fc from 'fast-check';
import type { Command } from '../../../src/contexts/index.ts';
import { append, assistant, call, finishDraft, message } from '../../support/contexts-fixture.ts';
import { result, system, text, tool } from '../../support/contexts-fixture.ts';
import { begin } from '../marks/calls.ts';
import { edit, withId } from './edits.ts';
import { by, openDraft } from './people.ts';

const question = message('user', [text('Yes')]);
const reordered = message('user', [{ text: 'Yes', type: 'text' }]);
const anyMessage = fc.constantFrom(
  question,
  reordered,
  withId('q', question),
  withId('q', reordered),
  withId('r', question),
  assistant(),
  assistant(call('1')),
  assistant(call('1'), result('1'), text()),
  tool('1'),
  message('user', [result('1'), text()]),
  message('model', [result('1'), text()]),
  message('announcement', [text()]),
  system(),
);
const anyMessages = fc.array(anyMessage, { minLength: 1, maxLength: 3 });
const anySeq = fc.integer({ min: 1, max: 8 });
const anyDraft = fc.constantFrom('a', 'b');

/** Makes a command of this sender for the context's present version. */
type Making = (person: string, version: number) => Command;

const anyMaking = fc.oneof<fc.MaybeWeightedArbitrary<Making>[]>(
  {
    weight: 6,
    arbitrary: anyMessages.map((messages) => (person) => ({
      ...append(by(person, messages), messages.length === 2 ? { key: 'k' } : { upsert: true }),
      create: {},
    })),
  },
  fc.tuple(anyMessages, fc.nat(6), fc.boolean()).map(
    ([messages, rewindTo, erase]) =>
      (person) =>
        append(by(person, messages), { rewindTo, erase }),
  ),
  fc.tuple(anySeq, anyMessage).map(
    ([seq, one]) =>
      (person) =>
        edit(seq, by(person, [one])[0] ?? null),
  ),
  fc.tuple(anySeq, fc.boolean()).map(
    ([seq, erase]) =>
      () =>
        edit(seq, null, { erase }),
  ),
  anyDraft.map((draft) => () => openDraft(draft)),
  anyDraft.map((draft) => (person) => finishDraft(draft, by(person, [assistant()]))),
  fc.tuple(anyMessage, anySeq).map(([one, seq]) => (person, version) => {
    const { turn, ...rest } = begin('c', version);
    const copy = { append: append(by(person, [one])), copies: [{ index: 0, seq }] };
    return { ...rest, turn: turn && { ...turn, ...copy } };
  }),
  fc
    .tuple(fc.array(anySeq, { maxLength: 3 }), fc.nat(3))
    .map(([seqs, age]) => (person, version) => {
      const step = { person, seqs, readVersion: Math.max(0, version - age), isLast: true };
      return { type: 'erase_author', context: 'c', ...step };
    }),
);

export const anyRoomCommand: fc.Arbitrary<(version: number) => Command> = fc
  .tuple(anyMaking, fc.constantFrom('', '', 'ada', 'bob', 'cy'))
  .map(([make, person]) => (version) => {
    const command = make(person, version);
    if (command.type === 'erase_author') return command;
    return { ...command, origin: { person, beganAt: 0 } };
  });
