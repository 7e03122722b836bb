/** The providers' own packages as judges of what is rendered: their schemas, their prompt conversion, their types. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { promisify } from 'node:util';
import { convertToModelMessages, generateText, jsonSchema, modelMessageSchema, tool, validateModelMessages } from 'ai';
import type { ModelMessage, UIMessage } from 'ai';
import { MockLanguageModelV4 } from 'ai/test';
import * as fc from 'fast-check';
import { newDirectory } from '../storage/stores.ts';
import { MemoryRows, append, message, put } from '../support/contexts-fixture.ts';
import { CURIOSITIES, LAYOUTS, anyHistory, pairOf } from './histories.ts';
import { requestOf } from './rules/index.ts';
import { randomWindows, validate } from './validators.ts';
import { renderFor } from '../../src/providers/provider-formats.ts';
import type { Provider } from '../../src/providers/provider-formats.ts';

const root = join(import.meta.dirname, '../..');
const run = promisify(execFile);

/** Renderings of generated histories, and of one conversation that holds every known part. */
async function samples(provider: Provider, count: number): Promise<{ system: unknown; messages: unknown[] }[]> {
  const histories = await fc.sample(anyHistory, { numRuns: count, seed: 7 });
  const known = LAYOUTS.map((layout, i) => pairOf(layout, `k${i}`, 'm', 'fine'));
  // Beside Claude's own blocks, a new type goes back as it came, and no package knows it yet.
  const parts = CURIOSITIES.filter((part) => provider !== 'anthropic' || !JSON.stringify(part).includes('unheard_of'));
  histories.push([
    put({ tokenBudget: 1_000_000 }),
    append([
      message('user', parts),
      message('assistant', [...parts, ...known.map(({ call }) => call)]),
      message('tool', known.map(({ result }) => result)),
      message('assistant', [{ type: 'thinking', thinking: 't', signature: 's' }, { type: 'text', text: 'end' }]),
    ]),
  ]);
  return histories.map((history) => {
    const rows = new MemoryRows();
    for (const command of history) rows.run(command);
    const { system, messages } = requestOf(renderFor(provider, rows.window(null, true).elements));
    return { system, messages: [...messages] };
  });
}

/** Compiles `source` against the packages' types; answers what the compiler says, '' when it is content. */
async function compile(source: string): Promise<string> {
  const dir = newDirectory();
  await symlink(join(root, 'node_modules'), join(dir, 'node_modules'));
  await writeFile(join(dir, 'samples.ts'), source);
  const options = ['--ignoreConfig', '--noEmit', '--strict', '--skipLibCheck', '--target', 'es2024', '--module', 'nodenext', '--moduleResolution', 'nodenext', '--types', 'node'];
  return await run(process.execPath, [join(root, 'node_modules/typescript/bin/tsc'), ...options, join(dir, 'samples.ts')]).then(
    () => '',
    (error: { stdout?: string }) => String(error.stdout),
  );
}

