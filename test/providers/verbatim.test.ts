/** A provider gets its own blocks back as they came, and a valid translation where their surroundings have gone. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PROVIDERS, type Provider } from '../../src/providers/index.ts';
import { objects, type Fields } from './rules/json.ts';
import { sent, Store, stored as storeOf, type Message } from './simulation/store.ts';

const text = (said: string): Fields => ({ type: 'text', text: said });
const user = (...parts: Fields[]): Message => ({
  role: 'user',
  parts: parts.length > 0 ? parts : [text('Go')],
});
const assistant = (...parts: Fields[]): Message => ({ role: 'assistant', parts });

const stored = (...messages: Message[]): Store => storeOf(messages);

const contents = (provider: Provider, ...messages: Message[]): unknown[] =>
  sent(provider, stored(...messages)).map(({ content, parts }) => content ?? parts);

it("an application's own part with the type name of a provider's is text", () => {
  const parts: Fields[] = [
    { type: 'compaction', content: [text('mine')] },
    { type: 'fallback', to: 'mine' },
    { type: 'custom', kind: 'a.b', order: 'mine' },
    { type: 'configuration_update', theme: 'mine' },
  ];
  for (const part of parts) {
    for (const provider of PROVIDERS)
      assert.equal(
        JSON.stringify(contents(provider, user(part), assistant(part))).match(/mine/g)?.length,
        2,
      );
  }
});

describe('Anthropic', () => {
  const thinking = (signature: string): Fields => ({ type: 'thinking', thinking: 'Hm', signature });
  const use = (id: string): Fields => ({ type: 'tool_use', id, name: 'find', input: {} });
  const result = (id: string, content: Fields[] | string = 'found'): Fields => ({
    type: 'tool_result',
    tool_use_id: id,
    content,
  });
  const search = {
    type: 'server_tool_use',
    id: 'srvtoolu_1',
    name: 'web_search',
    input: { query: 'x' },
  };
  const url = 'https://example.com';
  const pages = {
    type: 'web_search_tool_result',
    tool_use_id: 'srvtoolu_1',
    content: [
      { type: 'web_search_result', url, title: 't', encrypted_content: 'E', page_age: null },
    ],
  };
  const cited = {
    ...text('Found '),
    citations: [
      {
        type: 'web_search_result_location',
        cited_text: 'x',
        encrypted_index: 'I',
        title: 't',
        url,
      },
    ],
  };
  const image = {
    type: 'image',
    source: { type: 'base64', media_type: 'image/png', data: 'iVBORw0KGgoAAAAN' },
  };
  const found = { type: 'search_result', source: url, title: 't', content: [text('x')] };
  const code = { ...search, name: 'code_execution' };
  const document = {
    type: 'document',
    source: { type: 'text', media_type: 'text/plain', data: 'Words' },
    title: 'Paper',
    citations: { enabled: true },
  };
  const quoted = {
    ...text('So'),
    citations: [
      {
        type: 'char_location',
        cited_text: 'W',
        document_index: 0,
        document_title: 'Paper',
        start_char_index: 0,
        end_char_index: 1,
      },
    ],
  };

  const unchanged: Record<string, Message[]> = {
    'interleaved thinking and calls': [
      user(),
      assistant(thinking('a'), use('t1'), thinking('b'), use('t2')),
      user(result('t1'), result('t2')),
    ],
    'a paused turn': [user(), assistant(text('I will search.'), search)],
    'a search with citations': [
      user(),
      assistant(thinking('a'), search, pages, thinking('b'), cited, text('it.\n')),
      user(),
    ],
    'a server result after the results of the client': [
      user(),
      assistant(search, use('t1')),
      user(result('t1')),
      assistant(pages, thinking('a'), cited),
      user(),
    ],
    'calls that code makes': [
      user(),
      assistant(code, {
        ...use('t1'),
        caller: { type: 'code_execution_20260120', tool_id: code.id },
      }),
      user(result('t1')),
    ],
    'search results and tool references': [
      user(),
      assistant(use('t1'), use('t2')),
      user(result('t1', [found]), result('t2', [{ type: 'tool_reference', tool_name: 'find' }])),
    ],
    'a toolset': [
      user(),
      assistant({ ...use('t1'), toolset_name: 'browser' }),
      user({
        ...result('t1', [image, { type: 'browser_state', tabs: [] }]),
        toolset_name: 'browser',
      }),
    ],
    'a cited document': [user(document), assistant(quoted), user()],
    'a signed summary': [
      assistant({ type: 'compaction', content: 'So far', signature: 's' }),
      user(),
    ],
    'a name of 200 characters': [
      user(),
      assistant({ ...use('t1'), name: 'n'.repeat(200) }),
      user(result('t1')),
    ],
  };
  for (const [name, messages] of Object.entries(unchanged)) {
    it(`returns ${name} unchanged`, () =>
      assert.deepEqual(
        contents('anthropic', ...messages),
        messages.map(({ parts }) => parts),
      ));
  }

  it('keeps unknown fields, but not those of SDKs and frameworks', () => {
    const store = stored(
      user(),
      assistant(
        { ...thinking('a'), future: 1, index: 0 },
        { ...text('So'), parsed_output: null, cache_control: { type: 'ephemeral' } },
      ),
    );
    assert.deepEqual(store.request('anthropic').messages[1]?.['content'], [
      { ...thinking('a'), future: 1 },
      text('So'),
    ]);
  });

  it('joins a paused turn and its continuation', () => {
    assert.deepEqual(
      contents('anthropic', user(), assistant(search), assistant(pages, text('So')))[1],
      [search, pages, text('So')],
    );
  });

  it('makes a paused call an ordinary one once the user goes on', () => {
    assert.deepEqual(contents('anthropic', user(), assistant(search), user())[1], [
      { ...search, type: 'tool_use' },
    ]);
  });

  it('keeps an image beside blocks that must become text', () => {
    for (const block of [found, { type: 'resource_link' }]) {
      assert.deepEqual(
        contents('anthropic', user(), assistant(use('t1')), user(result('t1', [block, image])))[2],
        [result('t1', [text(JSON.stringify(block)), image])],
      );
    }
  });

  it('drops citations whose source is not sent', () => {
    assert.deepEqual(
      contents('anthropic', user({ ...document, title: 'Other' }), assistant(cited, quoted))[1],
      [text('Found '), text('So')],
    );
  });

  it('drops the thinking and calls of a model that another took over from', () => {
    const fallback = { type: 'fallback', from: { model: 'a' }, to: { model: 'b' } };
    assert.deepEqual(
      contents(
        'anthropic',
        user(),
        assistant(thinking('a'), text('Well'), use('t1'), fallback, text('So')),
      )[1],
      [text('Well'), fallback, text('So')],
    );
  });

  it('cuts titles at 500 characters', () => {
    const [message] = sent(
      'anthropic',
      stored(
        user({
          type: 'file',
          data: 'JVBERi0x',
          mediaType: 'application/pdf',
          filename: 'n'.repeat(600),
        }),
      ),
    );
    assert.equal(objects(message?.['content'], 'content')[0]?.['title'], 'n'.repeat(500));
  });
});

describe('OpenAI Responses', () => {
  const reasoning = (n: number): Fields => ({
    type: 'reasoning',
    id: `rs_${n}`,
    summary: [],
    encrypted_content: `e${n}`,
  });
  const call = {
    type: 'function_call',
    id: 'fc_1',
    call_id: 'c1',
    name: 'find',
    arguments: '{ "a": 1 }',
    namespace: 'crm',
  };
  const output = { type: 'function_call_output', call_id: 'c1', output: 'found' };
  const search = { type: 'web_search_call', id: 'ws_1', status: 'completed' };
  const said = {
    type: 'message',
    id: 'msg_1',
    role: 'assistant',
    status: 'completed',
    phase: 'final_answer',
    content: [{ type: 'output_text', text: 'So', annotations: [] }],
  };
  const caller = { type: 'program', caller_id: 'p1' };
  const mcp = { server_label: 's', name: 'n', arguments: '{}' };
  const session = (items: Fields[]): Store =>
    stored(
      user(),
      ...items.map((item) => ({
        role: String(item['type']).endsWith('_output') ? 'tool' : 'assistant',
        parts: [item],
      })),
    );
  const input = (store: Store): readonly Fields[] => sent('openai-responses', store).slice(1);

  const unchanged: Record<string, Fields[]> = {
    'reasoning, calls and messages': [
      reasoning(1),
      search,
      reasoning(2),
      call,
      output,
      reasoning(3),
      said,
    ],
    'the items of a model without reasoning': [search, call, output, said],
    'a program': [
      reasoning(1),
      { type: 'program', id: 'prog_1', call_id: 'p1', code: '1', fingerprint: 'f' },
      { ...call, caller },
      { ...output, caller },
      { type: 'program_output', id: 'po_1', call_id: 'p1', result: '1', status: 'completed' },
      said,
    ],
    'an approval': [
      { type: 'mcp_approval_request', id: 'mcpr_1', ...mcp },
      { type: 'mcp_approval_response', approval_request_id: 'mcpr_1', approve: true },
      { type: 'mcp_call', id: 'mcp_1', ...mcp, approval_request_id: 'mcpr_1', output: '3' },
    ],
    'a compaction': [{ type: 'compaction', id: 'cmp_1', encrypted_content: 'x' }, said],
    'a call that is still running': [{ ...call, async: true }, said],
  };
  for (const [name, items] of Object.entries(unchanged))
    it(`returns ${name} unchanged`, () => assert.deepEqual(input(session(items)), items));

  it('leaves out reasoning whose item has left', () => {
    const store = session([reasoning(1), search, reasoning(2), said]);
    store.edit(3, null);
    assert.deepEqual(input(store), [reasoning(2), said]);
    assert.deepEqual(store.omitted('openai-responses'), [
      { seq: 2, index: 0, type: 'reasoning', reason: 'unfinished' },
    ]);
  });

  it('leaves out reasoning whose item is left out', () => {
    const store = session([reasoning(1), search, reasoning(2), said]);
    store.edit(2, assistant(reasoning(1), text(' ')));
    store.edit(3, { ...assistant(search), metadata: { liked: true } });
    assert.deepEqual(input(store), [reasoning(1), search, reasoning(2), said], 'it is no edit');
    store.edit(3, assistant(search, { type: 'data-note' }));
    assert.deepEqual(input(store), [reasoning(2), said]);
    store.edit(2, assistant(reasoning(1), { type: 'data-note' }));
    assert.deepEqual(input(store), [reasoning(1), search, reasoning(2), said]);
  });

  it('takes the ids from items whose reasoning has left, also in a fork', () => {
    const { id: _, ...anonymous } = said;
    const store = session([reasoning(1), search, said]);
    store.edit(2, null);
    assert.deepEqual(input(store), [anonymous]);
    store.fork();
    assert.deepEqual(input(store), [anonymous]);
    assert.deepEqual(store.omitted('openai-responses'), [
      { seq: 2, index: 0, type: 'web_search_call', reason: 'reasoning_missing' },
    ]);
    assert.deepEqual(input(session([{ type: 'reasoning', id: 'rs_1', summary: [] }, said])), [
      anonymous,
    ]);
  });

  it('makes instructions of the opening system text only', () => {
    const store = stored(
      ...['system', 'developer', 'user', 'system'].map((role) => ({ role, parts: [text(role)] })),
    );
    const { instructions, input: items } = JSON.parse(store.text({ provider: 'openai-responses' }));
    assert.equal(instructions, 'system');
    assert.deepEqual(
      items,
      ['developer', 'user', 'system'].map((role) => ({ type: 'message', role, content: role })),
    );
  });
});

describe('OpenAI Chat Completions', () => {
  it("returns Gemini's thought signature", () => {
    const call = {
      id: 'c1',
      type: 'function',
      function: { name: 'find', arguments: '{}' },
      extra_content: { google: { thought_signature: 's' } },
    };
    assert.deepEqual(sent('openai', stored(user(), assistant(call), user()))[1]?.['tool_calls'], [
      call,
    ]);
  });
});

describe('the AI SDK', () => {
  it('gets uploaded files as references, and each provider its own id', () => {
    const reference = { openai: 'file-1', anthropic: 'file_2' };
    const file = { type: 'file', mediaType: 'application/pdf' };
    for (const part of [
      { ...file, url: '', providerReference: reference },
      { ...file, data: { type: 'reference', reference } },
      { ...file, data: reference },
    ]) {
      assert.deepEqual(contents('ai-sdk', user(part)), [
        [{ ...file, data: { type: 'reference', reference } }],
      ]);
      assert.deepEqual(contents('openai', user(part)), [
        [{ type: 'file', file: { file_id: 'file-1' } }],
      ]);
      assert.deepEqual(contents('openai-responses', user(part)), [
        [{ type: 'input_file', file_id: 'file-1' }],
      ]);
      assert.deepEqual(contents('anthropic', user(part)), [
        [{ type: 'document', source: { type: 'file', file_id: 'file_2' } }],
      ]);
    }
  });

  it('gets the content of a file where a provider would refuse its type or lack its upload', () => {
    const providerOptions = { anthropic: { cacheControl: { type: 'ephemeral' } } };
    const image = { type: 'file', data: 'iVBORw0KGgoAAAAN', mediaType: 'image/png' };
    const message = user(
      { type: 'file', data: 'YSxi', mediaType: 'text/csv', providerOptions },
      { ...image, providerReference: { openai: 'file-1' } },
    );
    assert.deepEqual(contents('ai-sdk', message), [[{ ...text('a,b'), providerOptions }, image]]);
  });

  it('gets the options of every kind of part', () => {
    const providerOptions = { openai: { imageDetail: 'low' }, google: { a: 1 } };
    const call = { toolCallId: 'c1', toolName: 'find', providerOptions };
    const messages = [
      user({ type: 'file', data: 'iVBORw0KGgoAAAAN', mediaType: 'image/png', providerOptions }),
      assistant(
        { type: 'custom', kind: 'openai.compaction', providerOptions },
        { type: 'tool-call', ...call, input: {} },
      ),
      {
        role: 'tool',
        parts: [
          {
            type: 'tool-result',
            ...call,
            output: { type: 'content', value: [{ ...text('x'), providerOptions }] },
          },
        ],
      },
    ];
    assert.deepEqual(
      contents('ai-sdk', ...messages),
      messages.map(({ parts }) => parts),
    );
  });

  it("gets OpenAI's encrypted reasoning without the reference to a stored item", () => {
    const reasoning = (openai: Fields): Fields => ({
      type: 'reasoning',
      text: '',
      providerOptions: { openai: { reasoningEncryptedContent: 'e', ...openai } },
    });
    assert.deepEqual(
      contents('ai-sdk', user(), assistant(reasoning({ itemId: 'rs_1' }), text('So')))[1],
      [reasoning({}), text('So')],
    );
  });
});
