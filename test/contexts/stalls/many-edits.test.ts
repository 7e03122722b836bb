/** A command with many edits reads a few rows for each, however large their unit. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { COMMAND_FORMAT, type Command, type Policy } from '../../../src/contexts/index.ts';
import { TURN_FORMAT } from '../../../src/contexts/records/format-rules.ts';
import { sumsOf } from '../../../src/contexts/window/skip-parts.ts';
import { readWindow, RowSource } from '../../../src/contexts/window/window-items.ts';
import { append, assistant, call, codeOf, message } from '../../support/contexts-fixture.ts';
import { policy, put, result, user, type MemoryRows } from '../../support/contexts-fixture.ts';
import { withId } from '../models/edits.ts';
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

function assertCheap(rows: MemoryRows, command: Command): void {
  rows.reads.clear();
  assert.equal(codeOf(rows.run(command).reply), 'ok');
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
    });
  }
}
