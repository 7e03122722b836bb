/** The checkers accept the exchanges that providers document, and each rule refuses a request. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { modelMessageSchema } from 'ai';
import { RULES } from './rules/index.ts';
import type { Fields, Json } from './rules/json.ts';

type Row = readonly [label: string, ...messages: Fields[]];

/** The label of a refused row is part of its error, so that no other rule can satisfy it. */
function table(provider: keyof typeof RULES, rows: { accepts: Row[]; refuses: Row[] }): void {
  for (const [name, ...messages] of rows.accepts) {
    it(`accepts ${name}`, () => {
      RULES[provider]({ system: undefined, messages });
      if (provider === 'ai-sdk') for (const message of messages) modelMessageSchema.parse(message);
    });
  }
  for (const [rule, ...messages] of rows.refuses) {
    it(`enforces: ${rule}`, () => {
      assert.throws(() => RULES[provider]({ system: undefined, messages }), new RegExp(rule));
    });
  }
}

const user = (...content: Fields[]): Fields => ({ role: 'user', content });
const bot = (...content: Fields[]): Fields => ({ role: 'assistant', content });
const long = (length: number): string => 'x'.repeat(length);
const ask = { role: 'user', content: 'Weather in Bern?' };
const text = { type: 'text', text: 'Sunny.' };
const url = 'https://example.com/a';

