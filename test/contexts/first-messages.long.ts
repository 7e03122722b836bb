/** `pin_first_messages`: the user's messages before the first answer stay in every window. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { projectView, windowAt, type NewMessage, type Policy } from '../../src/contexts/index.ts';
import { pieceAnswer, type Piece } from '../../src/reads/summary-piece.ts';
import {
  append,
  assistant,
  call,
  compact,
  created,
  explained,
  MemoryRows,
  message,
  namesOf,
  policy,
  put,
  system,
  text,
  user,
} from '../support/contexts-fixture.ts';
import { SEED } from '../support/seed.ts';
import { checkSums, current, edit, fork, rewind } from './models/edits.ts';

const BUDGET = 1000;
const CACHE = { name: '', write: 1.25, read: 0.1, ttlSeconds: 300, stepTokens: 0 };
const POLICIES: Record<string, Partial<Policy>> = {
  last_n: {},
  skip_parts: { strategy: 'skip_parts', skipKinds: ['tool'] },
  manual: { strategy: 'manual' },
  summary: { strategy: 'summary', summary: { instructions: '', tokens: 0 } },
  cache: { savings: { cache: CACHE, resultTokensMax: 0, mask: false, keepTools: [] } },
};

const pinning = (change: Partial<Policy> = {}) => policy({ ...change, pinsFirstMessages: true });
const answer = (tokens: number) => message('assistant', [text()], { each: tokens });
const sent = (rows: MemoryRows, budget: number | null = null) => rows.shown(budget, false);

function context(first: readonly NewMessage[], change: Partial<Policy> = {}): MemoryRows {
  const settings = { tokenBudget: BUDGET, triggerRatio: 1, policy: pinning(change) };
  return created(settings, [system(), ...first]);
}

function step(id: string, tokens: number): NewMessage[] {
  const result = { type: 'tool_result', toolCallId: id, output: 'x' };
  return [assistant(call(id)), message('tool', [result], { each: tokens })];
}

function talk(rows: MemoryRows, turns = 20): MemoryRows {
  for (let i = 0; i < turns; i++) rows.run(append([answer(60), user(60)]));
  return rows;
}

/** The messages of the window that precede its last stretch of the log. */
function opening(rows: MemoryRows, budget: number | null = null): string {
  const seqs = rows.window(budget).elements.flatMap(({ seq }) => (seq > 0 ? [seq] : []));
  const log = current(rows);
  while (seqs.length > 0 && seqs.at(-1) === log.pop()) seqs.pop();
  return seqs.join();
}

/** Stores every summary that is due. */
function summarise(rows: MemoryRows): void {
  for (let left = 100; left > 0; left--) {
    const target = { rows, context: 'c', header: rows.head, config: rows.config('c')! };
    const query = { tokens: null, keepRatio: 0.3, shorten: true };
    const piece: Piece | null = JSON.parse(String(pieceAnswer(target, query)));
    if (piece === null) return;
    const summary = piece.messages.length === 0 ? null : user(50);
    rows.run({ type: 'summarise', context: 'c', ...piece.range, message: summary });
  }
  assert.fail('summaries stay due');
}

for (const [name, change] of Object.entries(POLICIES)) {
  describe(`under ${name}`, () => {
    it('an agent keeps its rules and its task through many steps and turns', () => {
      const rows = context([user(150), user(20)], change);
      for (let i = 0; i < 60; i++) {
        rows.run(append(i % 20 === 19 ? [answer(100), user()] : step(`${i}`, 100)));
        assert.match(sent(rows), /^1,2,3,/);
        assert.ok(rows.window().usedTokens <= BUDGET);
      }
      assert.doesNotMatch(sent(rows), /^1,2,3,4,/);
    });

    it('a message beyond the quarter is an ordinary one, and later ones still stay', () => {
      const rows = context([user(200), user(100), user(50)], change);
      assert.equal(opening(talk(rows)), '1,2,4');
    });

    it('a read with a smaller budget keeps a quarter of that budget', () => {
      const rows = talk(context([user(150), user(20)], change));
      assert.deepEqual([opening(rows, 700), opening(rows, 400)], ['1,2,3', '1,3']);
    });

    it('they give way to a question that needs the space, and are back after it', () => {
      const rows = talk(context([user(150), user(20)], change));
      rows.run(append([answer(10), user(900)]));
      assert.doesNotMatch(sent(rows), /^1,2,/);
      assert.ok(rows.window().usedTokens <= BUDGET);
      assert.equal(opening(talk(rows, 1)), '1,2,3');
    });

    it('a long result is shortened before they give way', () => {
      const rows = created({ tokenBudget: BUDGET, triggerRatio: 1, policy: pinning(change) });
      rows.run(append([system(400), user(200), user(20), ...step('a', 50_000)]));
      assert.deepEqual([sent(rows), rows.window().usedTokens], ['1,2,3,4,5', BUDGET]);
    });
  });
}

it('without the field, they leave first', () => {
  const rows = created({ tokenBudget: BUDGET }, [system(), user(150), user(20)]);
  assert.equal(opening(talk(rows)), '1');
});

it('they leave the newest results a quarter of the budget', () => {
  const rows = created({ tokenBudget: BUDGET, triggerRatio: 1, policy: pinning() });
  rows.run(append([system(600), user(200), user(20), ...step('a', 50_000)]));
  assert.equal(sent(rows), '1,3,4,5');
});

it('an earlier answer that cannot fit does not take them along', () => {
  const rows = context([user(100), answer(800), user(20)]);
  assert.equal(sent(rows, 500), '1,2,4');
});

