/** Requests of a chat with notes and photos, from a node through the real client and AI SDK. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { createAnthropic } from '@ai-sdk/anthropic';
import { createChatStore } from '../../sdk/src/ai-sdk.ts';
import { createClient } from '../../sdk/src/index.ts';
import { ClusterProcesses } from '../support/processes.ts';
import { assertAnthropic, type Request } from '../providers/rules/index.ts';
import { objects } from '../providers/rules/json.ts';

const cluster = await ClusterProcesses.start(1);
after(() => cluster.stop());
const client = createClient({ baseUrl: cluster.node(0).url });

const EVENTS = [
  { type: 'message_start', message: { id: 'm', usage: { input_tokens: 20 } } },
  { type: 'content_block_start', index: 0, content_block: { type: 'text', text: '' } },
  { type: 'content_block_delta', index: 0, delta: { type: 'text_delta', text: 'Fine.' } },
  { type: 'content_block_stop', index: 0 },
  { type: 'message_delta', delta: { stop_reason: 'end_turn' }, usage: { output_tokens: 1 } },
  { type: 'message_stop' },
];

/** Answers a question, and returns the request that @ai-sdk/anthropic made. */
async function ask(id: string, text: string): Promise<Request> {
  const requests: Request[] = [];
  const fetch: typeof globalThis.fetch = async (_, init) => {
    requests.push(JSON.parse(String(init?.body)));
    return new Response(EVENTS.map((event) => `data: ${JSON.stringify(event)}\n\n`).join(''));
  };
  const response = await createChatStore(client).answer({
    id,
    message: { id: text, role: 'user', parts: [{ type: 'text', text }] },
    model: createAnthropic({ apiKey: 'none', fetch })('claude-sonnet-4-5'),
    cache: '5m',
  });
  assert.match(await response.text(), /Fine\./);
  return requests[0] ?? assert.fail('no request');
}

async function read(id: string): Promise<Request> {
  const { system, messages } = await client.context(id).window({ for: 'anthropic', cache: '5m' });
  return JSON.parse(JSON.stringify({ system, messages }));
}

/** Texts and types of all blocks, with `*` for a cache mark. */
function blocksOf(request: Request): string[] {
  assertAnthropic(request);
  const contents = [request.system ?? [], ...request.messages.map(({ content }) => content)];
  return contents
    .flatMap((content) => objects(content, 'content'))
    .map((block) => `${block['text'] ?? block['type']}${'cache_control' in block ? '*' : ''}`);
}

test('a system note follows the cached request', async () => {
  const chat = client.context('note', { budget: 8000 });
  await chat.append({ role: 'system', content: 'Rules' });
  assert.deepEqual(blocksOf(await ask('note', 'One')), ['Rules*', 'One*']);
  await chat.append({ role: 'system', content: 'New date' });
  const start = ['Rules*', 'One*', 'Fine.'];
  const note = '<system-reminder>\nNew date\n</system-reminder>';
  assert.deepEqual(blocksOf(await read('note')), [...start, `${note}*`]);
  assert.deepEqual(blocksOf(await ask('note', 'Two')), [...start, note, 'Two*']);
});
