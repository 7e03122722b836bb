/** The hub over the real state machine in memory: joining, falling back, jumping, holes; whatever happens in between. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { ArchiveReads } from '../../archiver/index.ts';
import type { Command, ContextEvent, Rows } from '../../src/contexts/index.ts';
import { decodePeerFrame } from '../../src/streams/frames.ts';
import { StreamHub } from '../../src/streams/hub.ts';
import { BUFFERED_BYTES_MAX, type Sink, type SinkOwner } from '../../src/streams/sinks.ts';
import { edit, rewind } from '../contexts/models/edits.ts';
import { reborn, stepOf } from '../contexts/models/restores.ts';
import { seededRandom } from '../raft/sim/clock.ts';
import { append, compact, finishDraft, MemoryRows, message, put, text, TOMBSTONE } from '../support/contexts-fixture.ts';
import type { StreamFrame } from '../support/stream-client.ts';

/** A connection that takes bytes as fast as the test lets it. */
class RecordingSink implements Sink {
  readonly encoding = 'peer';
  readonly written: Buffer[] = [];
  readonly frames: StreamFrame[] = [];
  bufferedBytes = 0;
  mostBufferedBytes = 0;
  /** Whether what is written stays in the buffer. */
  isStalled = false;
  closed: number | null = null;
  private owner: SinkOwner | null = null;

  attach(owner: SinkOwner): void {
    this.owner = owner;
  }

  write(bytes: Buffer): void {
    assert.equal(this.closed, null, 'nothing is written behind a close');
    this.written.push(bytes);
    if (this.isStalled) this.bufferedBytes += bytes.length;
    this.mostBufferedBytes = Math.max(this.mostBufferedBytes, this.bufferedBytes);
    for (const payload of webSocketPayloads(bytes)) {
      const json = decodePeerFrame(payload)?.json.toString() ?? '';
      this.frames.push(json === '[DONE]' ? { type: 'done', version: 0 } : (JSON.parse(json) as StreamFrame));
    }
  }

  drain(): void {
    this.isStalled = false;
    this.bufferedBytes = 0;
    this.owner?.drained();
  }

  close(code: number): void {
    this.closed = code;
  }

  tick(): void {}

  disconnect(): void {
    this.closed ??= 1006;
    this.owner?.closed();
  }

  /** Versions of messages and compactions, in the order they came. */
  get changes(): number[] {
    return this.frames.filter(({ type }) => type === 'message' || type === 'compaction' || type === 'tombstoned').map(({ version }) => version);
  }
}

function* webSocketPayloads(bytes: Buffer): Generator<Buffer> {
  for (let at = 0; at < bytes.length; ) {
    const short = (bytes[at + 1] ?? 0) & 0x7f;
    const [start, length] = short < 126 ? [at + 2, short] : short === 126 ? [at + 4, bytes.readUInt16BE(at + 2)] : [at + 10, Number(bytes.readBigUInt64BE(at + 2))];
    yield bytes.subarray(start, start + length);
    at = start + length;
  }
}

/** One context `c`, whose every change is told to a hub. */
class World {
  readonly rows = new MemoryRows();
  readonly hub: StreamHub;
  readonly failures: unknown[] = [];
  isAccepting = false;
  isLed = true;
  barrier = async (): Promise<boolean> => true;
  /** In place of `rows` for the hub. */
  seen: Rows = this.rows;

  constructor(t: TestContext, archive = new ArchiveReads(null)) {
    this.hub = new StreamHub({ barrier: () => this.barrier(), rows: () => this.seen, isLed: () => this.isLed, takeAccepted: () => this.isAccepting, archive, readFailed: (_context, error) => this.failures.push(error) });
    t.after(() => this.hub.close());
    this.run(put({ tokenBudget: 1_000_000 }));
  }

  run(command: Command, tell: (event: ContextEvent) => void = (event) => this.hub.changed(event)): void {
    const { reply, events } = this.rows.run(command);
    assert.ok(reply.ok);
    for (const event of events) tell(event);
  }

  open(cursor: number | null, withMessages = true, withDrafts = false): RecordingSink {
    const sink = new RecordingSink();
    this.hub.open({ context: 'c', group: 1, cursor, withMessages, withDrafts, sink });
    return sink;
  }