describe('Anthropic Messages', () => {
  const system = { role: 'system', content: 'Be brief.' };
  const thinking = { type: 'thinking', thinking: '', signature: 's' };
  const call = { type: 'tool_use', id: 't1', name: 'weather', input: {} };
  const result = { type: 'tool_result', tool_use_id: 't1' };
  const search = { type: 'server_tool_use', id: 'srvtoolu_1', name: 'web_search', input: {} };
  const page = { type: 'web_search_result', url, title: 'A', encrypted_content: 'e' };
  const found = { type: 'web_search_tool_result', tool_use_id: search.id, content: [page] };
  const code = { ...search, name: 'code_execution' };
  const exit = { ...found, type: 'code_execution_tool_result', content: { stdout: '7' } };
  const nested = { ...call, caller: { type: 'code_execution_20260120', tool_id: code.id } };
  const mcp = { ...call, type: 'mcp_tool_use', server_name: 'm' };
  const image = { type: 'image', source: { type: 'url', url } };
  const plain = { type: 'text', media_type: 'text/plain', data: 'Sunny.' };
  const doc = { type: 'document', source: plain, citations: { enabled: true } };
  const hit = { type: 'search_result', source: url, title: 'A', content: [text] };
  const reference = { type: 'tool_reference', tool_name: 'weather' };
  const browser = { toolset_name: 'browser' };
  const tabs = { type: 'browser_state', tabs: [] };
  const summary = { type: 'compaction', content: 'So far.' };
  const signed = { ...summary, signature: 's' };
  const fallback = { type: 'fallback', from: { model: 'a' }, to: { model: 'b' } };
  const range = { start_block_index: 0, end_block_index: 1 };
  const inDoc = { type: 'content_block_location', document_index: 0, ...range };
  const inHit = { type: 'search_result_location', search_result_index: 0, source: url, ...range };
  const inWeb = { type: 'web_search_result_location', url, encrypted_index: 'e' };
  const cite = (at: Fields): Fields => ({ ...text, citations: [{ ...at, cited_text: 'S' }] });
  const round = (ofResult: Fields, ofCall: Fields = {}): Fields[] => [
    ask,
    bot({ ...call, ...ofCall }),
    user({ ...result, ...ofResult }),
  ];

  table('anthropic', {
    accepts: [
      ['a paused turn', ask, bot(text, search)],
      ['a cited search', ask, bot(search, found, cite(inWeb)), ask],
      ['a mixed turn', ask, bot(search, call), user(result), bot(found, thinking, text), ask],
      ['a programmatic call', ask, bot(code, nested), user(result), bot(exit, text), ask],
      ['an MCP call', ask, bot(mcp, { ...result, type: 'mcp_tool_result' }), ask],
      [
        'interleaved thinking',
        ask,
        bot(thinking, call, thinking, text, { ...call, id: 't2' }),
        user(result, { ...result, tool_use_id: 't2' }),
      ],
      [
        'long ids and names',
        ...round({ tool_use_id: long(99) }, { id: long(99), name: long(200) }),
      ],
      ['a cited document', user({ ...doc, title: '🌞'.repeat(500) }), bot(cite(inDoc))],
      ['a cited search result', ...round({ content: [hit] }), bot(cite(inHit))],
      ['tool references', ...round({ content: [reference] })],
      ['a browser result', ...round({ ...browser, content: [image, tabs] }, browser)],
      ['a running call', ...round({ status: 'running' }), bot(text), user(result)],
      ['threshold compaction', ask, bot(summary, thinking, text), ask],
      ['signed compaction', bot(signed), ask],
      ['a fallback', ask, bot(text, search, found, fallback, thinking, text), ask],
      ['system messages', ask, system, system, bot(search, found), system],
      ['a change of effort', { role: 'system', output_config: { effort: 'low' } }, ask],
    ],
    refuses: [
      ['an assistant block has a known type', ask, bot(doc)],
      ['a user block has a known type', user(reference)],
      ['a result block has a known type', ...round({ content: [thinking] })],
      ['a system block has a known type', ask, { ...system, content: [image] }],
      ['an image source has a known type', user({ ...image, source: plain })],
      ['unknown field parsed_output', ask, bot({ ...text, parsed_output: {} })],
      ['unknown field file_id', user(doc), bot(cite({ ...inDoc, file_id: null }))],
      ['caller is not null', ...round({}, { caller: null })],
      ['name matches', ...round({}, { name: long(201) })],
      ['toolset_name matches', ...round({}, { toolset_name: long(65) })],
      ['tool_name matches', ...round({ content: [{ ...reference, tool_name: 'a b' }] })],
      ['title matches', user({ ...doc, title: long(501) })],
      ['context matches', user({ ...doc, context: '' })],
      ['media_type matches', user({ ...doc, source: { ...plain, media_type: 'text/csv' } })],
      ['text is not blank', user({ ...doc, source: { type: 'content', content: ' \x85' } })],
      ['a call id matches', ask, bot({ ...search, id: 'ws_1' })],
      ['a server tool is known', ask, bot({ ...search, name: 'weather' })],
      ['only results follow an open server call', ask, bot(search), ask],
      ['only results follow', ask, bot(search, call), user(result, text)],
      ['a deferred result', ask, bot(search, call), user(result), bot(text)],
      ['a server result answers its call', ask, bot(found)],
      ['a server result answers', ask, bot(code, found)],
      ['a result answers an open call', ask, bot(mcp), user(result)],
      ['encrypted_content', ask, bot(search, { ...found, content: [{ url }] })],
      ['a caller is present', ...round({}, nested)],
      ['a programmatic result', ask, bot(code, nested), user({ ...result, content: [image] })],
      ['not mixed.*search_result', ...round({ content: [hit, image] })],
      ['not mixed.*tool_reference', ...round({ content: [text, reference] })],
      ['echoes toolset_name', ...round({}, browser)],
      ['a toolset result', ...round({ ...browser, content: [doc] }, browser)],
      ['answers a browser call', ...round({ content: [tabs] })],
      ['occurs once', ...round({ ...browser, content: [tabs, { ...tabs }] }, browser)],
      ['status matches', ...round({ status: 'success' })],
      ['status excludes is_error', ...round({ status: 'failed', is_error: true })],
      ['an error is text', ...round({ status: 'failed', content: [image] })],
      ['only the assistant cites', user(doc, cite(inDoc))],
      ['a cited source.*document_index', ask, bot(cite(inDoc))],
      ['a cited source.*search_result_index', ask, bot(cite(inHit))],
      ['a cited source.*encrypted_index', ask, bot(cite(inWeb))],
      ['all or none', user(doc, { ...doc, citations: null })],
      ['a compaction is not empty', ask, bot({ ...summary, content: '' })],
      ['a signed compaction is first', ask, bot(signed)],
      ['the only one', bot(signed), ask, bot(summary)],
      ['no thinking or call precedes a fallback', ask, bot(thinking, fallback, text)],
      ['no open server call precedes a fallback', ask, bot(search, fallback, text)],
      ['the user is first', system, ask],
      ['a system message follows the user', ask, bot(text), system],
      ['the assistant follows a system message', ask, system, ask],
      ['no text follows a call', ask, bot(call, thinking, text), user(result)],
      ['thinking is never last', ask, bot(text, thinking)],
      ['roles alternate', ask, ask],
      ['results come first', ask, bot(call), user(text, result)],
      ['every call has a result', ask, bot(call)],
      ['a prefill', ask, bot({ ...text, text: 'It is ' })],
    ],
  });
});

