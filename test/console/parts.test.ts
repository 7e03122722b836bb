/** Parts of the console that need no browser: messages of every layout, the places of rows, and the archive's health. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import '../support/seed.ts';
import { callsByAnswer } from '../../console/conversations/answer-calls.ts';
import { linesOf } from '../../console/conversations/data-lines.ts';
import { blocksOf, partsOfRequest, textOfChunk, type Block } from '../../console/conversations/message-parts.ts';
import { previewOf } from '../../console/conversations/previews.ts';
import { RowHeights } from '../../console/conversations/row-heights.ts';
import PYDANTIC from '../ingest/pydantic-parts.json' with { type: 'json' };
import { RESULT_LAYOUTS } from '../providers/result-layouts.ts';

/** A block in one line. */
function line(block: Block): string {
  switch (block.type) {
    case 'text':
    case 'reasoning':
      return `${block.type} ${block.text}`;
    case 'json':
      return `json ${JSON.stringify(block.value)}`;
    case 'file':
      return `${block.kind} ${[block.url, block.mediaType, block.name].filter((word) => word !== '').join(' ')}`;
    case 'call':
      return `call ${block.id} ${block.name} ${JSON.stringify(block.input)}${block.output === null ? '' : ` = ${line(block.output)}`}`;
    case 'result':
      return `${block.isError ? 'error' : 'result'} ${block.id} ${block.blocks.map(line).join(', ')}`;
  }
}

