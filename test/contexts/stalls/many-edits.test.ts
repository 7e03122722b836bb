/** A command with many edits reads a few rows for each, however large their unit. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { COMMAND_FORMAT, type Command, type Policy } from '../../../src/contexts/index.ts';
import { removalOf } from '../../../src/contexts/records/commands.ts';
import { TURN_FORMAT } from '../../../src/contexts/records/format-rules.ts';
import { DISTANT_MAX, NEAR_MESSAGES } from '../../../src/contexts/records/tool-calls.ts';
import { sumsOf } from '../../../src/contexts/window/skip-parts.ts';
import { readWindow, RowSource } from '../../../src/contexts/window/window-items.ts';
import {
  append,
  assistant,
  call,
  codeOf,
  created,
  message,
} from '../../support/contexts-fixture.ts';
import { policy, put, result, text, tool, user } from '../../support/contexts-fixture.ts';
import type { MemoryRows } from '../../support/contexts-fixture.ts';
import { begin, end } from '../marks/calls.ts';
import { edit, withId } from '../models/edits.ts';
import { CachingRows } from '../models/windows.ts';

const RESULTS = 200;
const READS_PER_EDIT_MAX = 12;
const IDS = Array.from({ length: RESULTS }, (_, i) => `c${i}`);
const SAVINGS = { cache: null, resultTokensMax: 0, mask: false, keepTools: [] };
const POLICIES: Record<string, Partial<Policy>> = {
  last_n: {},
  manual: { strategy: 'manual' },
  summary: { strategy: 'summary' },
  skip_parts: { strategy: 'skip_parts', skipKinds: ['tool'] },
  'shortened results': { savings: { ...SAVINGS, resultTokensMax: 20 } },
  'masked results': {
    strategy: 'skip_parts',
    skipKinds: ['tool'],
    savings: { ...SAVINGS, mask: true, keepTools: ['search'] },
  },
};

function results(output: string, each: number) {
  return IDS.map((id) => withId(id, message('tool', [{ ...result(id), output }], { each })));
}

/** A question, one step with its results from seq 3 on, and two later turns. */
function afterOneStep(change: Partial<Policy>, format: number): MemoryRows {
  const rows = Object.assign(new CachingRows(), { format });
  const tokenBudget = change.strategy === 'skip_parts' ? 20_000 : 100_000;
  rows.run(put({ tokenBudget, policy: policy(change) }));
  const step = [assistant(...IDS.map(call)), ...results('old', 100)];
  rows.run(append([user(), ...step, assistant(), user(), assistant(), user()]));
  assert.equal(rows.head.window.stripped.length > 0, change.strategy === 'skip_parts');
  return rows;
}

function beginWithEdits(rows: MemoryRows, added = [user()]): Command {
  const { turn, ...opening } = begin('c', rows.head.version);
  const edits = results('new', 50).map((message, i) => ({ ...removalOf(3 + i), message }));
  return { ...opening, turn: turn && { ...turn, edits, append: append(added) } };
}

const TAKE_BACK = { ...end('c', []), answer: null, takeBack: { fromSeq: 3, toSeq: 2 + RESULTS } };

function assertCheap(rows: MemoryRows, command: Command): void {
  rows.reads.clear();
  // Messages with one time count as one write, and a cut keeps the results of the newest write.
  assert.equal(codeOf(rows.run(command, rows.head.createdAt + 1).reply), 'ok');
  const reads = rows.reads.get('message') ?? 0;
  assert.ok(reads <= READS_PER_EDIT_MAX * RESULTS, `${reads} reads of messages`);
  const { window, lastSeq, leadingSeq } = rows.head;
  const items = readWindow(new RowSource(rows, 'c'), window, lastSeq);
  const { tokens, count } = window;
  assert.deepEqual({ tokens, count }, sumsOf(items, window, leadingSeq));
}

