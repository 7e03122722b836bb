/** Windows under generated and real conversations, held against a slow model (contexts-model.ts). */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { append, compact, created, MemoryRows, message, policy, put, text, user } from '../support/contexts-fixture.ts';
import type { Part } from '../support/contexts-fixture.ts';
import { SEED } from '../support/seed.ts';
import { CachingRows, Model, anyMessage, assertNotDue, check, commands, replay } from './models/windows.ts';
import { classifyPart } from '../../src/messages/tool-parts.ts';
import { MessageHeads, decodeMessageRow } from '../../src/contexts/index.ts';

describe('windows of generated conversations', () => {
  it('sums are true, budgets hold, no pair is torn', async () => {
    await fc.assert(fc.property(commands, fc.nat(300), (given, budget) => void replay(given, budget)), { numRuns: 30 });
  });

  it('the same holds with pinned first messages', async () => {
    const first = fc.array(fc.nat(60), { minLength: 1, maxLength: 4 }).map((sizes) => append(sizes.map((tokens) => user(tokens))));
    const property = fc.property(first, commands, fc.nat(300), (opening, given, budget) => void replay(given.toSpliced(1, 0, opening), budget, { pinsFirstMessages: true }));
    await fc.assert(property, { numRuns: 30, seed: SEED });
  });

  it('are the same bytes wherever the same commands are applied', async () => {
    await fc.assert(
      fc.property(commands, (given) => {
        const one = new MemoryRows();
        const others = [new MemoryRows(), new CachingRows(), new CachingRows(0), new CachingRows(2200)];
        for (const command of [put(), ...given]) {
          one.run(command);
          for (const other of others) other.run(structuredClone(command));
        }
        for (const other of others) assert.deepEqual(one.stored, other.stored);
      }),
      { numRuns: 20 },
    );
  });

  it('a window that is cut again and again is read from the rows once, if at all', () => {
    const rows = new CachingRows();
    rows.run(put({ tokenBudget: 1_000_000, policy: policy({ limit: 100 }) }));
    for (let i = 0; i < 1000; i++) rows.run(append([message('user', [text('x'.repeat(i % 300))])]));
    assert.ok((rows.header('c')?.cutCount ?? 0) > 10);
    assert.equal(rows.reads.get('message') ?? 0, 0);
    rows.cache.clear();
    for (let i = 0; i < 1000; i++) rows.run(append([message('user', [text()])]));
    assert.ok((rows.reads.get('message') ?? 0) > 0);
    assert.ok((rows.reads.get('message') ?? 0) <= 100);
  });

  it('what a compaction keeps is read from the rows once', () => {
    const rows = new CachingRows();
    rows.run(put({ policy: policy({ strategy: 'manual' }) }));
    for (let i = 0; i < 3; i++) rows.run(append(Array.from({ length: 1000 }, () => message('user', [text()]))));
    rows.cache.clear();
    for (let i = 0; i < 3; i++) rows.run(compact([], { keepFromSeq: 2501 }));
    assert.equal(rows.reads.get('message'), 500);
  });

  it('heads of a pinned message and of a window a long way behind it take no more than their own', () => {
    const heads = new MessageHeads();
    const rows = created();
    const row = rows.run(append([message('user', [text()])])).writes.find(({ table }) => table === 'message')?.value ?? assert.fail();
    for (const seq of [1, 1_000_000, 1_000_001]) heads.add(seq, row);
    assert.ok(heads.size < 10_000, `${heads.size} bytes`);
    assert.ok(heads.get(1_000_001) !== undefined);
  });

  it('one batch or one by one: the same seqs, versions and pairs', async () => {
    await fc.assert(
      fc.property(fc.array(anyMessage, { minLength: 1, maxLength: 40, size: 'max' }), (messages) => {
        const batch = new MemoryRows();
        const single = new MemoryRows();
        for (const rows of [batch, single]) rows.run(put({ tokenBudget: 100_000 }));
        batch.run(append(messages));
        for (const m of messages) single.run(append([m]));
        assert.deepEqual(batch.stored, single.stored);
      }),
      { numRuns: 20 },
    );
  });

  it('last_n is what a list would do', async () => {
    const plain = fc.record({ system: fc.nat(3), tokens: fc.array(fc.integer({ min: 1, max: 60 }), { maxLength: 60, size: 'max' }), limit: fc.integer({ min: 1, max: 15 }) });
    await fc.assert(
      fc.property(plain, ({ system, tokens, limit }) => {
        const rows = created({ tokenBudget: 400, policy: policy({ limit, pin: false }) });
        let list: [number, number][] = [];
        tokens.forEach((n, index) => {
          rows.run(append([message(index < system ? 'system' : 'user', [text()], { each: n })]));
          list.push([index + 1, n]);
          const sum = (): number => list.reduce((total, [, t]) => total + t, 0);
          if (sum() <= 400 * 0.7 && list.length <= limit) return;
          while (list.length > 1 && (sum() > 200 || list.length > Math.max(1, Math.floor((limit * 0.5) / 0.7)))) list = list.slice(1);
        });
        assert.equal(rows.shown(), list.map(([seq]) => seq).join(','));
      }),
    );
  });
});

const file = process.env['FASTPACA_CONVERSATIONS'] ?? new URL('../../samples/conversations.jsonl', import.meta.url);

describe('windows of real conversations', () => {
  for (const strategy of ['last_n', 'skip_parts', 'manual'] as const) {
    it(`${strategy}: sums are true, budgets hold, no pair is torn, texts are verbatim`, () => {
      for (const line of readFileSync(file, 'utf8').trim().split('\n')) {
        const conversation: { messages: { role: string; parts: Part[] }[] } = JSON.parse(line);
        const rows = new MemoryRows();
        const model = new Model();
        rows.run(put({ tokenBudget: 2500, policy: policy({ strategy, limit: 40, skipKinds: ['tool', 'reasoning'] }) }));
        for (const { role, parts } of conversation.messages) {
          const one = message(role, parts);
          const tokens = Math.ceil(JSON.stringify(parts).length / 4);
          const weighed = { ...one, tokens, parts: one.parts.map((info) => ({ ...info, tokens: Math.ceil((info.end - info.start) / 4) })), tokensGiven: true };
          const command = append([weighed]);
          const before = rows.head.window;
          assert.equal(rows.run(command).reply.ok, true);
          model.take(command, true, rows.head.version, before);
          check(model, rows, 700, line.slice(0, 40));
          assertNotDue(rows, line.slice(0, 40));
          const row = decodeMessageRow(rows.get('message', 'c', model.log.length) ?? assert.fail()) ?? assert.fail();
          assert.deepEqual(row.bytes.slice(row.partsStart, row.partsEnd), weighed.partsText);
        }
        for (const info of parts(conversation)) assert.equal(typeof classifyPart(info).callId, 'string');
      }
    });
  }
});

function parts(conversation: { messages: { parts: Part[] }[] }): Part[] {
  return conversation.messages.flatMap((m) => m.parts);
}
