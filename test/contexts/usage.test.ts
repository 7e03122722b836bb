/** Usage reports: what a context learns from them, and what none of them may do to its window. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { append, assistant, call, codeOf, compact, created, MemoryRows, message, policy, put, result, system, text, TOMBSTONE, usage, user } from '../support/contexts-fixture.ts';
import { type NewMessage, type Outcome, type Reply } from '../../src/contexts/index.ts';
import { CALIBRATION_MAX, learnCost } from '../../src/contexts/records/budget.ts';
import { ROUNDS } from '../support/seed.ts';

const toolResult = (id: string, tokens: number): NewMessage => message('tool', [result(id)], { each: tokens });
const twoMessages = (tokenBudget = 1000): MemoryRows => created({ tokenBudget }, [user(100), user(100)]);

/** Reports what a provider charges for the present window. */
function charge(rows: MemoryRows, charged: (counted: number) => number, toolTokens = 0): Outcome {
  return rows.run(usage(rows.head.version, Math.round(charged(rows.window().countedTokens)), toolTokens));
}

describe('usage', () => {
  it('tells the fixed part and the factor apart once windows of different sizes were reported', () => {
    const rows = created({ tokenBudget: 100_000 });
    for (let i = 0; i < 6; i++) {
      rows.run(append([user(500)]));
      charge(rows, (counted) => 866 + 1.25 * counted);
    }
    assert.deepEqual([rows.head.calibration, rows.head.fixedTokens, rows.head.reports.length], [1280, 866, 5]);
  });

  it('takes what is charged beyond the count for the fixed part, until there is more to go by', () => {
    assert.deepEqual(learnCost([{ counted: 200, charged: 500 }], 1024), { calibration: 1024, fixedTokens: 300 });
    assert.deepEqual(learnCost([{ counted: 200, charged: 150 }], 1024), { calibration: 768, fixedTokens: 0 });
  });

  it('learns a factor from 0.5 to 8, from windows that differ by a quarter', () => {
    const factorOf = (smaller: number, factor: number): number =>
      learnCost([smaller, 1000].map((counted) => ({ counted, charged: factor * counted })), 1024, { factorMax: CALIBRATION_MAX }).calibration / 1024;
    assert.deepEqual([factorOf(750, 2), factorOf(751, 2), factorOf(500, 9), factorOf(500, 0.4)], [2, 1, 8, 0.5]);
  });

  it('is only a bill below a quarter of the count, or above eight times the count plus the budget', () => {
    const isLearned = (inputTokens: number) => twoMessages().run(usage(2, inputTokens)).header?.reports.length === 1;
    assert.deepEqual([49, 50, 2600, 2601].map(isLearned), [false, true, true, false]);
  });

  it('is only a bill if the provider ran tools for the answer', () => {
    const types = 'server_tool_use mcp_tool_use server_tool_call builtin-tool-call web_search_call file_search_call code_interpreter_call image_generation_call mcp_call';
    const served = [...types.split(' ').map((type) => ({ type })), { ...call('a'), providerExecuted: true }];
    for (const part of [...served, { ...call('a'), providerExecuted: false }]) {
      const rows = created({}, [user(100)], [assistant(), assistant(text(), part)]);
      assert.equal(rows.run(usage(1, 400)).header?.fixedTokens, served.includes(part) ? 0 : 300, part.type);
    }
  });

  it('of odd size changes nothing among others', () => {
    const rows = twoMessages(100_000);
    const honest = (counted: number): number => 300 + counted;
    for (let i = 0; i < 5; i++) {
      rows.run(append([user(50)]));
      charge(rows, honest);
    }
    const { calibration, fixedTokens } = rows.head;
    for (const odd of [200, 3000, 1, 1_000_000_000]) {
      rows.run(append([user(50)]));
      assert.deepEqual(charge(rows, () => odd).reply, { ok: true, type: 'usage', calibration, fixedTokens, changed: false });
    }
    assert.deepEqual([calibration, fixedTokens], [1024, 300]);
  });

  it('of a former model is discarded, and outlasts other changes of settings', () => {
    for (const [settings, fixedTokens] of [[{ model: 'gpt-4' }, 900], [{ tokenBudget: 90_000 }, 300]] as const) {
      const rows = twoMessages(100_000);
      for (let i = 0; i < 5; i++) {
        rows.run(append([user(10)]));
        charge(rows, (counted) => counted + 300);
      }
      rows.run(put(settings));
      charge(rows, (counted) => counted + 900);
      assert.equal(rows.head.fixedTokens, fixedTokens);
    }
  });

  it('that is sent again and again counts once', () => {
    const rows = twoMessages();
    rows.run(usage(2, 500));
    for (let i = 0; i < 5; i++) rows.run(usage(2, 2000));
    assert.equal(rows.head.reports.length, 2);
    assert.equal(rows.head.fixedTokens, 300);
  });

  it('that names tool definitions takes them into account at once', () => {
    const rows = twoMessages(100_000);
    for (let i = 0; i < 3; i++) {
      rows.run(append([user(10)]));
      charge(rows, (counted) => counted + 40);
    }
    assert.equal(rows.head.fixedTokens, 40);
    rows.run(append([user(10)]));
    charge(rows, (counted) => counted + 40 + 5000, 5000);
    assert.equal(rows.head.fixedTokens, 5040);
    charge(rows, (counted) => counted + 40 + 7000, 7000);
    assert.equal(rows.head.fixedTokens, 7040);
  });

  it('changes what the window costs, when it is cut and what fits, but no token_count', () => {
    const rows = twoMessages();
    assert.deepEqual(rows.run(usage(2, 500)).reply, { ok: true, type: 'usage', calibration: 1024, fixedTokens: 300, changed: true });
    assert.equal(rows.head.configRevision, 1);
    const window = rows.window();
    assert.deepEqual([window.usedTokens, window.countedTokens, window.elements.map((e) => e.tokens)], [500, 200, [100, 100]]);
    // The fixed part takes half of a budget at most.
    assert.equal(rows.shown(399, false), '2');
    assert.equal(rows.shown(400, false), '1,2');
    // 410 counted tokens cost 710: above the trigger of 700, where 410 would not be.
    const event = rows.run(append([user(210)])).events.find((e) => e.type === 'context');
    assert.equal(rows.shown(), '3');
    assert.deepEqual(event, { type: 'context', context: 'c', version: 3, needsCompaction: false, usedTokens: 510 });
  });

  it('is about the window as it was sent at its version', () => {
    const rows = created({ tokenBudget: 150, policy: policy({ strategy: 'manual' }) }, [user(100)], [user(100)]);
    rows.run(append([user(10)]));
    // At version 2 only the second message fitted.
    assert.deepEqual(rows.run(usage(2, 170)).reply, { ok: true, type: 'usage', calibration: 1024, fixedTokens: 70, changed: true });
  });

  it('is kept as it came, the newest one, without a change of settings', () => {
    const rows = twoMessages();
    const report = { version: 2, inputTokens: 201, outputTokens: 40, cachedTokens: 128, toolTokens: 3 };
    assert.equal(rows.head.lastUsage, null);
    rows.run({ type: 'usage', context: 'c', ...report });
    assert.deepEqual([rows.head.lastUsage, rows.head.configRevision], [report, 0]);
    assert.equal(rows.run({ type: 'usage', context: 'c', ...report }).header, null, 'sent again it writes nothing');
    rows.run(usage(2, 200));
    assert.deepEqual(rows.head.lastUsage, { version: 2, inputTokens: 200, outputTokens: 0, cachedTokens: 0, toolTokens: 0 });
    assert.equal(codeOf(rows.run({ type: 'usage', context: 'c', ...report, cachedTokens: 202 }).reply), 'invalid_command');
  });

  it('says so when nothing changes, and refuses versions that are not there', () => {
    const rows = twoMessages();
    const same = rows.run(usage(2, 201));
    assert.deepEqual(same.reply, { ok: true, type: 'usage', calibration: 1024, fixedTokens: 0, changed: false });
    assert.equal(rows.head.configRevision, 0);
    const refused: Reply = { ok: false, code: 'version_not_kept', from: 0, version: 2 };
    assert.deepEqual(rows.run(usage(3, 200)).reply, refused);
    assert.equal(codeOf(rows.run(usage(2, 0)).reply), 'invalid_command');
    assert.equal(codeOf(rows.run(usage(2, 5, 6)).reply), 'invalid_command');
    assert.equal(codeOf(new MemoryRows().run(usage(0, 5)).reply), 'context_not_found');
    rows.run(TOMBSTONE);
    assert.equal(codeOf(rows.run(usage(2, 500)).reply), 'context_tombstoned');
  });
});

