/** Cached messages and windows: the answers are those of the rows, byte for byte, whatever happened in between; and bounded. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { ArchivePages } from '../../archiver/index.ts';
import { RoleKind, windowNow, type Command, type NewMessage } from '../../src/contexts/index.ts';
import { ContextCache } from '../../src/replication/context-cache.ts';
import { RenderCache } from '../../src/reads/render-cache.ts';
import type { ReadVerb } from '../../src/queries/queries.ts';
import { read } from '../../src/reads/replica-reads.ts';
import { created, MemoryRows, append, policy, put, user } from '../support/contexts-fixture.ts';
import { anyEdit, anyErasure } from '../contexts/models/edits.ts';
import { CachingRows, commands } from '../contexts/models/windows.ts';
import { GROUP, Mesh } from '../support/mesh.ts';
import type { WindowQuery } from '../../src/queries/queries.ts';

const WINDOW: WindowQuery = { budgetTokens: null, full: false, ifVersion: null, atVersion: null, provider: null, ifNoneMatch: null };

/** An answer and its tag, or what was thrown. */
function answerOf(rows: MemoryRows, verb: ReadVerb, cache: RenderCache): string {
  try {
    const { body, etag } = read(rows, 'c', verb, { fetched: new ArchivePages(), cache });
    return `${etag} ${body.toString()}`;
  } catch (error) {
    return error instanceof Error ? `${error.name}: ${error.message}` : assert.fail('what was thrown is no error');
  }
}

/** The same answer from the rows alone: a window by version is rendered again, a page is read from the log. */
function fromRows(rows: MemoryRows, verb: ReadVerb): string {
  const header = rows.header('c');
  const none = new RenderCache();
  if (header === undefined || rows.config('c') === undefined) return answerOf(rows, verb, none);
  switch (verb.verb) {
    case 'window':
      return answerOf(rows, { verb: 'window', query: { ...verb.query, atVersion: header.version, revision: header.configRevision } }, none);
    case 'tail': {
      // A tail skips removed messages, so its range is not that of a page.
      if (header.removedCount > 0) return answerOf(rows, verb, none);
      const to = header.lastSeq - verb.offset;
      const fromSeq = Math.max(1, to - verb.limit + 1);
      const page = answerOf(rows, { verb: 'messages', query: { fromSeq, toSeq: Math.max(0, to), afterVersion: null, limit: verb.limit } }, none);
      return page.replace(/,"version":\d+,"next_seq":(\d+|null)\}\n$/, '}\n');
    }
    default:
      return assert.fail('not compared here');
  }
}

const wanted: fc.Arbitrary<ReadVerb> = fc.oneof(
  fc.record({ verb: fc.constant('tail' as const), offset: fc.oneof(fc.constant(0), fc.nat(30)), limit: fc.integer({ min: 1, max: 60 }) }),
  fc
    .record({
      budgetTokens: fc.option(fc.integer({ min: 1, max: 900 }), { freq: 2 }),
      full: fc.boolean(),
      provider: fc.constantFrom(null, null, null, 'openai' as const, 'anthropic' as const, 'ai-sdk' as const),
    })
    .map((query): ReadVerb => ({ verb: 'window', query: { ...WINDOW, ...query, full: query.full && query.budgetTokens === null } })),
);

/** Steps of a history; `restore` empties the cache like an installed snapshot. */
type Step = { readonly command: Command } | { readonly restore: true } | { readonly read: readonly ReadVerb[] };

const step: fc.Arbitrary<Step[]> = fc
  .tuple(
    fc.oneof(commands, fc.array(fc.oneof({ weight: 6, arbitrary: anyEdit }, anyErasure), { minLength: 20, maxLength: 60 })),
    fc.array(
      fc.oneof(
        { weight: 12, arbitrary: fc.array(wanted, { minLength: 1, maxLength: 4 }).map((verbs): Step => ({ read: verbs })) },
        { weight: 2, arbitrary: fc.nat(10).map((tailKeep): Step => ({ command: { type: 'ack_archived', context: 'c', acks: [{ context: 'c', upto: 0, version: 0, configRevision: 0 }], tailKeep } })) },
        { weight: 1, arbitrary: fc.constant<Step>({ restore: true }) },
        { weight: 1, arbitrary: fc.constantFrom<Step>({ command: { type: 'tombstone', context: 'c' } }, { command: { type: 'purge', context: 'c' } }) },
      ),
      { minLength: 20, maxLength: 60, size: 'max' },
    ),
  )
  .map(([changes, others]) => {
    const steps: Step[] = [];
    for (let i = 0; i < Math.max(changes.length, others.length); i++) {
      const command = changes[i];
      const other = others[i];
      if (command !== undefined) steps.push({ command });
      // Commands that end a context come late.
      const ends = other !== undefined && 'command' in other && other.command.type !== 'ack_archived';
      if (other !== undefined && (!ends || i > 30)) steps.push(other);
    }
    return steps;
  });

/** An ack of all there is, from a step that cannot know how much that is. */
function current(rows: MemoryRows, command: Command): Command | null {
  if (command.type !== 'ack_archived') return command;
  const header = rows.header('c');
  if (header === undefined) return null;
  const { lastSeq, version, configRevision } = header;
  return { ...command, acks: [{ context: 'c', upto: lastSeq, version, configRevision }] };
}