  /** Changes without a word to the hub, as a snapshot makes them. */
  runUntold(command: Command): void {
    this.run(command, () => undefined);
  }
}

const user = (content: string) => message('user', [text(content)]);
const say = (content = 'hello'): Command => append([user(content)]);
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

async function settled(world: World, sinks: readonly RecordingSink[]): Promise<void> {
  for (let i = 0; i < 2000; i++) {
    await turn();
    if (i > 20 && sinks.every((sink) => sink.closed !== null || (sink.frames.at(-1)?.version ?? -1) === world.rows.head.version)) return;
  }
  assert.fail('the streams did not come to rest');
}

const upTo = (from: number, to: number): number[] => Array.from({ length: to - from + 1 }, (_, i) => from + i);

describe('one sequence without a hole or a repetition', () => {
  for (let seed = 1; seed <= 12; seed++) {
    test(`seed ${seed}: streams open, stall, drain and jump at any moment between changes`, async (t) => {
      const next = seededRandom(seed);
      const world = new World(t);
      const streams: { sink: RecordingSink; from: number }[] = [];
      const one = <T>(list: readonly T[]): T | undefined => list[Math.floor(next() * list.length)];
      for (let step = 0; step < 250; step++) {
        const dice = next();
        if (dice < 0.45) world.run(say('x'.repeat(Math.floor(next() * 4000))));
        else if (dice < 0.5) world.run(append(Array.from({ length: 1 + Math.floor(next() * 150) }, () => user('batch'))));
        else if (dice < 0.55) world.run(compact([user('summary')]));
        else if (dice < 0.6) world.run(put({ tokenBudget: 1000 + Math.floor(next() * 100_000) }));
        else if (dice < 0.7) {
          const { version } = world.rows.head;
          const cursor = next() < 0.3 ? null : Math.floor(next() * (version + 1));
          streams.push({ sink: world.open(cursor), from: (cursor ?? version) + 1 });
        } else if (dice < 0.75) one(streams)?.sink.drain();
        else if (dice < 0.8) Object.assign(one(streams)?.sink ?? {}, { isStalled: true });
        else if (dice < 0.82) {
          // Events that a snapshot skips, and events that were queued when it came.
          world.runUntold(say('skipped'));
          world.runUntold(say('skipped'));
          world.hub.jumped(1);
        } else await turn();
      }
      world.run(say('last'));
      for (const { sink } of streams) sink.drain();
      await settled(world, streams.map(({ sink }) => sink));
      assert.ok(streams.length > 10);
      for (const { sink, from } of streams) {
        assert.deepEqual(sink.changes, upTo(from, world.rows.head.version));
        const versions = sink.frames.map(({ version }) => version);
        assert.deepEqual(versions, versions.toSorted((a, b) => a - b), 'versions never go back');
        assert.equal(sink.frames.at(-1)?.type, 'context', 'the last word is how the window is now');
        assert.deepEqual(sink.frames.at(-1), streams[0]?.sink.frames.at(-1), 'told live or read from storage, it is the same');
      }
    });
  }
});

test('what a snapshot skipped comes at once, not with the next change', async (t) => {
  const world = new World(t);
  const sink = world.open(null);
  world.runUntold(say());
  world.runUntold(compact([user('summary')]));
  world.hub.jumped(2);
  await turn();
  assert.deepEqual(sink.changes, [], 'another group');
  world.hub.jumped(1);
  await settled(world, [sink]);
  assert.deepEqual(sink.changes, [1, 2]);
});

