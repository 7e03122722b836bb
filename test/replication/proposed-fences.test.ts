/** One commit fences a group: a write that began before it is not applied, and enters no log. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { GROUP_COUNT } from '../../src/base/constants.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { COMMAND_FORMAT, encodeCommand, personHash } from '../../src/contexts/index.ts';
import type { Command, Reply } from '../../src/contexts/index.ts';
import { People } from '../../src/service/people.ts';
import { codeOf, put } from '../support/contexts-fixture.ts';
import { Mesh, until, type MeshNode } from '../support/mesh.ts';

const GROUP = groupOf('c');
const hashes = [personHash('', 'ada')];
const FENCE: Command = { type: 'fence', context: '', hashes, isFinal: true };
const earlyWriteOf = (person: string): Command => ({ ...put(), origin: { person, beganAt: 1 } });

async function propose({ router }: MeshNode, command: Command): Promise<string> {
  const bytes = encodeCommand(command, COMMAND_FORMAT);
  return codeOf((await router.propose(GROUP, bytes, 'essential')) as Reply);
}

async function start(t: TestContext) {
  const mesh = await Mesh.start(3, { groups: [GROUP], timeoutMs: 60_000 });
  t.after(() => mesh.close());
  const leader = await mesh.leader(GROUP);
  await leader.router.barrier(GROUP);
  return { mesh, leader };
}

test('a leader keeps an earlier write out of its log once it has proposed the fence', async (t) => {
  const { leader } = await start(t);
  const before = leader.host.stats.proposals;
  const commands = [FENCE, earlyWriteOf('ada'), earlyWriteOf('bob')];
  const codes = await Promise.all(commands.map((command) => propose(leader, command)));
  assert.deepEqual(codes, ['ok', 'write_fenced', 'ok']);
  assert.equal(leader.host.stats.proposals - before, 2);
});

test('a write before the fence in the log is applied, so that the erasure finds it', async (t) => {
  const { leader } = await start(t);
  const commands = [earlyWriteOf('ada'), FENCE];
  const codes = await Promise.all(commands.map((command) => propose(leader, command)));
  assert.deepEqual(codes, ['ok', 'ok']);
});

test('a new leader keeps it out too, although it has not applied the fence yet', async (t) => {
  const { mesh, leader } = await start(t);
  const others = [...mesh.nodes.values()].filter((node) => node !== leader);
  // The followers store the fence, but never learn from this leader that it is committed.
  const applied = leader.host.applied(GROUP);
  const send = leader.network.send.bind(leader.network);
  t.mock.method(leader.network, 'send', (to: string, frame: Uint8Array) => {
    const isCommitted = (leader.host.status(GROUP)?.commit ?? 0) > applied;
    return isCommitted || send(to, frame);
  });
  await propose(leader, FENCE);
  await mesh.stop(leader.name);
  const writes: Promise<string>[] = [];
  for (const node of others) {
    t.mock.method(node.router, 'onLeader', () => {
      if (node.host.isLeader(GROUP)) writes.push(propose(node, earlyWriteOf('ada')));
    });
  }
  await until('a new leader', () => writes.length > 0);
  assert.equal(await writes[0], 'write_fenced');
  assert.deepEqual(
    others.map(({ host }) => host.stats.proposals),
    [0, 0],
  );
});

test('an erasure commits one fence in each group', async () => {
  let commits = 0;
  const router = {
    hasFormat: () => true,
    propose: async () => ({ ok: true, type: 'fence', commit: ++commits }),
  };
  const unused = () => assert.fail();
  await new People({ router, reads: { read: unused }, propose: unused }).fence(hashes);
  assert.equal(commits, GROUP_COUNT);
});
