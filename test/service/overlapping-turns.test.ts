/** The window of a turn that later writes have overtaken. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PROVIDERS } from '../../src/providers/index.ts';
import { Dice } from '../providers/simulation/dice.ts';
import { stored, type Message } from '../providers/simulation/store.ts';

const said = (role: string, text: string): Message => ({ role, parts: [{ type: 'text', text }] });
const exchange = (id: string): Message[] => [
  said('user', `Question ${id}`),
  { role: 'assistant', parts: [{ type: 'tool_call', id, name: 'look', arguments: {} }] },
  { role: 'tool', parts: [{ type: 'tool_result', tool_call_id: id, content: id }] },
  said('assistant', `Answer ${id}`),
];
const LOG = Array.from({ length: 20 }, (_, i) => exchange(`call_${i}`)).flat();

for (const provider of [null, ...PROVIDERS]) {
  test(`it is the window of its time, across cuts and edits (${provider})`, () => {
    const dice = new Dice(1);
    const prompt = stored([], { tokenBudget: 300 });
    const late = stored([], { tokenBudget: 300 });
    const unread: { atVersion: number; text: string }[] = [];
    for (const [i, message] of LOG.entries()) {
      for (const store of [prompt, late]) {
        store.append(message);
        if (i % 12 === 3) store.edit(i - 2, said('user', 'Edited'));
      }
      unread.push({ atVersion: prompt.version, text: prompt.text({ provider }) });
      if (dice.chance(0.7)) continue;
      if (dice.chance(0.3)) unread.reverse();
      for (const { atVersion, text } of unread.splice(0)) {
        assert.equal(late.text({ provider, atVersion }), text);
      }
      assert.equal(late.text({ provider }), prompt.text({ provider }));
    }
  });
}

test('it reads only the messages that the cache lacks', (t) => {
  const store = stored(LOG, { tokenBudget: 100_000 });
  store.text({ provider: 'openai' });
  store.append(said('user', 'First'), said('user', 'Second'));
  const { mock } = t.mock.method(store.rows, 'get');
  store.text({ provider: 'openai', atVersion: store.version - 1 });
  assert.ok(mock.callCount() < LOG.length / 4, `${mock.callCount()} reads`);
});