describe('OpenAI Chat Completions', () => {
  const call = { type: 'function', id: 'c1', function: { name: 'weather', arguments: '{}' } };
  const calls = (more: Fields = {}): Fields => ({
    role: 'assistant',
    tool_calls: [{ ...call, ...more }],
  });
  const result = { role: 'tool', tool_call_id: 'c1', content: '7' };
  const refusal = { type: 'refusal', refusal: 'No.' };
  const signature = { extra_content: { google: { thought_signature: 's' } } };

  table('openai', {
    accepts: [
      ['a developer and a refusal', { ...ask, role: 'developer', name: 'ops' }, ask, bot(refusal)],
      ['a thought signature', ask, calls(signature), result],
      ['reasoning', ask, { ...calls(), reasoning_content: 'Hm.', reasoning_details: [] }, result],
    ],
    refuses: [
      ['unknown field reasoning_content', { ...ask, reasoning_content: 'Hm.' }],
      ['a part fits its role', user(refusal)],
      ['detail matches', user({ type: 'image_url', image_url: { url, detail: 'max' } })],
      ['a call id matches', calls({ id: long(41) })],
      ['content is null only', { role: 'assistant', content: null }],
      ['results directly follow', calls(), ask, result],
      ['a result answers an open call', result],
      ['every call has a result', calls()],
      ['ids are unique', calls(), result, calls(), result],
    ],
  });
});

describe('OpenAI Responses', () => {
  const encrypted = { type: 'reasoning', summary: [], encrypted_content: 'e' };
  const reasoning = { ...encrypted, id: 'rs_1' };
  const part = { type: 'output_text', text: 'Sunny.', annotations: [] };
  const answer = { ...bot(part), type: 'message', id: 'msg_1', phase: 'final_answer' };
  const call = { type: 'function_call', call_id: 'c1', name: 'weather', arguments: '{}' };
  const output = { type: 'function_call_output', call_id: 'c1', output: '7' };
  const program = { type: 'program', id: 'prog_1', call_id: 'p1', code: 'f()', fingerprint: 'f' };
  const caller = { type: 'program', caller_id: 'p1' };
  const image = { type: 'input_image', image_url: url, detail: 'auto' };
  const search = { type: 'web_search_call', status: 'completed', action: { type: 'search' } };
  const mcp = { id: 'mcpr_1', name: 'weather', arguments: '{}', server_label: 'm' };
  const approval = { type: 'mcp_approval_response', approval_request_id: mcp.id, approve: true };
  const screenshot = { ...output, type: 'computer_call_output' };
  const trigger = { type: 'compaction_trigger' };

  table('openai-responses', {
    accepts: [
      ['a tool loop', ask, reasoning, { ...call, id: 'fc_1' }, output, answer, ask],
      ['reasoning without ids', ask, encrypted, encrypted, call, { ...output, output: [image] }],
      ['a hosted tool', ask, reasoning, { ...search, id: 'ws_1' }, answer],
      ['a waiting program', ask, program, { ...call, caller }, { ...output, caller }],
      ['an open async call', ask, { ...call, async: true }, answer, ask],
      ['an approval', ask, { ...mcp, type: 'mcp_approval_request' }, approval],
      ['compaction', ask, { type: 'compaction', encrypted_content: 'e' }, ask, trigger],
    ],
    refuses: [
      ['an item has a known type', { ...output, type: 'function_call_result' }],
      ['an input part has a known type', user(part)],
      ['an assistant part has a known type', bot({ ...text, type: 'input_text' })],
      ['a summary has a known type', { ...reasoning, summary: [text] }, answer],
      ['role matches', { ...ask, role: 'tool' }],
      ['content is not blank', { ...ask, content: ' ' }],
      ['unknown field parsed_arguments', { ...call, parsed_arguments: {} }, output],
      ['unknown field parsed', bot({ ...part, parsed: null })],
      ['field created_by', { ...output, type: 'shell_call_output', output: [{ created_by: 'u' }] }],
      ['status is not null', { ...reasoning, status: null }, answer],
      ['id is required', search],
      ['ids are unique.*msg_1', answer, answer],
      ['ids are unique.*c1', call, output, call, output],
      ['an item id matches', { ...answer, id: 'msg:1' }],
      ['the prefix of its type', { ...call, id: 'call_1' }, output],
      ['call_id matches', { ...call, call_id: long(65) }],
      ['name matches', { ...call, name: long(129) }, output],
      ['namespace matches', { ...call, namespace: 'a.b' }, output],
      ['the input of a call is a string', { ...call, arguments: {} }, output],
      ['an output fits its limit', call, { ...output, output: long(10_485_761) }],
      ['only the assistant has a phase', { ...ask, phase: 'commentary' }],
      ['phase matches', { ...answer, phase: 'final' }],
      ['media has one source', user({ ...image, file_id: 'file-1' })],
      ['image_url matches', user({ ...image, image_url: 'a.png' })],
      ['filename', user({ type: 'input_file', file_data: 'data:application/pdf;base64,AAAA' })],
      ['encrypted_content or id', { ...encrypted, encrypted_content: null }, answer],
      ['no plain content', { ...reasoning, content: [text] }, answer],
      ['model output follows reasoning', reasoning, ask],
      ['model output follows', ask, reasoning],
      ['keeps its id', reasoning, bot(part)],
      ['every call has an output', call, ask],
      ['an output answers its call', output, call],
      ['an output answers', call, { ...output, type: 'custom_tool_call_output' }],
      ['a caller is present', { ...call, caller }, output],
      ['an approval follows its request', approval],
      ['a screenshot is an object', screenshot],
      ['a failed screenshot', { ...screenshot, output: {}, status: 'failed' }],
      ['only the developer adds tools', { type: 'additional_tools', role: 'user', tools: [] }],
      ['a compaction trigger is last', trigger, ask],
    ],
  });
});

