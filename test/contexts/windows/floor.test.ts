/** The floor: the system prompt, the newest question and the newest step are in every window. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type NewMessage, type Policy } from '../../../src/contexts/index.ts';
import { edit } from '../models/edits.ts';
import {
  append,
  assistant,
  call,
  compact,
  created,
  explained,
  MemoryRows,
  message,
  policy,
  put,
  reasoning,
  system,
  text,
  user,
  type Part,
} from '../../support/contexts-fixture.ts';

const CACHE = { name: '', write: 1.25, read: 0.1, ttlSeconds: 300, stepTokens: 0 };
const POLICIES: Record<string, Policy> = {
  last_n: policy(),
  'a limit of one message': policy({ limit: 1 }),
  skip_parts: policy({ strategy: 'skip_parts', skipKinds: ['tool'] }),
  manual: policy({ strategy: 'manual' }),
  cache: policy({ savings: { cache: CACHE, resultTokensMax: 0, mask: false, keepTools: [] } }),
};

const context = (chosen = policy(), ...messages: NewMessage[]): MemoryRows =>
  created({ tokenBudget: 1000, policy: chosen }, ...messages.map((one) => [one]));

const result = (id: string): Part => ({ type: 'tool_result', toolCallId: id, output: 'x' });
const answered = (id: string, each: number) => message('tool', [result(id)], { each });
const step = (id: string, tokens: number) => [assistant(call(id)), answered(id, tokens)];
const sent = (rows: MemoryRows): string => rows.shown(null, false);

/** One message of the AI SDK: `count` steps with a tool, then a text. Each part counts 50. */
function longAnswer(count: number): NewMessage {
  const steps = Array.from({ length: count }, (_, i): Part[] => [
    { type: 'step-start' },
    { type: 'tool-read', toolCallId: `${i}`, output: 'x' },
  ]);
  return message('assistant', [...steps.flat(), { type: 'step-start' }, text()], { each: 50 });
}

function rulesOf(rows: MemoryRows): string[] {
  return explained(rows).messages.flatMap(({ seq, state, rule, at_version }) =>
    state === 'stripped' ? [`${seq} ${rule}@${at_version}`] : [],
  );
}

for (const [name, chosen] of Object.entries(POLICIES)) {
  describe(`under ${name}`, () => {
    it('an agent keeps its task through many steps', () => {
      const rows = context(chosen, system(), user());
      for (let i = 0; i < 40; i++) {
        rows.run(append(step(`${i}`, 100)));
        const { lastSeq } = rows.head;
        assert.match(sent(rows), new RegExp(`^1,2,(.*,)?${lastSeq - 1},${lastSeq}$`));
        assert.ok(rows.window().usedTokens <= 1000);
      }
    });

    it('a result beyond the budget is shortened to fill it', () => {
      const rows = context(chosen, system(), user(), ...step('a', 50_000));
      const { usedTokens, truncated, overBudget } = rows.window();
      assert.deepEqual(
        [sent(rows), usedTokens, truncated, overBudget],
        ['1,2,3,4', 1000, true, false],
      );
      assert.deepEqual(rulesOf(rows), ['4 budget@4']);
    });

    it('parallel calls in separate messages are one step', () => {
      const calls = [assistant(reasoning), assistant(call('a')), assistant(call('b'))];
      const rows = context(chosen, user(), ...calls, answered('a', 900), answered('b', 900));
      assert.equal(sent(rows), '1,2,3,4,5,6');
      assert.deepEqual(
        rows
          .window()
          .elements.slice(-2)
          .map(({ tokens }) => tokens),
        [480, 480],
      );
    });

    it('text of the user beside results does not replace the task', () => {
      const remark = message('user', [result('a'), text()], { each: 50 });
      const rows = context(chosen, user(), assistant(call('a')), remark);
      for (let i = 0; i < 20; i++) rows.run(append(step(`${i}`, 100)));
      assert.match(sent(rows), /^1,2,3,/);
    });

    it('the newest of several such texts stays', () => {
      const remarked = (id: string) => [assistant(call(id)), message('user', [result(id), text()])];
      const rows = context(chosen, user(), ...remarked('a'), ...remarked('b'));
      for (let i = 0; i < 20; i++) rows.run(append(step(`${i}`, 100)));
      assert.match(sent(rows), /^1,(.*,)?5\b/);
    });
  });
}

