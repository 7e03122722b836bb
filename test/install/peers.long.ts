/** Every entry of the client loads with the oldest version that its peer ranges allow. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cp, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import manifest from '../../sdk/package.json' with { type: 'json' };
import { newDirectory } from '../storage/stores.ts';
import { ROOT } from '../support/programs.ts';

const run = promisify(execFile);
/** Its oldest version needs a newer @langchain/core than the entry for LangChain does. */
const CHECKPOINT = '@langchain/langgraph-checkpoint';
const RANGES: Readonly<Record<string, string>> = manifest.peerDependencies;

async function load(entries: string[], peers: string[]): Promise<void> {
  const cwd = newDirectory();
  const oldest = peers.map((name) => {
    const range = RANGES[name] ?? '';
    const lowest = /^>=([\d.]+)/.exec(range)?.[1] ?? assert.fail(`${name} needs a lower bound`);
    return `${name}@${[...lowest.split('.'), 0, 0].slice(0, 3).join('.')}`;
  });
  await writeFile(join(cwd, 'package.json'), '{"type":"module"}');
  await cp(join(ROOT, 'sdk/src'), join(cwd, 'src'), { recursive: true });
  // --force: the oldest versions need not accept each other, since an application has only some.
  const options = ['--force', '--ignore-scripts', '--prefer-offline', '--no-audit'];
  await run('npm', ['install', ...options, ...oldest], { cwd });
  const imports = entries.map((entry) => `--import=./src/${entry === '.' ? 'index' : entry}.ts`);
  await run(process.execPath, [...imports, '--eval=0'], { cwd });
}

test('the entry for LangGraph loads with its oldest peer', () => load(['langgraph'], [CHECKPOINT]));

test('all other entries load with their oldest peers', () =>
  load(
    Object.keys(manifest.exports).filter((entry) => !/langgraph|package\.json/.test(entry)),
    Object.keys(RANGES).filter((name) => name !== CHECKPOINT),
  ));
