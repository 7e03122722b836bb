/** Reads across the seam between hot storage and the archive: the same bytes as if nothing had been trimmed, whatever trims meanwhile. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { joinRow, splitRow, type ArchivedMessage, type ArchiveMessage } from '../../archiver/archived-rows.ts';
import { ArchivePages, ArchiveReads } from '../../archiver/index.ts';
import type { ArchiveRead, ArchiveReader, Life, RangeQuery } from '../../archiver/reader.ts';
import type { Command, NewMessage } from '../../src/contexts/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { LogReader } from '../../src/gateway/find/log-reader.ts';
import { TypedReads } from '../../src/service/typed-reads.ts';
import { LongReads } from '../../src/reads/long-reads.ts';
import { ContextCache } from '../../src/replication/context-cache.ts';
import { RenderCache } from '../../src/reads/render-cache.ts';
import { readThrough } from '../../src/reads/reads.ts';
import type { MessagesQuery, ReadVerb } from '../../src/queries/queries.ts';
import { read } from '../../src/reads/replica-reads.ts';
import { LogReplay } from '../../src/streams/replay.ts';
import { created, MemoryRows, append, compact, message, policy, put, text, user } from '../support/contexts-fixture.ts';
import { edit, edits, rewind, runRestoring } from '../contexts/models/edits.ts';
import { anyMessage, commands } from '../contexts/models/windows.ts';
import { renderMessage } from '../../src/queries/index.ts';

type Reader = Pick<ArchiveReader, 'readRange' | 'firstSeqAfter' | 'readImage' | 'findMarks'>;

function archived(seq: number, row: Uint8Array): ArchiveMessage {
  return splitRow(seq, row, renderMessage);
}

/** The archive as it would be if all of `whole` were in it; trims `trimmed` a bit further at each fetch. */
class MemoryArchive implements Reader {
  readImage = () => assert.fail();
  findMarks = () => assert.fail();
  fetches = 0;
  /** How far the next fetch trims, while it is under way. */
  trimAt: () => void = () => undefined;
  /** Called once the answer of a fetch is made, while it is on its way. */
  answerAt: () => void = () => undefined;
  isDown = false;
  private readonly whole: MemoryRows;

  constructor(whole: MemoryRows) {
    this.whole = whole;
  }

  async readRange({ context }: Life, { from, to, bytesMax }: RangeQuery): Promise<ArchiveRead<readonly ArchivedMessage[]>> {
    await Promise.resolve();
    this.fetches++;
    this.trimAt();
    if (this.isDown) return { ok: false, code: 'archive_unavailable', message: 'down', retryAfterSeconds: 7 };
    assert.ok(from >= 1 && from <= to && bytesMax >= 1, `${from}…${to}`);
    const page: ArchivedMessage[] = [];
    let bytes = 0;
    for (let seq = from; seq <= to; seq++) {
      const { version, body, rowHead } = archived(seq, this.row(context, seq));
      bytes += body.length;
      if (bytes > bytesMax && page.length > 0) break;
      page.push({ seq, version, body, rowHead });
    }
    this.answerAt();
    return { ok: true, value: page };
  }

  async firstSeqAfter({ context }: Life, version: number, archivedSeq: number): Promise<ArchiveRead<number>> {
    await Promise.resolve();
    this.fetches++;
    this.trimAt();
    if (this.isDown) return { ok: false, code: 'archive_unavailable', message: 'down', retryAfterSeconds: 7 };
    for (let seq = 1; seq <= archivedSeq; seq++) if (archived(seq, this.row(context, seq)).version > version) return { ok: true, value: seq };
    return { ok: true, value: archivedSeq + 1 };
  }

  private row(context: string, seq: number): Uint8Array {
    return this.whole.get('message', context, seq) ?? assert.fail(`message ${seq} is not in the archive`);
  }
}

/** Time of trimming: restored messages go too. */
const LATER_MS = 1_800_000_000_000;

/** Two replicas with the same history, one of which is trimmed. */
class Pair {
  readonly whole = new MemoryRows();
  readonly trimmed = new MemoryRows();
  readonly archive = new MemoryArchive(this.whole);
  readonly wholeCache = new RenderCache(new ContextCache());
  readonly trimmedCache = new RenderCache(new ContextCache());

  run(command: Command): void {
    const { reply } = runRestoring(this.trimmed, this.whole, command);
    assert.deepEqual(reply, this.whole.run(command).reply);
  }

  trim(tailKeep: number): void {
    const { lastSeq, version, configRevision } = this.trimmed.head;
    this.trimmed.run({ type: 'ack_archived', context: 'c', acks: [{ context: 'c', upto: lastSeq, version, configRevision }], tailKeep }, LATER_MS);
  }

