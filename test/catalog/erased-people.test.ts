/** Writes to the register of erased people, in clusters of each command format. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../src/base/errors.ts';
import { ErasedPeople } from '../../src/catalog/index.ts';
import { COMMAND_FORMAT, SERVED_FORMAT_MIN } from '../../src/contexts/index.ts';

type Options = ConstructorParameters<typeof ErasedPeople>[0];

/** Notes an erasure and undoes it. Returns the number of proposals. */
async function proposalsIn(format: number | null): Promise<number> {
  let proposals = 0;
  const propose = async () => ({ ok: true, type: ['note_erasure', 'undo_erasure'][proposals++] });
  const register = new ErasedPeople({
    router: { propose, hasFormat: (asked: number) => asked <= (format ?? 0) },
    network: { handle: () => {} },
    commandFormat: () => format ?? Promise.reject(new ApiError('raft_unavailable', 'No cluster.')),
    timeoutMs: 1000,
  } as unknown as Options);
  await register.note('ada', []);
  await register.undo({ digest: 'ada', upToMs: 1, kept: [] });
  return proposals;
}

test('the register is written only once all nodes can decode its commands', async () => {
  assert.equal(await proposalsIn(COMMAND_FORMAT), 2);
  assert.equal(await proposalsIn(SERVED_FORMAT_MIN), 0);
});

test('a node that knows no cluster reports no success', async () => {
  await assert.rejects(proposalsIn(null), { code: 'raft_unavailable' });
});
