/** Parts of Pydantic AI in windows, in items and at the command line. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { describe, test } from 'node:test';
import { Transcript } from '../../cli/src/transcript.ts';
import { itemsOfMessage, PROVIDERS } from '../../src/providers/index.ts';
import PARTS from '../ingest/pydantic-parts.json' with { type: 'json' };
import { call, startCluster } from '../support/processes.ts';

const user = (...parts: object[]) => ({ role: 'user', parts });
const assistant = (...parts: object[]) => ({ role: 'assistant', parts });
const text = (content: string) => ({ type: 'text', text: content });
const PNG = {
  type: 'image',
  source: { type: 'base64', media_type: 'image/png', data: 'iVBORw0KGgoA+//+' },
};
const RETRY = '\n\nFix the errors and try again.';

const cluster = await startCluster(1);

describe('windows of Pydantic AI', () => {
  async function render(provider: string, messages: readonly object[]): Promise<string> {
    const url = `${cluster.node(0).url}/v1/contexts/${randomUUID()}`;
    await call(`${url}/messages`, 'POST', { create: true, messages });
    const response = await fetch(`${url}/context?for=${provider}&cache=none`);
    assert.equal(response.status, 200);
    return response.text();
  }
  const blocks = async (...messages: object[]): Promise<Record<string, unknown>[]> =>
    JSON.parse(await render('anthropic', messages)).messages.at(-1).content;

  test('no part reaches a model as its JSON', async () => {
    const messages = [
      user(PARTS.user),
      assistant(PARTS.call),
      ...Object.values(PARTS).map((part) => user(part)),
    ];
    for (const provider of PROVIDERS)
      assert.doesNotMatch(
        await render(provider, messages),
        /part_kind|timestamp|vendor_metadata|without its call/,
      );
  });

  test("a system prompt inside a request is the system's", async () => {
    assert.deepEqual(
      JSON.parse(await render('openai', [user(PARTS.system, PARTS.user), assistant(PARTS.text)]))
        .messages,
      [
        { role: 'system', content: 'Be brief.' },
        { role: 'user', content: 'Weather?' },
        { role: 'assistant', content: 'It rains.' },
      ],
    );
  });

  test('prompts keep their texts and files', async () => {
    assert.deepEqual((await blocks(user(PARTS.list, PARTS.uploaded))).slice(0, -1), [
      text('Look at the gannet'),
      text('closely'),
      PNG,
      { type: 'image', source: { type: 'url', url: 'https://example.com/a.png' } },
      { type: 'document', source: { type: 'url', url: 'https://example.com/a.pdf' } },
      { type: 'document', source: { type: 'file', file_id: 'file_a' } },
    ]);
  });

  test('Anthropic gets its own thinking alone', async () => {
    const answer = assistant(
      PARTS.anthropicThinking,
      PARTS.redacted,
      PARTS.openaiThinking,
      PARTS.googleThinking,
      PARTS.call,
    );
    assert.deepEqual(
      JSON.parse(await render('anthropic', [user(PARTS.user), answer, user(PARTS.result)]))
        .messages[1].content,
      [
        { type: 'thinking', thinking: 'I look.', signature: 'sig' },
        { type: 'redacted_thinking', data: 'secret' },
        { type: 'tool_use', id: 'c1', name: 'weather', input: { city: 'Oslo' } },
      ],
    );
  });

  test('results keep files, failures and digits', async () => {
    const long = { ...PARTS.result, content: Reflect.get(JSON, 'rawJSON')('12345678901234567890') };
    const cases: readonly (readonly [object, object])[] = [
      [PARTS.resultWithFile, { content: [text('Map'), PNG] }],
      [PARTS.failed, { content: 'No such city', is_error: true }],
      [PARTS.retry, { content: `No such city${RETRY}`, is_error: true }],
      [long, { content: '12345678901234567890' }],
    ];
    for (const [part, fields] of cases) {
      assert.deepEqual(
        await blocks(user(PARTS.user), assistant(PARTS.call), user(part, PARTS.capabilityDelta)),
        [{ type: 'tool_result', tool_use_id: 'c1', ...fields }],
      );
    }
  });

  test("a retry without a tool is the user's text, and an added type changes nothing", async () => {
    const parts = [PARTS.retryWithoutTool, PARTS.feedback, { type: 'user-prompt', ...PARTS.user }];
    assert.deepEqual(await blocks(user(...parts)), [
      text(`Too long${RETRY}`),
      text(`Too long${RETRY}`),
      text('Weather?'),
    ]);
  });
});

test('reasoning and compactions of OpenAI are its items again', () => {
  assert.deepEqual(
    itemsOfMessage({ role: 'assistant', parts: [PARTS.openaiThinking, PARTS.compaction] }),
    [
      {
        type: 'reasoning',
        id: 'rs_1',
        summary: [{ type: 'summary_text', text: 'I look.' }],
        encrypted_content: 'enc',
      },
      { type: 'compaction', id: 'cmp_1', encrypted_content: 'enc' },
    ],
  );
});

test('the command line shows text, thinking and results', () => {
  const message = assistant(
    PARTS.anthropicThinking,
    PARTS.builtinCall,
    PARTS.builtinResult,
    PARTS.text,
  );
  assert.partialDeepStrictEqual(new Transcript().add(message as never), {
    reasoning: 'I look.',
    text: 'It rains.',
    calls: [
      {
        name: 'web_search',
        input: '{"query":"Oslo"}',
        results: ['[{"type":"web_search_result","title":"Oslo"}]'],
      },
    ],
  });
});
