/** An archive that has more than the nodes, which are an earlier copy or another cluster, or less. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { beforeEach, test } from 'node:test';
import { joinRow, type ArchivedMessage } from '../../../archiver/archived-rows.ts';
import { writeImages } from '../../../archiver/images/writer.ts';
import type { Queryable } from '../../../archiver/postgres.ts';
import { settleLosses } from '../../../archiver/repair/losses.ts';
import { refillTables } from '../../../archiver/repair/rows-from-older-images.ts';
import { readSlice, START } from '../../../archiver/repair/slices.ts';
import { surveyLosses } from '../../../archiver/repair/survey.ts';
import { deleteSurplus, deleteUnknown } from '../../../archiver/repair/surplus.ts';
import { writeBatch } from '../../../archiver/writer.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import {
  decodeMessageRow,
  isLost,
  isNewest,
  PIECE_BYTES,
  pieceKey,
  referenceText,
  type Command,
} from '../../../src/contexts/index.ts';
import { policyText, renderMessage } from '../../../src/queries/index.ts';
import { imageRows, nodeOver } from '../../jobs/losses-fixture.ts';
import * as fixture from '../../support/contexts-fixture.ts';
import { openTables } from '../tables.ts';

const { client } = await openTables();
const TABLES = [
  'contexts',
  'messages',
  'compactions',
  'model_calls',
  'fastpaca_calls',
  'fastpaca_labels',
  'fastpaca_tools',
  'fastpaca_images',
  'fastpaca_image_pages',
];
const empty = () => client.query(`TRUNCATE ${TABLES.join(', ')} CASCADE`);
beforeEach(empty);

async function dump(): Promise<object> {
  const tables = TABLES.map(
    (table) => `(SELECT jsonb_agg(t ORDER BY t::text) FROM ${table} t) AS ${table}`,
  );
  return (await client.query(`SELECT ${tables.join(', ')}`)).rows[0];
}

const context = 'c';
const said = (content: string) => fixture.message('user', [fixture.text(content)]);
const say = (content: string) => fixture.append([said(content)]);
const edit = (seq: number, content: string | null): Command => ({
  type: 'edit',
  context,
  seq,
  idText: new Uint8Array(),
  message: content === null ? null : said(content),
  ifVersion: -1,
  model: '',
  erase: false,
});
const report = (version: number, tokens: number) =>
  ({ ...fixture.usage(version, tokens), type: 'model_call' }) as Command;
const label = (app: string) => fixture.put({ metadataText: Buffer.from(`{"app":"${app}"}`) });

/** The context `c` on the nodes of one cluster. */
class Nodes {
  readonly rows = new fixture.MemoryRows();
  readonly groupOf = groupOf;
  readonly rowsOf = () => this.rows;
  readonly renderMessage = renderMessage;
  readonly renderPolicy = policyText;
  nowMs = 1_700_000_000_000;

  run(...commands: Command[]): this {
    for (const command of commands)
      assert.equal(fixture.codeOf(this.rows.run(command, (this.nowMs += 1000)).reply), 'ok');
    return this;
  }

  copy(): Nodes {
    const copy = new Nodes();
    for (const [name, value] of this.rows.stored) copy.rows.stored.set(name, value);
    copy.nowMs = this.nowMs + 1;
    return copy;
  }

  async archive(): Promise<void> {
    this.#mark(1000);
    const prices = { usdOf: () => null };
    const found = readSlice(this.rows, context, { from: START, node: this, prices });
    const { rejected } = await writeBatch(client, [found?.slice ?? assert.fail()]);
    assert.deepEqual([...rejected], []);
  }

  trim(): void {
    this.#mark(0);
    assert.ok(this.rows.head.trimmedSeq >= 3);
  }

  /** Returns the command that brings the context back. */
  async cool(): Promise<Command> {
    this.run({ type: 'cool_begin', context, idleBefore: this.nowMs + 1000 });
    const image = this.rows.head.cold?.image ?? assert.fail();
    const rows = imageRows(this.rows);
    const header = this.rows.head;
    const [name] = await writeImages(client, [{ context, image, header, marks: [], rows }]);
    const digest = name?.digest ?? assert.fail();
    this.run({ type: 'cool', context, image, digest, rows, bytes: 0, isLast: true });
    return { type: 'thaw', context, image, page: 0, rows, isLast: true };
  }