function replay(steps: readonly Step[], bytesMax: number): void {
  const rows = new CachingRows(bytesMax);
  const contexts = rows.cache;
  const cache = new RenderCache(contexts);
  rows.run(put({ tokenBudget: 300, policy: policy({ limit: 12 }) }));
  for (const [i, one] of steps.entries()) {
    if ('command' in one) {
      const command = current(rows, one.command);
      if (command === null) continue;
      rows.run(command);
    } else if ('restore' in one) {
      contexts.clear();
    } else {
      for (const verb of one.read) assert.equal(answerOf(rows, verb, cache), fromRows(rows, verb), `step ${i}: ${JSON.stringify(verb)}`);
    }
    assert.ok(contexts.size <= bytesMax, `${contexts.size} bytes are kept, ${bytesMax} were allowed`);
  }
}

function newest(rows: MemoryRows, cache: RenderCache, from: number, to: number): Buffer {
  return cache.messages(rows, 'c', rows.header('c') ?? assert.fail(), { from, to }) ?? assert.fail();
}

describe('rendered messages', () => {
  it('change no byte of an answer, over appends, cuts, edits, erasures, settings, calibration, trims, restored snapshots and purges', async () => {
    for (const bytesMax of [64 * 1024 * 1024, 6000, 0]) await fc.assert(fc.property(step, (steps) => replay(steps, bytesMax)), { numRuns: 15 });
  });

  it('a cut reads again only the newest message of those that it keeps', (t) => {
    const rows = new MemoryRows();
    const cache = new RenderCache(new ContextCache());
    const verb = { verb: 'window', query: WINDOW } as const;
    rows.run(put({ tokenBudget: 1_000_000, policy: policy({ limit: 12 }) }));
    rows.run(append(Array.from({ length: 12 }, () => user())));
    answerOf(rows, verb, cache);
    rows.run(append([user()]));
    assert.ok((rows.header('c')?.window.firstSeq ?? 0) > 1);
    const expected = fromRows(rows, verb);
    const get = t.mock.method(rows, 'get');
    assert.equal(answerOf(rows, verb, cache), expected);
    assert.deepEqual(get.mock.calls.flatMap(({ arguments: [table, , key] }) => (table === 'message' ? [key] : [])), [12, 13]);
  });

  it('what was handed out stays as it was while the log grows', () => {
    const rows = new MemoryRows();
    const cache = new RenderCache(new ContextCache());
    rows.run(put({ tokenBudget: 1_000_000 }));
    const seen: { text: Buffer; then: string }[] = [];
    for (let i = 1; i <= 200; i++) {
      rows.run(append([user(), user()]));
      const text = newest(rows, cache, Math.max(1, 2 * i - 30), 2 * i);
      seen.push({ text, then: text.toString() });
    }
    for (const { text, then } of seen) assert.equal(text.toString(), then);
  });

  it('texts that are no longer read are evicted as the log grows', () => {
    const rows = new MemoryRows();
    const contexts = new ContextCache();
    const cache = new RenderCache(contexts);
    rows.run(put({ tokenBudget: 1_000_000_000, policy: policy({ strategy: 'manual' }) }));
    for (let i = 1; i <= 400; i++) {
      rows.run(append(Array.from({ length: 10 }, () => user())));
      newest(rows, cache, 10 * i - 9, 10 * i);
    }
    assert.ok(contexts.size < 20_000, `${contexts.size} bytes for pages of ten`);
  });

  it('a context larger than is kept of one is read from its rows, and nothing of it is kept', () => {
    const rows = new MemoryRows();
    const contexts = new ContextCache();
    const cache = new RenderCache(contexts);
    rows.run(put({ tokenBudget: 1_000_000_000, policy: policy({ strategy: 'manual' }) }));
    for (let i = 0; i < 10; i++) rows.run(append([large(1024 * 1024)]));
    for (const verb of [{ verb: 'tail', offset: 0, limit: 10 }, { verb: 'window', query: WINDOW }] as const) assert.equal(answerOf(rows, verb, cache), fromRows(rows, verb));
    assert.ok(contexts.size < 4096, `${contexts.size} bytes are kept`);
  });

  it('a purge, a snapshot and a lost replica leave nothing of a context in memory', async () => {
    const mesh = await Mesh.start(1, { groups: [GROUP] });
    try {
      const { store, machine } = mesh.node('node-1');
      await store.put('c', {});
      await store.append('c', Buffer.from('{"message":{"role":"user","parts":[{"type":"text","text":"osprey"}]}}'), null);
      const fill = async (): Promise<void> => {
        await store.reads.read('c', { verb: 'window', query: WINDOW }, 'linearizable');
        assert.ok((machine.cache.get('c')?.rendered?.size ?? 0) > 0);
      };
      await fill();
      machine.restored(GROUP);
      assert.equal(machine.cache.get('c')?.rendered ?? null, null);
      await fill();
      machine.forget(GROUP);
      assert.equal(machine.cache.get('c')?.rendered ?? null, null);
      await fill();
      await store.purge('c');
      assert.equal(machine.cache.get('c')?.rendered ?? null, null);
    } finally {
      await mesh.close();
    }
  });

  it('a window is not cached for a provider if much of it must be rendered for each read', () => {
    const rows = created({ tokenBudget: 1_000_000_000, policy: policy({ strategy: 'manual' }) });
    const cachedAfter = (bytes: number): boolean => {
      rows.run(append([large(bytes)]));
      const view = windowNow(rows, 'c') ?? assert.fail('there is a window');
      return new RenderCache(new ContextCache()).window(rows, 'c', view, 'openai') !== null;
    };
    assert.deepEqual([cachedAfter(100_000), cachedAfter(100_000), cachedAfter(100_000)], [true, true, false]);
  });
});

function large(bytes: number): NewMessage {
  return { roleText: Buffer.from('"user"'), roleKind: RoleKind.user, idText: Buffer.alloc(0), partsText: Buffer.from(JSON.stringify([{ type: 'text', text: 'x'.repeat(bytes) }])), metadataText: Buffer.from('{}'), parts: [], tokens: 1, tokensGiven: true };
}
