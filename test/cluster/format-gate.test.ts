/** The command format that requests get, by what a node knows of its cluster. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FormatGate } from '../../src/cluster/format-gate.ts';
import { foundingTopology, type Topology } from '../../src/cluster/topology.ts';
import { COMMAND_FORMAT, SERVED_FORMAT_MIN } from '../../src/contexts/index.ts';

const NOT_APPLIED = { code: 'raft_unavailable', fields: { outcome: 'not_applied' } };
const OLDER = SERVED_FORMAT_MIN - 1;

/** The result of a barrier, and the state of the node after it. */
interface Step {
  readonly barrier: 'passes' | 'no replica' | 'fails';
  readonly format?: number;
  readonly isRaising?: boolean;
}

function tableIn(command: number): Topology {
  const members = ['a', 'b'].map((name) => ({ name, storeId: name, address: `${name}:1` }));
  const formats = { disk: 1, wire: 1, command };
  return foundingTopology({ clusterId: 'c', members, mintedKey: '', formats });
}

/** `format` null: no table. The last step repeats. */
function gateOf(format: number | null, steps: readonly Step[], storeId = 'a'): FormatGate {
  const view = { table: format === null ? null : tableIn(format) };
  let barriers = 0;
  let step: Step | undefined;
  const barrier = async (): Promise<boolean> => {
    step = steps[barriers++] ?? step;
    if (step?.format !== undefined) view.table = tableIn(step.format);
    if (step?.barrier === 'fails') throw new Error('no leader');
    return step?.barrier === 'passes';
  };
  const hasFormat = (needed: number): boolean => (view.table?.formats.command ?? 0) >= needed;
  return new FormatGate({
    storeId,
    view,
    router: { barrier, hasFormat },
    isSettled: () => !step?.isRaising,
  });
}

const ask = async (gate: FormatGate, ms = 60_000): Promise<number> =>
  gate.commandFormat(performance.now() + ms);

test('the newest format needs no wait', () => {
  assert.equal(gateOf(COMMAND_FORMAT, []).commandFormat(0), COMMAND_FORMAT);
});

test('a node without a table waits for one', async () => {
  const steps: Step[] = [
    { barrier: 'no replica' },
    { barrier: 'no replica', format: OLDER },
    { barrier: 'no replica', format: COMMAND_FORMAT },
  ];
  assert.equal(await ask(gateOf(null, steps)), COMMAND_FORMAT);
});

test('a format before the previous release is refused at once, until it is raised', async () => {
  const gate = gateOf(OLDER, [
    { barrier: 'passes' },
    { barrier: 'passes', format: COMMAND_FORMAT },
  ]);
  const message = /waiting for b to.*stop all nodes.*previous release/;
  await assert.rejects(ask(gate), { ...NOT_APPLIED, message });
  assert.equal(gate.isOpen, false);
  assert.equal(await ask(gate), COMMAND_FORMAT);
  assert.deepEqual([gate.isOpen, gate.obstacle()], [true, null]);
});

test('a joining node draws no advice from the table with which its cluster was founded', () => {
  assert.equal(gateOf(OLDER, [], 'a new disk').obstacle(), null);
});

test('a request waits while the format is being raised', async () => {
  const steps: Step[] = [
    { barrier: 'passes', isRaising: true },
    { barrier: 'passes', format: SERVED_FORMAT_MIN },
  ];
  assert.equal(await ask(gateOf(1, steps)), SERVED_FORMAT_MIN);
});

test('without proof a request is refused as not applied', async () => {
  await assert.rejects(ask(gateOf(null, [{ barrier: 'no replica' }]), 50), NOT_APPLIED);
  await assert.rejects(ask(gateOf(OLDER, [{ barrier: 'no replica' }]), 50), NOT_APPLIED);
  await assert.rejects(ask(gateOf(OLDER, [{ barrier: 'fails' }])), NOT_APPLIED);
  const raising = gateOf(OLDER, [{ barrier: 'passes', isRaising: true }]);
  await assert.rejects(ask(raising, 50), NOT_APPLIED);
});