const REFUSAL = { calibrate: true, step: 0, model: '', cacheWriteTokens: 0, refused: true };

function refuse(rows: MemoryRows, inputTokens: number): Outcome {
  return rows.run({ type: 'model_call', context: 'c', version: rows.head.version, inputTokens, outputTokens: 0, cachedTokens: 0, toolTokens: 0, details: REFUSAL });
}

/** 100 turns. From turn 50 on, messages cost `factor` times their count. Returns how often the provider refused. */
function changeLanguage(settings: { tokenBudget: number; triggerRatio: number }, { size, factor, tools }: { size: number; factor: number; tools: number }): number {
  const rows = created(settings);
  const real = (): number => rows.window().elements.reduce((sum, { seq, tokens }) => sum + 4 + tokens * (seq > 100 ? factor : 1), tools);
  let refusals = 0;
  for (let turn = 0; turn < 100; turn++) {
    rows.run(append([user(size + (turn % 7))]));
    if (real() > settings.tokenBudget) {
      refusals += 1;
      refuse(rows, real());
      assert.ok(real() <= settings.tokenBudget, `turn ${turn}: ${real()} tokens after the refusal`);
    }
    rows.run(usage(rows.head.version, real()));
    rows.run(append([message('assistant', [text()], { each: size })]));
  }
  return refusals;
}