  #mark(tailKeep: number): void {
    const { lastSeq: upto, version, configRevision, costKeys } = this.rows.head;
    const calls = costKeys && { calls: { upto: costKeys.end, end: costKeys.end } };
    const acks = [{ context, upto, version, configRevision, ...calls }];
    this.run({ type: 'ack_archived', context, acks, tailKeep });
  }
}

async function archived(): Promise<Nodes> {
  const nodes = new Nodes().run(
    fixture.put({ policy: fixture.policy({ strategy: 'last_n', limit: 2 }) }),
    ...['one', 'two', 'three', 'four', 'five', 'six', 'seven'].map(say),
    edit(1, 'edited'),
    report(7, 70),
    label('shop'),
  );
  await nodes.archive();
  return nodes;
}

/** Fails after `count` statements. */
function crashing(count: number): Queryable {
  const query = (text: string, values: unknown[]) =>
    count-- > 0 ? client.query(text, values) : Promise.reject(new Error('crash'));
  return { query } as Queryable;
}

/** Begins again after a crash behind each statement. */
async function deleteWithCrashes(nodes: Nodes): Promise<void> {
  for (let count = 1; ; count++) {
    try {
      return await deleteSurplus(crashing(count), context, nodes);
    } catch (error) {
      assert.match(String(error), /crash/);
    }
  }
}

const sql = (text: string) => () => client.query(text);
const flushed =
  (...commands: Command[]) =>
  (later: Nodes) =>
    later.run(...commands).archive();

const LATER: Record<string, (later: Nodes) => Promise<unknown>> = {
  messages: flushed(say('later'), say('still later')),
  'an edit': flushed(edit(1, 'again'), edit(2, 'later')),
  'a removal': flushed(edit(2, null)),
  'a compaction': flushed(fixture.compact([said('summary')])),
  calls: flushed(report(7, 90), report(3, 30)),
  labels: flushed(label('other')),
  'a tombstone': flushed(fixture.TOMBSTONE),
  'an image': (later) => later.cool(),
  'an erasure of images': sql('UPDATE contexts SET erased_image = 1800000000000'),
  'a purge': sql(`UPDATE contexts SET status = 'purged', incarnation = 9; DELETE FROM messages`),
  'a restore': sql('UPDATE contexts SET incarnation = 9'),
};

for (const [name, change] of Object.entries(LATER)) {
  for (const goesOn of [false, true]) {
    test(`${name} of a later time: SQL equals the nodes${goesOn ? ' that went on' : ''}`, async () => {
      const nodes = await archived();
      await change(nodes.copy());
      nodes.nowMs += 500;
      if (goesOn)
        nodes.run(say('own'), fixture.compact([said('own')]), report(7, 80), label('own'));
      await deleteWithCrashes(nodes);
      await nodes.archive();
      const adopted = await dump();
      await empty();
      await nodes.archive();
      assert.deepEqual(adopted, await dump());
    });
  }
}

test('a context without surplus costs one statement', async () => {
  const nodes = await archived();
  await deleteSurplus(crashing(1), context, nodes);
  await nodes.cool();
  const before = await dump();
  await deleteSurplus(crashing(1), context, nodes);
  assert.deepEqual(await dump(), before);
});

test('trimmed messages stay, and reads accept those that were edited later', async () => {
  const nodes = await archived();
  await flushed(edit(1, 'again'), edit(2, 'later'), edit(3, null), say('later'))(nodes.copy());
  nodes.trim();
  await deleteWithCrashes(nodes);
  const { rows } = await client.query<ArchivedMessage>(
    'SELECT seq::int, version::int, body, row_head AS "rowHead" FROM messages WHERE replaced_at_version IS NULL ORDER BY seq',
  );
  const messages = rows.map((row) => decodeMessageRow(joinRow(row)) ?? assert.fail());
  assert.deepEqual(
    messages.map((message) => message.edit?.version),
    [8, 2, ...Array.from({ length: 5 })],
  );
  assert.ok(messages.every((message, i) => isNewest(nodes.rows, context, i + 1, message)));
});

test('the image of a cold context stays, and is outdated no more', async () => {
  const nodes = await archived();
  const later = nodes.copy();
  await nodes.cool();
  await flushed(say('later'), edit(2, 'later'))(later);
  await later.cool();
  await deleteWithCrashes(nodes);
  const { rows } = await client.query('SELECT image::float8, outdated_at FROM fastpaca_images');
  assert.deepEqual(rows, [{ image: nodes.rows.head.cold?.image, outdated_at: null }]);
  assert.deepEqual(await seqs(), [1, 3, 4, 5, 6, 7]);
});

