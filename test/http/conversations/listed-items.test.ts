/** Listed items have the fields that the package openai requires of them, but not of an input. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ResponseInputItem, ResponseItem } from 'openai/resources/responses/responses';
import { asListed, itemsOfMessage, messageOfItem } from '../../../src/providers/index.ts';

const call = { id: 'i', call_id: 'c' } as const;
const status = 'completed';
const image = { type: 'input_image', file_id: 'f' } as const;

/** The compiler checks that the input is valid, and that `added` makes it a valid listed item. */
function pair<const Input extends ResponseInputItem, const Added extends object>(
  input: Input,
  added: Added & (Input & Added extends ResponseItem ? unknown : never),
) {
  return { input, added };
}

const PAIRS = [
  pair({ ...call, type: 'function_call', name: 'f', arguments: '{}' }, { status }),
  pair({ ...call, type: 'function_call_output', output: 'ok' }, { status }),
  pair({ ...call, type: 'function_call_output', output: 'ok', status: 'incomplete' }, {}),
  pair({ ...call, type: 'custom_tool_call', name: 'f', input: '' }, { status }),
  pair({ ...call, type: 'custom_tool_call_output', output: 'ok' }, { status }),
  pair(
    { ...call, type: 'computer_call_output', output: { type: 'computer_screenshot' } },
    { status },
  ),
  pair(
    { id: 'i', type: 'tool_search_call', arguments: {} },
    { status, call_id: null, execution: 'server' },
  ),
  pair(
    { ...call, type: 'tool_search_output', tools: [] as never[] },
    { status, execution: 'server' },
  ),
];

const shown = (item: object) => itemsOfMessage(messageOfItem(item) ?? assert.fail());
const listed = (item: object) => shown(item).map(asListed)[0];

test('a listed item gets the required fields that it lacks, and a model gets it as it was', () => {
  for (const { input, added } of PAIRS) {
    assert.deepEqual(listed(input), { ...input, ...added });
    assert.deepEqual(shown(input), [input]);
  }
});

test('shell items get their nullable fields, and a null status counts as absent', () => {
  const shell = { type: 'shell_call', status: null };
  assert.deepEqual(listed(shell), { ...shell, status, environment: null });
  const output = { type: 'shell_call_output' };
  assert.deepEqual(listed(output), { ...output, status, max_output_length: null });
});

test('listed parts get annotations and detail', () => {
  const text = { type: 'output_text', text: 'Hi', annotations: [] };
  assert.deepEqual(listed({ role: 'assistant', content: 'Hi' })?.['content'], [text]);
  const detailed = [{ ...image, detail: 'auto' }];
  assert.deepEqual(listed({ role: 'user', content: [image] })?.['content'], detailed);
  assert.deepEqual(listed({ type: 'function_call_output', output: [image] })?.['output'], detailed);
});

test('items of other types are listed as they are', () => {
  for (const type of ['reasoning', 'hologram_call', 'constructor']) {
    const item = { type, output: [image] };
    assert.deepEqual(listed(item), item);
  }
});
