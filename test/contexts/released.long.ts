/** Commands of format 4 give the rows that f4b8af1 gave, and later formats leave their windows as they were shown. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import * as today from '../../src/contexts/index.ts';
import { checkOutRelease } from '../support/released.ts';
import { anyEdit } from './models/edits.ts';
import {
  append,
  MemoryRows,
  policy,
  put,
  user,
  projected,
  type Projection,
} from '../support/contexts-fixture.ts';
import { anyUsage, commands } from './models/windows.ts';

const STAMP_MS = 1_700_000_000_000;

function shown({ elements, ...rest }: Projection): unknown {
  const parts = elements.map(({ seq, kept, shrunk, tokens }) => ({ seq, kept, shrunk, tokens }));
  return { ...rest, parts };
}

it('applies and shows commands of format 4 as the release does', async () => {
  const folder = checkOutRelease(['src/contexts'], 'f4b8af1');
  const released: typeof today = await import(`${folder}/src/contexts/index.ts`);
  const later = fc.array(fc.oneof({ weight: 5, arbitrary: anyEdit }, anyUsage), { maxLength: 20 });
  const property = fc.property(commands, later, fc.nat(400), (first, rest, budget) => {
    const rows = Object.assign(new MemoryRows(), { format: 4 });
    const query = { budgetTokens: budget + 1, full: false };
    const windows = new Map<number, unknown>();
    const settings = put({ tokenBudget: 300, policy: policy({ limit: 12 }) });
    for (const command of [settings, ...first, ...rest]) {
      const { reply, writes } = released.apply(rows, STAMP_MS, command);
      const outcome = rows.run(command, STAMP_MS);
      assert.deepEqual([outcome.reply, outcome.writes], [reply, writes]);
      const view = released.windowNow(rows, 'c') ?? assert.fail();
      windows.set(view.version, shown(released.projectView(rows, 'c', view, query) as Projection));
    }
    rows.format = today.FLOOR_FORMAT;
    rows.run(append([user()]));
    for (const [version, window] of windows) {
      const view = today.windowAt(rows, 'c', version);
      assert.ok(view !== null && !('code' in view));
      assert.deepEqual(shown(projected(rows, 'c', view, query)), window);
    }
  });
  fc.assert(property, { numRuns: 100 });
});
