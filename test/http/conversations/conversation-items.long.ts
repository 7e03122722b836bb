/** Items and parameters of the Conversations API, as the package openai 7.79 declares them. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import OpenAI, { NotFoundError } from 'openai';
import { startCluster } from '../../support/processes.ts';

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
/** Listings would add these fields to some types. */
const REQUIRED = {
  status: 'incomplete',
  execution: 'client',
  environment: null,
  max_output_length: 1,
};
const FUTURE_TYPES = ['hologram', 'hologram_call', 'constructor'];

const cluster = await startCluster(1);
const api = new OpenAI({ baseURL: `${cluster.node(0).url}/v1`, apiKey: 'any', maxRetries: 0 })
  .conversations;

describe('items of the Conversations API', () => {
  const create = async (items: readonly object[]): Promise<string> =>
    (await api.create({ items: items as never })).id;

  async function list(id: string): Promise<OpenAI.Conversations.ConversationItem[]> {
    return Array.fromAsync(api.items.list(id, { order: 'asc', limit: 3 }));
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
      ...REQUIRED,
    }));
    const id = await create([]);
    assert.deepEqual((await api.items.create(id, { items: items as never })).data, items);
    await assertKept(id, items);
  });

  test('an output without a status is created, listed and read with one', async () => {
    const output = { type: 'function_call_output', id: 'o', call_id: 'c', output: 'ok' } as const;
    const listed = [{ ...output, status: 'completed' }];
    const id = await create([]);
    assert.deepEqual((await api.items.create(id, { items: [output] })).data, listed);
    await assertKept(id, listed);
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
});
