/** Reads that would hold the event loop: the same answers from another thread, while this one goes on. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { ArchivePages } from '../../archiver/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { LongReads } from '../../src/reads/long-reads.ts';
import { RenderCache } from '../../src/reads/render-cache.ts';
import type { MessagesQuery, ReadVerb } from '../../src/queries/queries.ts';
import { read } from '../../src/reads/replica-reads.ts';
import { GROUP, Mesh, type MeshNode } from '../support/mesh.ts';
import type { WindowQuery } from '../../src/queries/queries.ts';
import { RequestKind } from '../../src/transport/peer-network.ts';

const WINDOW: WindowQuery = { budgetTokens: null, full: true, ifVersion: null, atVersion: null, provider: null, ifNoneMatch: null };
const ITEMS: MessagesQuery = { fromSeq: 1, toSeq: null, afterVersion: null, asItems: true, limit: 1000 };
const CALLS = 80;

/** Calls with results of some 80 KB each: 6 MB in all, more than a read on the event loop may take. */
function steps(batch: number): Buffer {
  const messages = Array.from({ length: CALLS / 2 }, (_, i) => {
    const toolCallId = `call ${batch} ${i}`;
    return [
      { role: 'assistant', token_count: 5, parts: [{ type: 'tool-call', toolCallId, toolName: 'search', input: { i } }] },
      { role: 'tool', token_count: 9, parts: [{ type: 'tool-result', toolCallId, toolName: 'search', output: { type: 'json', value: Array(800).fill({ text: `é ${'x'.repeat(80)}` }) } }] },
    ];
  });
  return Buffer.from(JSON.stringify({ messages: messages.flat() }));
}

