/** Which commands the feed reports: the same ones from memory and from the indexes. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { copyCommand, FACTS_FORMAT, personTerm } from '../../../src/contexts/index.ts';
import type { Command } from '../../../src/contexts/index.ts';
import { slices } from '../../contexts/models/edits.ts';
import { DONE, PURGE, stepOf } from '../../contexts/models/restores.ts';
import {
  append,
  compact,
  created,
  message,
  put,
  text,
  TOMBSTONE,
  user,
} from '../../support/contexts-fixture.ts';
import { EVERYTHING, idIn, labelled, said, Site } from './site.ts';

const context = idIn(1);

async function start(t: TestContext, query = EVERYTHING) {
  const site = await Site.open();
  t.after(() => site.close());
  /** Applies the command, and returns its reports as "status version lastSeq". */
  const reports = async (command: Command): Promise<string> => {
    const { cursor } = await site.page(null, query);
    assert.equal(site.run(context, command), 'ok', command.type);
    const { changes } = await site.pages(cursor, query);
    site.forgetRecent();
    assert.deepEqual((await site.pages(cursor, query)).changes, changes, command.type);
    return changes.map(({ status, version, lastSeq }) => `${status} ${version} ${lastSeq}`).join();
  };
  return { site, reports };
}

test('every change in the life of a context is reported', async (t) => {
  const { reports } = await start(t);
  const edit = { seq: 1, idText: new Uint8Array(), ifVersion: -1, model: '', erase: false };
  const life: [Command, string][] = [
    [put(), 'active 0 0'],
    [{ ...append([user()]), imported: { createdAt: 100, updatedAt: 200 } }, 'active 1 1'],
    [append([user()]), 'active 2 2'],
    [{ type: 'edit', context, message: message('user', [text('other')]), ...edit }, 'active 3 2'],
    [labelled({ title: 'new' }), 'active 3 2'],
    [compact([user()]), 'active 4 2'],
    [TOMBSTONE, 'tombstoned 5 2'],
    [{ type: 'undelete', context }, 'active 6 2'],
    [PURGE, 'purged 7 0'],
  ];
  for (const [command, report] of life) assert.equal(await reports(command), report, command.type);
});

test('an expiry is reported once it is due, and the stages after it are not', async (t) => {
  const { site, reports } = await start(t);
  site.run(context, put({ ttlSeconds: 60 }));
  assert.equal(await reports({ type: 'expire', context }), '');
  site.now += 60_000;
  assert.equal(await reports({ type: 'expire', context }), 'purged 1 0');
  for (const stage of [{ type: 'purge_defer', context } as const, PURGE, DONE]) {
    assert.equal(await reports(stage), '', stage.type);
  }
});

test('a purged context stays purged until its restore is complete', async (t) => {
  const { site, reports } = await start(t);
  const saved = created({}, [user()]);
  site.run(context, said());
  const { cursor } = await site.page(null);
  for (const command of [PURGE, DONE]) site.run(context, command);
  assert.equal(await reports(stepOf(saved, { last: null })), '');
  const late = await site.pages(cursor);
  assert.deepEqual(late.changes, [{ context, version: 2, lastSeq: 0, status: 'purged' }]);
  assert.deepEqual((await site.pages('0')).changes, []);
  assert.equal(await reports(stepOf(saved, { isFirst: false, rows: [] })), 'active 1 1');
});

test('a fork is reported when it is complete, and never if it is given up', async (t) => {
  const rows = created({}, [user(), user()]);
  const source = { rows, id: 'c', header: rows.head, config: rows.config('c') ?? assert.fail() };
  const query = { to: context, atSeq: null, version: null, fromSeq: 1, metadata: null };
  const whole = copyCommand(source, query);
  const [first, last] = 'ok' in whole ? [] : slices(whole, 1);
  assert.ok(first && last);
  const { reports } = await start(t);
  for (const command of [first, { type: 'cancel_copy', context } as const, DONE, first]) {
    assert.equal(await reports(command), '', command.type);
  }
  assert.match(await reports(last), /^active \d+ 2$/);
});

test('archiving, cooling and thawing are no change, and hide no earlier one', async (t) => {
  const { site, reports } = await start(t);
  const { cursor } = await site.page(null);
  site.run(context, said());
  const acks = [{ context, upto: 1, version: 1, configRevision: 0 }];
  assert.equal(await reports({ type: 'ack_archived', context, acks, tailKeep: 9 }), '');
  assert.equal(await reports({ type: 'cool_begin', context, idleBefore: site.now }), '');
  const step = { context, image: site.header(context)?.cold?.image ?? 0, rows: [], isLast: true };
  assert.equal(await reports({ type: 'cool', ...step, digest: 'digest', bytes: 0 }), '');
  assert.equal(site.header(context)?.cold?.phase, 'cold');
  assert.equal(await reports({ type: 'thaw', ...step, page: 0 }), '');
  assert.equal(site.header(context)?.cold, undefined);
  assert.equal((await site.pages(cursor)).changes.length, 1);
});

test('a person who enters a room with a draft gets it, and a further draft is no change', async (t) => {
  const { site, reports } = await start(t, { ...EVERYTHING, terms: [personTerm('cy')] });
  for (const person of ['ada', 'bob']) assert.equal(await reports(said(person)), '');
  const limits = { ttlSeconds: 60, metadataText: Buffer.from('{}'), bytesMax: 9, openMax: 2 };
  const origin = { person: 'cy', beganAt: site.now };
  const draft = { type: 'draft_open', context, origin, ...limits } as const;
  assert.equal(await reports({ ...draft, draft: 'first' }), 'active 2 2');
  assert.equal(await reports({ ...draft, draft: 'second' }), '');
});

test('format 8 stores no index of a change, and the feed still lists the context', async (t) => {
  const { site } = await start(t);
  const { format } = site;
  site.format = FACTS_FORMAT;
  assert.equal(site.run(context, said()), 'ok');
  assert.equal(site.header(context)?.changeIndex, undefined);
  site.format = format;
  site.forgetRecent();
  assert.equal((await site.pages('0')).changes.length, 1);
});
