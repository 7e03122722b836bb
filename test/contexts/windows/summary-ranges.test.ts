/** The size of a summary, the time to write it, and its range. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { aheadTokens, dueRange, summaryTokensMax } from '../../../src/contexts/index.ts';
import type { Policy, Summarised } from '../../../src/contexts/index.ts';
import * as fixture from '../../support/contexts-fixture.ts';

const { codeOf, created, message, policy, system, text, user } = fixture;
const at = (seq: number) => ({ seq, part: 0, offset: 0 });
const sized = (tokens: number) => ({ summary: { instructions: '', tokens } });
const turns = (count: number) =>
  Array.from({ length: count }, () => [user(500), message('assistant', [text()], { each: 500 })]);

/** Its trigger is at 8000 tokens, and its target at 4000. */
function chat(change: Partial<Policy>, ...appends: ReturnType<typeof turns>) {
  const chosen = policy({ strategy: 'summary', targetRatio: 0.4, ...sized(0), ...change });
  if (chosen.strategy !== 'summary') Reflect.deleteProperty(chosen, 'summary');
  return created({ tokenBudget: 10_000, triggerRatio: 0.8, policy: chosen }, ...appends);
}

function targetOf(rows: fixture.MemoryRows): Summarised {
  return { rows, context: 'c', header: rows.head, config: rows.config('c') ?? assert.fail() };
}

test('a summary has the chosen size, from 16 tokens to three quarters of the target', () => {
  const size = (tokens: number, calibration = 1024): number => {
    const { config, header } = targetOf(chat(sized(tokens)));
    return summaryTokensMax({ config, header: { ...header, calibration } });
  };
  assert.deepEqual([size(500), size(500, 2048), size(9000), size(16, 2048)], [500, 250, 3000, 16]);
});

test('a summary is written shortly before the cut, for the size that the cut will leave', () => {
  const cache = { name: '', write: 1, read: 0.1, ttlSeconds: 300, stepTokens: 0 };
  const savings = { cache, resultTokensMax: 0, mask: false, keepTools: [] };
  const rows: [Partial<Policy>, tokens: number, expected: number | null][] = [
    [{}, 7000, null],
    [{}, 7100, 2100],
    [{}, 8000, 3000],
    [{ targetRatio: 0.7 }, 7500, null],
    [{ targetRatio: 0.7 }, 7600, 5600],
    [{ targetRatio: 0.2, savings }, 3500, null],
    [{ targetRatio: 0.2, savings }, 3501, 2000],
    [{ targetRatio: 0.7, savings }, 7501, 7000],
    [{ strategy: 'manual' }, 8000, null],
  ];
  for (const [change, tokens, expected] of rows) {
    const { config, header } = targetOf(chat(change));
    const window = { ...header.window, tokens };
    const found = aheadTokens({ config, header: { ...header, window } });
    assert.equal(found, expected, JSON.stringify([change, tokens]));
  }
});

test('under manual, whole turns behind the system prompt are due above the trigger', () => {
  const manual = { strategy: 'manual' } as const;
  assert.equal(dueRange(targetOf(chat(manual, ...turns(8))), 0.3), null);
  const over = targetOf(chat(manual, [system(1000)], ...turns(8)));
  assert.deepEqual(dueRange(over, 0.3), [at(2), at(12)]);
  assert.deepEqual(dueRange(over, 0.25), [at(2), at(14)]);
});

test('a piece is stored only at the covered end, within the log, under a policy that takes it', () => {
  const piece = { type: 'summarise', context: 'c', version: 4, from: at(1), to: at(3) } as const;
  const store = (change: object, strategy: Policy['strategy'] = 'summary') => {
    const rows = chat({ strategy }, ...turns(2));
    const { reply } = rows.run({ ...piece, isLast: true, message: user(), ...change });
    return reply.ok && reply.type === 'summarise' ? reply.isStored : codeOf(reply);
  };
  assert.deepEqual([store({}), store({ to: at(5) })], [true, true]);
  assert.deepEqual(
    [store({ to: at(6) }), store({ from: at(2) }), store({ version: 5 }), store({}, 'last_n')],
    [false, false, false, false],
  );
  for (const bad of [{ message: null }, { to: at(1) }]) assert.equal(store(bad), 'invalid_command');
});