describe('what a change costs', () => {
  test('a context without streams is not even looked at', (t) => {
    const world = new World(t);
    world.rows.reads.clear();
    world.run({ ...say(), context: 'c' }, (event) => {
      world.rows.reads.clear();
      world.hub.changed(event);
    });
    assert.equal(world.rows.reads.size, 0);
  });

  test('a frame is encoded once for all subscribers', async (t) => {
    const world = new World(t);
    const sinks = [world.open(null), world.open(null), world.open(0)];
    await settled(world, sinks.slice(2));
    world.rows.reads.clear();
    world.run(say());
    const readByApply = world.rows.reads.get('message') ?? 0;
    await settled(world, sinks);
    assert.equal((world.rows.reads.get('message') ?? 0) - readByApply, 1);
    assert.equal(sinks[0]?.written.at(-1), sinks[1]?.written.at(-1));
    assert.equal(sinks[0]?.written.at(-1), sinks[2]?.written.at(-1));
  });

  test('a large audience is served in turns, each stream in order', async (t) => {
    const world = new World(t);
    const sinks = Array.from({ length: 3000 }, () => world.open(null));
    for (let i = 0; i < 10; i++) {
      world.run(say());
      if (i % 3 === 0) await turn();
    }
    await settled(world, sinks);
    for (const sink of sinks) assert.deepEqual(sink.changes, upTo(1, 10));
  });

  test('streams that catch up leave turns to new connections, but not all of them', async (t) => {
    const world = new World(t);
    world.run(say());
    world.isAccepting = true;
    const sink = world.open(0);
    for (let i = 0; i < 20; i++) await turn();
    assert.deepEqual(sink.frames, []);
    await settled(world, [sink]);
    assert.deepEqual(sink.changes, [1]);
  });

  test('a stalled connection holds its bound and one batch, the rest stays in storage', async (t) => {
    const world = new World(t);
    const [stalled, quick] = [world.open(null), world.open(null)];
    stalled.isStalled = true;
    for (let i = 0; i < 300; i++) {
      world.run(say('x'.repeat(10_000)));
      await turn();
    }
    await settled(world, [quick]);
    assert.ok(stalled.mostBufferedBytes > BUFFERED_BYTES_MAX && stalled.mostBufferedBytes < BUFFERED_BYTES_MAX + 20_000, `${stalled.mostBufferedBytes}`);
    assert.deepEqual(quick.changes, upTo(1, 300));
    stalled.drain();
    await settled(world, [stalled]);
    assert.deepEqual(stalled.changes, upTo(1, 300));
  });
});

