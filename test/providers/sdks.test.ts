/**
 * Calls and results as the current types of every major SDK have them: whatever the budget, a window holds both or
 * neither, and what is made of them for a provider is valid and holds the result.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { created, MemoryRows, append, message, policy, text, user } from '../support/contexts-fixture.ts';
import type { Part } from '../support/contexts-fixture.ts';
import { RULES, requestOf } from './rules/index.ts';
import { itemsOfMessage } from '../../src/providers/index.ts';
import { PROVIDERS, renderFor } from '../../src/providers/provider-formats.ts';

type Pair = readonly [call: Part, result: Part, ...more: Part[]];

/** An item or block and what answers it, as each SDK stores them. Ids of items beside those of calls must not matter. */
const SDKS: Readonly<Record<string, readonly Pair[]>> = {
  'OpenAI chat completions': [
    [{ type: 'function', id: 'a', function: { name: 'f', arguments: '{}' } }, { type: 'text', tool_call_id: 'a', text: 'fine' }],
    [{ type: 'custom', id: 'a', custom: { name: 'f', input: 'x' } }, { type: 'text', tool_call_id: 'a', text: 'fine' }],
  ],
  'OpenAI Responses': [
    [{ type: 'function_call', id: 'fc_1', call_id: 'a', name: 'f', arguments: '{}' }, { type: 'function_call_output', id: 'fco_1', call_id: 'a', output: 'fine' }],
    [{ type: 'custom_tool_call', id: 'ctc_1', call_id: 'a', name: 'f', input: 'x' }, { type: 'custom_tool_call_output', call_id: 'a', output: 'fine' }],
    [{ type: 'computer_call', id: 'cu_1', call_id: 'a', actions: [], status: 'completed' }, { type: 'computer_call_output', call_id: 'a', output: { type: 'computer_screenshot', image_url: 'https://example.com/fine.png' } }],
    [{ type: 'local_shell_call', id: 'lsh_1', call_id: 'a', action: { type: 'exec', command: ['ls'] } }, { type: 'local_shell_call_output', id: 'a', output: 'fine' }],
    [{ type: 'shell_call', id: 'sh_1', call_id: 'a', action: { commands: ['ls'] } }, { type: 'shell_call_output', call_id: 'a', output: [{ stdout: 'fine', stderr: '', outcome: { type: 'exit', exit_code: 0 } }] }],
    [{ type: 'apply_patch_call', id: 'ap_1', call_id: 'a', status: 'completed', operation: { type: 'delete_file', path: 'x' } }, { type: 'apply_patch_call_output', call_id: 'a', status: 'completed', output: 'fine' }],
    [{ type: 'tool_search_call', id: 'tsc_1', call_id: 'a', execution: 'client', arguments: {} }, { type: 'tool_search_output', call_id: 'a', tools: [{ name: 'fine' }] }],
    [{ type: 'program', id: 'p_1', call_id: 'a', code: 'f()', fingerprint: 'x' }, { type: 'program_output', id: 'po_1', call_id: 'a', result: 'fine', status: 'completed' }],
    [{ type: 'clock_call', id: 'c_1', call_id: 'a' }, { type: 'clock_call_output', id: 'co_1', call_id: 'a', output: 'fine' }],
    [{ type: 'video_read_call', id: 'v_1', call_id: 'a', file_id: 'x', execution: 'client', start_seconds: 0, end_seconds: 1, modalities: [], status: 'completed' }, { type: 'video_read_call_output', call_id: 'a', execution: 'client', status: 'completed', output: 'fine' }],
    [
      { type: 'mcp_approval_request', id: 'a', name: 'f', arguments: '{}', server_label: 's' },
      { type: 'mcp_approval_response', approval_request_id: 'a', approve: true },
      { type: 'mcp_call', id: 'mcp_1', approval_request_id: 'a', name: 'f', arguments: '{}', output: 'fine', server_label: 's' },
    ],
  ],
  'OpenAI Agents SDK for JavaScript': [
    [{ type: 'function_call', id: 'fc_1', callId: 'a', name: 'f', arguments: '{}' }, { type: 'function_call_result', callId: 'a', name: 'f', status: 'completed', output: { type: 'text', text: 'fine' } }],
    [{ type: 'computer_call', id: 'cu_1', callId: 'a', action: { type: 'screenshot' } }, { type: 'computer_call_result', callId: 'a', output: { type: 'computer_screenshot', data: 'https://example.com/fine.png' } }],
    [{ type: 'shell_call', callId: 'a', action: { commands: ['ls'] } }, { type: 'shell_call_output', callId: 'a', output: [{ stdout: 'fine', stderr: '', outcome: { type: 'exit', exitCode: 0 } }] }],
    [{ type: 'apply_patch_call', callId: 'a', operation: { type: 'delete_file', path: 'x' } }, { type: 'apply_patch_call_output', callId: 'a', status: 'completed', output: 'fine' }],
    [{ type: 'tool_search_call', callId: 'a', arguments: {} }, { type: 'tool_search_output', callId: 'a', tools: [{ name: 'fine' }] }],
    [{ type: 'program', callId: 'a', code: 'f()', fingerprint: 'x' }, { type: 'program_output', callId: 'a', output: 'fine', status: 'completed' }],
    [
      { type: 'hosted_tool_call', id: 'a', name: 'mcp_approval_request', providerData: { type: 'mcp_approval_request', id: 'a', name: 'f' } },
      { type: 'hosted_tool_call', name: 'mcp_approval_response', providerData: { approve: true, approval_request_id: 'a' } },
      { type: 'hosted_tool_call', id: 'mcp_1', name: 'mcp_call', output: 'fine', providerData: { type: 'mcp_call', approval_request_id: 'a', name: 'f' } },
    ],
  ],
  'Anthropic, Claude Agent SDK': [
    [{ type: 'tool_use', id: 'a', name: 'f', input: {} }, { type: 'tool_result', tool_use_id: 'a', content: 'fine' }],
    [{ type: 'server_tool_use', id: 'a', name: 'web_search', input: {} }, { type: 'web_search_tool_result', tool_use_id: 'a', content: [{ type: 'web_search_result', title: 'fine' }] }],
    [{ type: 'server_tool_use', id: 'a', name: 'bash_code_execution', input: {} }, { type: 'bash_code_execution_tool_result', tool_use_id: 'a', content: { type: 'bash_code_execution_result', stdout: 'fine' } }],
    [{ type: 'mcp_tool_use', id: 'a', name: 'f', input: {}, server_name: 's' }, { type: 'mcp_tool_result', tool_use_id: 'a', content: [{ type: 'text', text: 'fine' }] }],
  ],
  'AI SDK 5 to 7': [
    [{ type: 'tool-call', toolCallId: 'a', toolName: 'f', input: {} }, { type: 'tool-result', toolCallId: 'a', toolName: 'f', output: { type: 'text', value: 'fine' } }],
    [{ type: 'tool-call', toolCallId: 'a', toolName: 'f', input: {} }, { type: 'tool-error', toolCallId: 'a', toolName: 'f', error: 'fine' }],
    [{ type: 'tool-return', toolCallId: 'a', state: 'input-available', input: {} }, { type: 'tool-result', toolCallId: 'a', toolName: 'return', output: { type: 'json', value: 'fine' } }],
  ],
  LangChain: [
    [{ type: 'tool_call', id: 'a', name: 'f', args: {} }, { type: 'text', tool_call_id: 'a', text: 'fine' }],
    [{ type: 'tool_call', id: 'a', name: 'f', args: {} }, { type: 'tool', tool_call_id: 'a', content: 'fine', status: 'success' }],
    [{ type: 'invalid_tool_call', id: 'a', name: 'f', args: '{"half', error: 'no JSON' }, { type: 'tool', tool_call_id: 'a', content: 'fine', status: 'error' }],
    [{ type: 'server_tool_call', id: 'a', name: 'f', args: {} }, { type: 'server_tool_result', id: 'r', tool_call_id: 'a', status: 'success', output: 'fine' }],
    [{ type: 'server_tool_call', id: 'a', name: 'f', args: {} }, { type: 'server_tool_call_result', toolCallId: 'a', status: 'success', output: 'fine' }],
  ],
  'Google Gemini': [
    [{ type: 'functionCall', functionCall: { id: 'a', name: 'f', args: {} } }, { type: 'functionResponse', functionResponse: { id: 'a', name: 'f', response: { output: 'fine' } } }],
    [{ type: 'functionCall', functionCall: { name: 'f', args: {} } }, { type: 'functionResponse', functionResponse: { name: 'f', response: { output: 'fine' } } }],
    [{ type: 'function_call', id: 'a', name: 'f', arguments: {} }, { type: 'function_result', call_id: 'a', name: 'f', result: 'fine' }],
    ...['google_search', 'google_maps', 'url_context', 'code_execution', 'mcp_server_tool', 'processing', 'retrieval'].map((step): Pair =>
      [{ type: `${step}_call`, id: 'a', arguments: { queries: ['x'] } }, { type: `${step}_result`, call_id: 'a', result: [{ title: 'fine' }] }]),
  ],
  'Amazon Bedrock Converse': [
    [{ type: 'toolUse', toolUse: { toolUseId: 'a', name: 'f', input: {} } }, { type: 'toolResult', toolResult: { toolUseId: 'a', content: [{ text: 'fine' }], status: 'success' } }],
  ],
  Mistral: [
    [{ type: 'function', id: 'a', function: { name: 'f', arguments: '{}' } }, { type: 'text', toolCallId: 'a', text: 'fine' }],
    [{ type: 'function.call', id: 'x', tool_call_id: 'a', name: 'f', arguments: '{}' }, { type: 'function.result', id: 'y', tool_call_id: 'a', result: 'fine' }],
    [{ type: 'function.call', id: 'x', toolCallId: 'a', name: 'f', arguments: '{}' }, { type: 'function.result', id: 'y', toolCallId: 'a', result: 'fine' }],
  ],
  'Pydantic AI': [
    [{ type: 'tool-call', tool_call_id: 'a', tool_name: 'f', args: {} }, { type: 'tool-return', tool_call_id: 'a', tool_name: 'f', content: 'fine' }],
    [{ type: 'tool-call', tool_call_id: 'a', tool_name: 'f', args: {} }, { type: 'retry-prompt', tool_call_id: 'a', tool_name: 'f', content: 'fine' }],
    [{ type: 'builtin-tool-call', tool_call_id: 'a', tool_name: 'f', args: {} }, { type: 'builtin-tool-return', tool_call_id: 'a', tool_name: 'f', content: 'fine' }],
  ],
  'Model Context Protocol': [
    [{ type: 'tool_use', id: 'a', name: 'f', input: {} }, { type: 'tool_result', toolUseId: 'a', content: [{ type: 'text', text: 'fine' }] }],
  ],
};

