/** The minimum of `npm run bench -- cost`, against the bills of all ways to cut. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { message, synthetic } from '../../bench/chats.ts';
import { billOf, minimumOf, type Call, type Setting } from '../../bench/cost/bill.ts';
import { Conversation, tokensOf } from '../../bench/cost/conversation.ts';
import { STORE_SUBJECTS } from '../../bench/cost/store.ts';
import { summaryCost } from '../../bench/cost/summaries.ts';
import { seeded } from '../property/texts.ts';

/** Two visits of three calls each. */
function conversationOf(seed: number): Conversation {
  const pick = seeded(seed);
  const words = (): string => ' word'.repeat(1 + pick(40));
  const said = (role: string) => message(role, [{ type: 'text', text: words() }]);
  const step = (toolCallId: string) =>
    pick(2) === 0
      ? [said('assistant'), said('user')]
      : [
          message('assistant', [{ type: 'tool_call', toolCallId, name: 'look', input: {} }]),
          message('tool', [{ type: 'tool_result', toolCallId, name: 'look', output: words() }]),
        ];
  return new Conversation(
    ['a', 'b'].map((name) => ({
      name,
      messages: [
        said('system'),
        said('user'),
        ...step(`${name}1`),
        ...step(`${name}2`),
        said('assistant'),
      ],
    })),
  );
}

/** Before each call, any number of the oldest messages outside the guarantee may leave. */
function* ways(setting: Setting, before: readonly Call[] = []): Iterable<readonly Call[]> {
  const { conversation, budget } = setting;
  const end = conversation.calls[before.length];
  if (end === undefined) {
    yield before;
    return;
  }
  const needed = new Set(conversation.guaranteed(end, setting).map(({ key }) => key));
  const added = conversation.log.slice(conversation.calls[before.length - 1] ?? 0, end);
  const prompt = [...(before.at(-1)?.prompt ?? []), ...added];
  for (;;) {
    if (tokensOf(prompt) <= budget) yield* ways(setting, [...before, { prompt: [...prompt] }]);
    const oldest = prompt.findIndex(({ key }) => !needed.has(key));
    if (oldest === -1) return;
    prompt.splice(oldest, 1);
  }
}

for (const isCold of [false, true]) {
  test(`the minimum is the lowest bill of all ways to cut, ${isCold ? 'cold' : 'warm'}`, async () => {
    for (let seed = 1; seed <= 12; seed++) {
      // Binary fractions keep the sums exact.
      const prices = { write: 1.25, read: seed % 2 === 0 ? 0.125 : 0.5 };
      const setting = {
        conversation: conversationOf(seed),
        budget: 220,
        kept: 100,
        prices,
        isCold,
      };
      const costs = [];
      for (const calls of ways(setting)) {
        const bill = await billOf({ name: 'one way', calls: () => calls }, setting);
        assert.equal(bill.guaranteeKept, 1);
        costs.push(bill.cost);
      }
      assert.equal(minimumOf(setting), Math.min(...costs), `seed ${seed}`);
    }
  });
}

test('the policy summary shows each new summary with a cut, and is billed for its call', async () => {
  const conversation = new Conversation([synthetic(30_000, 1)]);
  const prices = { write: 1.25, read: 0.1 };
  const setting = { conversation, budget: 16_000, kept: 4000, prices, isCold: false };
  const subject = STORE_SUBJECTS.find(({ name }) => name === 'Fastpaca, `summary`');
  const calls = await Array.fromAsync(subject?.calls(setting) ?? []);
  const shown = calls.flatMap(({ prompt }) =>
    prompt.filter(({ key }) => key.startsWith('summary')),
  );
  const summaries = new Set(shown.map(({ key }) => key)).size;
  const paid = calls.map(({ extra = 0 }) => extra).filter((extra) => extra > 0);
  // The last summary may still wait for its cut.
  assert.ok(summaries > 2 && [0, 1].includes(paid.length - summaries), `${summaries}, ${paid}`);
  assert.ok(Math.min(...paid) > summaryCost('') + 1000, 'each call pays for its prompt');
});

test('with recall, all before the previous question comes from the cache, except after a cut', async () => {
  const conversation = new Conversation([synthetic(40_000, 1)]);
  const prices = { write: 1.25, read: 0.1 };
  const setting = { conversation, budget: 16_000, kept: 4000, prices, isCold: false };
  const subject = STORE_SUBJECTS.find(({ name }) => name === 'Fastpaca, recall');
  const calls = await Array.fromAsync(subject?.calls(setting) ?? []);
  const prompts = calls.map(({ prompt }) => prompt.map(({ key }) => key));
  const isRecalled = (key: string): boolean => key.startsWith('recalled');
  const seen = { step: 0, turn: 0 };
  for (const [i, keys] of prompts.entries()) {
    const before = prompts[i - 1] ?? [];
    const at = before.findIndex(isRecalled);
    const isCut = before.some((key) => !isRecalled(key) && !keys.includes(key));
    if (at === -1 || isCut) continue;
    const isStep = keys[keys.findIndex(isRecalled) + 1] === before[at + 1];
    const cached = isStep ? before.length : at;
    assert.deepEqual(keys.slice(0, cached), before.slice(0, cached));
    seen[isStep ? 'step' : 'turn']++;
  }
  assert.ok(seen.step > 10 && seen.turn > 3, JSON.stringify(seen));
});