describe('holes and ends', () => {
  test('messages that are gone are a gap that says what is missing, and reading goes on behind it', async (t) => {
    const world = new World(t);
    for (let i = 0; i < 10; i++) world.run(say());
    for (let seq = 1; seq <= 6; seq++) world.rows.stored.delete(`message|c|${seq}`);
    const sinks = [world.open(0), world.open(3), world.open(6)];
    await settled(world, sinks);
    world.run(say());
    await settled(world, sinks);
    assert.deepEqual(sinks.map(({ frames }) => frames[0]?.type === 'gap' ? [frames[0].expected, frames[0].actual] : []), [[1, 7], [4, 7], []]);
    for (const sink of sinks) assert.deepEqual(sink.changes, upTo(7, 11));
  });

  test('a context whose every message is gone is one gap to the end', async (t) => {
    const world = new World(t);
    for (let i = 0; i < 3; i++) world.run(say());
    for (let seq = 1; seq <= 3; seq++) world.rows.stored.delete(`message|c|${seq}`);
    const sink = world.open(1);
    await settled(world, [sink]);
    world.run(say());
    await settled(world, [sink]);
    assert.deepEqual(sink.frames.map(({ type, expected, actual, version }) => (type === 'gap' ? `gap ${expected} ${actual}` : `${type} ${version}`)), ['gap 2 4', 'context 3', 'message 4', 'context 4']);
  });

  test('a context that cannot be read closes its streams with 1012 and says why', async (t) => {
    const world = new World(t);
    for (let i = 0; i < 3; i++) world.run(say());
    const failure = new Error('damaged');
    world.seen = {
      header: (context) => world.rows.header(context),
      config: (context) => world.rows.config(context),
      get: () => {
        throw failure;
      },
    };
    const [following, filling] = [world.open(null), world.open(0)];
    world.run(say());
    for (let i = 0; i < 5; i++) await turn();
    assert.deepEqual([following.closed, filling.closed], [1012, 1012]);
    assert.ok(world.failures.length >= 2 && world.failures.every((error) => error === failure));
  });

  test('the tombstone ends every stream behind all that came before', async (t) => {
    const world = new World(t);
    for (let i = 0; i < 500; i++) world.run(say());
    const sinks = [world.open(0), world.open(null), world.open(500)];
    world.run(say());
    world.run(TOMBSTONE);
    const late = world.open(502);
    const live = world.open(null);
    for (let i = 0; i < 50; i++) await turn();
    assert.deepEqual([...sinks, late, live].map(({ closed }) => closed), [1000, 1000, 1000, 1000, 1000]);
    assert.deepEqual(sinks.map(({ changes }) => [changes[0], changes.at(-1), changes.length]), [[1, 502, 502], [501, 502, 2], [501, 502, 2]]);
    for (const sink of [late, live]) assert.deepEqual(sink.frames.map(({ type }) => type), ['tombstoned']);
  });

  test('an undelete keeps ended streams ended, and others pass the tombstone without a frame', async (t) => {
    const world = new World(t);
    world.run(say());
    const live = world.open(null);
    for (const command of [TOMBSTONE, { type: 'undelete', context: 'c' } as const, say()]) world.run(command);
    const sinks = [0, 1, 2, 3].map((cursor) => world.open(cursor));
    await settled(world, sinks);
    world.run(say());
    await settled(world, sinks);
    assert.deepEqual([live.closed, live.frames.map(({ type }) => type)], [1000, ['tombstoned']]);
    assert.deepEqual(sinks.map(({ changes }) => changes), [[1, 4, 5], [4, 5], [4, 5], [4, 5]]);
    assert.deepEqual(sinks.flatMap(({ frames }) => frames.filter(({ type }) => type === 'gap')), []);
  });

  test('a purge ends every stream; those that were behind get nothing more of what there was', async (t) => {
    const world = new World(t);
    for (let i = 0; i < 500; i++) world.run(say());
    const behind = world.open(0);
    const live = world.open(null);
    world.run({ type: 'purge', context: 'c' });
    for (let i = 0; i < 20; i++) await turn();
    assert.deepEqual([behind.closed, live.closed], [1000, 1000]);
    for (const sink of [behind, live]) assert.deepEqual(sink.frames.map(({ type, version }) => `${type} ${version}`), ['purged 501']);
  });

  test('a replica that leaves closes the streams of its group, and a stop closes all', (t) => {
    const world = new World(t);
    const first = world.open(null);
    world.hub.removed(2);
    assert.equal(first.closed, null);
    world.hub.removed(1);
    assert.equal(first.closed, 1012);
    const second = world.open(null);
    world.hub.closeAll('stopping');
    assert.equal(second.closed, 1012);
  });

  test('a stream that closed is forgotten, in the middle of anything', async (t) => {
    const world = new World(t);
    const sinks = Array.from({ length: 50 }, (_, i) => world.open(i % 2 === 0 ? null : 0));
    world.run(say());
    for (const sink of sinks) sink.disconnect();
    for (let i = 0; i < 5; i++) await turn();
    world.rows.reads.clear();
    world.run(say());
    const readByApply = world.rows.reads.get('message') ?? 0;
    await turn();
    assert.equal(world.rows.reads.get('message') ?? 0, readByApply);
  });
});

test('edits are the same frames live and in a replay, and links stand for files', async (t) => {
  const world = new World(t);
  const live = world.open(null);
  const sha = 'a'.repeat(64);
  world.run({ type: 'attach', context: 'c', sha, bytes: 1, piece: 0, content: Uint8Array.of(1) });
  world.run(append([user('a'), user('b'), user('c')]));
  for (const command of [edit(1, message('user', [{ type: 'image', image: `AQEB\u0001${sha}` }])), edit(2, null), rewind(1)]) world.run(command);
  const [replayed, bare] = [world.open(0), world.open(0, false)];
  await settled(world, [live, replayed, bare]);
  const changes = ({ frames }: RecordingSink): StreamFrame[] => frames.filter(({ type }) => type !== 'context');
  const rest = [{ type: 'message_removed', version: 5, seq: 2 }, { type: 'rewound', version: 6, to_seq: 1 }];
  const parts = [{ type: 'image', image: `/v1/contexts/c/attachments/${sha}?base64` }];
  assert.partialDeepStrictEqual(changes(live).slice(3), [{ type: 'message_replaced', version: 4, seq: 1, message: { parts } }, ...rest]);
  assert.deepEqual([changes(replayed), changes(bare)], [changes(live), rest]);
});

