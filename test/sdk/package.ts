/** The client as `npm publish` would send it: built, packed, unpacked, imported. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { LAZY_GC } from '../support/tools.ts';

const run = promisify(execFile);
const ROOT = join(import.meta.dirname, '../..');

/** The folder is removed when this process ends. */
export function newFolder(prefix = 'fastpaca-sdk-'): string {
  const dir = mkdtempSync(join(tmpdir(), prefix));
  process.once('exit', () => rmSync(dir, { recursive: true, force: true }));
  return dir;
}

/** Packs in a copy, because several test processes may do it at once. Returns the path of the file. */
export async function packTarball(checkout = ROOT): Promise<string> {
  const dir = newFolder();
  cpSync(join(checkout, 'sdk'), join(dir, 'sdk'), { recursive: true, filter: (path) => !/\/(node_modules|dist|python)$/.test(path) });
  for (const name of ['docs', 'node_modules']) symlinkSync(join(checkout, name), join(dir, name));
  const { stdout } = await run('npm', ['pack', '--silent', '--pack-destination', dir], { cwd: join(dir, 'sdk') });
  return join(dir, stdout.trim().split('\n').at(-1) ?? '');
}

/** An application's folder with the client. A run of the long tests packs today's client once, as TEST_CLIENT. */
export async function packClient(checkout = ROOT): Promise<string> {
  const shared = checkout === ROOT ? process.env['TEST_CLIENT'] : undefined;
  const tarball = shared ?? (await packTarball(checkout));
  const dir = newFolder();
  const target = join(dir, 'app/node_modules/@fastpaca');
  mkdirSync(target, { recursive: true });
  await run('tar', ['-xzf', tarball, '-C', target]);
  await run('mv', [join(target, 'package'), join(target, 'client')]);
  symlinkSync(join(ROOT, 'node_modules'), join(dir, 'node_modules'));
  // Deno resolves only packages that are listed.
  writeFileSync(join(dir, 'app/package.json'), '{"type":"module","dependencies":{"@fastpaca/client":"*"}}');
  // The client's optional dependency, and the packages that adapters are for.
  for (const name of ['undici', 'ai', '@ai-sdk', '@langchain', '@openai', 'react', '@types']) symlinkSync(join(ROOT, 'node_modules', name), join(dir, 'app/node_modules', name));
  return join(dir, 'app');
}

/** The module of the packed client. `app`: result of packClient. */
export async function importClient(app: string): Promise<typeof import('../../sdk/src/index.ts')> {
  return await import(pathToFileURL(join(app, 'node_modules/@fastpaca/client/dist/index.js')).href);
}

export async function importAdapters(app: string): Promise<{
  readonly aiSdk: typeof import('../../sdk/src/ai-sdk.ts');
  readonly langchain: typeof import('../../sdk/src/langchain.ts');
  readonly langgraph: typeof import('../../sdk/src/langgraph.ts');
  readonly openaiAgents: typeof import('../../sdk/src/openai-agents.ts');
}> {
  const resolve = (name: string): string => pathToFileURL(join(app, `node_modules/@fastpaca/client/dist/${name}.js`)).href;
  return { aiSdk: await import(resolve('ai-sdk')), langchain: await import(resolve('langchain')), langgraph: await import(resolve('langgraph')), openaiAgents: await import(resolve('openai-agents')) };
}

/** Compiles the cases of all.ts to `tests/test/sdk` beside the packed client, for runtimes that know no types. */
export async function compileCases(app: string): Promise<void> {
  const options = ['--noCheck', '--module', 'nodenext', '--rewriteRelativeImportExtensions', '--target', 'es2022', '--rootDir', ROOT, '--outDir', join(app, 'tests')];
  await run(process.execPath, [join(ROOT, 'node_modules/typescript/bin/tsc'), '--ignoreConfig', ...options, join(import.meta.dirname, 'all.ts')]);
}

/** The code blocks of a page in one language. `page`: path in the repository. */
export function documentedCode(page: string, language = 'ts'): string[] {
  const blocks = readFileSync(join(ROOT, page), 'utf8').matchAll(new RegExp(`^\`{3}${language}\n([^]*?)^\`{3}`, 'gm'));
  return [...blocks].map(([, code = '']) => code);
}

/** Compiles an application's module to `name`.mjs as a strict application would. */
export async function compile(app: string, name: string, code: string, options: readonly string[] = [], extension = 'mts'): Promise<void> {
  writeFileSync(join(app, `${name}.${extension}`), code);
  const strict = ['--singleThreaded', '--skipDefaultLibCheck', '--strict', '--exactOptionalPropertyTypes', '--module', 'nodenext', '--target', 'es2022', '--lib', 'es2022,dom', '--types', ''];
  await run(process.execPath, [join(ROOT, 'node_modules/typescript/bin/tsc'), ...strict, ...options, `${name}.${extension}`], { cwd: app, env: { ...process.env, ...LAZY_GC } }).catch((error: { stdout: string }) => assert.fail(error.stdout));
}
