/** The policy skip_parts takes out old calls and results in the layout of every provider. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { COMMAND_FORMAT } from '../../../src/contexts/index.ts';
import { TURN_FORMAT } from '../../../src/contexts/records/format-rules.ts';
import { policy, put } from '../../support/contexts-fixture.ts';
import { sent, Store } from '../simulation/store.ts';
import { add } from './appended.ts';

const LONG = 'RESULT '.repeat(100);
const call = (part: object) => ({ role: 'assistant', parts: [part] });
const result = (part: object, role = 'user') => ({ role, parts: [part] });
const chatCall = (id: string) => ({
  role: 'assistant',
  tool_calls: [{ id, type: 'function', function: { name: 'f', arguments: '{}' } }],
});
const text = (words: string) => ({ type: 'text', text: words });

const STEPS: Record<string, (id: string) => object[]> = {
  'Chat Completions': (id) => [chatCall(id), { role: 'tool', tool_call_id: id, content: LONG }],
  'Chat Completions without ids': () => [
    chatCall(''),
    { role: 'tool', content: [text('Read.'), text(LONG)] },
  ],
  Responses: (call_id) => [
    call({ type: 'function_call', call_id, name: 'f', arguments: '{}' }),
    result({ type: 'function_call_output', call_id, output: LONG }, 'tool'),
  ],
  'a hosted tool of OpenAI': (id) => [
    call({
      type: 'file_search_call',
      id: `fs_${id}`,
      status: 'completed',
      queries: [],
      results: [{ text: LONG }],
    }),
  ],
  'a server tool of Claude': (id) => [
    call({ type: 'server_tool_use', id: `srvtoolu_${id}`, name: 'web_fetch', input: {} }),
    call({ type: 'web_fetch_tool_result', tool_use_id: `srvtoolu_${id}`, content: text(LONG) }),
  ],
  Gemini: (id) => [
    { role: 'model', parts: [{ functionCall: { id, name: 'f', args: {} } }] },
    result({ functionResponse: { id, name: 'f', response: { output: LONG } } }),
  ],
  'a retry of Pydantic AI': (tool_call_id) => [
    call({ part_kind: 'tool-call', tool_name: 'f', tool_call_id, args: {} }),
    result({ part_kind: 'retry-prompt', tool_name: 'f', tool_call_id, content: LONG }),
  ],
};

function agent(step: (id: string) => object[], format: number, skipKinds: string[]): Store {
  const store = new Store();
  store.rows.format = format;
  store.run(put({ tokenBudget: 5000, policy: policy({ strategy: 'skip_parts', skipKinds }) }));
  for (let i = 0; i < 10; i++) {
    const question = { role: 'user', content: `Question ${i}` };
    add(store, question, ...step(`c${i}`), { role: 'assistant', content: 'Done.' });
  }
  return store;
}

const questionsIn = (store: Store): number => store.text({}).split('Question').length - 1;

for (const [name, step] of Object.entries(STEPS)) {
  it(`${name}: old calls and results leave, and the questions stay`, () => {
    const store = agent(step, COMMAND_FORMAT, ['tool', 'reasoning']);
    assert.equal(questionsIn(store), 10);
    const request = JSON.stringify(sent('openai', store));
    assert.doesNotMatch(request, /without its call/);
    assert.doesNotMatch(request.slice(0, request.indexOf('Question 1')), /RESULT/);
    store.fork();
    assert.equal(JSON.stringify(sent('openai', store)), request);
  });

  it(`${name}: they stay without "tool" in skip_kinds, and in earlier command formats`, () => {
    assert.ok(questionsIn(agent(step, COMMAND_FORMAT, ['reasoning'])) < 10);
    assert.ok(questionsIn(agent(step, TURN_FORMAT, ['tool', 'reasoning'])) < 10);
  });
}

it('a version from before the upgrade keeps its window', () => {
  const step = STEPS['Responses'] ?? assert.fail();
  const store = agent(step, TURN_FORMAT, ['tool', 'reasoning']);
  const { version } = store;
  const before = store.window();
  store.rows.format = COMMAND_FORMAT;
  for (let i = 10; i < 20; i++) add(store, { role: 'user', content: 'Next' }, ...step(`c${i}`));
  assert.ok(store.window().filter(({ role }) => role === 'user').length >= 10);
  assert.deepEqual(store.window({ atVersion: version }), before);
});
