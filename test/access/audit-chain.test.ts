/** The writer of the trail: its chain after each kind of interruption, and its quota. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { TrailFile } from '../../src/access/audit-file.ts';
import { AuditQuota } from '../../src/access/audit-quota.ts';
import { apiKey } from '../../src/access/keys.ts';
import { until } from '../support/processes.ts';
import { LINE, Trail } from './audit-trail.ts';
import { newDirectory } from '../storage/stores.ts';

const REFUSAL = { ...LINE, outcome: 'refused', status: 401 } as const;
const ANONYMOUS = { kind: 'anonymous', name: 'a' } as const;

type Interruption = (trail: Trail, headAfterTwo: Buffer) => void;
const cut = ({ path }: Trail, bytes: number) =>
  fs.truncateSync(path, fs.statSync(path).size - bytes);

/** An event after three lines; the number of the next line, and its `lost`. */
const INTERRUPTIONS: Record<string, [Interruption, n: number, lost?: number]> = {
  'a restart': [() => undefined, 4],
  'a move': [({ path }) => fs.renameSync(path, `${path}.1`), 4],
  'a truncation': [({ path }) => fs.truncateSync(path), 4],
  'an emptied data directory': [({ dataDir }) => fs.rmSync(dataDir, { recursive: true }), 4],
  'a damaged head': [({ dataDir }) => fs.writeFileSync(join(dataDir, 'audit.head'), '9 x'), 4],
  'a kill before the head was stored': [
    ({ dataDir }, head) => fs.writeFileSync(join(dataDir, 'audit.head'), head),
    4,
  ],
  'a missing line break': [(trail) => cut(trail, 1), 4],
  'a torn fourth line': [({ path }) => fs.appendFileSync(path, '{"time":"20'), 4, 1],
  'a power loss that tore the third line': [(trail) => cut(trail, 30), 3, 1],
  'the removal of the third line': [
    (trail) => fs.writeFileSync(trail.path, `${trail.texts().slice(0, 2).join('\n')}\n`),
    4,
  ],
  'lines of another node': [({ path }) => new Trail(join(path, '..'), 'node-2').run(9), 4],
};

for (const [name, [interrupt, n, lost]] of Object.entries(INTERRUPTIONS)) {
  test(`the chain goes on after ${name}`, () => {
    const trail = new Trail(newDirectory());
    trail.run(2);
    const head = fs.readFileSync(join(trail.dataDir, 'audit.head'));
    trail.run(1);
    const before = trail.texts()[n - 2] ?? '';
    interrupt(trail, head);
    trail.run(0);
    trail.run(1);
    const line = JSON.parse(trail.texts().at(-1) ?? '');
    assert.deepEqual([line.n, line.prev, line.lost], [n, hash('sha256', before), lost]);
  });
}

test('the next line counts those that were lost, also after a restart', async () => {
  const trail = new Trail(newDirectory());
  const log = trail.open();
  fs.renameSync(trail.path, `${trail.path}.1`);
  fs.mkdirSync(trail.path);
  await until('two lost lines', () => {
    log.write(LINE);
    return trail.lost === 2;
  });
  log.close();
  fs.rmdirSync(trail.path);
  trail.run(2);
  const [first, second] = trail.take();
  assert.deepEqual([first.lost, second.lost], [2, undefined]);
});

test('many addresses share one quota, which leaves that of known callers, and renews', () => {
  const quota = new AuditQuota(() => true);
  const admits = (i: number, nowMs: number) =>
    quota.admits(REFUSAL, { kind: 'anonymous', name: String(i) }, nowMs);
  assert.equal(Array.from({ length: 5000 }, (_, i) => admits(i, 0)).filter(Boolean).length, 120);
  const omitted = quota.takeOmitted();
  assert.deepEqual([omitted?.count, omitted?.callers.size], [4880, 10]);
  const known = (_: unknown, i: number) =>
    quota.admits(REFUSAL, { kind: 'known', name: `${i}` }, 0);
  assert.equal(Array.from({ length: 601 }, known).indexOf(false), 600);
  assert.deepEqual([admits(0, 59_999), admits(0, 60_000)], [false, true]);
});

for (const spareMiB of [256, 255]) {
  const count = spareMiB < 256 ? 3 : 0;
  test(`with ${spareMiB} MiB above the soft mark, ${count} of 4 lines are only counted`, (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] });
    t.mock.method(TrailFile.prototype, 'freeBytes', () => 1000 + spareMiB * 2 ** 20);
    const trail = new Trail(newDirectory());
    const log = trail.open(1000);
    t.after(() => log.close());
    for (const line of [LINE, LINE, REFUSAL, REFUSAL]) log.write(line, ANONYMOUS);
    t.mock.timers.tick(3_599_999);
    log.write(LINE);
    assert.equal(trail.take().length, 5 - count);
    t.mock.timers.tick(1);
    assert.equal(trail.take()[0]?.details.count ?? 0, count);
  });
}

test('a stop writes the count of omitted lines, with their callers and without an outcome', () => {
  const trail = new Trail(newDirectory());
  const log = trail.open();
  for (let i = 0; i < 62; i++) log.write(REFUSAL, ANONYMOUS);
  log.close();
  const { what, details, outcome, status, address } = trail.take()[60];
  assert.deepEqual([what, outcome ?? status ?? address], ['omitted', undefined]);
  assert.partialDeepStrictEqual(details, { count: 2, callers: [{ who: 'zoë', count: 2 }] });
});

test('the id of a key changes with the cluster secret', () => {
  const logs = ['old', 'old', 'new'].map((secret) => new Trail(newDirectory()).open(0, secret));
  const [first, same, other] = logs.map((log) => log.keyIdOf(apiKey('key')));
  for (const log of logs) log.close();
  assert.deepEqual([first === same, first === other], [true, false]);
});