describe('a refusal as too long', () => {
  it('makes the next read fit, wherever the expensive messages are', () => {
    let refusals = 0;
    for (const triggerRatio of [0.7, 1]) {
      for (const [size, factor, tools] of [[20, 5, 0], [20, 2, 400], [120, 6, 400]] as const) refusals += changeLanguage({ tokenBudget: 4000, triggerRatio }, { size, factor, tools });
    }
    assert.ok(refusals >= 4, `${refusals} refusals`);
  });

  it('is not needed when a chat of short messages turns to a language of five times the tokens', () => {
    assert.equal(changeLanguage({ tokenBudget: 8000, triggerRatio: 0.7 }, { size: 30, factor: 5, tools: 0 }), 0);
  });

  it('counts at once and once, and is no bill', () => {
    const rows = twoMessages();
    assert.deepEqual(refuse(rows, 1050).reply, { ok: true, type: 'usage', calibration: 6827, fixedTokens: 0, changed: true });
    assert.equal(rows.shown(1000), '2');
    assert.equal(refuse(rows, 1050).header, null);
    assert.equal(rows.head.costKeys, undefined);
  });

  it('changes nothing if the size is within the budget', () => {
    assert.partialDeepStrictEqual(refuse(twoMessages(), 1000).reply, { changed: false });
  });
});

const BUDGET = 1000;

type Step = { readonly add: 'user' | 'assistant' | 'tools'; readonly tokens: number } | { readonly report: number; /** Share of the report. */ readonly tools: number; readonly back: number };

const anyStep: fc.Arbitrary<Step> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ add: fc.constantFrom('user', 'assistant', 'tools'), tokens: fc.nat(250) }) },
  { weight: 2, arbitrary: fc.record({ report: fc.oneof(fc.constantFrom(1, 2, 1_000_000_000), fc.integer({ min: 1, max: 5000 })), tools: fc.constantFrom(0, 0, 0, 0.1, 0.9, 1), back: fc.nat(3) }) },
);

describe('no usage report, however odd,', () => {
  it('drives the system prompt, the question or the newest step out of a window', async () => {
    const conversation = fc.record({ prompt: fc.nat(300), steps: fc.array(anyStep, { maxLength: 40, size: 'max' }), strategy: fc.constantFrom('last_n', 'skip_parts', 'manual'), smaller: fc.integer({ min: 1, max: BUDGET }), compactAt: fc.nat(60), triggerRatio: fc.constantFrom(0.3, 0.7, 1), targetRatio: fc.constantFrom(0.1, 0.5, 1) });
    await fc.assert(
      fc.property(conversation, ({ prompt, steps, strategy, smaller, compactAt, triggerRatio, targetRatio }) => {
        const rows = created({ tokenBudget: BUDGET, triggerRatio, policy: policy({ strategy, skipKinds: ['tool'], targetRatio }) });
        rows.run(append([system(prompt)]));
        let question: number[] = [];
        let newest: number[] = [];
        steps.forEach((step, index) => {
          if ('report' in step) {
            rows.run(usage(Math.max(1, rows.head.version - step.back), step.report, Math.floor(step.report * step.tools)));
          } else {
            const added = step.add === 'tools' ? [assistant(call(`${index}`)), toolResult(`${index}`, step.tokens)] : [message(step.add, [text()], { each: step.tokens })];
            newest = added.map((_, i) => rows.head.lastSeq + 1 + i);
            if (step.add === 'user') question = newest;
            rows.run(append(added));
          }
          if (index === compactAt) rows.run(compact([system(prompt), user(30)], { keepFromSeq: question[0] ?? newest[0] ?? 0 }));
          for (const budget of [BUDGET, smaller]) {
            const shown = rows.window(budget).elements;
            assert.equal(shown[0]?.row.roleKind, 1, `the system prompt after step ${index}`);
            for (const seq of [...question, ...newest]) assert.ok(shown.some((element) => element.seq === seq), `message ${seq} after step ${index}`);
          }
        });
      }),
      { numRuns: 30 * ROUNDS },
    );
  });

  it('makes the factor leave its band, or the fixed part take more than half of a budget', async () => {
    const sample = fc.record({ counted: fc.integer({ min: 1, max: 1_000_000 }), charged: fc.nat(1_000_000_000) });
    await fc.assert(
      fc.property(fc.array(sample, { minLength: 1, maxLength: 5 }), (reports) => {
        const { calibration, fixedTokens } = learnCost(reports, 1024, { factorMax: CALIBRATION_MAX });
        assert.ok(calibration >= 512 && calibration <= CALIBRATION_MAX);
        assert.ok(Number.isSafeInteger(fixedTokens) && fixedTokens >= 0);
      }),
    );
    const rows = created({ tokenBudget: 1000 }, [user(100)]);
    rows.run(usage(1, 1_000_000_000, 999_999_900));
    for (let i = 0; i < 2; i++) rows.run(append([user(100)]));
    assert.equal(rows.shown(), '1,2,3');
  });
});