  /** `reads`: where reads go that are too long for the event loop. */
  async same(verb: ReadVerb, reads?: LongReads): Promise<void> {
    const wanted = answerOf(() => read(this.whole, 'c', verb, { fetched: new ArchivePages(), cache: this.wholeCache }).body.toString());
    const access = { cache: this.trimmedCache, archive: new ArchiveReads(this.archive), isHere: () => true, deadline: performance.now() + 10_000, ...(reads === undefined ? {} : { long: { reads, client: () => 'a' } }) };
    const found = await readThrough(this.trimmed, 'c', verb, access).then((result) => result?.body.toString() ?? 'elsewhere', (error: unknown) => answerOf(() => assert.fail(error instanceof Error ? error : String(error))));
    assert.equal(found, wanted, JSON.stringify(verb));
  }
}

function answerOf(work: () => string): string {
  try {
    return work();
  } catch (error) {
    if (error instanceof ApiError) return JSON.stringify(error.toBody());
    throw error;
  }
}

function talk(pair: Pair, count: number, content = 'hello'): void {
  for (let i = 0; i < count; i++) pair.run(append([message('user', [text(`${content} ${i}`)])]));
}

const anyVerb: fc.Arbitrary<ReadVerb> = fc.oneof(
  fc.record({ verb: fc.constant('tail' as const), offset: fc.nat(60), limit: fc.integer({ min: 1, max: 60 }) }),
  fc.record({ verb: fc.constant('messages' as const), query: fc.record({ fromSeq: fc.integer({ min: 1, max: 70 }), toSeq: fc.option(fc.integer({ min: 1, max: 70 })), afterVersion: fc.option(fc.nat(90)), limit: fc.integer({ min: 1, max: 40 }), asItems: fc.boolean(), all: fc.boolean() }) }),
  fc.record({ verb: fc.constant('slice' as const), query: fc.record({ fromSeq: fc.integer({ min: 1, max: 70 }), toSeq: fc.option(fc.integer({ min: 1, max: 70 })), afterVersion: fc.option(fc.nat(90)), lastSeq: fc.constant(null) }) }),
  fc.record({ verb: fc.constant('window' as const), query: fc.record({ budgetTokens: fc.option(fc.integer({ min: 1, max: 400 })), full: fc.boolean(), ifVersion: fc.constant(null), atVersion: fc.option(fc.nat(90)), provider: fc.constant(null), ifNoneMatch: fc.constant(null) }) }),
  fc.record({ verb: fc.constant('copy' as const), query: fc.record({ to: fc.constant('d'), atSeq: fc.option(fc.nat(60)), version: fc.constant(null), fromSeq: fc.constant(1), metadata: fc.constant(null) }) }),
  fc.record({ verb: fc.constant('explain' as const), query: fc.record({ budgetTokens: fc.option(fc.integer({ min: 1, max: 400 })), full: fc.boolean(), ifVersion: fc.constant(null), atVersion: fc.option(fc.nat(90)), fromSeq: fc.integer({ min: 1, max: 70 }), limit: fc.integer({ min: 1, max: 40 }), fold: fc.boolean() }) }),
);

