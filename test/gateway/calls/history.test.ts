/** Whatever a program sends of its history, the stored conversation is the program's. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { json, say, type Seen } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { ROUNDS } from '../../support/seed.ts';
import { startGateway, textsOf, user } from './setup.ts';

const { model, url, stored } = await startGateway();

const step = fc.record({
  question: fc.constantFrom('yes', 'no', 'go on'),
  answer: fc.constantFrom('ok', 'sure'),
  /** Turns that an edit or a regeneration takes back first. */
  back: fc.constantFrom(0, 0, 0, 1, 2),
  fault: fc.constantFrom(null, null, 'upstream fails', 'answer is lost'),
  stream: fc.boolean(),
});
const program = fc.record({
  sends: fc.constantFrom('whole', 'whole, and says so', 'tail', 'new'),
  api: fc.constantFrom('chat/completions', 'responses'),
  hasPrompt: fc.boolean(),
  steps: fc.array(step, { minLength: 1, maxLength: 8 }),
});

test('programs that send all, the tail or the new message, with edits, retries and repeats', async () => {
  let count = 0;
  const play = fc.property(program, async ({ sends, api, hasPrompt, steps }) => {
    const id = `play-${count++}`;
    const prompt = hasPrompt ? [{ role: 'system', content: 'S' }] : [];
    const history: { role: string; content: string }[] = [];
    const member = api === 'responses' ? 'input' : 'messages';
    for (const [i, { question, answer, back, fault, stream }] of steps.entries()) {
      // No request tells an edit without an answer before it from a new turn, nor equal tails apart.
      if (sends !== 'new')
        history.length = Math.max(Math.min(2, history.length), history.length - 2 * back);
      history.push(user(question));
      const said = sends === 'tail' ? `${answer} ${i}` : answer;
      const from = sends === 'new' ? -1 : sends === 'tail' ? -3 : 0;
      const body = { model: 'gpt-4o', stream, [member]: [...prompt, ...history.slice(from)] };
      const own = sends === 'whole, and says so' ? { 'fastpaca-history': 'whole' } : {};
      const send = (headers = {}) =>
        call(`${url}/v1/contexts/${id}/${api}`, 'POST', body, { ...own, ...headers });
      model.next = [(seen) => say(seen, said)];
      if (fault === 'upstream fails') model.next.unshift((seen) => json(seen, {}, 500));
      if (fault !== null) await send();
      const { status, text } = await send({
        'x-stainless-retry-count': fault === null ? '0' : '1',
      });
      assert.ok(status === 200 && text.includes(`"${said}"`), text);
      const { instructions, [member]: shown } = (model.seen.at(-1) as Seen).body;
      assert.deepEqual(
        [...(instructions ? [instructions] : []), ...textsOf(shown)],
        textsOf([...prompt, ...history]),
      );
      history.push({ role: 'assistant', content: said });
      assert.deepEqual(await stored(id), textsOf([...prompt, ...history]));
    }
  });
  await fc.assert(play, { numRuns: 3 * ROUNDS });
});
