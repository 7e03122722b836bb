/** A conversation of the gateway keeps the user's tasks, and never an earlier one without the later ones. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { projectView, windowAt, type NewMessage } from '../../src/contexts/index.ts';
import {
  append,
  assistant,
  call,
  codeOf,
  created,
  message,
  namesOf,
  policy,
  system,
  text,
  user,
  type MemoryRows,
} from '../support/contexts-fixture.ts';
import { SEED } from '../support/seed.ts';
import { checkSums } from './models/edits.ts';

const BUDGET = 2000;
const RULES_SEQ = 2;

/** A system prompt, rules and a first task. */
function start(more: readonly NewMessage[] = []): MemoryRows {
  const settings = {
    tokenBudget: BUDGET,
    triggerRatio: 1,
    policy: policy({ pinsFirstMessages: true }),
  };
  return created(settings, [system(), user(100), user(20), ...more]);
}

function beginTurn(rows: MemoryRows): void {
  const { version } = rows.head;
  const unchanged = { replaces: '', idempotency: null, put: null, edits: [], append: null };
  const { reply } = rows.run({
    type: 'call_begin',
    context: 'c',
    call: 'call',
    report: { version, inputTokens: 0, outputTokens: 0, cachedTokens: 0, toolTokens: 0 },
    ttlSeconds: 10,
    metadataText: Buffer.from('{}'),
    bytesMax: 1000,
    create: null,
    turn: { ...unchanged, ifVersion: version, arrivalVersion: version, copies: [] },
  });
  assert.equal(codeOf(reply), 'ok');
}

const asking = (tokens: number) => [assistant(text()), user(tokens)];

function step(id: string): NewMessage[] {
  const result = { type: 'tool_result', toolCallId: id, output: 'x' };
  return [assistant(call(id)), message('tool', [result], { each: 100 })];
}

it('a turn in command format 7 leaves the window to the released rule', () => {
  for (const format of [7, 8]) {
    const rows = Object.assign(start(asking(20)), { format });
    beginTurn(rows);
    for (let i = 0; i < 10; i++) rows.run(append(asking(500)));
    assert.equal(rows.shown(null, false).startsWith('1,2,3,5,'), format === 8);
  }
});

it('a version from before the first turn keeps its answers', () => {
  const rows = start([20, 500, 500, 500].flatMap(asking));
  const [{ version }, then] = [rows.head, rows.shown(900, false)];
  beginTurn(rows);
  rows.run(append(asking(20)));
  const view = windowAt(rows, 'c', version);
  assert.ok(view !== null && !('code' in view));
  assert.equal(namesOf(projectView(rows, 'c', view, { budgetTokens: 900, full: false })), then);
  assert.deepEqual([then.includes(',5,'), rows.shown(900, false).includes(',5,')], [false, true]);
});

it('generated agents keep their rules and their newest tasks, at any budget', () => {
  const turnsUpTo = (max: number) =>
    fc.array(fc.tuple(fc.integer({ min: 1, max }), fc.nat(4)), { minLength: 15, maxLength: 26 });
  const turns = fc.oneof(turnsUpTo(100), turnsUpTo(1200));
  const property = fc.property(turns, fc.boolean(), fc.nat(BUDGET), (given, hasTools, budget) => {
    const rows = start();
    beginTurn(rows);
    const tasks = [3];
    const keptMin = given.every(([tokens]) => tokens <= 100) ? 4 : 0;
    for (const [i, [tokens, outputs]] of given.entries()) {
      const words = text(`${String.fromCodePoint(65 + i)} is to be done`);
      rows.run(append([assistant(), message('user', [words], { each: tokens })]));
      tasks.push(rows.head.lastSeq);
      for (let j = 0; j < outputs; j++)
        rows.run(append(hasTools ? step(`${i}.${j}`) : asking(450)));
      checkSums(rows, `turn ${i}`);
      for (const smaller of [null, budget + 1]) {
        const seqs = rows.window(smaller).elements.map(({ seq }) => seq);
        const kept = tasks.filter((seq) => seqs.includes(seq));
        assert.deepEqual(kept, tasks.slice(tasks.length - kept.length));
        if (smaller !== null) continue;
        assert.ok(seqs.includes(RULES_SEQ) && kept.length >= Math.min(keptMin, tasks.length));
      }
    }
  });
  fc.assert(property, { numRuns: 60, seed: SEED });
});