describe('AI SDK', () => {
  const tool = (...content: Fields[]): Fields => ({ role: 'tool', content });
  const file = (data: Json, type = 'file'): Fields => ({ type, mediaType: 'image/png', data });
  const stored = (part: Fields, itemId: string): Fields => ({
    ...part,
    providerOptions: { openai: { itemId } },
  });
  const upload = { type: 'reference', reference: { openai: 'file-1' } };
  const names = { toolCallId: 'c1', toolName: 'weather' };
  const call = { type: 'tool-call', ...names, input: {} };
  const hosted = { ...call, providerExecuted: true };
  const result = { type: 'tool-result', ...names, output: { type: 'text', value: '7' } };
  const untagged = { ...result, output: { type: 'content', value: [file(url)] } };
  const reasoning = stored({ type: 'reasoning', text: '' }, 'rs_1');
  const custom = { type: 'custom', kind: 'openai.compaction' };
  const request = { type: 'tool-approval-request', approvalId: 'a1', toolCallId: 'c1' };
  const decision = { type: 'tool-approval-response', approvalId: 'a1', approved: true };

  table('ai-sdk', {
    accepts: [
      ['files', user(file(upload), file(upload.reference), file(url))],
      ['a call that the provider ran', ask, bot(hosted, result, text), ask],
      ['a paused turn', ask, bot(hosted)],
      ['stored reasoning', ask, bot(reasoning, stored(text, 'msg_1'), call), tool(result)],
      ['custom parts and reasoning files', ask, bot(custom, file('AAAA', 'reasoning-file'), text)],
      ['an approval', ask, bot(call, request), tool(decision)],
    ],
    refuses: [
      ['a part type matches', user(custom)],
      ['kind matches', ask, bot({ ...custom, kind: 'compaction' })],
      ['each member of providerOptions', user({ ...text, providerOptions: { itemId: 'a' } })],
      ['the tag of file data.*"url"', user(file({ type: 'url', url }))],
      ['the tag of file data.*"reference"', ask, bot(file(upload, 'reasoning-file'))],
      ['a file id is a string', user(file({ openai: 1 }))],
      ['an output file has tagged data', ask, bot(call), tool(untagged)],
      ['a provider call ends in its turn', ask, bot(hosted), ask],
      ['a result answers an open call', ask, bot(call, result)],
      ['a result answers', ask, bot(hosted), tool(result)],
      ['keeps its itemId', ask, bot(reasoning, text)],
      ['reasoning is never last', ask, bot(reasoning)],
      ['ends the window', ask, bot(call, request), tool(decision), ask],
      ['every call has a result', ask, bot(call)],
    ],
  });
});