describe('messages', () => {
  const PNG = 'iVBORw0KGgo=';
  const cases: readonly (readonly [layout: string, part: object, expected: string])[] = [
    ['OpenAI chat', { type: 'function', id: 'c1', function: { name: 'add', arguments: '{"a":1}' } }, 'call c1 add {"a":1}'],
    ['OpenAI chat', { type: 'text', text: '2', tool_call_id: 'c1' }, 'result c1 text 2'],
    ['OpenAI chat', { type: 'image_url', image_url: { url: 'https://example.com/a.png' } }, 'image https://example.com/a.png'],
    ['OpenAI items', { type: 'function_call', id: 'fc_1', call_id: 'c1', name: 'add', arguments: '{"a":1}' }, 'call c1 add {"a":1}'],
    ['OpenAI items', { type: 'function_call_output', call_id: 'c1', output: '{"sum":2}' }, 'result c1 json {"sum":2}'],
    ['OpenAI Agents', { type: 'function_call_result', callId: 'c1', output: { type: 'text', text: '{"sum":2}' } }, 'result c1 json {"sum":2}'],
    ['AI SDK', { type: 'custom', kind: 'anthropic.message_start', providerMetadata: {} }, ''],
    ['OpenAI items', { type: 'web_search_call', id: 'ws_1', action: { query: 'llamas' } }, 'call  web_search {"query":"llamas"}'],
    ['OpenAI items', { type: 'reasoning', summary: [{ type: 'summary_text', text: 'I add.' }] }, 'reasoning I add.'],
    ['OpenAI items', { type: 'message', role: 'assistant', content: [{ type: 'output_text', text: 'Hi' }] }, 'text Hi'],
    ['OpenAI items', { type: 'input_file', file_id: 'file-1', filename: 'a.pdf' }, 'file a.pdf'],
    ['Agents SDK for JavaScript', { type: 'function_call_result', callId: 'c1', name: 'add', output: { type: 'text', text: '2' } }, 'result c1 text 2'],
    ['Anthropic', { type: 'tool_use', id: 'c1', name: 'add', input: { a: 1 } }, 'call c1 add {"a":1}'],
    ['Anthropic', { type: 'tool_result', tool_use_id: 'c1', content: [{ type: 'text', text: '2' }], is_error: true }, 'error c1 text 2'],
    ['Anthropic', { type: 'thinking', thinking: 'I add.', signature: 'x' }, 'reasoning I add.'],
    ['Anthropic', { type: 'image', source: { type: 'base64', media_type: 'image/png', data: PNG } }, `image data:image/png;base64,${PNG} image/png`],
    ['AI SDK', { type: 'tool-call', toolCallId: 'c1', toolName: 'add', input: { a: 1 } }, 'call c1 add {"a":1}'],
    ['AI SDK', { type: 'tool-result', toolCallId: 'c1', toolName: 'add', output: { type: 'json', value: { sum: 2 } } }, 'result c1 json {"sum":2}'],
    ['AI SDK UI', { type: 'tool-add', toolCallId: 'c1', state: 'output-available', input: { a: 1 }, output: 2 }, 'call c1 add {"a":1} = result c1 json 2'],
    ['AI SDK UI', { type: 'file', mediaType: 'image/png', url: '/v1/contexts/a/attachments/00' }, 'image /v1/contexts/a/attachments/00 image/png'],
    ['LangChain', { type: 'tool_call', id: 'c1', name: 'add', args: { a: 1 } }, 'call c1 add {"a":1}'],
    ['Gemini', { functionCall: { name: 'add', args: { a: 1 } } }, 'call add add {"a":1}'],
    ['Gemini', { functionResponse: { name: 'add', response: { sum: 2 } } }, 'result add json {"sum":2}'],
    ['Gemini', { text: 'Hm', thought: true }, 'reasoning Hm'],
    ['Gemini', { inlineData: { mimeType: 'image/png', data: PNG } }, `image data:image/png;base64,${PNG} image/png`],
    ['Bedrock', { text: 'Hi' }, 'text Hi'],
    ['Bedrock', { reasoningContent: { reasoningText: { text: 'Hm', signature: 's' } } }, 'reasoning Hm'],
    ['Bedrock', { toolResult: { toolUseId: 'a', status: 'error', content: [{ json: { a: 1 } }, { image: { format: 'png', source: { bytes: PNG } } }] } }, `error a json {"a":1}, image data:image/png;base64,${PNG} image/png`],
    ['Pydantic AI', PYDANTIC.system, 'text Be brief.'],
    ['Pydantic AI', PYDANTIC.text, 'text It rains.'],
    ['Pydantic AI', PYDANTIC.anthropicThinking, 'reasoning I look.'],
    ['Pydantic AI', PYDANTIC.call, 'call c1 weather {"city":"Oslo"}'],
    ['Pydantic AI', PYDANTIC.resultWithFile, 'result c1 text Map, image data:image/png;base64,iVBORw0KGgoA+//+ image/png'],
    ['Pydantic AI', PYDANTIC.retry, 'error c1 text No such city'],
    ['Pydantic AI', PYDANTIC.retryWithoutTool, 'text Too long'],
    ['OpenAI chat', { type: 'reasoning', text: '', chat_fields: { reasoning_details: [{ type: 'reasoning.text', text: 'Hm', signature: 's' }] } }, 'reasoning Hm'],
    ['OpenAI items', { type: 'message', role: 'user', content: '{"a": 1}' }, 'text {"a": 1}'],
    ['OpenAI items', { type: 'reasoning', summary: [], encrypted_content: 'gAAA' }, 'reasoning Not readable: only the provider can decrypt it.'],
    ['OpenAI items', { type: 'file_search_call', id: 'fs_1', queries: ['a'], results: [{ text: 'b' }] }, 'call  file_search ["a"] = result  json [{"text":"b"}]'],
    ['OpenAI items', { type: 'function_call', call_id: 'c1', name: 'get', arguments: '{"id":12345678901234567890}' }, 'call c1 get {"id":"12345678901234567890"}'],
    ['Agents SDK for JavaScript', { type: 'reasoning', content: [], rawContent: [{ type: 'reasoning_text', text: 'Hm' }] }, 'reasoning Hm'],
    ['Anthropic', { type: 'web_search_tool_result', tool_use_id: 's1', content: [{ type: 'web_search_result', title: 'Oslo', url: 'https://example.com', encrypted_content: 'x' }] }, 'result s1 text Source: Oslo https://example.com'],
    ['Anthropic', { type: 'document', title: 'Note', source: { type: 'text', media_type: 'text/plain', data: 'Hi' } }, 'text Note\n\nHi'],
    ['Mistral', { type: 'thinking', thinking: [{ type: 'text', text: 'Hm' }] }, 'reasoning Hm'],
    ['AI SDK', { type: 'tool-result', toolCallId: 'c1', output: { type: 'execution-denied', reason: 'No' } }, 'error c1 text No'],
    ['AI SDK UI', { type: 'source-url', sourceId: 's', url: 'https://example.com' }, 'text Source: https://example.com'],
    ['AI SDK 4', { type: 'tool-invocation', toolInvocation: { state: 'result', toolCallId: 'c1', toolName: 'add', args: { a: 1 }, result: 2 } }, 'call c1 add {"a":1} = result c1 json 2'],
    ['LangChain', { type: 'reasoning', reasoning: 'Hm' }, 'reasoning Hm'],
    ['LangChain', { type: 'reasoning_content', reasoning_content: { text: 'Hm', signature: 's' } }, 'reasoning Hm'],
    ['Google ADK', { type: 'reasoning', text: 'Hm', thought: true, thoughtSignature: 's' }, 'reasoning Hm'],
    ['Google ADK', { type: 'executableCode', executableCode: { code: 'f()', language: 'PYTHON' } }, 'text ```\nf()\n```'],
    ['LangGraph for Python', { type: 'file', format: 'msgpack', data: 'gA==' }, 'file data:application/msgpack;base64,gA== application/msgpack'],
    ['LangGraph for Python', { type: 'file', format: 'msgpack+aes', data: 'gA==' }, 'file data:application/msgpack+aes;base64,gA== application/msgpack+aes'],
    ['LangGraph for JavaScript', { type: 'file', encoding: 'json', gzip: false, data: 'e30=' }, 'file data:application/json;base64,e30= application/json'],
    ['OpenAI chat', { type: 'input_audio', input_audio: { format: 'wav', data: 'UklG' } }, 'audio data:audio/wav;base64,UklG audio/wav'],
    ['another', { type: 'score', value: 3 }, 'json {"type":"score","value":3}'],
  ];
  for (const [layout, part, expected] of cases) test(`${layout}: ${JSON.stringify(part).slice(0, 60)}`, () => assert.deepEqual(blocksOf([part]).map(line), expected === '' ? [] : [expected]));

  test('previews name calls and show results without JSON, in every layout', () => {
    for (const [layout, partsOf] of Object.entries(RESULT_LAYOUTS)) {
      assert.match(previewOf(partsOf('weather', 'Rain\nin Oslo')), /^weather\(\) (→ )?(\w+: )?Rain in Oslo$/, layout);
    }
  });

  test('previews show thinking only where nothing is said, and leave a text as it is', () => {
    const thinking = { type: 'thinking', thinking: 'I add.', signature: 'x' };
    assert.equal(previewOf([thinking]), 'Thinking: I add.');
    const sources = { type: 'data-sources', data: ['handbook.pdf'] };
    assert.equal(previewOf([sources, { type: 'text', text: 'On page 3.' }]), 'On page 3.');
    assert.match(previewOf([sources]), /handbook\.pdf/);
    assert.equal(previewOf([thinking, { type: 'text', text: '{"a": "<b>"}' }]), '{"a": "<b>"}');
    assert.equal(previewOf([{ type: 'text', text: `a${'😀'.repeat(200)}` }]), `a${'😀'.repeat(149)}`);
  });

  test("previews read the messages of providers' requests", () => {
    const call = { id: 'c1', type: 'function', function: { name: 'find', arguments: '{"tags":["a","b"],"max":2}' } };
    const requests = [
      { role: 'assistant', content: null, reasoning_content: 'Hm', tool_calls: [call] },
      { role: 'tool', tool_call_id: 'c1', content: '{"found":"\\u00e9"}' },
      { role: 'model', parts: [{ text: 'Hm', thought: true }] },
      { role: 'system', content: [{ text: 'Be brief.' }, { cachePoint: { type: 'default' } }] },
      { type: 'function_call_output', call_id: 'c1', output: 'rain' },
    ];
    assert.deepEqual(requests.map((one) => previewOf(partsOfRequest(one))), ['find(tags: a, b, max: 2)', 'found: é', 'Thinking: Hm', 'Be brief.', 'rain']);
  });

  test('tool data becomes lines of names and values, at any depth', () => {
    const shown = (data: unknown): string[] => linesOf(data).map(({ depth, label, text }) => `${'  '.repeat(depth)}${label} ${text}`.trimEnd());
    const data = { note: 'Say "hi"\nnow', tags: ['a', 'b'], none: [], gone: null, body: '{"items":[{"name":"pads","count":2},"a, b"]}' };
    assert.deepEqual(shown(data), ['note: Say "hi"\nnow', 'tags: a, b', 'none: (none)', 'gone: null', 'body:', '  items:', '    • name: pads', '      count: 2', '    • a, b']);
    assert.equal(linesOf(`${'['.repeat(5000)}1${']'.repeat(5000)}`)[0]?.text, '…');
  });

  test('drafts add the text of their chunks', () => {
    const chunks = ['a', { type: 'text-delta', delta: 'b' }, { choices: [{ delta: { content: 'c' } }] }, { type: 'content_block_delta', delta: { type: 'text_delta', text: 'd' } }, { type: 'finish' }];
    assert.deepEqual(chunks.map(textOfChunk), ['a', 'b', 'c', 'd', null]);
  });

  test("a draft of the Responses API shows each text once, though its last events repeat it", () => {
    const events = [{ type: 'response.output_text.delta', delta: 'Hi' }, { type: 'response.output_text.done', text: 'Hi' }, { type: 'response.audio.delta', delta: 'UklGRg==' }];
    assert.deepEqual(events.map(textOfChunk), ['Hi', null, null]);
  });
});