for (const format of [TURN_FORMAT, COMMAND_FORMAT]) {
  for (const [name, change] of Object.entries(POLICIES)) {
    describe(`all results of one step, under ${name} in format ${format}`, () => {
      it('are replaced by an upsert', () => {
        const upsert = append(results('new', 50), { upsert: true });
        assertCheap(afterOneStep(change, format), upsert);
      });

      it('are replaced by a model call', () => {
        const rows = afterOneStep(change, format);
        assertCheap(rows, beginWithEdits(rows));
      });

      it('are taken back by a model call', () => {
        const rows = afterOneStep(change, format);
        rows.run(begin('c', rows.head.version));
        assertCheap(rows, TAKE_BACK);
      });
    });
  }
}

describe('a step that alone exceeds the limit of the policy', () => {
  function overLimit(): MemoryRows {
    const rows = created({ tokenBudget: 100_000, policy: policy({ limit: 10 }) });
    rows.run(append([user(), assistant(...IDS.map(call)), ...results('old', 100)]));
    assert.equal(rows.head.window.count, RESULTS + 2);
    return rows;
  }

  it('is cut once for all edits of a model call', () => {
    const rows = overLimit();
    // Until an answer follows the results, a cut must keep them.
    assertCheap(rows, beginWithEdits(rows, [assistant(), user()]));
    assert.ok(rows.head.window.count <= 10);
  });

  it('is cut once for all removals of a model call', () => {
    const rows = overLimit();
    const { turn, ...opening } = begin('c', rows.head.version);
    rows.run({ ...opening, turn: turn && { ...turn, append: append([tool('c0')]) } });
    assertCheap(rows, TAKE_BACK);
  });
});

it('in an older format, only the listed results leave with their calls, as in its release', () => {
  const rows = Object.assign(new CachingRows(), { format: TURN_FORMAT });
  const ids = Array.from({ length: 1200 }, (_, i) => `c${i}`);
  const all = [user(), assistant(...ids.map(call)), ...ids.map((id) => tool(id))];
  rows.run(put({ tokenBudget: 1_000_000, policy: policy({ strategy: 'manual' }) }));
  for (const messages of [all.slice(0, 1000), all.slice(1000)]) rows.run(append(messages));
  rows.run(edit(2, assistant()));
  assert.equal(rows.head.window.count, all.length - NEAR_MESSAGES - DISTANT_MAX);
});

it('edits that change roles do not each read the newest turn', () => {
  const rows = created({ tokenBudget: 1_000_000, policy: policy({ limit: 2500, targetRatio: 1 }) });
  const inRole = (role: string) => IDS.map((id) => withId(id, message(role, [text()])));
  const answers = Array.from({ length: 1000 }, () => assistant());
  for (const messages of [answers, inRole('user'), [user()], answers, answers])
    rows.run(append(messages));
  assert.ok((rows.head.rules?.cutTokens ?? 0) > 0);
  rows.reads.clear();
  assert.equal(codeOf(rows.run(append(inRole('assistant'), { upsert: true })).reply), 'ok');
  assert.ok((rows.reads.get('message') ?? 0) < 30_000, `${rows.reads.get('message')} reads`);
});

it('the removal of a step does not hold the texts of all its results in memory', () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const heldBytes = (): number => {
    // The second collection waits until the buffers of the first are freed.
    collect();
    collect();
    return process.memoryUsage().arrayBuffers;
  };
  const [count, bytesEach] = [32, 128 * 1024];
  const rows = created({ tokenBudget: 1_000_000, policy: policy({ strategy: 'manual' }) });
  const step = assistant(...IDS.slice(0, count).map(call));
  rows.run(append([user(), step, ...results('x'.repeat(bytesEach), 1).slice(0, count)]));
  const stored = rows.get.bind(rows);
  /** At the reads of the first and the last result. */
  const held: number[] = [];
  // As from a disk, each read has its own bytes.
  rows.get = (table, context, key) => {
    if (table === 'message' && (key === 3 || key === 2 + count)) held.push(heldBytes());
    return stored(table, context, key)?.slice();
  };
  assert.equal(codeOf(rows.run(edit(2, null)).reply), 'ok');
  assert.equal(rows.head.window.count, 1);
  assert.ok(held.length >= 2);
  const growth = Math.max(...held) - Math.min(...held);
  assert.ok(growth < (count * bytesEach) / 2, `${growth} bytes`);
});
