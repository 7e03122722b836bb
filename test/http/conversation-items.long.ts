/** Items and parameters of the Conversations API, as the package openai 7.79 declares them. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import OpenAI, { NotFoundError } from 'openai';
import { call, ClusterProcesses } from '../support/processes.ts';

const CALLS = [
  'function',
  'custom_tool',
  'computer',
  'local_shell',
  'shell',
  'apply_patch',
  'clock',
  'video_metadata',
  'video_read',
];
const TYPES = [
  ...CALLS.flatMap((name) => [`${name}_call`, `${name}_call_output`]),
  ...[
    'file_search',
    'web_search',
    'tool_search',
    'image_generation',
    'code_interpreter',
    'mcp',
  ].map((name) => `${name}_call`),
  'tool_search_output',
  'additional_tools',
  'configuration_update',
  'reasoning',
  'reasoning_deadline',
  'current_time_reminder',
  'compaction',
  'compaction_trigger',
  'mcp_list_tools',
  'mcp_approval_request',
  'mcp_approval_response',
  'item_reference',
  'program',
  'program_output',
];
const FUTURE_TYPES = ['hologram', 'hologram_call', 'constructor'];

describe('items of the Conversations API', () => {
  let cluster: ClusterProcesses;
  let api: OpenAI['conversations'];
  before(async () => {
    cluster = await ClusterProcesses.start(1);
    api = new OpenAI({ baseURL: `${cluster.node(0).url}/v1`, apiKey: 'any', maxRetries: 0 })
      .conversations;
  });
  after(() => cluster.stop());

  const messagesUrl = (id: string): string => `${cluster.node(0).url}/v1/contexts/${id}/messages`;
  const create = async (items: readonly object[]): Promise<string> =>
    (await api.create({ items: items as never })).id;

  async function list(id: string): Promise<OpenAI.Conversations.ConversationItem[]> {
    const items = [];
    for await (const item of api.items.list(id, { order: 'asc', limit: 3 })) items.push(item);
    return items;
  }

  async function assertKept(id: string, items: readonly { readonly id?: string }[]): Promise<void> {
    assert.deepEqual(await list(id), items);
    for (const item of items) {
      assert.deepEqual(await api.items.retrieve(item.id ?? '', { conversation_id: id }), item);
      await api.items.delete(item.id ?? '', { conversation_id: id });
      await assert.rejects(
        api.items.retrieve(item.id ?? '', { conversation_id: id }),
        NotFoundError,
      );
    }
    assert.deepEqual(await list(id), []);
  }

  test('every type is listed, read and deleted by its given id', async () => {
    const items = [...TYPES, ...FUTURE_TYPES].map((type, i) => ({
      type,
      id: `own-${i}`,
      call_id: `call_${i}`,
    }));
    const id = await create([]);
    assert.deepEqual((await api.items.create(id, { items: items as never })).data, items);
    await assertKept(id, items);
  });

  test('every type gets an id if it has none', async () => {
    const types = [...TYPES, ...FUTURE_TYPES];
    const id = await create(types.map((type) => ({ type, id: null })));
    const items = await list(id);
    assert.deepEqual(
      items.map(({ type }) => type),
      types,
    );
    for (const item of items) assert.match(item.id ?? '', /^[a-z]+_[0-9a-f]{32}$/);
    await assertKept(id, items);
  });

  test('messages keep id, status and content, also an empty one', async () => {
    const items = [
      {
        type: 'message',
        id: 'a/b',
        role: 'assistant',
        status: 'incomplete',
        phase: 'commentary',
        content: [],
      },
      {
        type: 'message',
        id: 'x'.repeat(256),
        role: 'user',
        status: 'completed',
        content: [{ type: 'input_hologram', url: 'u' }],
      },
    ];
    await assertKept(await create(items), items);
  });

  test('a reference needs no type', async () => {
    const id = await create([{ id: 'rs_1' }, { id: 'rs_2', type: null }]);
    assert.deepEqual(
      await list(id),
      ['rs_1', 'rs_2'].map((each) => ({ id: each, type: 'item_reference' })),
    );
  });

  test('parts and metadata hold given ids, and no generated ones', async () => {
    const request = { type: 'mcp_approval_request', id: 'mcpr_1' };
    const response = {
      type: 'mcp_approval_response',
      approval_request_id: 'mcpr_1',
      approve: true,
    };
    const id = await create([
      request,
      response,
      { id: 'msg_1', role: 'user', content: 'a' },
      { role: 'user', content: 'b' },
    ]);
    const stored = (await call(messagesUrl(id))).json['messages'] as {
      parts: object[];
      metadata: object;
    }[];
    assert.deepEqual(
      stored.slice(0, 2).map(({ parts }) => parts),
      [[request], [response]],
    );
    const openai = { type: 'message', status: 'completed', id: 'msg_1' };
    assert.deepEqual(
      stored.slice(2).map(({ metadata }) => metadata),
      [{ fastpaca: { openai } }, {}],
    );
  });

  test('a copied item does not name a position of this conversation', async () => {
    const id = await create([
      { role: 'user', content: 'first' },
      { id: 'msg_seq1', role: 'user', content: 'copy' },
    ]);
    await assertKept(id, await list(id));
  });

  test('items with the id beside the part answer to it and to their position', async () => {
    const items = [
      { type: 'mcp_approval_request', id: 'mcpr_1', server_label: 's', name: 'n', arguments: '{}' },
      { type: 'local_shell_call_output', id: 'call_9', output: 'x' },
      { type: 'additional_tools', id: 'at_1', role: 'developer', tools: [] },
    ];
    const messages = items.map(({ id, ...part }) => ({ id, role: 'assistant', parts: [part] }));
    await call(messagesUrl('old'), 'POST', { create: true, messages });
    assert.deepEqual(await api.items.retrieve('item_seq1', { conversation_id: 'old' }), items[0]);
    assert.deepEqual(
      (await api.items.list('old', { order: 'asc', after: 'item_seq1' })).data,
      items.slice(1),
    );
    await assertKept('old', items);
  });
});
