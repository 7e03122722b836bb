/** Whether a database is the cluster's archive: the table "A wrong archive" of docs/cold.md. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Positions, StoredGroup, Verdict } from '../../../archiver/positions/ports.ts';
import {
  isFault,
  judge,
  lacks,
  type Expected,
} from '../../../archiver/positions/recognise-archive.ts';

const stored = (count: number): StoredGroup => ({ term: 2, count, repair: null });
const at = (step: number, run = 'a') => ({ cluster: { run, step } });
const released = { term: 2, count: 5 };
const FOUND: Positions = {
  owner: 'us',
  ...at(9),
  acceptance: null,
  adoptedBy: null,
  groups: [stored(5), stored(5)],
  newestImages: [3, 3],
};
const EXPECTED: Expected = {
  owner: 'us',
  hasHadArchive: true,
  confirmedStep: 9,
  groups: [0, 1].map((group) => ({ group, released })),
  newestImageOf: () => 3,
  record: {
    runs: [
      { id: 'old', lastStep: 2 },
      { id: 'a', lastStep: 10 },
    ],
    confirmed: null,
  },
};
const LOST = { groups: [stored(5), stored(4)] };
const UNCONFIRMED = { confirmedStep: 0 };
const FULL_RECORD = {
  runs: Array.from({ length: 64 }, (_, i) => ({ id: `run-${i}`, lastStep: 10 + i })),
  confirmed: null,
};

const CASES: [string, Verdict, Partial<Positions>, Partial<Expected>?][] = [
  ['the confirmed step', 'current', {}],
  ['the next step', 'current', at(10)],
  ['an earlier step', 'rolled_back', at(8)],
  ['a step that the cluster has not chosen', 'ahead', at(11)],
  ['the run of another copy', 'ahead', at(9, 'b')],
  ['no owner', 'empty', { owner: null }],
  ['no owner, in a new cluster', 'unclaimed', { owner: null }, { hasHadArchive: false }],
  ['another owner', 'foreign', { owner: 'them', acceptance: 'assignment' }],
  ['a loss in one group', 'behind', LOST],
  ['an accepted loss', 'accepted', { ...LOST, acceptance: 'loss' }],
  ['a loss that another copy accepted', 'ahead', { ...at(11), acceptance: 'loss' }],
  ['an assignment', 'accepted', { ...at(11), acceptance: 'assignment' }],
  ['an adoption', 'accepted', { ...at(11), acceptance: 'adoption', adoptedBy: 'a' }],
  ['an adoption by another copy', 'ahead', { acceptance: 'adoption', adoptedBy: 'b' }],
  ['an adoption without a record', 'ahead', { acceptance: 'adoption' }, { record: null }],
  ['a run that the record has dropped', 'behind', at(9, 'b'), { record: FULL_RECORD }],
  ['a recent run that a full record lacks', 'ahead', at(10, 'b'), { record: FULL_RECORD }],
  ['no position, just after the first', 'rolled_back', { cluster: null }],
  ['no position, long after the first', 'behind', { cluster: null }, { confirmedStep: 1001 }],
  ['no position, and an older image', 'behind', { cluster: null, newestImages: [3, 2] }],
  ['all images, before positions', 'current', { cluster: null }, UNCONFIRMED],
  ['an older image', 'behind', { cluster: null, newestImages: [3, 2] }, UNCONFIRMED],
  ['no image of a group', 'behind', { cluster: null, newestImages: [3] }, UNCONFIRMED],
];

test('a database is judged by its owner, its acceptance and its positions', () => {
  for (const [name, verdict, found, expected] of CASES)
    assert.equal(judge({ ...FOUND, ...found }, { ...EXPECTED, ...expected }), verdict, name);
});

test('only a repair from a reset position excuses a loss', () => {
  const repair = 'acceptance' as const;
  const groups = [stored(0), { ...stored(1), repair }, { ...stored(0), repair }, undefined];
  assert.deepEqual(
    groups.map((group) => lacks(group, released)),
    [true, true, false, false],
  );
  assert.equal(lacks({ ...stored(0), repair: 'rewrite' }, released), true);
});

test('the states that heal without an operator are no faults', () => {
  assert.ok(['behind', 'ahead', 'empty', 'foreign', 'differs', 'off'].every(isFault));
  assert.ok(!['current', 'unclaimed', 'rolled_back', 'accepted'].some(isFault));
});