describe('the AI SDK', () => {
  it('takes every rendering: its schema, its prompt checks, its conversion for models', async () => {
    let prompts = 0;
    const model = new MockLanguageModelV4({
      // Nothing may be downloaded here.
      supportedUrls: { '*/*': [/.*/] },
      doGenerate: async () => {
        prompts += 1;
        return {
          content: [{ type: 'text', text: 'ok' }],
          finishReason: { unified: 'stop', raw: undefined },
          usage: { inputTokens: { total: 1, noCache: 1, cacheRead: undefined, cacheWrite: undefined }, outputTokens: { total: 1, text: 1, reasoning: undefined } },
          warnings: [],
        };
      },
    });
    // The one tool of approved calls, which the SDK runs itself.
    const tools = { x: tool({ inputSchema: jsonSchema({}), execute: () => 'fine' }) };
    let rendered = 0;
    for (const { system, messages } of await samples('ai-sdk', 120)) {
      const checked: ModelMessage[] = messages.map((one) => modelMessageSchema.parse(one));
      assert.deepEqual(checked, messages, 'the schema strips nothing: every field is known to it');
      assert.deepEqual(validateModelMessages({ messages: checked, allowSystemMessages: false }).issues, []);
      if (checked.length === 0) continue;
      rendered += 1;
      await generateText({ model, tools, messages: checked, ...(typeof system === 'string' ? { instructions: system } : {}) });
    }
    assert.equal(prompts, rendered);
    assert.ok(rendered > 100);
  });

  it('UI messages render as its own conversion of them does', async () => {
    const ui: UIMessage[] = [
      { id: '1', role: 'user', parts: [{ type: 'text', text: 'weather in Rome and Oslo?' }, { type: 'file', url: 'data:image/png;base64,iVBORw0KGgo=', mediaType: 'image/png' }] },
      {
        id: '2',
        role: 'assistant',
        parts: [
          { type: 'step-start' },
          { type: 'reasoning', text: 'two calls' },
          { type: 'text', text: 'looking' },
          { type: 'tool-weather', toolCallId: 'a', state: 'output-available', input: { city: 'Rome' }, output: { degrees: 21 } },
          { type: 'dynamic-tool', toolName: 'weather', toolCallId: 'b', state: 'output-error', input: { city: 'Oslo' }, errorText: 'no such station' },
          { type: 'step-start' },
          { type: 'source-url', sourceId: 's', url: 'https://example.com' },
          { type: 'text', text: '21 degrees in Rome' },
        ],
      },
      { id: '3', role: 'user', parts: [{ type: 'text', text: 'thanks' }] },
    ];
    const store = (role: string, parts: unknown): void => void rows.run(append([message(role, JSON.parse(JSON.stringify(parts)))]));
    let rows = new MemoryRows();
    const render = (): readonly unknown[] => requestOf(renderFor('ai-sdk', rows.window().elements)).messages;
    rows.run(put({ tokenBudget: 100_000 }));
    for (const { role, parts } of ui) store(role, parts);
    const fromUi = render();
    rows = new MemoryRows();
    rows.run(put({ tokenBudget: 100_000 }));
    for (const { role, content } of await convertToModelMessages(ui)) store(role, typeof content === 'string' ? [{ type: 'text', text: content }] : content);
    assert.deepEqual(fromUi, render());
    assert.equal(fromUi.length, 5);
  });
});

describe('the validators of google-genai and botocore', () => {
  it('accept random windows, and refuse wrong ones', async () => {
    const { refusals, count } = await validate([
      ...(await Array.fromAsync(randomWindows(500, 7))),
      ['gemini', null, [{ role: 'user', parts: [{ type: 'text', text: 'a' }] }]],
      ['bedrock', null, [{ role: 'user', content: [{ type: 'text', text: 'a' }] }]],
      ['bedrock', null, [{ role: 'model', content: [{ text: 'a' }] }]],
    ]);
    assert.equal(count, 1003);
    assert.equal(refusals.length, 3, refusals.join('\n'));
  });
});

describe('the types of the SDKs', () => {
  const packages: readonly (readonly [Provider, string, string])[] = [
    ['openai', "import type { ChatCompletionCreateParams } from 'openai/resources/chat/completions';", "Pick<ChatCompletionCreateParams, 'messages'>"],
    ['anthropic', "import type { MessageCreateParams } from '@anthropic-ai/sdk/resources/messages';", "Pick<MessageCreateParams, 'messages' | 'system'>"],
  ];
  for (const [provider, imports, type] of packages) {
    it(`${provider}: every rendering is a request by its types`, async () => {
      const requests = (await samples(provider, 60)).map((request) => JSON.stringify(request));
      const source = (list: readonly string[]): string => `${imports}\n${list.map((one, i) => `export const request${i}: ${type} = ${one};`).join('\n')}\n`;
      assert.equal(await compile(source(requests)), '');
      // The judge is awake: a request with an unknown field is refused.
      assert.match(await compile(source(['{"messages":[{"role":"user","content":"a","colour":"red"}]}'])), /colour/);
    });
  }
});