test('a model call belongs to the answer that it has led to', () => {
  const at = (seconds: number): string => new Date(seconds * 1000).toISOString();
  const message = (seq: number, version: number, seconds: number) => ({ seq, version, id: `m${seq}`, role: seq % 2 === 0 ? 'assistant' : 'user', parts: [], token_count: 0, metadata: {}, inserted_at: at(seconds) });
  // The last answer is continued in place.
  const contents = [message(1, 1, 0), message(2, 2, 10), message(3, 3, 60), message(4, 4, 60), { ...message(4, 5, 60), edited_at: at(90) }];
  const cases = [
    ['sent the question', { version: 1, at: at(10) }, 2],
    ['reported without a version after its answer', { version: 2, at: at(10.1) }, 2],
    ['of a run that stores its question at its end', { version: 2, at: at(55) }, 4],
    ['continued an answer', { version: 4, at: at(90) }, 4],
    ['named after its answer', { version: 3, at: at(59), id: 'm2' }, 2],
    ['wrote a summary', { version: 2, at: at(10.1), id: 'summary-1' }, undefined],
    ['has no answer yet', { version: 5, at: at(120) }, undefined],
  ] as const;
  for (const [name, call, seq] of cases) assert.deepEqual([...callsByAnswer([call as never], contents).keys()], [seq], name);
});

test('rows are found by their place, whatever their heights', async () => {
  const change = fc.record({ row: fc.nat(999), height: fc.integer({ min: 0, max: 500 }) });
  await fc.assert(fc.property(fc.integer({ min: 1, max: 1000 }), fc.array(change, { maxLength: 50 }), fc.integer({ min: 1, max: 1500 }), (first, changes, then) => {
    const heights = new RowHeights();
    heights.count = first;
    for (const { row, height } of changes) if (row < first) heights.set(row, height);
    heights.count = then;
    const tops = Array.from({ length: then + 1 }, (_, row) => heights.topOf(row));
    assert.equal(heights.total, tops.at(-1));
    for (const row of [0, then >> 1, then - 1]) {
      const [top = 0, next = 0] = tops.slice(row, row + 2);
      if (next > top) assert.equal(heights.rowAt((top + next) / 2), row);
    }
  }));
});