describe('closes by the clock', () => {
  /** Sets the hub's clock to so many milliseconds after the start, and lets it look. */
  function clockOf(t: TestContext): (ms: number) => Promise<void> {
    let now = 0;
    t.mock.timers.enable({ apis: ['setInterval'] });
    t.mock.method(performance, 'now', () => now);
    return (ms) => {
      now = ms;
      t.mock.timers.tick(1000);
      return turn();
    };
  }

  test('1012 after 10 s in a row without a leader', async (t) => {
    const passTo = clockOf(t);
    const world = new World(t);
    const sink = world.open(null);
    for (const [ms, isLed, closed] of [[0, false, null], [1, true, null], [5000, false, null], [15_000, false, null], [15_001, false, 1012]] as const) {
      world.isLed = isLed;
      await passTo(ms);
      assert.equal(sink.closed, closed, `at ${ms} ms`);
    }
  });

  test('1013 if over 1 MiB waited for more than 2 s, and never in a replay', async (t) => {
    const passTo = clockOf(t);
    const world = new World(t);
    const stalled = (cursor: number | null): RecordingSink => Object.assign(world.open(cursor), { bufferedBytes: BUFFERED_BYTES_MAX + 1 });
    const write = async (bytes: number): Promise<void> => (world.run(say('x'.repeat(bytes))), turn());
    await passTo(5000);
    const [replay, slow] = [new RecordingSink(), stalled(null)];
    world.hub.open({ context: 'c', group: 1, cursor: 0, withMessages: true, withDrafts: false, sink: Object.assign(replay, { bufferedBytes: BUFFERED_BYTES_MAX + 1 }) });
    await write(10_000);
    const less = stalled(null);
    await write(1024 * 1024 - 5000);
    await passTo(7000);
    assert.equal(slow.closed, null);
    await passTo(7001);
    assert.deepEqual([slow.closed, less.closed, replay.closed], [1013, null, null]);
  });
});

/** Replays two messages that only the archive has. */
async function replayTrimmed(world: World): Promise<RecordingSink> {
  world.run(append([user('a'), user('b')]));
  world.run(compact([]));
  world.rows.run({ type: 'ack_archived', context: 'c', acks: [{ context: 'c', upto: 2, version: 3, configRevision: 0 }], tailKeep: 0 }, 1_800_000_000_000);
  const sink = world.open(0);
  await settled(world, [sink]);
  return sink;
}

test('a replay that needs an archive that is down closes with 1013', async (t) => {
  const down = async () => ({ ok: false, code: 'archive_unavailable', message: 'down', retryAfterSeconds: 1 }) as const;
  const world = new World(t, new ArchiveReads({ readImage: () => assert.fail(), findMarks: () => assert.fail(), readRange: down, firstSeqAfter: down }));
  const sink = await replayTrimmed(world);
  assert.deepEqual([sink.closed, sink.frames], [1013, []]);
});

test('a replay sends nothing from the archive before its replica has caught up', async (t) => {
  const found = async () => ({ ok: true, value: [] }) as never;
  const world = new World(t, new ArchiveReads({ readImage: () => assert.fail(), findMarks: () => assert.fail(), readRange: found, firstSeqAfter: found }));
  world.barrier = () => Promise.reject(new Error('no leader'));
  const sink = await replayTrimmed(world);
  assert.deepEqual([sink.closed, sink.frames], [1012, []]);
});

