/** The format gate of the next version. It replaces modules, so it needs its own process. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Topology } from '../../src/cluster/topology.ts';

await import('./later/register.ts');
const { FormatGate } = await import('../../src/cluster/format-gate.ts');
const { COMMAND_FORMAT, SERVED_FORMAT_MIN } = await import('../../src/contexts/index.ts');

test('the format of the previous release is served, and confirmed for each request', async () => {
  const formats = { command: SERVED_FORMAT_MIN };
  let committed = SERVED_FORMAT_MIN;
  const router = {
    hasFormat: (needed: number) => formats.command >= needed,
    async barrier() {
      formats.command = committed;
      return true;
    },
  };
  const view = { table: { formats } as Topology };
  const gate = new FormatGate({ storeId: 'a', view, router, isSettled: () => true });
  const deadline = performance.now() + 60_000;
  assert.ok(gate.isOpen && COMMAND_FORMAT > SERVED_FORMAT_MIN);
  assert.equal(await gate.commandFormat(deadline), SERVED_FORMAT_MIN);
  committed = COMMAND_FORMAT;
  assert.equal(await gate.commandFormat(deadline), COMMAND_FORMAT);
});