describe('a read across the seam', () => {
  // Any read is too long for the event loop where it may cost nothing.
  for (const [where, reads, numRuns] of [['here', undefined, 30], ['on the thread of long reads', new LongReads(0), 10]] as const) it(`answers every verb with the bytes of a replica that keeps all, also while messages are trimmed under it: ${where}`, async (t) => {
    t.after(() => reads?.close());
    let fetches = 0;
    await fc.assert(
      fc.property(fc.oneof(commands, edits), fc.array(anyMessage, { minLength: 1, maxLength: 4 }), fc.array(anyVerb, { minLength: 4, maxLength: 10 }), fc.array(fc.integer({ min: 0, max: 12 }), { minLength: 1, maxLength: 8 }), async (given, last, verbs, keeps) => {
        const pair = new Pair();
        pair.run(put({ tokenBudget: 300, policy: policy({ limit: 12 }) }));
        for (const [i, command] of [...given, append(last)].entries()) {
          pair.run(command.type === 'usage' ? { ...command, version: pair.whole.head.version } : command);
          if (i % 4 === 3) pair.trim(keeps[i % keeps.length] ?? 0);
        }
        pair.trim(keeps[0] ?? 0);
        let next = 0;
        pair.archive.trimAt = () => pair.trim(Math.max(0, (keeps[next++ % keeps.length] ?? 0) - next));
        for (const verb of verbs) await pair.same(verb, reads);
        fetches += pair.archive.fetches;
      }),
      { numRuns },
    );
    assert.ok(fetches > numRuns, `only ${fetches} fetches`);
  });

  it('ends pages by their bytes in the archive as it does in hot storage', async () => {
    const pair = new Pair();
    pair.run(put({ policy: policy({ limit: 2 }) }));
    talk(pair, 23, 'x'.repeat(50_000));
    talk(pair, 7);
    pair.trim(7);
    for (const fromSeq of [1, 4, 17, 18, 19, 22, 24]) await pair.same({ verb: 'slice', query: { fromSeq, toSeq: null, afterVersion: null, lastSeq: null } });
  });

  it('gives a model call the same ends of a large log as hot storage does, and fetches little', async (t) => {
    const pair = new Pair();
    pair.run(put({ policy: policy({ limit: 2, pin: false }) }));
    pair.run(append([message('system', [text('Be brief.')])]));
    talk(pair, 5);
    talk(pair, 100, 'x'.repeat(200_000));
    talk(pair, 30);
    for (const seq of [110, 134]) pair.run(edit(seq, null));
    pair.trim(7);
    const archive = new ArchiveReads(pair.archive);
    const fetches = t.mock.method(pair.archive, 'readRange');
    const asItIs = (_: string, { body }: { body: Buffer }) => body;
    const readAll = async (rows: MemoryRows) => {
      const read = (id: string, verb: ReadVerb) => readThrough(rows, id, verb, { cache: new RenderCache(), archive, isHere: () => true, deadline: performance.now() + 10_000 });
      const reads = new TypedReads({ read } as never, { render: asItIs, renderTail: asItIs } as never);
      const reader = new LogReader({ reads, context: 'c', reading: { freshness: 'stale', client: () => '' }, request: { bytes: 0, messages: 0 }, windowTokens: 0 });
      const { prompt, messages, unreadAfter } = await reader.search(await reader.end(16), 50_000, 1);
      const seqs = (some: readonly { seq: number }[]) => some.map(({ seq }) => seq);
      return { prompt: seqs(prompt), opening: seqs(messages).slice(0, 5), unreadAfter, ending: seqs(messages).slice(-30), removed: seqs(await reader.removed(136)) };
    };
    const found = await readAll(pair.trimmed);
    assert.deepEqual(found, await readAll(pair.whole));
    assert.partialDeepStrictEqual(found, { prompt: [1], opening: [2, 3, 4, 5, 6], unreadAfter: 6, removed: [110, 134] });
    const pages = await Promise.all(fetches.mock.calls.map(({ result }) => result));
    const bytes = pages.flatMap((page) => (page?.ok ? page.value : [])).reduce((sum, { body }) => sum + body.length, 0);
    assert.ok(bytes > 0 && bytes < 4_000_000, `${bytes} of 20 MB were fetched`);
  });

  it('says 503 archive_unavailable, and until when, only where it needs the archive; a purged context is not there rather than not in reach', async () => {
    const pair = new Pair();
    pair.run(put({ policy: policy({ limit: 2 }) }));
    talk(pair, 20);
    pair.trim(5);
    pair.archive.isDown = true;
    const verb = (fromSeq: number): ReadVerb => ({ verb: 'messages', query: { fromSeq, toSeq: null, afterVersion: null, limit: 10 } });
    const access = { cache: new RenderCache(), archive: new ArchiveReads(pair.archive), isHere: () => true, deadline: performance.now() + 1000 };
    await assert.rejects(readThrough(pair.trimmed, 'c', verb(15), access), (error) => error instanceof ApiError && error.code === 'archive_unavailable' && error.retryAfterSeconds === 7);
    assert.notEqual(await readThrough(pair.trimmed, 'c', verb(16), access), null);
    await assert.rejects(readThrough(pair.trimmed, 'c', verb(1), { ...access, archive: new ArchiveReads(null) }), (error) => error instanceof ApiError && error.code === 'archive_unavailable');
    assert.equal(await readThrough(pair.trimmed, 'c', verb(1), { ...access, isHere: () => false }), null);
    pair.archive.trimAt = () => pair.trimmed.run({ type: 'purge', context: 'c' });
    await assert.rejects(readThrough(pair.trimmed, 'c', verb(1), access), (error) => error instanceof ApiError && error.code === 'context_not_found');
  });

  it('fetches a message again that was edited, archived and trimmed while the answer was on its way', async () => {
    for (const verb of [{ verb: 'tail', offset: 0, limit: 20 }, { verb: 'message', seq: 5, id: '' }] as const) {
      const pair = new Pair();
      pair.run(put({ policy: policy({ limit: 2 }) }));
      talk(pair, 20);
      pair.trim(5);
      pair.archive.answerAt = () => {
        pair.archive.answerAt = () => undefined;
        pair.run(edit(5, message('user', [text('instead')])));
        pair.trim(5);
      };
      const access = { cache: pair.trimmedCache, archive: new ArchiveReads(pair.archive), isHere: () => true, deadline: performance.now() + 10_000 };
      const found = await readThrough(pair.trimmed, 'c', verb, access);
      assert.match(found?.body.toString() ?? '', /"seq":5,[^}]*instead/);
      assert.equal(pair.trimmed.stored.has('message|c|5'), false);
    }
  });

  it('catches up with an archive that is ahead of its replica', async () => {
    const pair = new Pair();
    pair.run(put({ policy: policy({ limit: 2 }) }));
    talk(pair, 20);
    pair.trim(5);
    const [stale, change] = [new MemoryRows(), edit(5, message('user', [text('instead')]))];
    for (const [name, row] of pair.trimmed.stored) stale.stored.set(name, row);
    pair.run(change);
    pair.trim(5);
    const catchUp = async (): Promise<void> => pair.trimmed.stored.forEach((row, name) => stale.stored.set(name, row));
    const access = { cache: new RenderCache(), archive: new ArchiveReads(pair.archive), isHere: () => true, deadline: performance.now() + 10_000, catchUp };
    const found = await readThrough(stale, 'c', { verb: 'messages', query: { fromSeq: 1, toSeq: null, afterVersion: null, limit: 20 } }, access);
    assert.match(found?.body.toString() ?? '', /instead.*\],"version":21,/);
  });

  it('does not wait longer for an archive that is silent than the request has', async () => {
    const pair = new Pair();
    pair.run(put({ policy: policy({ limit: 2 }) }));
    talk(pair, 20);
    pair.trim(5);
    const silent: Reader = { readImage: () => assert.fail(), findMarks: () => assert.fail(), readRange: () => new Promise(() => undefined), firstSeqAfter: () => new Promise(() => undefined) };
    await assert.rejects(readThrough(pair.trimmed, 'c', { verb: 'tail', offset: 0, limit: 20 }, { cache: new RenderCache(), archive: new ArchiveReads(silent), isHere: () => true, deadline: performance.now() + 50 }), (error) => error instanceof ApiError && error.code === 'archive_unavailable');
  });
});