const seqs = async (): Promise<number[]> =>
  (await client.query('SELECT seq::int FROM messages ORDER BY 1')).rows.map(({ seq }) => seq);

test('a cold context whose image is lost keeps its messages and calls', async () => {
  const nodes = await archived();
  const later = nodes.copy();
  await nodes.cool();
  await flushed(say('later'), edit(2, 'later'), report(9, 90))(later);
  await client.query('DELETE FROM fastpaca_images');
  await deleteWithCrashes(nodes);
  assert.deepEqual(await seqs(), [1, 2, 3, 4, 5, 6, 7]);
  const calls = await client.query('SELECT version::int FROM model_calls');
  assert.deepEqual(calls.rows, [{ version: 7 }]);
});

test(`another cluster's messages never stand in for trimmed ones`, async () => {
  const nodes = await archived();
  nodes.trim();
  await empty();
  const stranger = new Nodes();
  stranger.nowMs += 77;
  await flushed(fixture.put(), say('theirs'), say('theirs too'), report(2, 20))(stranger);
  await deleteWithCrashes(nodes);
  assert.deepEqual(await seqs(), []);
  assert.equal((await client.query('SELECT FROM fastpaca_calls')).rowCount, 0);
});

test('a later import that has set the creation back makes no stranger', async () => {
  const nodes = await archived();
  nodes.trim();
  await client.query(`UPDATE contexts SET created_at = '2020-01-01', version = version + 1`);
  await deleteWithCrashes(nodes);
  assert.equal((await seqs()).length, 7);
});

test('a purged context loses the life that was restored later', async () => {
  const nodes = await archived();
  nodes.run({ type: 'purge', context });
  await client.query('UPDATE contexts SET incarnation = 1800000000000');
  await deleteWithCrashes(nodes);
  assert.deepEqual(await seqs(), []);
  const { rows } = await client.query('SELECT status, incarnation::float8, metadata FROM contexts');
  assert.deepEqual(rows, [{ status: 'purged', incarnation: nodes.nowMs, metadata: null }]);
});

test('unknown contexts are deleted whole, in the given groups only', async () => {
  const nodes = await archived();
  await nodes.run(fixture.compact([said('summary')])).archive();
  await nodes.cool();
  const before = await dump();
  const own = new Map([[groupOf(context), client]]);
  await Array.fromAsync(deleteUnknown(client, own, nodes));
  await Array.fromAsync(deleteUnknown(client, new Map(), new Nodes()));
  assert.deepEqual(await dump(), before);

  await client.query(`
    INSERT INTO contexts (id, status, version, config_revision, last_seq) SELECT 'a' || n, 'active', 0, 0, 0 FROM generate_series(1, 12000) n;
    INSERT INTO messages (context_id, seq, version, inserted_at, token_count, body, row_head) SELECT 'c', n, n, now(), 1, '', '' FROM generate_series(8, 4500) n`);
  const all = new Map(Array.from({ length: 256 }, (_, group) => [group, client]));
  const pages = await Array.fromAsync(deleteUnknown(client, all, new Nodes()));
  assert.equal(pages.length, 2);
  assert.deepEqual(new Set(Object.values(await dump())), new Set([null]));
});

/** Of two pieces. */
const SCAN = Buffer.alloc(PIECE_BYTES + 9, 'scan');
const SHA = hash('sha256', SCAN);
const PIECES = [SCAN.subarray(0, PIECE_BYTES), SCAN.subarray(PIECE_BYTES)];
const scanOf = ({ rows }: Nodes) =>
  Buffer.concat(
    PIECES.flatMap((_, i) => rows.get('attachmentPiece', context, pieceKey(SHA, i)) ?? []),
  );

/** Its eighth message has the scan. */
async function withScan(): Promise<Nodes> {
  const nodes = await archived();
  for (const [piece, content] of PIECES.entries())
    nodes.run({ type: 'attach', context, sha: SHA, bytes: SCAN.length, piece, content });
  await flushed(say(JSON.parse(`"c2Nhbg${referenceText(SHA)}"`)))(nodes);
  return nodes;
}

/** Cools the context, and again after these commands. The archive then loses the second image. */
async function withFormerImage(nodes: Nodes, ...commands: Command[]): Promise<void> {
  nodes.run(await nodes.cool(), ...commands);
  await nodes.archive();
  await nodes.cool();
  await client.query('DELETE FROM fastpaca_images WHERE outdated_at IS NULL');
}

