/** Windows by example: policies, pinning, units, late results, budgets. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { append, assistant, call, compact, created, explained, MemoryRows, message, policy, put, reasoning, result, system, text, tool, usage, user } from '../../support/contexts-fixture.ts';
import { type ContextConfig, type NewMessage, type Savings } from '../../../src/contexts/index.ts';
import { decodeCut } from '../../../src/contexts/records/window-history.ts';
import { SPAN_MAX } from '../../../src/contexts/records/window-state.ts';
import { LISTED_MAX } from '../../../src/contexts/window/cut-window.ts';
import { ANSWER_BYTES_MAX } from '../../../src/contexts/window/fit-window.ts';

const users = (count: number) => Array.from({ length: count }, () => user());

describe('last_n', () => {
  it('compacts above the trigger, not at it, and cuts to the target', () => {
    const rows = created({ tokenBudget: 100 }, users(7));
    assert.equal(rows.shown(), '1,2,3,4,5,6,7');
    rows.run(append([user()]));
    assert.equal(rows.shown(), '4,5,6,7,8');
  });

  it('keeps the system prompt without pin if only a report makes the cut due', () => {
    const rows = created({ tokenBudget: 1000, policy: policy({ pin: false }) }, [system(100), user(100), user(100), user(100)]);
    rows.run(usage(4, 800));
    rows.run(append([user(100)]));
    assert.equal(rows.shown(), '1,5');
  });

  it('slides when target equals trigger', () => {
    const rows = created({ policy: policy({ limit: 3, targetRatio: 0.7 }) });
    for (let i = 0; i < 6; i++) rows.run(append([user()]));
    assert.equal(rows.shown(), '4,5,6');
  });

  it('takes steps of the newest turn only while the window exceeds the trigger', () => {
    const turn = [user(), assistant(call('a')), tool('a'), assistant(call('b')), tool('b'), assistant(call('c')), tool('c')];
    assert.equal(created({ tokenBudget: 100 }, [user(), ...turn]).shown(), '2,3,4,5,6,7,8');
    assert.equal(created({ tokenBudget: 100 }, [user(), ...turn, assistant()]).shown(), '2,7,8,9');
  });

  it('keeps the newest message, however large', () => {
    const rows = created({ tokenBudget: 100 }, [user(), user(1000)]);
    assert.equal(rows.shown(), '2');
    const window = rows.window();
    assert.deepEqual([window.overBudget, window.truncated, window.needsCompaction], [true, false, true]);
  });

  it('drops a call with all its results, though messages lie between', () => {
    const rows = created({ policy: policy({ limit: 7 }) });
    rows.run(append([user(), assistant(call('a'), call('b')), tool('a'), user(), user(), tool('b'), user(), user()]));
    assert.equal(rows.shown(), '4,5,7,8');
    assert.deepEqual(rows.head.window.excluded, [6, 7]);
  });
});

describe('pinning', () => {
  it('keeps leading system messages until all else is gone', () => {
    const rows = created({ policy: policy({ limit: 7 }) }, [system(), system(), ...users(4), system(), user()]);
    assert.equal(rows.shown(), '1,2,6,7,8');
    assert.deepEqual(rows.window().segments.map((s) => [s.fromSeq, s.toSeq]), [[1, 2], [6, 8]]);
  });

  it('keeps a system message larger than the target, and one that no cut can live with', () => {
    const rows = created({ tokenBudget: 100 }, [system(55), user(10), user(10)]);
    assert.equal(rows.shown(), '1,3');
    rows.run(append([user(40)]));
    assert.equal(rows.shown(), '1,4');
  });

  it('holds for 64 opening system messages', () => {
    const rows = created({ tokenBudget: 200 }, [...Array(65).fill(system(1)), ...users(8)]);
    assert.match(rows.shown(), /^1,.*,63,64,71,72,73$/);
  });

  it('can be turned off', () => {
    const rows = created({ policy: policy({ limit: 4, pin: false }) }, [system(), ...users(4)]);
    assert.equal(rows.shown(), '4,5');
  });

  it('keeps a replacement, and drops its last messages first when even that is too much', () => {
    const rows = created({ tokenBudget: 100 }, users(3));
    rows.run(compact([user(20), user(20), user(20)]));
    rows.run(append([user(5)]));
    assert.equal(rows.shown(), 'r0,r1,r2,4');
    rows.run(append([user(10)]));
    assert.equal(rows.shown(), 'r0,r1,r2,5');
    rows.run(append([user(40)]));
    assert.equal(rows.shown(), 'r0,6');
  });
});

describe('late results', () => {
  it('of a call that left the window stay out of it', () => {
    const rows = created({ policy: policy({ limit: 3 }) }, [assistant(call('a')), ...users(3)]);
    assert.equal(rows.shown(), '3,4');
    rows.run(append([tool('a')]));
    assert.equal(rows.shown(), '3,4');
    rows.run(append([user()]));
    assert.equal(rows.shown(), '3,4,6');
    assert.equal(rows.head.window.count, 3);
  });

  it('take what they are tied to along', () => {
    const rows = created({ policy: policy({ limit: 4 }) }, [assistant(call('a')), ...users(4), assistant(call('b'))]);
    assert.equal(rows.shown(), '5,6');
    rows.run(append([message('user', [result('a'), result('b')])]));
    assert.equal(rows.shown(), '5');
    assert.equal(rows.head.window.tokens, 10);
  });

  it('that are all the log ends with do not make an answer end with a replacement', () => {
    const rows = created({ policy: policy({ strategy: 'manual' }) }, [assistant(call('a'))]);
    rows.run(compact([message('user', [text()], { each: 2 })]));
    rows.run(append([message('user', [text()], { each: 1 })]));
    for (let i = 0; i < 20; i++) rows.run(append([tool('a')]));
    assert.equal(rows.shown(), 'r0,2');
    assert.equal(rows.shown(1), '2');
  });

  it('further results join the call that was answered', () => {
    const rows = created({ policy: policy({ limit: 5 }) }, [assistant(call('a')), tool('a'), user(), user(), tool('a'), user()]);
    assert.equal(rows.shown(), '3,4,6');
  });

  it('belong to the nearest unanswered call of a reused id', () => {
    const rows = created({ policy: policy({ limit: 5 }) });
    rows.run(append([assistant(call('a')), tool('a'), user(), assistant(call('a')), tool('a'), user()]));
    assert.equal(rows.shown(), '4,5,6');
  });

  it('without any call are ordinary messages', () => {
    const rows = created({}, [user(), tool('nobody')]);
    assert.equal(rows.shown(), '1,2');
  });

  it('may answer a call that the replacement left open', () => {
    const rows = created({}, [user(), assistant(call('a'))]);
    rows.run(compact([user(), assistant(call('a'))]));
    rows.run(append([tool('a')]));
    assert.equal(rows.shown(), 'r0,r1,3');
    rows.run(compact([user()]));
    rows.run(append([tool('a')]));
    assert.equal(rows.shown(), 'r0');
  });

  it('are bounded in the descriptor', () => {
    const rows = created({ policy: policy({ strategy: 'manual' }) }, [user(), assistant(call('a'))]);
    rows.run(compact([], { keepFromSeq: 3 }));
    for (let i = 0; i < 5; i++) rows.run(append(Array.from({ length: 1000 }, (_, n) => (n % 10 === 0 ? user() : tool('a')))));
    assert.ok(rows.head.window.excluded.length <= 4096);
    assert.ok(rows.shown().split(',').every((seq) => (Number(seq) - 3) % 10 === 0));
    assert.equal(rows.head.window.count, rows.window(null, true).elements.length);
  });
});

describe('skip_parts', () => {
  const skipping = (change: Partial<ContextConfig['policy']> = {}) => policy({ strategy: 'skip_parts', skipKinds: ['tool', 'reasoning'], ...change });

  it('removes parts before the newest turn, whole pairs and messages left empty', () => {
    const rows = created({ tokenBudget: 120, policy: skipping() });
    rows.run(append([user(), assistant(text(), reasoning, call('a')), tool('a'), assistant(text()), user(), assistant(call('b')), tool('b')]));
    assert.equal(rows.shown(), '1,2[0],4,5,6,7');
    assert.equal(rows.head.window.tokens, 60);
    assert.deepEqual(rows.window().segments, [{ type: 'live', fromSeq: 1, toSeq: 7 }]);
  });

  it('keeps a pair that reaches into the newest turn, and one whose partner is of another kind', () => {
    const rows = created({ tokenBudget: 110, policy: skipping({ targetRatio: 0.7, skipKinds: ['tool_', 'reasoning'] }) });
    const other = { type: 'function_call_output', call_id: 'b' };
    rows.run(append([assistant(call('a')), assistant(call('b')), message('tool', [other]), assistant(reasoning, text()), user(), tool('a'), assistant()]));
    assert.equal(rows.shown(), '1,2,3,4[1],5,6,7');
  });

  it('a user message of results alone begins no turn', () => {
    const rows = created({ tokenBudget: 100, policy: skipping({ targetRatio: 0.7 }) });
    rows.run(append([assistant(call('a')), tool('a'), user(), assistant(call('b')), message('user', [result('b')]), assistant(call('c'), reasoning), message('user', [result('c')])]));
    rows.run(append([assistant(text())]));
    assert.equal(rows.shown(), '3,4,5,6,7,8');
  });

  it('scales a client token_count by the share that stays, rounded up', () => {
    const rows = created({ tokenBudget: 200, policy: skipping() });
    rows.run(append([message('assistant', [text(), reasoning, reasoning], { given: 100 }), user(), user(35)]));
    assert.equal(rows.shown(), '1[0],2,3');
    assert.equal(rows.head.window.tokens, 34 + 45);
  });

  it('hides a result that comes after its call was removed', () => {
    const rows = created({ tokenBudget: 105, policy: skipping({ targetRatio: 0.7 }) });
    rows.run(append([assistant(text(), call('a')), user(30), user(31)]));
    assert.equal(rows.shown(), '1[0],2,3');
    rows.run(append([message('tool', [result('a'), text()], { each: 0 })]));
    assert.equal(rows.shown(), '1[0],2,3,4[1]');
    rows.run(append([tool('a')]));
    assert.equal(rows.shown(), '1[0],2,3,4[1]');
    // Also if no compaction is due, which would compute the sums again.
    rows.run(put({ tokenBudget: 1000 }));
    rows.withoutRefills();
    rows.run(append([tool('a')]));
    assert.equal(rows.shown(), '1[0],2,3,4[1]');
    assert.deepEqual([rows.head.window.count, rows.head.window.tokens], [4, 71]);
  });

  it('goes on hiding such a result after its call has left the window for good', () => {
    const rows = created({ tokenBudget: 100, policy: skipping() }, [assistant(call('a')), user(40), user(40)]);
    assert.equal(rows.shown(), '3');
    rows.run(append([message('tool', [result('a'), text()], { each: 5 })]));
    rows.run(append([user(40), user(5)]));
    rows.run(append([user(40)]));
    const withResult = rows.window(null, true).elements.filter((e) => e.seq === 4 && e.kept === null);
    assert.deepEqual(withResult, []);
    assert.equal(rows.head.window.count, rows.window(null, true).elements.length);
  });

  it('a second result in the newest turn does not bring back a call that went without its first', () => {
    const rows = created({ tokenBudget: 35, policy: skipping({ targetRatio: 0.7 }) }, [assistant(text(), call('a')), user()]);
    assert.equal(rows.shown(), '1[0],2');
    rows.run(append([tool('a')]));
    assert.equal(rows.shown(), '1[0],2');
    rows.run(append([message('user', [result('a'), text()])]));
    assert.equal(rows.shown(), '1[0],2,4[1]');
    assert.equal(rows.head.window.tokens, 30);
  });

  it('nor a result of another kind whose call went before it came and then left the window', () => {
    const rows = created({ tokenBudget: 1, policy: skipping({ limit: 3, skipKinds: ['text', 'function'], targetRatio: 0.2, pin: false }), triggerRatio: 0.3 });
    const asked = message('user', [{ type: 'function_call', call_id: 'd' }], { each: 0 });
    rows.run(append([message('user', []), message('user', []), asked, message('user', [call('c')], { each: 0 })]));
    rows.run(append([message('user', [result('d')], { each: 0 }), message('user', [result('c'), text()], { given: 1 })]));
    assert.equal(rows.shown(), '4,6');
    assert.equal(rows.head.window.count, 2);
  });

  it('goes by the beginning of a type, and spares the system prompt and a replacement', () => {
    const rows = created({ tokenBudget: 200, policy: skipping({ targetRatio: 0.7 }) }, [message('system', [text(), reasoning])]);
    rows.run(compact([assistant(text(), reasoning)], { keepFromSeq: 1 }));
    rows.run(append([assistant({ type: 'my_tool' }, { type: 'tooltip' }), user(81)]));
    assert.equal(rows.shown(), 'r0,1,2[0],3');
  });

  it('then drops the oldest like last_n', () => {
    const rows = created({ tokenBudget: 100, policy: skipping() }, [assistant(text(), reasoning), ...users(7)]);
    assert.equal(rows.shown(), '4,5,6,7,8');
  });
});

describe('shrunk results', () => {
  const saving = (change: Partial<Savings>, skipKinds = ['tool']) => policy({ strategy: 'skip_parts', skipKinds, savings: { cache: null, resultTokensMax: 0, mask: false, keepTools: [], ...change } });
  const step = (each: number, type = 'function_call_output', output = 'x'): NewMessage[] => [
    assistant({ type: 'function_call', call_id: 'a' }),
    message('tool', [{ type, call_id: 'a', output }], { each }),
  ];
  const shrunk = (rows: MemoryRows): number[] => rows.window().elements.flatMap((e) => (e.shrunk?.length ? e.seq : []));

  it('a mask keeps calls of every kind, and spares small results and those with a required structure', () => {
    const custom = [assistant({ type: 'custom_tool_call', call_id: 'b' }), message('tool', [{ type: 'custom_tool_call_output', call_id: 'b' }])];
    const old = [user(), ...step(600), ...step(16), ...step(40), ...step(40, 'computer_call_output'), ...custom];
    const rows = created({ tokenBudget: 1000, policy: saving({ mask: true }, ['tool', 'function', 'custom']) }, [...old, user()]);
    assert.deepEqual([rows.shown(), shrunk(rows)], ['1,2,3,4,5,6,7,8,9,10,11,12', [3, 7]]);
  });

  it('a mask spares the tools of keep_tools, and its cut is recorded as skip_parts', () => {
    const run = (name: string): NewMessage[] => [assistant({ type: 'function_call', call_id: 'a', name }), ...step(name === 'kept' ? 200 : 600).slice(1)];
    const rows = created({ tokenBudget: 1000, policy: saving({ mask: true, keepTools: ['kept'] }) }, [user(), ...run('kept'), ...run('other'), user()]);
    assert.deepEqual([rows.shown(), shrunk(rows)], ['1,2,3,4,5,6', [5]]);
    assert.equal(decodeCut(rows.get('cut', 'c', rows.head.cutCount))?.kind, 'skip_parts');
  });

  it('a mask spares a newest turn within the target, and of a longer one half the target', () => {
    const masked = (first: number, second: number): number[] =>
      shrunk(created({ tokenBudget: 1000, policy: saving({ mask: true }) }, [user(300), user(), ...step(first), ...step(second), ...step(100)]));
    assert.deepEqual([masked(220, 140), masked(221, 140), masked(220, 141)], [[], [4], [4, 6]]);
  });

  it('with cache, a cut shortens results only above the trigger', () => {
    const cached = { ...saving({ cache: { name: '', write: 1, read: 1, ttlSeconds: 300, stepTokens: 0 } }), strategy: 'last_n' } as const;
    const after = (tokens: number, chosen = policy()) => shrunk(created({ tokenBudget: 1000, policy: chosen }, [user(200), user(), ...step(tokens), assistant()]));
    assert.deepEqual([after(500), after(501), after(600, cached), after(701, cached)], [[], [4], [], [4]]);
  });

  it('older messages keep half the room beside a large new result', () => {
    const rows = created({ tokenBudget: 1000, policy: policy({ strategy: 'manual' }) }, [...users(80), ...step(50_000)]);
    assert.equal(rows.window().elements.at(-1)?.tokens, 500);
  });

  it('leave, the oldest first, if their messages exceed 16 MiB', () => {
    const large = step(100, 'function_call_output', 'x'.repeat(2 ** 20 - 1000));
    const firstRule = (count: number) => explained(created({ policy: saving({ resultTokensMax: 20 }) }, [user(), ...Array(count).fill(large).flat()])).messages[1]?.rule;
    assert.deepEqual([16, 17].map(firstRule), [null, 'bounds']);
  });

  it('leave above 16 MiB also if no cut is due', () => {
    const large = step(100, 'function_call_output', 'x'.repeat(2 ** 20 - 1000));
    const rows = created({ policy: saving({ resultTokensMax: 20 }) }, [user()]);
    const held = Array.from({ length: 30 }, () => {
      rows.run(append(large));
      return (rows.head.window.count - 1) / 2;
    });
    assert.equal(Math.max(...held), 19);
  });
});

describe('bounds', () => {
  it('have the documented sizes', () => {
    assert.deepEqual([LISTED_MAX, SPAN_MAX, ANSWER_BYTES_MAX], [2048, 16_384, 64 * 2 ** 20]);
  });

  it('the newest unit keeps 1,024 messages', () => {
    const results = Array(600).fill(tool('a'));
    assert.equal(created({ tokenBudget: 100_000, policy: policy() }, [assistant(call('a')), ...results], results).head.window.count, 1024);
  });

  it('a read finds the question among the newest 32,768 messages', () => {
    const answers = (count: number) => Array(count).fill(assistant());
    const rows = created({ tokenBudget: 20, policy: policy({ strategy: 'manual' }) }, [user()], ...Array(32).fill(answers(1000)), answers(767));
    assert.equal(rows.shown(20), '1,32768');
    rows.run(append(answers(1)));
    assert.equal(rows.shown(20), '32768,32769');
  });
});

describe('manual', () => {
  it('drops nothing and says so', () => {
    const rows = created({ tokenBudget: 50, policy: policy({ strategy: 'manual' }) }, users(10));
    assert.equal(rows.shown().split(',').length, 10);
    const window = rows.window();
    assert.equal(window.needsCompaction, true);
    assert.equal(window.usedTokens, 50);
    assert.equal(window.truncated, true);
  });
});

describe('GET context', () => {
  it('leaves out the oldest units, keeps the system prompt, never splits a unit', () => {
    const rows = created({}, [system(), user(), assistant(call('a')), tool('a'), user()]);
    assert.equal(rows.shown(50, false), '1,2,3,4,5');
    assert.equal(rows.shown(45, false), '1,3,4,5');
    assert.equal(rows.shown(39, false), '1,5');
    assert.equal(rows.shown(9, false), '1,5');
    const alone = rows.window(9);
    assert.deepEqual([alone.truncated, alone.overBudget, alone.usedTokens], [true, true, 20]);
  });

  it('answers an empty context with nothing', () => {
    const window = created({}).window();
    assert.deepEqual([window.elements, window.usedTokens, window.segments, window.truncated], [[], 0, [], false]);
  });
});