describe('long reads', () => {
  let mesh: Mesh;
  let node: MeshNode;

  before(async () => {
    mesh = await Mesh.start(1, { groups: [GROUP], timeoutMs: 60_000 });
    node = mesh.node('node-1');
    await node.store.put('c', { tokenBudget: 100_000 });
    for (let batch = 0; batch < 2; batch++) await node.store.append('c', steps(batch), null);
  });
  after(() => mesh.close());

  /** The answer as the event loop's thread alone makes it. */
  const expected = (verb: ReadVerb): Buffer => read(node.machine.rowsOf('c'), 'c', verb, { fetched: new ArchivePages(), cache: new RenderCache() }).body;

  const verbs: readonly (readonly [string, ReadVerb, () => Promise<{ body: Buffer }>])[] = [
    ...(['openai', 'anthropic', 'ai-sdk', null] as const).map((provider) => {
      const query = { ...WINDOW, provider };
      return [`a window for ${provider ?? 'nobody in particular'}`, { verb: 'window', query }, () => node.store.reads.read('c', { verb: 'window', query }, 'linearizable')] as const;
    }),
    ['a tail', { verb: 'tail', offset: 3, limit: 150 }, () => node.store.reads.read('c', { verb: 'tail', offset: 3, limit: 150 }, 'linearizable')],
    ['a page', { verb: 'messages', query: { fromSeq: 2, toSeq: null, afterVersion: 7, limit: 1000 } }, () => node.store.reads.read('c', { verb: 'messages', query: { fromSeq: 2, toSeq: null, afterVersion: 7, limit: 1000 } }, 'linearizable')],
    ['a page as items', { verb: 'messages', query: { ...ITEMS, limit: 30 } }, () => node.store.reads.read('c', { verb: 'messages', query: { ...ITEMS, limit: 30 } }, 'linearizable')],
    ['an explanation', { verb: 'explain', query: { ...WINDOW, fromSeq: 1, limit: 1000 } }, () => node.store.reads.read('c', { verb: 'explain', query: { ...WINDOW, fromSeq: 1, limit: 1000 } }, 'linearizable')],
  ];
  for (const [name, verb, ask] of verbs) {
    it(`${name}: the same bytes, and others get their turn meanwhile`, async () => {
      const wanted = expected(verb);
      let turns = 0;
      let isWaiting = true;
      const turn = (): void => {
        turns++;
        if (isWaiting) setImmediate(turn);
      };
      setImmediate(turn);
      const { body } = await ask();
      isWaiting = false;
      assert.ok(body.equals(wanted), `${body.length} and ${wanted.length} bytes`);
      assert.ok(turns >= 10, `${turns} turns`);
      assert.ok((await ask()).body.equals(wanted), 'asked again');
    });
  }

  it('tells of the moment it began at, whatever is appended meanwhile', async () => {
    const verb = { verb: 'window', query: { ...WINDOW, budgetTokens: 99_999 } } as const;
    const wanted = expected(verb);
    const answers = [node.store.reads.read('c', { verb: 'window', query: verb.query }, 'stale'), node.store.append('c', Buffer.from('{"message":{"role":"user","parts":[]}}'), null)] as const;
    const [{ body }] = await Promise.all(answers);
    assert.ok(body.equals(wanted));
  });

  it('outlasts a wakeup that arrives after the worker has asked its next question', async (t) => {
    const { notify, wait } = Atomics;
    const pause = new Int32Array(new SharedArrayBuffer(4));
    let late = 0;
    t.mock.method(Atomics, 'notify', (signal: Int32Array) => {
      notify(signal, 0);
      for (let tries = 0; late === 0 && tries < 200; tries++) {
        wait(pause, 0, 0, 5);
        late += notify(signal, 0);
        wait(pause, 0, 0, 50 * late);
      }
    });
    const { body } = await node.store.reads.read('c', { verb: 'tail', offset: 0, limit: 150 }, 'linearizable');
    assert.ok(late > 0 && body.equals(expected({ verb: 'tail', offset: 0, limit: 150 })));
  });

  it('ends when the node closes, also where it waits for rows', async () => {
    const reads = new LongReads();
    const verb = { verb: 'window', query: { ...WINDOW, provider: 'openai' } } as const;
    const asked = assert.rejects(reads.read(node.machine.rowsOf('c'), { id: 'c', verb, fetched: new ArchivePages(), client: () => 'a', deadline: performance.now() + 60_000 }), { code: 'raft_unavailable' });
    await new Promise((resolve) => setTimeout(resolve, 100));
    await reads.close();
    await asked;
  });

  it('for another node are refused before that gives up waiting', async () => {
    const done: string[] = [];
    // Windows by version are not cached.
    const atVersion = node.machine.rowsOf('c').header('c')?.version ?? 0;
    const reads = Array.from({ length: 6 }, (_, i) => node.store.reads.read('c', { verb: 'window', query: { ...WINDOW, atVersion, provider: 'openai', budgetTokens: 90_000 + i } }, 'stale').then(() => done.push('own')));
    const request = { id: 'c', verb: { verb: 'window', query: { ...WINDOW, atVersion, provider: 'openai', budgetTokens: 90_999 } }, consistency: 'stale', client: '' };
    const answer = await new Promise<Uint8Array>((resolve) => node.answer(RequestKind.read, Buffer.from(JSON.stringify({ request, timeoutMs: 50 })), resolve));
    done.push(Buffer.from(answer).toString('latin1').includes('"overloaded"') ? 'refused' : 'answered');
    await Promise.all(reads);
    assert.ok(done.indexOf('refused') >= 0 && done.indexOf('refused') < 5, done.join());
  });

  it('is not begun for a client that hung up while it waited', async () => {
    const reads = new LongReads();
    let isGone = false;
    const client = (): string => {
      if (isGone) throw new ApiError('invalid_request', 'gone');
      return 'a';
    };
    const rows = node.machine.rowsOf('c');
    const request = { id: 'c', verb: { verb: 'tail', offset: 0, limit: 100 }, fetched: new ArchivePages(), deadline: performance.now() + 60_000 } as const;
    const first = reads.read(rows, { ...request, client: () => 'a' });
    const second = assert.rejects(reads.read(rows, { ...request, client }), { message: 'gone' });
    isGone = true;
    await Promise.all([first, second]);
    await reads.close();
  });

  it('a context that is erased meanwhile is not there, and nothing of it is kept', async () => {
    const atVersion = node.machine.rowsOf('c').header('c')?.version ?? 0;
    const asked = assert.rejects(node.store.reads.read('c', { verb: 'window', query: { ...WINDOW, atVersion, provider: 'openai', budgetTokens: 99_998 } }, 'stale'), { code: 'context_not_found' });
    await node.store.purge('c');
    await asked;
    assert.equal(node.machine.cache.get('c')?.rendered ?? null, null);
  });
});