describe('drafts', () => {
  const open = (draft: string): Command => ({ type: 'draft_open', context: 'c', draft, ttlSeconds: 60, metadataText: Buffer.from('{}'), bytesMax: 10_000_000, openMax: 16 });
  const add = (draft: string, offset: number, chunk: unknown): Command => ({ type: 'draft_add', context: 'c', draft, offset, lines: Buffer.from(JSON.stringify(chunk)) });
  const finish = (draft: string): Command => finishDraft(draft, [user('final')]);
  const follow = (world: World, draft: string): RecordingSink => {
    const sink = new RecordingSink();
    world.hub.openDraft({ context: 'c', group: 1, sink, draft: { id: draft, offset: 0 } });
    return sink;
  };
  const turns = async (count = 30): Promise<void> => {
    for (let i = 0; i < count; i++) await turn();
  };

  test('end behind their message, also for a stream that still reads the log', async (t) => {
    const world = new World(t);
    for (let i = 0; i < 600; i++) world.run(say());
    world.run(open('a'));
    world.run(add('a', 0, 1));
    const sink = world.open(0, true, true);
    world.run(finish('a'));
    await turns();
    const types = sink.frames.map(({ type }) => type);
    assert.deepEqual(sink.changes, upTo(1, 601));
    assert.ok(types.includes('draft'));
    assert.ok(types.indexOf('draft_ended') > types.lastIndexOf('message'), 'the message comes first');
  });

  test('wait in storage for a connection that does not read, and reach it whole', async (t) => {
    const world = new World(t);
    world.run(open('a'));
    const sink = follow(world, 'a');
    sink.isStalled = true;
    for (let i = 0; i < 200; i++) {
      world.run(add('a', i, 'x'.repeat(10_000)));
      await turn();
    }
    assert.ok(sink.mostBufferedBytes > BUFFERED_BYTES_MAX && sink.mostBufferedBytes < BUFFERED_BYTES_MAX + 20_000, `${sink.mostBufferedBytes}`);
    sink.drain();
    await turns();
    assert.equal(sink.frames.length, 200, 'without another change');
    world.run(finish('a'));
    await turns();
    assert.deepEqual([sink.frames.at(-1)?.type, sink.frames.length, sink.closed], ['done', 201, 1000]);
  });

  test('skipped by a snapshot come at once', async (t) => {
    const world = new World(t);
    world.run(open('a'));
    const [own, all] = [follow(world, 'a'), world.open(null, true, true)];
    await turns();
    for (const command of [add('a', 0, 1), open('b'), add('b', 0, 2)]) world.runUntold(command);
    await turns();
    assert.deepEqual([own.frames.length, all.frames.length], [0, 0]);
    world.hub.jumped(1);
    await turns();
    assert.deepEqual([own.frames, all.frames.filter(({ type }) => type === 'draft').length], [[1], 2]);
  });

  test('cost nothing where nobody asked for them', async (t) => {
    const world = new World(t);
    const sink = world.open(null);
    world.run(open('a'));
    world.run(add('a', 0, 1));
    world.rows.reads.clear();
    await turns();
    assert.deepEqual([sink.written.length, world.rows.reads.size], [0, 0]);
  });
});

describe('a context that was purged and restored', () => {
  /** Saved at version 2, continued to 4, purged at 5. Its next messages have the versions 7 to 9. */
  function restore(world: World, between: () => void = () => undefined): void {
    world.run(append([user('one'), user('two')]));
    const step = stepOf(world.rows);
    world.run(append([user('erased'), user('erased')]));
    between();
    reborn(world.rows, step);
  }
  const goOn = (world: World): void => world.run(append([user('a'), user('b'), user('c')]));

  test('resets the cursors that only its earlier life had', async (t) => {
    const world = new World(t);
    restore(world);
    const live = world.open(2);
    await settled(world, [live]);
    goOn(world);
    const sinks = [live, ...upTo(0, 7).map((cursor) => world.open(cursor))];
    await settled(world, sinks);
    const got = sinks.map((sink) => (sink.frames[0]?.type === 'reset' ? 'reset' : sink.changes.join()));
    assert.deepEqual(got, ['7,8,9', '1,2,7,8,9', '2,7,8,9', '7,8,9', 'reset', 'reset', 'reset', '7,8,9', '8,9']);
  });

  test('closes a stream that has missed both', async (t) => {
    const world = new World(t);
    const sinks: RecordingSink[] = [];
    restore(world, () => sinks.push(world.open(4)));
    goOn(world);
    await settled(world, sinks);
    assert.deepEqual([sinks[0]?.closed, sinks[0]?.changes], [1012, []]);
  });
});
