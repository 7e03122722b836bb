/** The groups and peers that a stale search for marks asks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EntryType } from '../../../raft/types.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import { ALL_GROUPS } from '../../../src/catalog/index.ts';
import { COMMAND_FORMAT, encodeCommand, type Command } from '../../../src/contexts/index.ts';
import { Machine } from '../../../src/replication/machine.ts';
import { Marks } from '../../../src/service/calls/marks.ts';
import type { PeerNetwork } from '../../../src/transport/index.ts';
import { begin, end } from '../../models/calls/call-commands.ts';
import { MemoryStorage } from '../../replication/memory-storage.ts';
import { append, assistant, user } from '../../support/contexts-fixture.ts';

/** One node with all groups, each in a storage of its own. */
function site() {
  const storages = ALL_GROUPS.map(() => new MemoryStorage());
  const of = (group: number) => storages[group] ?? assert.fail();
  const storage: ConstructorParameters<typeof Machine>[0] = {
    get: (group, ...row) => of(group).get(group, ...row),
    put: (group, write) => of(group).put(group, write),
    putAhead: () => assert.fail('only a long command puts rows ahead'),
    pendingBytes: 0,
    keys: (group, ...range) => of(group).keys(group, ...range),
    firstRows: () => assert.fail('only a load scans rows'),
    stateHash: () => 0,
    setStateHash: () => undefined,
  };
  const machine = new Machine(storage, (_, reason) => assert.fail(reason));
  const run = (context: string, command: Command): void => {
    const data = encodeCommand({ ...command, context }, COMMAND_FORMAT);
    const entry = { term: 1, index: 1, type: EntryType.normal, data };
    assert.equal(machine.apply(groupOf(context), entry)?.ok, true);
  };
  const answer = (context: string): void => {
    run(context, begin('call', { append: append([user()]) }));
    run(context, end('call', assistant(), { marks: ['mark'] }));
  };
  const asked = new Set<number>();
  const router = { hosts: () => true, readsHere: (group: number) => asked.add(group) };
  const network = { handle: () => undefined, up: () => [] };
  const marks = new Marks({ machine, network, router, timeoutMs: 1000 } as never);
  const findLast = async (groups = ALL_GROUPS) =>
    (await marks.findLast('mark', groups)).map(({ context }) => context);
  return { machine, run, answer, asked, findLast };
}

test('the search for a recent answer asks only its group', async () => {
  const { answer, asked, findLast } = site();
  answer('new');
  assert.deepEqual(await findLast(), ['new']);
  assert.deepEqual([...asked], [groupOf('new')]);
});

test('outside the groups of its scope, only a cached answer is found', async () => {
  const { machine, answer, findLast } = site();
  answer('new');
  assert.deepEqual(await findLast([groupOf('other')]), ['new']);
  machine.cache.clear();
  assert.deepEqual(await findLast([groupOf('other')]), []);
});

test('an answer that is not cached is found if the cached one no longer ends its context', async () => {
  const { machine, run, answer, findLast } = site();
  answer('old');
  machine.cache.clear();
  answer('new');
  run('new', append([user()]));
  assert.deepEqual(await findLast(), ['old']);
});

test('a stale search does not wait for a peer that lags', async () => {
  const asked: string[] = [];
  const request: PeerNetwork['request'] = (node, _kind, _body, _timeoutMs, done) => {
    asked.push(node);
    done('lost', null);
  };
  const network = { handle: () => undefined, up: () => ['slow', 'sound'], request };
  const router = { lags: (node: string) => node === 'slow' };
  const marks = new Marks({ network, router, timeoutMs: 1000 } as never);
  assert.deepEqual(await marks.find({ groups: [], marks: ['mark'] }, 'stale'), []);
  assert.deepEqual(asked, ['sound']);
});