describe('former contents', () => {
  interface Page {
    readonly messages: readonly { readonly seq: number; readonly replaced_at_version?: number }[];
    readonly next_seq: number | null;
    readonly next_replaced_before?: number;
  }
  const all = (query: Partial<MessagesQuery>): ReadVerb => ({ verb: 'messages', query: { fromSeq: 1, toSeq: null, afterVersion: null, limit: 100, all: true, ...query } });
  const pageOf = (pair: Pair, query: Partial<MessagesQuery>): Page => JSON.parse(read(pair.whole, 'c', all(query), { fetched: new ArchivePages(), cache: pair.wholeCache }).body.toString()) as Page;
  const replacedAt = ({ messages }: Page): number[] => messages.flatMap(({ replaced_at_version: version }) => version ?? []);
  const editVersions = (count: number): number[] => Array.from({ length: count }, (_, i) => 11 + i);

  /** Ten messages; the second is edited `count` times. */
  function edited(count: number, content = ''): Pair {
    const pair = new Pair();
    pair.run(put({ policy: policy({ limit: 2 }) }));
    talk(pair, 10);
    for (let i = 0; i < count; i++) pair.run(edit(2, message('user', [text(`${i}${content}`)])));
    return pair;
  }

  it('stay when their message is trimmed', async (t) => {
    const reads = new LongReads(0);
    t.after(() => reads.close());
    const pair = edited(3);
    pair.trim(2);
    assert.equal(pair.trimmed.stored.has('message|c|2'), false);
    await pair.same(all({}));
    await pair.same(all({}), reads);
  });

  it('are all shown, however many', () => {
    assert.deepEqual(replacedAt(pageOf(edited(250), {})), editVersions(250));
  });

  it('that exceed a page are read with a cursor of their own, while next_seq still advances', () => {
    const pair = edited(40, 'x'.repeat(1024 * 1024));
    const before = pageOf(pair, {});
    assert.deepEqual([before.messages.length, before.next_seq, before.next_replaced_before], [1, 2, undefined]);
    const newer = pageOf(pair, { fromSeq: 2 });
    assert.deepEqual([newer.messages.length, newer.next_seq], [31, 3]);
    const older = pageOf(pair, { fromSeq: 2, toSeq: 2, replacedBefore: newer.next_replaced_before ?? assert.fail() });
    assert.deepEqual([...replacedAt(older), ...replacedAt(newer)], editVersions(40));
    assert.equal(older.next_replaced_before, undefined);
    talk(pair, 32, 'x'.repeat(1024 * 1024));
    const tail = (limit: number) => read(pair.whole, 'c', { verb: 'tail', offset: 0, limit }, { fetched: new ArchivePages(), cache: pair.wholeCache });
    assert.throws(() => tail(32), { code: 'payload_too_large' }, 'a tail has no pages');
  });
});

