/** Whatever was stored, under any policy, budget and compaction: every provider would take what the window renders to. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { modelMessageSchema } from 'ai';
import { created, MemoryRows, append, message, policy, put, textOf } from '../support/contexts-fixture.ts';
import type { Part } from '../support/contexts-fixture.ts';
import { anyHistory, properTurn } from './histories.ts';
import { RULES, membersOf, requestOf } from './rules/index.ts';
import { rowParts } from '../../src/contexts/index.ts';
import { itemsOfMessage } from '../../src/providers/index.ts';
import { PROVIDERS, ProviderWindow, renderFor } from '../../src/providers/provider-formats.ts';
import type { Provider } from '../../src/providers/provider-formats.ts';
import type { WindowElement } from '../../src/providers/turns.ts';
import type { Rendering } from '../../src/providers/conversation.ts';

function assertValid(elements: readonly WindowElement[]): void {
  for (const provider of PROVIDERS) {
    const rendering = renderFor(provider, elements);
    const request = requestOf(rendering);
    try {
      RULES[provider](request);
      if (provider === 'ai-sdk') for (const one of request.messages) modelMessageSchema.parse(one);
    } catch (error) {
      throw new Error(`for=${provider}: ${String(error)}\n${JSON.stringify(request, null, 1)}`, { cause: error });
    }
    assert.doesNotThrow(() => JSON.parse(`{${membersOf(rendering)}}`));
  }
}

describe('windows of generated conversations', () => {
  it('are valid requests for every provider, at every budget', async () => {
    await fc.assert(
      fc.property(anyHistory, fc.nat(400), (history, budget) => {
        const rows = new MemoryRows();
        for (const command of history) {
          rows.run(command);
          assertValid(rows.window(null, true).elements);
          assertValid(rows.window(budget).elements);
        }
      }),
      { numRuns: 15 },
    );
  });

  it('are valid as OpenAI items, which hold everything that was said or called', async () => {
    const inputs = ['input_text', 'input_image', 'input_file'];
    await fc.assert(
      fc.property(anyHistory, (history) => {
        const rows = new MemoryRows();
        for (const command of history) rows.run(command);
        for (const { row } of rows.window(null, true).elements) {
          const role = String(JSON.parse(textOf(row.bytes, row.roleStart, row.roleEnd)));
          const parts = textOf(row.bytes, row.partsStart, row.partsEnd);
          const items = itemsOfMessage({ role, parts: JSON.parse(parts) as Part[] }, { isPlain: true });
          for (const { type, role: speaker, content, arguments: input, output } of items) {
            const shown = Array.isArray(content) ? content : Array.isArray(output) ? output : [];
            assert.ok(shown.every((part: Part) => (speaker === 'assistant' ? ['output_text'] : inputs).includes(part.type)), JSON.stringify(shown));
            if (type === 'function_call') assert.equal(typeof JSON.parse(String(input)), 'object');
            else assert.ok(type === 'function_call_output' || ['system', 'user', 'assistant'].includes(String(speaker)), JSON.stringify(items));
          }
          const text = JSON.stringify(items);
          assert.deepEqual((parts.match(/\bm\d+\b/g) ?? []).filter((mark) => !text.includes(mark)), [], parts);
        }
      }),
      { numRuns: 15 },
    );
  });

  it('hold everything that was said or called in what the window shows', async () => {
    await fc.assert(
      fc.property(anyHistory, fc.nat(400), (history, budget) => {
        const rows = new MemoryRows();
        for (const command of history) rows.run(command);
        for (const { elements } of [rows.window(null, true), rows.window(budget)]) {
          const marks = elements.flatMap(({ row, kept }) =>
            rowParts(row)
              .filter((_, index) => kept === null || kept.includes(index))
              .flatMap(({ start, end }) => textOf(row.bytes, row.partsStart + start, row.partsStart + end).match(/\bm\d+\b/g) ?? []),
          );
          for (const provider of PROVIDERS) {
            const shown = new Set(membersOf(renderFor(provider, elements)).match(/\bm\d+\b/g));
            assert.deepEqual(marks.filter((mark) => !shown.has(mark)), [], provider);
          }
        }
      }),
      { numRuns: 15 },
    );
  });

  it('render to the same bytes every time', async () => {
    await fc.assert(
      fc.property(anyHistory, (history) => {
        const [one, other] = [new MemoryRows(), new MemoryRows()];
        for (const command of history) for (const rows of [one, other]) rows.run(structuredClone(command));
        for (const provider of PROVIDERS) assert.deepEqual(renderFor(provider, one.window().elements), renderFor(provider, other.window().elements));
      }),
      { numRuns: 10 },
    );
  });

  it('keep what was rendered before when whole turns are appended', async () => {
    await fc.assert(
      fc.property(anyHistory, fc.array(properTurn, { maxLength: 3 }), (history, turns) => {
        const rows = new MemoryRows();
        for (const command of history) rows.run(command);
        rows.run(put({ tokenBudget: 1_000_000, policy: policy({ strategy: 'manual' }) }));
        // A user's word ends whatever was open, so that from here on nothing earlier may change.
        rows.run(append([message('user', [{ type: 'text', text: 'go on' }])]));
        for (const turn of turns) {
          const before = PROVIDERS.map((provider) => renderFor(provider, rows.window().elements));
          for (const one of turn) rows.run(append([one]));
          for (const [i, provider] of PROVIDERS.entries()) assertKept(provider, before[i] ?? assert.fail(), renderFor(provider, rows.window().elements));
        }
      }),
      { numRuns: 15 },
    );
  });
});

describe('windows that grow', () => {
  it('render to the same bytes as in one go, most messages once', async () => {
    let rendered = 0;
    let shown = 0;
    await fc.assert(
      fc.property(anyHistory, fc.constantFrom(...PROVIDERS), fc.array(fc.integer({ min: 1, max: 3 }), { minLength: 10 }), (history, provider, steps) => {
        const rows = created({ tokenBudget: 1_000_000, policy: policy({ strategy: 'manual' }) });
        for (const command of history) if (command.type === 'append') rows.run(command);
        const { elements } = rows.window(null, true);
        let window = new ProviderWindow(provider);
        let settled: string[] = [];
        for (let from = 0, i = 0; from < elements.length; i++) {
          const to = Math.min(elements.length, from + (steps[i % steps.length] ?? 1));
          for (const element of elements.slice(from, to)) window.add(element);
          let taken = window.take();
          if (taken === null) {
            window = new ProviderWindow(provider);
            settled = [];
            for (const element of elements.slice(0, to)) window.add(element);
            taken = window.take() ?? assert.fail('a window that begins is never stale');
          }
          settled.push(...taken.settled.map(String));
          rendered += taken.settled.length + taken.open.length;
          shown += settled.length + taken.open.length;
          assert.deepEqual({ system: taken.system, messages: [...settled, ...taken.open] }, renderFor(provider, elements.slice(0, to)));
          from = to;
        }
      }),
      { numRuns: 50 },
    );
    assert.ok(rendered < shown / 2, `${rendered} of ${shown} messages`);
  });

  it('tell what the format adds where the provider publishes it', () => {
    assert.deepEqual(PROVIDERS.map((provider) => new ProviderWindow(provider).overheadTokens(2)), [9, 0, 0, 0, 0, 0]);
  });
});

/** The same bytes, but that the last message of Anthropic or Bedrock may have grown at its end. */
function assertKept(provider: Provider, before: Rendering, after: Rendering): void {
  assert.equal(after.system, before.system);
  const last = before.messages.length - 1;
  assert.deepEqual(after.messages.slice(0, last), before.messages.slice(0, last));
  const [was, is] = [before.messages[last] ?? '', after.messages[last] ?? ''];
  if (provider === 'anthropic' || provider === 'bedrock') assert.ok(is.startsWith(was.slice(0, -']}'.length)));
  else assert.equal(is, was);
}

const file = process.env['FASTPACA_CONVERSATIONS'] ?? new URL('../../samples/conversations.jsonl', import.meta.url);

describe('windows of real conversations', () => {
  for (const strategy of ['last_n', 'skip_parts', 'manual'] as const) {
    it(`${strategy}: valid after every message, whole and within a budget`, () => {
      for (const line of readFileSync(file, 'utf8').trim().split('\n')) {
        const conversation: { messages: { role: string; parts: Part[] }[] } = JSON.parse(line);
        const rows = created({ tokenBudget: 2500, policy: policy({ strategy, limit: 40, skipKinds: ['tool', 'reasoning'] }) });
        for (const { role, parts } of conversation.messages) {
          rows.run(append([message(role, parts, { each: 100 })]));
          assertValid(rows.window(null, true).elements);
          assertValid(rows.window(600).elements);
        }
      }
    });
  }
});