/** A conversation in which the pair's parts are messages of their own, with other messages around and between them. */
function stored(pair: Pair, limit = 400): MemoryRows {
  const rows = created({ tokenBudget: 100_000, policy: policy({ limit }) });
  const [call, ...answers] = pair;
  rows.run(append([user(), message('assistant', [call])]));
  for (const answer of answers) rows.run(append([message('assistant', [text('one moment')]), message('tool', [answer])]));
  rows.run(append([message('assistant', [text('done')])]));
  return rows;
}

/** Seqs of the pair's messages among `seqs`. */
function ofPair(pair: Pair, seqs: readonly number[]): readonly number[] {
  return pair.map((_, i) => 2 * (i + 1)).filter((seq) => seqs.includes(seq));
}

for (const [sdk, pairs] of Object.entries(SDKS)) {
  describe(sdk, () => {
    for (const pair of pairs) {
      const types = pair.map(({ type, name }) => (type === 'hosted_tool_call' ? name : type)).join(', ');
      it(`${types}: no budget and no cut leaves one without the other`, () => {
        const rows = stored(pair);
        for (let budget = 1; budget <= rows.head.window.tokens; budget += 5) {
          const shown = ofPair(pair, rows.window(budget).elements.map(({ seq }) => seq));
          assert.ok(shown.length === 0 || shown.length === pair.length, `${shown.join()} of the pair within ${budget}`);
        }
        for (let limit = 1; limit <= rows.head.lastSeq; limit++) {
          const shown = ofPair(pair, stored(pair, limit).window().elements.map(({ seq }) => seq));
          assert.ok(shown.length === 0 || shown.length === pair.length, `${shown.join()} of the pair with a limit of ${limit}`);
        }
      });

      it(`${types}: every provider gets the call with its result`, () => {
        for (const provider of PROVIDERS) {
          const rendering = renderFor(provider, stored(pair).window().elements);
          RULES[provider](requestOf(rendering));
          const sent = rendering.messages.join();
          assert.match(sent, /fine/, provider);
          assert.doesNotMatch(sent, /No result was recorded|without its call/, provider);
        }
      });

      it(`${types}: as items they are one function call and its output`, () => {
        const [call, ...answers] = pair;
        const items = [['assistant', call] as const, ...answers.map((answer) => ['tool', answer] as const)].flatMap(([role, part]) => itemsOfMessage({ role, parts: [part] }, { isPlain: true }));
        assert.deepEqual(items.map(({ type }) => type), ['function_call', 'function_call_output']);
        assert.equal(items[0]?.['call_id'], items[1]?.['call_id']);
        assert.match(JSON.stringify(items[1]), /fine/);
      });
    }
  });
}

describe('Google Gemini without ids', () => {
  it('parallel calls of one function get their results in order', () => {
    const rows = created();
    const calls = ['Paris', 'Rome'].map((city): Part => ({ type: 'functionCall', functionCall: { name: 'weather', args: { city } } }));
    const results = ['rain', 'sun'].map((sky): Part => ({ type: 'functionResponse', functionResponse: { name: 'weather', response: { sky } } }));
    rows.run(append([user(), message('model', calls), message('user', results)]));
    const sent = renderFor('openai', rows.window().elements).messages.map((one): Record<string, unknown> => JSON.parse(one));
    assert.deepEqual(sent.slice(2).map(({ content }) => content), ['{"sky":"rain"}', '{"sky":"sun"}']);
  });
});
