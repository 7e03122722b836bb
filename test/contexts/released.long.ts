/** Commands of a released format give the rows that its release gave, and later formats leave their windows as they were shown. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import * as today from '../../src/contexts/index.ts';
import { checkOutRelease, RELEASES } from '../support/released.ts';
import { ROUNDS } from '../support/seed.ts';
import { anyDraftCommand } from './models/drafts.ts';
import { anyEdit, anyErasure } from './models/edits.ts';
import {
  append,
  MemoryRows,
  policy,
  put,
  user,
  projected,
  type Projection,
} from '../support/contexts-fixture.ts';
import { anyRoomCommand } from './models/room-commands.ts';
import { anyUsage, commands } from './models/windows.ts';

const STAMP_MS = 1_700_000_000_000;

/** Without settings that releases before format 7 cannot read. */
function asReleased(command: today.Command): today.Command {
  if (command.type !== 'put' || command.settings.policy === undefined) return command;
  const { pinsFirstMessages: _, ...known } = command.settings.policy;
  return { ...command, settings: { ...command.settings, policy: known } };
}

function shown({ elements, ...rest }: Projection): unknown {
  const parts = elements.map(({ seq, kept, shrunk, tokens }) => ({ seq, kept, shrunk, tokens }));
  return { ...rest, parts };
}

it('applies and shows commands of format 4 as the release does', async () => {
  const folder = checkOutRelease(['src/contexts'], RELEASES[4]);
  const released: typeof today = await import(`${folder}/src/contexts/index.ts`);
  const later = fc.array(fc.oneof({ weight: 5, arbitrary: anyEdit }, anyUsage), { maxLength: 20 });
  const property = fc.property(commands, later, fc.nat(400), (first, rest, budget) => {
    const rows = Object.assign(new MemoryRows(), { format: 4 });
    const query = { budgetTokens: budget + 1, full: false };
    const windows = new Map<number, unknown>();
    const settings = put({ tokenBudget: 300, policy: policy({ limit: 12 }) });
    for (const command of [settings, ...first, ...rest].map(asReleased)) {
      const { reply, writes } = released.apply(rows, STAMP_MS, command);
      const outcome = rows.run(command, STAMP_MS);
      assert.deepEqual([outcome.reply, plainWrites(outcome)], [reply, writes]);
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
  await fc.assert(property, { numRuns: 40 * ROUNDS });
});

const anyEnding = fc.constantFrom<today.Command>(
  { type: 'clear', context: 'c' },
  { type: 'tombstone', context: 'c' },
  { type: 'purge', context: 'c' },
  { type: 'erase_rows', context: 'c', rows: [{ table: 'cost', key: 1, value: new Uint8Array() }] },
  { type: 'purge_step', context: 'c', rows: [{ table: 'cost', key: 1 }] },
);

// Replicas compare a hash of their writes, so even the order must be the same during an upgrade.
// histories.long.ts has the release of format 12.
for (const format of [5, 6, 7, 8, 9, 10, 11] as const) {
  const release = RELEASES[format];
  it(`writes drafts, erasures and purges of format ${format} as ${release} does`, async () => {
    const folder = checkOutRelease(['src'], release);
    const released: typeof today = await import(`${folder}/src/contexts/index.ts`);
    const anyCall = anyUsage.map((report) => ({ ...report, type: 'model_call' as const }));
    const anyDraft = anyDraftCommand.map((command) =>
      command.type === 'draft_add' ? { ...command, offset: 0 } : command,
    );
    const step = fc.oneof(anyDraft, anyEdit, anyErasure, anyCall);
    const steps = fc.array(fc.oneof({ weight: 12, arbitrary: step }, anyEnding), {
      size: 'max',
      maxLength: 40,
    });
    const property = fc.property(commands, steps, (first, rest) => {
      const rows = Object.assign(new MemoryRows(), { format });
      for (const command of [put(), ...first, ...rest].map(asReleased)) {
        const expected = released.apply(rows, STAMP_MS, command, format);
        const writes = plainWrites(expected);
        const outcome = rows.run(command, STAMP_MS);
        assert.deepEqual([outcome.reply, plainWrites(outcome)], [expected.reply, writes]);
      }
    });
    await fc.assert(property, { numRuns: 40 * ROUNDS });
  });
}

for (const format of [9, 10, 11] as const) {
  const release = RELEASES[format];
  it(`notes the people of a room in format ${format} as ${release} does`, async () => {
    const folder = checkOutRelease(['src'], release);
    const released: typeof today = await import(`${folder}/src/contexts/index.ts`);
    const steps = fc.array(anyRoomCommand, { size: 'max', maxLength: 40 });
    const property = fc.property(steps, (all) => {
      const rows = Object.assign(new MemoryRows(), { format });
      for (const aim of all) {
        const command = aim(rows.header('c')?.version ?? 0);
        const expected = released.apply(rows, STAMP_MS, command, format);
        const writes = plainWrites(expected);
        const outcome = rows.run(command, STAMP_MS);
        assert.deepEqual([outcome.reply, plainWrites(outcome)], [expected.reply, writes]);
      }
    });
    await fc.assert(property, { numRuns: 250 * ROUNDS });
  });
}

/** The write of a header has its bytes in a getter, which `deepEqual` does not read. */
function plainWrites({ writes }: today.Outcome): today.Write[] {
  return writes.map(({ table, context, key, value }) => ({ table, context, key, value }));
}
