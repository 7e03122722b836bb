/** The window of a checkpoint in a loop of the AI SDK that has a background tool. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ModelMessage, ToolResultPart } from 'ai';
import { NOTES } from '../../../src/messages/notes.ts';
import { withBackgroundResults } from '../../../sdk/src/adapters/ai-sdk/background-results.ts';

const QUESTION: ModelMessage = { role: 'user', content: 'Deploy.' };
const call = (toolCallId: string): ModelMessage => ({
  role: 'assistant',
  content: [{ type: 'tool-call', toolCallId, toolName: 'f', input: {} }],
});
const result = (toolCallId: string, value: string, status?: string): ToolResultPart => ({
  type: 'tool-result',
  toolCallId,
  toolName: 'f',
  output: { type: 'text', value },
  ...(status && { providerOptions: { anthropic: { status } } }),
});
const tool = (...content: ToolResultPart[]): ModelMessage => ({ role: 'tool', content });

const started = [call('slow'), tool(result('slow', 'started', 'running'))];
const waited = [call('wait'), tool(result('wait', 'A result arrived.'))];
const outcome = tool(result('slow', 'deployed', 'completed'));

test('a running call is not called failed', () => {
  const window = [QUESTION, call('slow'), tool(result('slow', 'No result was recorded'))];
  assert.deepEqual(withBackgroundResults(window, started), [QUESTION, ...started]);
});

test('each running call of a step with parallel calls stays running', () => {
  const calls: ModelMessage = {
    role: 'assistant',
    content: ['a', 'b'].map((toolCallId) => ({
      type: 'tool-call',
      toolCallId,
      toolName: 'f',
      input: {},
    })),
  };
  const own = [calls, tool(result('a', 'started', 'running'), result('b', 'started', 'running'))];
  const window = [QUESTION, calls, tool(result('a', 'No result'), result('b', 'No result'))];
  assert.deepEqual(withBackgroundResults(window, own), [QUESTION, ...own]);
});

test('the outcome stays behind the step in which it came', () => {
  const own = [...started, ...waited, outcome];
  const window = [QUESTION, call('slow'), tool(result('slow', 'deployed')), ...waited];
  assert.deepEqual(withBackgroundResults(window, own), [QUESTION, ...own]);
});

test('the outcome of a call that has left the window is text', () => {
  const last = withBackgroundResults([QUESTION, ...waited], [...started, ...waited, outcome]).at(
    -1,
  );
  assert.equal(last?.role, 'user');
  assert.equal(last.content, `${NOTES.orphan} ${JSON.stringify(outcome.content[0])}`);
});
