/** The writer of one group, on a scripted database: when it opens, ends, and repeats lost writes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { StaleProof, type Proof, type StoredGroup } from '../../../archiver/positions/ports.ts';
import { Writers } from '../../../archiver/positions/writers.ts';
import {
  archiveErasure,
  decodeCommand,
  type ArchiveErasure,
  type Command,
} from '../../../src/contexts/records/index.ts';
import { append, created, user } from '../../support/contexts-fixture.ts';

const ACK = { context: 'c', upto: 1, version: 1, configRevision: 0 };
const erasureOf = (context: string) => [archiveErasure('context', { context })];
const at = (count: number, term = 2): StoredGroup => ({ term, count, repair: null });
const nothing = async (): Promise<void> => undefined;
const NOW = 1_700_000_000_000;

const SOUND = {
  term: 2,
  stored: at(5),
  verdict: 'current',
  mayWrite: true,
  isCaughtUp: true,
  refused: '',
  settledBefore: 0,
};

function setUp(change: Partial<typeof SOUND> = {}) {
  const world = { ...SOUND, ...change };
  const rows = created({}, [user()]);
  const seen = {
    commands: [] as Command[],
    erased: [] as string[],
    counts: [] as number[],
    rollbacks: 0,
  };
  let reading =
    () =>
    (_positions: object): void =>
      undefined;
  const propose = async (_group: number, bytes: Uint8Array): Promise<boolean> => {
    const command = decodeCommand(bytes) ?? assert.fail();
    seen.commands.push(command);
    return command.type !== world.refused && rows.run(command, NOW).reply.ok;
  };
  const writers = new Writers({
    node: {
      groups: () => [0],
      termLed: () => world.term,
      groupRows: () => rows,
      catchUp: async () => world.isCaughtUp,
      propose,
      tailKeep: 9,
    },
    watch: Object.assign(world, {
      subscribe: (listener: { reading: typeof reading }) => ({ reading } = listener),
      observe: async () => ({ verdict: world.verdict, positions: { groups: [world.stored] } }),
      proof: () => (world.mayWrite ? {} : null),
    }),
    store: {
      transact: ({ moves }: Proof, work: () => unknown) => {
        seen.counts.push(...moves.map(({ to }) => to.count));
        return work();
      },
      erase: (_client: unknown, erasures: ArchiveErasure[]) =>
        seen.erased.push(...erasures.map(({ context }) => context)),
    },
    onRollback: (groups: number) => (seen.rollbacks += groups),
  } as never);
  const open = async () => {
    await writers.open();
    return writers.of(0) ?? assert.fail('no writer');
  };
  const observe = (stored: StoredGroup): void => {
    world.stored = stored;
    reading()({ groups: [stored] });
  };
  return { world, rows, seen, writers, open, observe };
}

test('no writer opens without the right to write, a current replica and a current archive', async () => {
  for (const change of [
    { mayWrite: false },
    { isCaughtUp: false },
    { verdict: 'rolled_back' },
    { stored: at(1, 3) },
  ]) {
    const { writers, seen } = setUp(change);
    assert.equal(await writers.erase(0, erasureOf('a')), false, JSON.stringify(change));
    assert.deepEqual([writers.isIncomplete, seen.erased], [true, []]);
  }
});

test('flushes and erasures wait for a repair', async () => {
  const { writers, open } = setUp({ stored: { ...at(5), repair: 'rewrite' } });
  const writer = await open();
  await writers.transact([writer], nothing);
  assert.deepEqual([writers.ready().size, await writers.erase(0, erasureOf('a'))], [0, false]);
  await writers.transact([writer], nothing, null);
  assert.deepEqual([writers.ready().size, await writers.erase(0, erasureOf('a'))], [1, true]);
});

test('a writer ends with its term, a lost write or the repair of an operator', async () => {
  const endings: ((setup: ReturnType<typeof setUp>) => unknown)[] = [
    ({ world }) => (world.term = 3),
    ({ observe }) => observe(at(4)),
    ({ observe }) => observe({ ...at(5), repair: 'adoption' }),
  ];
  for (const end of endings) {
    const setup = setUp();
    const { writers, seen } = setup;
    const writer = await setup.open();
    setup.observe(at(5));
    assert.equal(writers.of(0), writer);
    end(setup);
    await assert.rejects(writers.transact([writer], nothing), StaleProof);
    assert.equal(await writer.acknowledge({ acks: [ACK] }), false);
    assert.deepEqual([writers.of(0), writers.ready().size, seen.commands], [undefined, 0, []]);
  }
});

test('a rollback repeats only the lost erasures, in order, and at a new position', async () => {
  const { writers, seen, open, observe } = setUp();
  for (const context of 'abc') await writers.erase(0, erasureOf(context));
  observe(at(6));
  assert.equal((await open()).repair, null);
  assert.deepEqual([seen.erased.join(''), seen.counts, seen.rollbacks], ['abcbc', [6, 7, 8, 9], 1]);
});

test('a lost write is repeated also if Raft never acknowledged it', async () => {
  const { writers, seen, open, observe } = setUp();
  await writers.transact([await open()], nothing);
  observe(at(5));
  await open();
  assert.deepEqual([seen.counts, seen.rollbacks], [[6, 7], 1]);
});

test('after a lost flush, no writer opens until its marks are rewound', async () => {
  const { world, rows, writers, open, observe } = setUp({ refused: 'archive_rewind' });
  rows.run(append([user()]));
  const writer = await open();
  await writers.transact([writer], nothing);
  await writer.acknowledge({ acks: [ACK] });
  observe(at(5));
  await writers.open();
  assert.deepEqual([writers.of(0), rows.head.archivedSeq], [undefined, 1]);
  world.refused = '';
  await open();
  assert.equal(rows.head.archivedSeq, 0);
});

test('a rollback beyond the journal writes the whole group again', async () => {
  const { writers, open, observe } = setUp({ settledBefore: NOW + 1 });
  for (const context of 'ab') await writers.erase(0, erasureOf(context));
  observe(at(5));
  assert.equal((await open()).repair, 'rewrite');
});

test('an erasure is not done until Raft has it in the journal', async () => {
  assert.equal(await setUp({ refused: 'archive_ack' }).writers.erase(0, erasureOf('a')), false);
});