describe('a replay across the seam', () => {
  const LIMITS = { rows: 7, bytes: 4096 };

  async function replayed(pair: Pair, rows: MemoryRows, cursor: number, hasArchive: boolean): Promise<string[]> {
    const replay = new LogReplay(rows, { context: 'c', cursor, withMessages: true, hasArchive });
    const cold = new ArchiveReads(pair.archive);
    const frames: string[] = [];
    for (let chunk = replay.next(LIMITS); ; chunk = replay.next(LIMITS)) {
      frames.push(...chunk.frames.map(({ json }) => json.toString()));
      if (chunk.state === 'current' || chunk.state === 'ended') return frames;
      if (chunk.miss !== undefined) assert.equal(await cold.fetch({ context: 'c', incarnation: 0 }, chunk.miss.need, chunk.miss.fetched, 1000), null);
    }
  }

  it('is whole from any cursor, with compactions in their places, while messages are trimmed under it', async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: 0, max: 9 }), { minLength: 10, maxLength: 40 }), fc.nat(50), fc.nat(8), async (steps, cursor, keep) => {
        const pair = new Pair();
        pair.run(put({ policy: policy({ limit: 4 }) }));
        const changed = (i: number): NewMessage => message('user', [text(`${i} instead`)]);
        for (const [i, step] of steps.entries()) {
          if (step === 0) pair.run(compact([user()]));
          else if (step === 1) pair.run(edit(1 + (i * 7) % (pair.whole.head.lastSeq + 1), changed(i)));
          else if (step === 2) pair.run(edit(1 + (i * 5) % (pair.whole.head.lastSeq + 1), null));
          else if (step === 3 && i % 3 === 0) pair.run(rewind(pair.whole.head.lastSeq >> 1, [changed(i)]));
          else pair.run(append([message('user', [text(`${i} ${'x'.repeat(step * 40)}`)])]));
          if (i % 9 === 8) pair.trim(keep);
        }
        const from = Math.min(cursor, pair.whole.head.version);
        const wanted = await replayed(pair, pair.whole, from, false);
        pair.trim(keep + 3);
        pair.archive.trimAt = () => pair.trim(keep);
        assert.deepEqual(await replayed(pair, pair.trimmed, from, true), wanted);
      }),
      { numRuns: 30 },
    );
  });

  it('without an archive says what is missing in one gap, and goes on with the oldest message that is there', async () => {
    const pair = new Pair();
    pair.run(put({ policy: policy({ limit: 4 }) }));
    talk(pair, 30);
    pair.trim(6);
    const [gap, first] = await replayed(pair, pair.trimmed, 3, false);
    assert.equal(gap, '{"type":"gap","expected":4,"actual":25}');
    assert.match(first ?? '', /"version":25,"seq":25/);
  });
});

describe('a message in the archive', () => {
  it('comes back as the row it was, byte for byte', async () => {
    await fc.assert(
      fc.property(fc.array(anyMessage, { minLength: 1, maxLength: 8 }), (messages) => {
        const rows = created();
        rows.run(append(messages));
        for (let seq = 1; seq <= messages.length; seq++) {
          const stored = rows.get('message', 'c', seq) ?? assert.fail();
          const { version, body, rowHead } = archived(seq, stored);
          assert.deepEqual(Buffer.from(joinRow({ seq, version, body, rowHead })), Buffer.from(stored));
        }
      }),
    );
  });

  it('is refused where the body is not the one that belongs to the head', () => {
    const rows = created();
    rows.run(append([message('user', [text('one')]), message('user', [text('longer than one')])]));
    const [one, two] = [1, 2].map((seq) => archived(seq, rows.get('message', 'c', seq) ?? assert.fail()));
    assert.ok(one !== undefined && two !== undefined);
    assert.throws(() => joinRow({ seq: 1, version: 1, body: two.body, rowHead: one.rowHead }), /unknown format/);
    assert.throws(() => joinRow({ seq: 1, version: 1, body: one.body, rowHead: new Uint8Array(0) }), /invalid row head/);
  });
});
