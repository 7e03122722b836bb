/** The messages of a request that stand for a window. A word's first letter is its role; `c` is a call and `r` its result. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { chooseMessages } from '../../../src/gateway/prompts/cut-request.ts';
import { SEED } from '../../support/seed.ts';
import { messagesOf } from './words.ts';

// prettier-ignore
const CASES: [name: string, request: string, window: string, chosen: string, options?: object][] = [
  ['a chat', 'S Q1 A1 Q2 A2 Q3 A3 Q4', 'S Q1 Q3 A3 Q4', 'S Q2 Q3 A3 Q4'],
  ['a window with more answers', 'S Q3 A3 Q4', 'S Q2 A2 Q3 A3 Q4', 'S Q3 A3 Q4'],
  ['a window with only the question', 'S Q1 A1 Q2', 'S Q2', 'S Q2'],
  ['one long turn', 'S Qrules Qtask t1 c1 r1 t2 c2 c3 r2 r3 t4 c4 r4', 'Qrules Qtask c2 c3 r2 r3 c4 r4', 'S Qrules Qtask t2 c2 c3 r2 r3 t4 c4 r4'],
  ['a later task', 'Q1 A1 Q2 c1 r1 c2 r2', 'Q1 Q2 c2 r2', 'Q1 Q2 c2 r2'],
  ['a question that the window has lost', 'Q1 A1 Q2 A2 Q3', 'Q1 A2 Q3', 'Q2 A2 Q3'],
  ['a question that the program has changed', 'Q1 A1 Q2 A2 Q3', 'Q1 Q2+document A2 Q3', 'Q1 Q2 A2 Q3', { isExact: false, budget: 999 }],
  ['results that a question follows', 'Q1 c1 r1 c2 r2 Q2', 'Q2', 'c2 r2 Q2'],
  ['a template that alternates', 'S Q1 A1 Q2 A2 Q3', 'S Q1 Q2 A2 Q3', 'S Q2 A2 Q3', { alternates: true }],
  ['a window with as many answers', 'Q1 A1 Q2 A2 Q3', 'A1 Q2 A2 Q3', 'Q1 A1 Q2 A2 Q3'],
  ['a window without the newest step', 'Q1 c1 r1 c2 r2', 'Q1', 'Q1 c2 r2'],
  ['a newest question that the window has lost', 'Q1 A1 Q2 c1 r1 c2 r2', 'c2 r2', 'Q2 c2 r2'],
  ['tasks that the window has lost', 'S Q1 A1 Q2 A2 Q3', 'S Q3', 'S Q1 Q2 Q3', { budget: 999 }],
  ['outputs in the role of the user', 'Q1 A1 O1 A2 Q2 A3 O2 A4 O3', 'Q1 A4 O3', 'Q1 Q2 A4 O3', { budget: 999 }],
  ['long tasks and few tool calls', 'Q1 A1 L2 A2 L3 c1 r1 A3 Q4', 'Q1 A3 Q4', 'A3 Q4', { budget: 999 }],
  ['a task before outputs in a template that alternates', 'Q1 A1 Q2 A2 O1 A3 O2', 'O2', 'Q2 A3 O2', { alternates: true }],
  ['a window with a task that a later one has withdrawn', 'Q1 A1 Q2 L3 A2 Q4', 'Q1 Q2 A2 Q4', 'A2 Q4', { budget: 999 }],
  ['a long task of an agent with tools', 'Qrules Q1 c1 r1 O2 c2 r2 c3 r3 Q3', 'Qrules Q3', 'Qrules c3 r3 Q3', { budget: 999 }],
  ['a changed history of which only the question fits', 'Q1 A1 Q2 A2 Q3', 'Q3', 'Q3', { isExact: false }],
  ['a changed turn of two questions', 'Q1 A1 Q2 Q3 A2 Q4', 'A2 Q4', 'Q3 A2 Q4', { isExact: false }],
  ['a turn of two questions', 'Q1 A1 Q2 Q3 A2 Q4', 'Q2 Q3 A2 Q4', 'Q2 Q3 A2 Q4'],
  ['a question that was asked before', 'Q1 A1 Qgo A2 Qgo A3 Q4', 'Qgo A3 Q4', 'Qgo A3 Q4'],
  ['a lost question in a template that alternates', 'Q1 A1 Q2 A2 Q3', 'A2 Q3', 'Q2 A2 Q3', { alternates: true }],
  ['one turn in a template that alternates', 'S Q1 Q2 c1 r1 c2 r2', 'Q1 Q2 c2 r2', 'S Q1 Q2 c2 r2', { alternates: true }],
  ['system messages after the prompt', 'Q1 S1 A1 Q2 S2 A2 Q3', 'Q3', 'S1 Q3'],
  ['the same in a template that alternates', 'Q1 S1 A1 Q2 S2 A2 Q3', 'Q3', 'Q3', { alternates: true }],
  ['a later system message', 'S Q1 A1 Q2 S2 A2 L3 A3 Q4', 'Q4', 'S S2 Q4', { budget: 200 }],
  ['more system messages than their share', 'S Q1 A1 S2 S3 S4 A2 L3 A3 Q4', 'Q4', 'S S4 Q4', { budget: 150 }],
  ['a window without old calls', 'Q1 t1 c1 r1 A1 Q2 c2 r2 c3 r3 A2 Q3 c4 r4', 'Q1 A1 Q2 A2 Q3 c4 r4', 'Q1 A1 Q2 A2 Q3 c4 r4'],
  ['a window without old calls and turns', 'Q1 c1 r1 A1 Q2 c2 r2 A2 Q3 c3 r3 A3 Q4', 'Q2 A2 Q3 A3 Q4', 'Q2 A2 Q3 A3 Q4'],
  ['an open call among skipped ones', 'Q1 c1 r1 A1 Q2 a2 Q3 c3 r3 A3 Q4', 'Q1 A1 Q2 a2 Q3 A3 Q4', 'Q1 A1 Q2 a2 Q3 A3 Q4', { budget: 999 }],
  ['answers that are only named', 'Q1 &1 Q2 &2 Q3', 'Q2 A2 Q3', 'Q2 &2 Q3'],
  ['several questions after the last answer', 'Q1 A1 L2 Q3 Q4', 'Q4', 'L2 Q3 Q4'],
  ['an open call', 'Q1 a1 c2 r2 c3 r3 c4 r4', 'Q1 c4 r4', 'Q1 a1 c2 r2 c4 r4'],
  ['an open call that the window has too', 'Q1 c0 r0 a1 c2 r2 c3 r3 c4 r4', 'Q1 a1 c2 r2 c4 r4', 'Q1 a1 c2 r2 c4 r4'],
  ['the outcome of an open call', 'Q1 a1 Q2 A2 Q3 A3 r1', 'Q3 A3 r1', 'a1 Q3 A3 r1'],
  ['a call that has ended before the tail', 'Q1 a1 c2 r2 c3 r3 r1 c4 r4', 'Q1 c4 r4', 'Q1 c4 r4'],
  ['a late result of an ordinary call', 'Q1 c1 Q2 A2 Q3 A3 r1', 'Q3 A3', 'c1 Q3 A3 r1'],
  ['screenshots of an agent with tools', 'Q1 c1 r1 I1 c2 r2 I2 c3 r3 I3', 'c3 r3', 'Q1 c3 r3 I3', { budget: 99 }],
  ['reminders after the results of tools', 'Q1 c1 r1 L1 c2 r2 L2 c3 r3 L3 c4 r4 L4', 'c4 r4 L4', 'Q1 c4 r4 L4', { budget: 999 }],
  ['a long task before outputs', 'Q1 A1 O1 A2 L2 A3 O2 A4 O3', 'A4 O3', 'L2 A4 O3', { budget: 2400 }],
  ['a task that cannot fit beside the newest output', 'Q1 A1 O1 A2 L2 A3 O2 A4 O3', 'O3', 'O3', { budget: 1200 }],
  ['reasoning without an answer', 'Q1 A1 Q2 A2 Q3 t3 Q4', 'Q2 A2 Q3 Q4', 'Q2 A2 Q3 t3 Q4'],
];

for (const [name, request, window, chosen, options] of CASES) {
  test(`the choice for ${name}`, () => {
    const indexes = chooseMessages(messagesOf(request), messagesOf(window), {
      isExact: true,
      alternates: false,
      budget: 0,
      ...options,
    });
    assert.equal(indexes.map((i) => request.split(' ')[i]).join(' '), chosen);
  });
}

test('no generated choice has a task without all later ones, whatever the window has', async () => {
  const step = fc.constantFrom('A# Q#', 'A# Qgo', 'A# O#', 'A# Q# L#', 'A# L# Q#', 'c# r#');
  const steps = fc.array(step, { minLength: 2, maxLength: 12 });
  const options = fc.record({
    isExact: fc.boolean(),
    alternates: fc.boolean(),
    budget: fc.nat(9000),
  });
  const cuts = steps.chain((given) => {
    const later = given.map((each, i) => each.replaceAll('#', `${i}`)).join(' ');
    const words = `S Qrules Qtask Afirst ${later}`.split(' ');
    // Any of the user's older messages, and then a tail.
    const window = fc.integer({ min: 4, max: words.length - 1 }).chain((start) => {
      const older = words.slice(0, start).filter((word) => /^[QOL]/.test(word));
      return fc.subarray(older).map((pinned) => [...pinned, ...words.slice(start)]);
    });
    return fc.tuple(fc.constant(words), window);
  });
  const property = fc.property(cuts, options, ([words, window], given) => {
    const chosen = chooseMessages(messagesOf(words.join(' ')), messagesOf(window.join(' ')), given);
    const tasks = [...words.keys()].filter((i) => /^Q(?!rules)/.test(words[i] ?? ''));
    const kept = tasks.filter((i) => chosen.includes(i));
    assert.deepEqual(kept, tasks.slice(tasks.length - kept.length));
  });
  await fc.assert(property, { numRuns: 200, seed: SEED, endOnFailure: true });
});
