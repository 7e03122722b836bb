/**
 * A real `llama-server` with real chat templates, for a tiny model that always says the same.
 * Its counts, limits, prompt cache and parsers of reasoning and calls are the real ones.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { newDirectory } from '../../storage/stores.ts';
import { freePort } from '../../support/ports.ts';
import { call, until } from '../../support/processes.ts';
import { installed, tool, TOOLS } from '../../support/tools.ts';
import { modelFile, python } from './python.ts';

export const CONTEXT_TOKENS = 4096;
export const THOUGHT = 'The customer waits for an order, so its state decides what I can promise.';
export const TEXT = 'Thank you for your patience. I will tell you all that I know of the order.';
const ORDERS = ['A-1041', 'B-2077'];

export interface Model {
  /** As a user would write it. */
  readonly name: string;
  /** File of its chat template; without one, SmolLM2's own. */
  readonly template?: string;
  /** The answer in the template's syntax, one token each: reasoning and text, then calls. */
  readonly script: readonly string[];
  /** The template drops the reasoning of earlier questions, which changes the prompt. */
  readonly forgets?: true;
}

export const SMOLLM: Model = { name: 'HuggingFaceTB/SmolLM2-135M-Instruct', script: [TEXT] };
export const MODELS: readonly Model[] = [
  SMOLLM,
  { name: 'google/gemma-2-2b-it', template: 'google-gemma-2-2b-it', script: [TEXT] },
  {
    name: 'meta-llama/Llama-3.1-8B-Instruct',
    template: 'meta-llama-Llama-3.1-8B-Instruct',
    script: [TEXT, `{"name": "find_order", "parameters": {"order": "${ORDERS[0]}"}}`],
  },
  {
    name: 'mistralai/Ministral-3-14B-Reasoning-2512',
    template: 'mistralai-Ministral-3-14B-Reasoning-2512',
    script: [
      `[THINK]${THOUGHT}[/THINK]${TEXT}`,
      ...ORDERS.map((order) => `[TOOL_CALLS]find_order[ARGS]{"order": "${order}"}`),
    ],
  },
  {
    name: 'Qwen/Qwen3.5-4B',
    template: 'Qwen3.5-4B',
    script: [
      `${THOUGHT}\n</think>\n\n${TEXT}`,
      ...ORDERS.map(
        (order) =>
          `\n<tool_call>\n<function=find_order>\n<parameter=order>\n${order}\n</parameter>\n</function>\n</tool_call>`,
      ),
    ],
    forgets: true,
  },
];

/** Texts for which a template's own tokenizer has one token. */
const MARKER = /<\|\w+\|>|<\/?(?:\w+_\w+|think)>|\[\/?[A-Z_]{4,}\]/g;

/** Serves the model until the test ends. Returns the server's address. */
export async function serveModel(
  t: TestContext,
  { template, script }: Model,
  contextTokens = CONTEXT_TOKENS,
  // With one slot and no second cache, only the previous prompt can be a hit.
  slots = ['--parallel', '1'],
): Promise<string> {
  const folder = newDirectory();
  const model = join(folder, 'model.gguf');
  const file = template === undefined ? null : modelFile(`templates/${template}.jinja`);
  const markers = file === null ? [] : ((await readFile(file, 'utf8')).match(MARKER) ?? []);
  await python(['scripted_model.py', modelFile('tokenizer'), model], { markers, script });
  const options = ['--model', model, '--ctx-size', String(contextTokens), ...slots];
  return serve(t, [...options, ...(file === null ? [] : ['--chat-template-file', file])]);
}

/** Serves the real all-MiniLM-L6-v2 until the test ends. Returns the server's address. */
export function serveEmbeddings(t: TestContext): Promise<string> {
  const model = installed('The embedding model', join(TOOLS, 'embeddings/all-MiniLM-L6-v2.gguf'));
  return serve(t, ['--model', model, '--embeddings']);
}

async function serve(t: TestContext, options: readonly string[]): Promise<string> {
  const port = await freePort();
  const fixed = `--host 127.0.0.1 --port ${port} --cache-ram 0 --threads 1 --temp 0`;
  const server = spawn(tool('llama-server', 'llama'), [...fixed.split(' '), ...options], {
    env: { OMP_NUM_THREADS: '1' },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const closed = once(server, 'close');
  t.after(() => {
    server.kill('SIGKILL');
    return closed;
  });
  let log = '';
  server.stderr.on('data', (chunk) => (log = (log + String(chunk)).slice(-2000)));
  const url = `http://127.0.0.1:${port}`;
  await until('llama-server is ready', async () => {
    assert.equal(server.exitCode ?? server.signalCode, null, log);
    return (await call(`${url}/health`).catch(() => null))?.status === 200;
  });
  return url;
}