it('they take at most a quarter of the limit', () => {
  const rows = context([user(), user(), user()], { limit: 8 });
  assert.equal(opening(talk(rows)), '1,2,3');
});

it('a later question does not join them when the first answer has left', () => {
  const rows = context([user(), answer(900), user(), ...step('a', 100)]);
  assert.equal(sent(rows), '1,2,4,5,6');
  assert.equal(opening(talk(rows)), '1,2');
});

for (const strategy of ['summary', 'manual']) {
  it(`they stay beside the summaries of ${strategy}`, () => {
    const rows = context([user(200), user(20)], POLICIES[strategy]);
    for (let i = 0; i < 40; i++) {
      summarise(talk(rows, 1));
      assert.match(sent(rows), /^1,(r\d+,)?2,3,/);
      assert.equal(rows.window().needsCompaction, false);
    }
    assert.match(sent(rows), /^1,r\d+,2,3,/);
    assert.equal(opening(rows), '1,2,3');
  });
}

it("a client's compaction replaces them", () => {
  const rows = talk(context([user(), user()]));
  rows.run(compact([user()], { keepFromSeq: rows.head.lastSeq - 2 }));
  assert.equal(opening(talk(rows)), '');
});

it('a refill brings back one that now fits the quarter, and no other', () => {
  const rows = talk(context([user(300), user(5000), user(20)]), 100);
  assert.equal(opening(rows), '1,4');
  rows.run(put({ tokenBudget: 2 * BUDGET }));
  assert.equal(opening(talk(rows, 1)), '1,2,4');
  assert.ok(rows.head.window.tokens > 900);
});

it('a question that replaces the first one stays, and so does one in place of the answer', () => {
  const rows = talk(context([user(), user()]));
  rows.run(rewind(2, [user(), answer(10)]));
  const second = rows.head.lastSeq - 1;
  assert.equal(opening(talk(rows)), `1,2,${second}`);
  rows.run(rewind(second, [user()]));
  const third = rows.head.lastSeq;
  assert.equal(opening(talk(rows)), `1,2,${second},${third}`);
});

it('a conversation that starts over has its own', () => {
  const rows = talk(context([user(), user()]));
  rows.run(rewind(0, [system(), system(), user()]));
  const { lastSeq } = rows.head;
  assert.equal(opening(talk(rows)), `${lastSeq - 2},${lastSeq - 1},${lastSeq}`);
});

it('they stay after edits of the system prompt and of each other', () => {
  const rows = talk(context([system(), user(), user(), user(), user()]));
  rows.run(edit(1, message('system', [text('new')])));
  rows.run(edit(2, null));
  rows.run(edit(3, null));
  rows.run(edit(4, message('user', [text('long')], { each: 400 })));
  rows.run(edit(5, message('user', [text('short')], { each: 100 })));
  assert.equal(opening(talk(rows)), '1,5,6');
});

it('a fork keeps them, and takes no later question for one', () => {
  const source = context([user(), user(), user(400), user(), answer(900), user()]);
  source.run(edit(2, null));
  source.run(append(step('a', 100)));
  const copy = new MemoryRows();
  fork(source, copy);
  assert.equal(opening(talk(copy)), '1,2,4');
});

it('explain shows them in the window, and counts them as pinned', () => {
  const { messages, arithmetic } = explained(talk(context([user(100), user(400), user(20)])));
  assert.deepEqual(
    messages.slice(0, 5).map(({ state }) => state),
    ['in', 'in', 'dropped', 'in', 'dropped'],
  );
  assert.deepEqual(arithmetic.pinned, { messages: 3, tokens: 130 });
});

it('in generated conversations, every version has those that fit, now and later', async () => {
  const sizes = fc.array(fc.integer({ min: 1, max: 300 }), { minLength: 1, maxLength: 5 });
  const move = fc.tuple(fc.constantFrom('turn', 'step', 'step', 'rewind'), fc.nat(200));
  const moves = fc.array(move, { maxLength: 40, size: 'max' });
  const changes = fc.constantFrom(...Object.values(POLICIES));
  const property = fc.property(sizes, moves, changes, (first, given, change) => {
    const rows = context([...first.map((tokens) => user(tokens)), answer(10)], change);
    let room = BUDGET / 4;
    const pinned = first.flatMap((tokens, i) => {
      if (tokens > room) return [];
      room -= tokens;
      return [i + 2];
    });
    const lived = new Map<number, string>();
    for (const [i, [kind, size]] of given.entries()) {
      if (kind === 'turn') rows.run(append([user(size), answer(size)]));
      if (kind === 'step') rows.run(append(step(`${i}`, 10 * size)));
      if (kind === 'rewind') rows.run(rewind(Math.max(first.length + 2, rows.head.lastSeq - size)));
      if (change.strategy === 'summary') summarise(rows);
      checkSums(rows, `move ${i}`);
      const { elements, usedTokens } = rows.window();
      const lacking = pinned.filter((seq) => !elements.some((each) => each.seq === seq));
      assert.deepEqual(lacking, []);
      assert.ok(usedTokens <= BUDGET);
      lived.set(rows.head.version, sent(rows));
    }
    for (const [version, then] of lived) {
      const view = windowAt(rows, 'c', version);
      assert.ok(view !== null && !('code' in view));
      assert.equal(
        namesOf(projectView(rows, 'c', view, { budgetTokens: null, full: false })),
        then,
      );
    }
  });
  await fc.assert(property, { numRuns: 100, seed: SEED });
});
