/** Size and output of the package, and the code of sdk/README.md in this Node.js and the oldest. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cp, mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { inspect, promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { build } from 'rolldown';
import { ROOT } from '../../support/programs.ts';
import { compile, documentedCode } from '../package.ts';
import { app, KEY, sdk, url } from '../setup.ts';

const run = promisify(execFile);
/** Stands for the model that the page does not name. */
const MODEL = 'async function* answer(_messages: unknown, _signal: AbortSignal): AsyncGenerator<string> { yield* ["To", "morrow."]; }\n';

describe('the packed client', () => {
  test('never prints a key', async () => {
    const secret = sdk.createClient({ baseUrl: url, apiKey: KEY });
    const chat = secret.context('keys');
    const error: unknown = await secret.context('none').info().catch((thrown: unknown) => thrown);
    for (const value of [secret, chat, chat.draft(), chat.stream(), error]) {
      for (const text of [inspect(value, { depth: 9, showHidden: true }), JSON.stringify(value)]) assert.ok(!text.includes(KEY), text);
    }
    assert.match(inspect(secret), /redacted/);
  });

  test('needs no other package', async (t) => {
    const dir = join(app, 'node_modules/@fastpaca/client');
    const { dependencies, engines, exports }: { dependencies?: object; engines: object; exports: object } = JSON.parse(await readFile(join(dir, 'package.json'), 'utf8'));
    assert.deepEqual([dependencies, engines], [undefined, { node: '>=26' }]);
    const adapters = Object.keys(exports).filter((path) => path !== '.' && !path.endsWith('.json')).map((path) => `${path.slice(2)}.js`);
    const codeOf = async (names: readonly string[]): Promise<string> => (await Promise.all(names.map((name) => readFile(join(dir, 'dist', name), 'utf8')))).join('');
    const modulesOf = async (entry: string): Promise<string[]> => {
      const names = new Set([entry]);
      for (const name of names) for (const [, next = ''] of (await codeOf([name])).matchAll(/\bfrom ['"](\.[^'"]+)/g)) names.add(join(name, '..', next));
      return [...names];
    };
    const core = await modulesOf('index.js');
    const added = (await Promise.all(adapters.map(modulesOf))).map((names) => names.filter((name) => !core.includes(name)));
    assert.doesNotMatch(await codeOf(core), /\bfrom '[^.]/, 'only an adapter imports a package');
    for (const names of [core, ...added]) t.diagnostic(`${names[0]}: ${gzipSync(await codeOf(names)).length} bytes with gzip`);
  });

  test('leaves undici out of bundles for browsers and for Node.js', async () => {
    const input = join(app, 'node_modules/@fastpaca/client/dist/index.js');
    const codeFor = async (platform: 'browser' | 'node'): Promise<string> => (await build({ input, platform, write: false, output: { minify: true } })).output.map((file) => (file.type === 'chunk' ? file.code : '')).join('');
    assert.doesNotMatch(await codeFor('browser'), /send-by-undici|import\(/);
    assert.match(await codeFor('node'), /send-by-undici/);
    assert.doesNotMatch(await codeFor('node'), /worker_threads/);
    const manifestIn = async (dir: string) => JSON.parse(await readFile(join(dir, 'package.json'), 'utf8'));
    const [client, server] = [await manifestIn(join(app, 'node_modules/@fastpaca/client')), await manifestIn(ROOT)];
    assert.equal(JSON.stringify(server.browser), JSON.stringify(client.browser).replaceAll('./dist/', './dist/client/'));
  });

  test('goes on with fetch if undici is damaged or of another version, and does not load it', async () => {
    const dir = await mkdtemp(join(app, '../alone-'));
    await cp(join(app, 'node_modules/@fastpaca/client'), join(dir, 'client'), { recursive: true });
    const code = `
      const { createClient } = await import('./client/dist/index.js');
      console.log((await createClient({ baseUrl: '${url}', apiKey: '${KEY}' }).context('alone').append({ role: 'user', content: 'Hi' })).seq);`;
    // The parent folder has the checkout's packages.
    const other = join(dir, 'node_modules/undici');
    await mkdir(other, { recursive: true });
    await writeFile(join(other, 'index.js'), 'console.log("loaded")');
    for (const [manifest, seq] of [['damaged', '1\n'], ['{"version":"7.0.0"}', '2\n']] as const) {
      await writeFile(join(other, 'package.json'), manifest);
      assert.equal((await run(process.execPath, ['--input-type=module', '-e', code], { cwd: dir })).stdout, seq);
    }
  });

  test('has its pages in the package, for coding agents', async () => {
    const [text = '', reference = ''] = await Promise.all(['llms.txt', 'reference.md'].map((name) => readFile(join(app, 'node_modules/@fastpaca/client', name), 'utf8')));
    const frameworks = ['ai-sdk', 'assistant-ui', 'claude-agent-sdk', 'langchain', 'langgraph', 'mastra', 'openai-agents', 'react', 'README'];
    for (const page of ['sdk/README.md', ...frameworks.map((name) => `docs/frameworks/${name}.md`)]) {
      for (const code of documentedCode(page, '[jt]sx?')) assert.ok(text.includes(code), page);
    }
    assert.doesNotMatch(text, /\]\(/, 'the package does not have the pages that links lead to');
    assert.match(reference, /^## createClient/m);
  });

  test('compiles callers of the first types beside those of newer ones', async () => {
    await compile(app, 'callers', `
      import type { Context, NewMessage, NewPart, Provider } from '@fastpaca/client';
      export const names: Record<Provider, number> = { openai: 1, anthropic: 2, 'ai-sdk': 3 };
      export async function first(chat: Context, provider: Provider, part: NewPart, message: NewMessage): Promise<{ type: string }[]> {
        (await chat.window({ for: provider })).messages.at(0);
        return [part, ...(message.parts ?? []), ...(await chat.get(1)).parts, ...(await chat.window()).messages.flatMap(({ parts }) => parts)];
      }
      export async function newer(chat: Context): Promise<{ input: { type: 'message' }[]; instructions?: string; used_tokens: number }> {
        await chat.append({ role: 'user', parts: [{ part_kind: 'user-prompt', content: 'Hi' }] });
        return chat.window({ for: 'openai-responses' });
      }`);
  });

  test('reads former contents that exceed a page, oldest first', async () => {
    const chat = sdk.createClient({ baseUrl: url }).context('often-edited');
    const message = { role: 'user', content: 'word '.repeat(180_000), token_count: 1 };
    await chat.append(message);
    for (let edit = 0; edit < 40; edit++) await chat.replace(1, { ...message, metadata: { edit } });
    await chat.append({ role: 'user', content: 'Next', metadata: { edit: 40 } });
    const edits = [];
    for await (const { metadata } of chat.messages({ include: 'all' })) edits.push(metadata['edit']);
    assert.deepEqual(edits, [undefined, ...Array(41).keys()]);
  });

  test('runs the code of sdk/README.md, which has no type error', async () => {
    await compile(app, 'docs', MODEL + documentedCode('sdk/README.md').join('').replaceAll('http://localhost:4000', url));
    const { stdout } = await run(process.execPath, ['docs.mjs'], { cwd: app, env: { FASTPACA_API_KEY: KEY } });
    assert.match(stdout, /^support-17\n[\s\S]*It left our workshop\.[\s\S]*found: \d+/);
  });
});
