/** Files on their way into a context: what is proposed for them, and what a fork copies. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import { DEFAULT_CONFIG, encodeCommand, findReferences, PIECE_BYTES, readAttachment, windowNow, type Command, type CommandOf, type Reply, type Rows } from '../../src/contexts/index.ts';
import type { MadeCommand } from '../../src/ingest/index.ts';
import { ArchivePages } from '../../archiver/index.ts';
import { ContextCache } from '../../src/replication/context-cache.ts';
import { Attachments } from '../../src/service/attachments.ts';
import { fork } from '../../src/service/fork.ts';
import { read } from '../../src/reads/replica-reads.ts';
import { RenderCache } from '../../src/reads/render-cache.ts';
import type { ReadVerb, WindowAnswer } from '../../src/queries/queries.ts';
import { append, MemoryRows, message, put, text, TOMBSTONE, user } from '../support/contexts-fixture.ts';

const UNTOUCHED = { incarnation: 0, erasedVersion: 0 };
/** A context store of one node. */
class Store {
  readonly rows = new MemoryRows();
  readonly proposed: string[] = [];
  /** Throws to simulate a node that fails. */
  before: (command: Command) => void = () => {};
  readonly attachments = new Attachments({ propose: (command) => this.propose(command), read: (id, verb) => this.read(id, verb) });
  readonly forkAccess = { reads: this, attachments: this.attachments, propose: (command: Command) => this.propose(command) };

  async propose(command: Command): Promise<Reply> {
    this.before(command);
    this.proposed.push(command.type);
    return this.rows.run(command).reply;
  }

  async read(id: string, verb: ReadVerb): Promise<WindowAnswer> {
    return { ...read(this.rows, id, verb, { fetched: new ArchivePages(), cache: new RenderCache() }), appliedIndex: null };
  }
}

const photo = (fill: number, bytes = 1000): MadeCommand['attachments'][number] => {
  const content = new Uint8Array(bytes).fill(fill);
  return { sha: hash('sha256', content), content };
};
const write = (file: MadeCommand['attachments'][number], fields: Partial<CommandOf<'append'>> = {}): MadeCommand => ({ command: encodeCommand({ ...append([user()]), ...fields }, 1), roles: [], many: false, attachments: [file] });

const showing = ({ sha }: { sha: string }): Command => append([message('user', [{ type: 'image', image: `AQEB\u0001${sha}` }])]);

describe('files of a write', () => {
  it('are proposed only if the context lacks them', async () => {
    const store = new Store();
    store.rows.run(put());
    await store.attachments.store('c', write(photo(1, PIECE_BYTES + 1)), UNTOUCHED);
    store.rows.run(showing(photo(1, PIECE_BYTES + 1)));
    await store.attachments.store('c', write(photo(1, PIECE_BYTES + 1)), UNTOUCHED);
    assert.deepEqual(store.proposed, ['attach', 'attach']);
    assert.deepEqual([...(await store.attachments.findStored('c', [photo(1, PIECE_BYTES + 1).sha, photo(2).sha])).values()], ['AQEBAQEBAQEBAQEB']);
  });

  it('can be read once a message has them', async () => {
    const store = new Store();
    store.rows.run(put());
    const file = photo(1, PIECE_BYTES + 1);
    const isThere = async (): Promise<boolean> => (await store.attachments.piece('c', file.sha, 0)) !== null;
    const during: Promise<boolean>[] = [];
    store.before = () => void during.push(isThere());
    await store.attachments.store('c', write(file), UNTOUCHED);
    assert.deepEqual([await Promise.all(during), await isThere()], [[false, false], false]);
    store.rows.run(showing(file));
    assert.equal(await isThere(), true);
  });

  it('leave it to the write to be refused', async () => {
    const { rows, attachments } = new Store();
    assert.equal((await attachments.findStored('c', [photo(1).sha])).size, 0);
    await attachments.store('c', write(photo(1)), UNTOUCHED);
    await attachments.store('c', write(photo(1), { create: DEFAULT_CONFIG, ifVersion: 5 }), UNTOUCHED);
    assert.equal(rows.header('c'), undefined);
    rows.run(put());
    rows.run(TOMBSTONE);
    await attachments.store('c', write(photo(1)), UNTOUCHED);
  });
});

it('a fork that was interrupted copies the files it had not reached', async () => {
  const store = new Store();
  store.rows.run(put());
  const files = [1, 2, 3].map((fill) => photo(fill));
  for (const file of files) {
    await store.attachments.store('c', write(file), UNTOUCHED);
    // Longer than a slice of a fork.
    store.rows.run(append([message('user', [text('long '.repeat(80_000)), { type: 'image', image: `AQEB\u0001${file.sha}` }])]));
  }
  const access = store.forkAccess;
  const request = { id: 'copy', atSeq: null, metadata: null };
  store.before = (command) => assert.ok(command.type !== 'attach' || command.sha !== files[1]?.sha, 'the node stops');
  await assert.rejects(fork(access, 'c', request, () => ''), /the node stops/);
  store.before = () => {};
  // Seqs of the copy are ranks among the messages that the source had then.
  store.rows.run({ type: 'edit', context: 'c', seq: 1, idText: new Uint8Array(), message: null, ifVersion: -1, model: '', erase: false });
  await fork(access, 'c', request, () => '');
  assert.equal(store.rows.header('copy')?.status, 'active');
  for (const [i, { sha }] of files.entries()) {
    assert.equal(findReferences(store.rows.get('message', 'copy', i + 1) ?? assert.fail())[0]?.sha, sha);
    assert.equal(readAttachment(store.rows, 'copy', sha)?.bytes, 1000, `file ${i}`);
  }
});

it('a fork whose source loses a file meanwhile is erased', async () => {
  const store = new Store();
  store.rows.run(put());
  const file = photo(1);
  await store.attachments.store('c', write(file), UNTOUCHED);
  store.rows.run(append([message('user', [{ type: 'image', image: `AQEB\u0001${file.sha}` }])]));
  store.before = (command) => {
    if (command.type === 'copy') store.rows.stored.delete(`attachment|c|${file.sha}`);
  };
  const access = store.forkAccess;
  await assert.rejects(fork(access, 'c', { id: 'copy', atSeq: null, metadata: null }, () => ''), { code: 'conflict' });
  assert.equal(store.rows.header('copy')?.status, 'purged');
});

it('a cached window has its message once after the read of its file was interrupted', async () => {
  const { rows, attachments } = new Store();
  rows.run(put());
  await attachments.store('c', write(photo(1)), UNTOUCHED);
  rows.run(append([message('user', [text(), { type: 'image', mediaType: 'image/png', image: `AQEB\u0001${photo(1).sha}` }])]));
  const view = windowNow(rows, 'c') ?? assert.fail();
  const shown = (cache: RenderCache, from: Rows): string => String(cache.window(from, 'c', view, 'anthropic')?.members);
  const get: Rows['get'] = (table, id, key) => (table === 'attachment' ? assert.fail('interrupted') : rows.get(table, id, key));
  const cache = new RenderCache(new ContextCache());
  assert.throws(() => shown(cache, { header: (id) => rows.header(id), config: (id) => rows.config(id), get }), /interrupted/);
  assert.equal(shown(cache, rows), shown(new RenderCache(), rows));
});