describe('the steps of one answer', () => {
  for (const name of ['last_n', 'manual']) {
    it(`leave one at a time under ${name}`, () => {
      const rows = context(POLICIES[name], user(), longAnswer(12), user());
      const kept = rows.window().elements.find(({ seq }) => seq === 2)?.kept ?? assert.fail();
      assert.deepEqual([kept[0], kept.at(-1)], [name === 'manual' ? 8 : 18, 25]);
      assert.deepEqual(rulesOf(rows), [name === 'manual' ? '2 steps@3' : '2 steps@2']);
    });
  }

  it("leave, but the user's words between them stay", () => {
    const first: Part[] = [{ type: 'step-start' }, text(), { type: 'steering-message' }];
    const answer = message('assistant', [...first, { type: 'step-start' }, text()], { each: 250 });
    assert.equal(sent(context(policy(), user(), answer, user())), '2[2 3 4],3');
  });

  it('are all shown again after an edit to a short answer', () => {
    const rows = context(policy(), user(), longAnswer(12));
    rows.run(edit(2, longAnswer(2)));
    assert.equal(sent(rows), '1,2');
  });

  it("leave also behind a server tool's result", () => {
    const parts: Part[] = [
      { type: 'server_tool_use', id: 'a' },
      { type: 'web_search_tool_result', tool_use_id: 'a' },
      text(),
    ];
    const rows = context(policy(), user(), message('assistant', parts, { each: 400 }), user());
    assert.equal(sent(rows), '1,2[2],3');
  });
});

describe('a result beyond the budget', () => {
  it('does not push the conversation out, then or later', () => {
    const rows = context(policy(), system(), user(), assistant(), user(), ...step('a', 50_000));
    assert.deepEqual([sent(rows), rows.window().usedTokens], ['1,2,3,4,5,6', 1000]);
    rows.run(append([assistant()]));
    assert.deepEqual([sent(rows), rows.window().elements[5]?.tokens], ['1,2,3,4,5,6,7', 142]);
    assert.deepEqual([rows.window().truncated, rulesOf(rows)], [false, ['6 budget@7']]);
    rows.run(put({ tokenBudget: 100_000 }));
    rows.run(append([user()]));
    assert.equal(rows.window().elements[5]?.tokens, 50_000);
  });

  it('nor does one that only exceeds what a cut leaves', () => {
    const rows = context(policy(), user(), assistant(), user(), ...step('a', 800));
    assert.deepEqual([sent(rows), rows.window().usedTokens], ['1,2,3,4,5', 840]);
    rows.run(append([assistant(), user()]));
    assert.deepEqual([sent(rows), rows.window().usedTokens], ['1,2,3,4,5,6,7', 202]);
  });

  it('is shortened for a read under manual, and stays whole in the stored window', () => {
    const rows = context(POLICIES['manual'], user(), assistant(), user(), ...step('a', 50_000));
    rows.run(append(step('b', 10)));
    assert.deepEqual([sent(rows), rows.window().usedTokens], ['1,2,3,4,5,6,7', 202]);
    assert.equal(rows.window(null, true).usedTokens, 50_060);
  });

  it('leaves smaller results of the same answer whole', () => {
    const answer = longAnswer(2);
    const parts = answer.parts.map((part, i) => ({ ...part, tokens: [0, 5000, 0, 300][i] ?? 0 }));
    const rows = context(policy(), user(), { ...answer, parts, tokens: 5300 });
    assert.deepEqual(
      rows.window().elements[1]?.shrunk?.map(({ index }) => index),
      [1],
    );
  });

  it('does not push a summary out', () => {
    const rows = context(policy(), user());
    rows.run(compact([system(), user(300)]));
    rows.run(append([user(), ...step('a', 900)]));
    assert.deepEqual([sent(rows), rows.window().usedTokens], ['r0,r1,2,3,4', 1000]);
  });
});

describe('a floor that cannot fit', () => {
  it('loses the step before the question, then later system messages', () => {
    const answer = (each: number) => message('assistant', [text()], { each });
    assert.equal(sent(context(policy(), system(), user(), answer(900), user())), '1,3,4');
    assert.equal(sent(context(policy(), system(), user(), answer(990), user())), '1,4');
    assert.equal(sent(context(policy(), system(400), system(400), system(400), user())), '1,2,4');
  });

  it('is sent over budget, with a quarter of the budget for results', () => {
    const rows = context(policy(), system(1200), user(), ...step('a', 5000));
    const { overBudget, elements } = rows.window();
    assert.deepEqual([sent(rows), overBudget, elements[3]?.tokens], ['1,2,3,4', true, 283]);
  });
});

it('a mask spares the results that the model has not seen, however large they are', () => {
  const savings = { cache: null, resultTokensMax: 0, mask: true, keepTools: [] };
  const chosen = policy({ strategy: 'skip_parts', skipKinds: ['tool'], savings });
  const rows = context(chosen, user(), ...step('a', 200), assistant(call('b'), call('c')));
  rows.run(append([answered('b', 300), answered('c', 300)]));
  const masked = rows.window().elements.filter(({ shrunk }) => (shrunk?.length ?? 0) > 0);
  assert.deepEqual([sent(rows), masked.map(({ seq }) => seq)], ['1,2,3,4,5,6', [3]]);
});
