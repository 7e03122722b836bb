/** Random conversations with stand-ins for the providers. simulation.long.ts runs many more. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { ROUNDS, SEED } from '../support/seed.ts';
import type { Fields } from './rules/json.ts';
import { Claude } from './simulation/claude.ts';
import { simulate } from './simulation/conversation.ts';
import { Dice } from './simulation/dice.ts';

it('no request is refused or lacks its floor, and valid reasoning stays', async () => {
  for (let seed = SEED; seed < SEED + 3 * ROUNDS; seed++) await simulate(seed, {});
});

it('the stand-in for Claude notices a changed prefix, a gap, and thinking that could have stayed', () => {
  const claude = new Claude(new Dice(1));
  const messages: Fields[] = [];
  const answers: Fields[][] = [];
  while (answers.length < 3) {
    const question = { role: 'user', content: `Question ${answers.length}` };
    const content = claude.answer({ system: undefined, messages: [...messages, question] });
    if (content.map(({ type }) => type).join() !== 'thinking,text') continue;
    answers.push(content);
    messages.push(question, { role: 'assistant', content });
  }
  messages.push({ role: 'user', content: 'And?' });
  const without = (answer: number): Fields[] =>
    messages.with(2 * answer + 1, { role: 'assistant', content: answers[answer]?.slice(1) ?? [] });
  assert.equal(claude.accept({ system: undefined, messages }).kept.length, 3);
  assert.throws(
    () => claude.accept({ system: 'Be brief.', messages }),
    /bound to its conversation/,
  );
  assert.throws(() => claude.accept({ system: undefined, messages: without(1) }), /unbroken run/);
  assert.deepEqual(claude.accept({ system: undefined, messages: without(0) }).missing, [
    answers[0]?.[0]?.['signature'],
  ]);
});

it('thinking of a request with a larger budget does not follow a block that this request lacked', () =>
  simulate(51_383, {}));

it('thinking that a refill returns does not precede blocks that were written without it', () =>
  simulate(28_298, {}));

it('a cut of a message that no request had leaves no gap between blocks', () =>
  simulate(15_003, {}));