/** Returns what the survey has announced. */
async function adopt(nodes: Nodes) {
  const named = [{ context, header: nodes.rows.head }];
  const { lost } = await surveyLosses(client, named, { node: nodes, isTimeUp: () => false });
  await deleteWithCrashes(nodes);
  await refillTables(client, [context], nodes);
  await settleLosses(client, [context], { ...nodes, losses: nodeOver(nodes.rows).losses });
  return lost.map(({ messages, files, isRecoverable }) => ({ messages, files, isRecoverable }));
}

const WHOLE = [{ messages: 0, files: 0, isRecoverable: true }];
const textsOf = ({ rows }: Nodes) =>
  imageRows(rows)
    .map(({ value }) => Buffer.from(value))
    .join();

test('a former image gives back its files, and the messages that the tables lack', async () => {
  const nodes = await withScan();
  await withFormerImage(nodes, say('later'));
  await client.query('DELETE FROM messages WHERE seq IN (1, 8)');
  assert.deepEqual(await adopt(nodes), WHOLE);
  assert.deepEqual([scanOf(nodes), nodes.rows.head.removedCount], [SCAN, 0]);
  assert.match(textsOf(nodes), /edited.*later/s);
});

test('a later image gives back its files, and none of its later messages', async () => {
  const nodes = await withScan();
  const later = nodes.copy();
  await nodes.cool();
  await flushed(say('later'))(later);
  await later.cool();
  await client.query('DELETE FROM fastpaca_images WHERE outdated_at IS NOT NULL');
  assert.deepEqual(await adopt(nodes), WHOLE);
  assert.deepEqual(scanOf(nodes), SCAN);
  assert.doesNotMatch(textsOf(nodes), /later/);
});

for (const page of [0, 2]) {
  test(`an image whose page ${page} is damaged gives what its other pages have`, async () => {
    const nodes = await withScan();
    await nodes.cool();
    await client.query(`UPDATE fastpaca_image_pages SET bytes = 'x' WHERE page = ${page}`);
    assert.deepEqual(await adopt(nodes), [{ ...WHOLE[0], files: page === 0 ? 0 : 1 }]);
    assert.equal(scanOf(nodes).length, page === 0 ? SCAN.length : 0);
  });
}

test('a conversation that stays lost keeps its former image', async () => {
  const nodes = await withScan();
  await withFormerImage(nodes, fixture.append([said('again')], { rewindTo: 0 }));
  await client.query('DELETE FROM messages WHERE seq = 9');
  assert.deepEqual(await adopt(nodes), [{ messages: 1, files: undefined, isRecoverable: false }]);
  assert.ok(isLost(nodes.rows.head));
  assert.equal((await client.query('SELECT FROM fastpaca_images')).rows.length, 1);
});

test('the rows and images of an earlier owner of the id are not salvaged', async () => {
  await (await withScan()).cool();
  const nodes = new Nodes();
  nodes.nowMs += 1_000_000;
  const kept = ['contexts', 'messages', 'fastpaca_images', 'fastpaca_image_pages'];
  for (const table of kept) await client.query(`CREATE TEMP TABLE kept_${table} AS TABLE ${table}`);
  await empty();
  await flushed(fixture.put(), say('own'))(nodes);
  await nodes.cool();
  await empty();
  for (const table of kept) await client.query(`INSERT INTO ${table} TABLE kept_${table}`);
  // The second time, only the number of the image tells its owner.
  for (const change of ['SELECT', 'DELETE FROM messages; DELETE FROM contexts']) {
    await client.query(change);
    await settleLosses(client, [context], { ...nodes, losses: nodeOver(nodes.rows).losses });
    assert.ok(isLost(nodes.rows.head));
  }
});

test('trimmed messages return to the tables from a former image, as they are now', async () => {
  const nodes = await archived();
  const erasure = { ...edit(3, null), erase: true } as Command;
  await flushed(await nodes.cool(), edit(2, null), erasure, edit(4, 'newer'))(nodes);
  nodes.trim();
  await client.query('DELETE FROM messages WHERE seq <= 4');
  assert.deepEqual(await adopt(nodes), [{ messages: 1, files: undefined, isRecoverable: false }]);
  const { rows } = await client.query(`
    SELECT seq::int, parts->0->>'text' AS text, replaced_at_version IS NOT NULL AS removed FROM messages WHERE seq <= 4 ORDER BY 1`);
  assert.deepEqual(rows, [
    { seq: 1, text: 'edited', removed: false },
    { seq: 2, text: null, removed: true },
    { seq: 3, text: null, removed: true },
  ]);
  assert.deepEqual(nodes.rows.head.lost?.seqs, [4, 5]);
});
