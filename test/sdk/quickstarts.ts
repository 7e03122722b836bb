/** Quick starts of docs/frameworks: a program to save as a file, and the commands that install and run it. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);
const ROOT = join(import.meta.dirname, '../..');

export interface QuickStart {
  readonly file: string;
  readonly code: string;
  /** Commands that install packages, as printed. */
  readonly installs: readonly string[];
  /** Commands that run the program, with the line that each prints. */
  readonly runs: readonly { readonly command: string; readonly output: string }[];
}

/** The programs that call OpenAI. sdk/python/tests/frameworks runs the others. */
export function quickStartsOf(language: 'js' | 'python'): readonly QuickStart[] {
  const blocks = new RegExp('[Ss]ave this as `([\\w.-]+)`:\\n\\n```' + language + '\\n([^]*?)^```\\n\\n```sh\\n([^]*?)^```', 'gm');
  const installs = (text: string): string[] => [...text.matchAll(/^(?:npm|pip) install .*$/gm)].map(([command]) => command);
  const read = (page: string): string => readFileSync(join(ROOT, page), 'utf8');
  const text = globSync('docs/frameworks/{ai-sdk,lang*,openai-agents}.md', { cwd: ROOT }).map(read).join('');
  const introduction = read(language === 'js' ? 'sdk/README.md' : 'sdk/python/README.md');
  return [...text.matchAll(blocks)].map(([, file = '', code = '', commands = '']) => ({
    file,
    code,
    installs: [...installs(introduction), ...installs(commands)],
    runs: [...commands.matchAll(/^((?:node|python) .*?) +# (.*)$/gm)].map(([, command = '', output = '']) => ({ command, output })),
  }));
}

/** Saves the program in `cwd`, runs it as printed, and compares its output. */
export async function playQuickStart({ file, code, runs }: QuickStart, cwd: string, env: NodeJS.ProcessEnv): Promise<void> {
  await writeFile(join(cwd, file), code);
  assert.ok(runs.length > 0, `${file} has no command that runs it`);
  for (const { command, output } of runs) {
    const { stdout, stderr } = await run('bash', ['-c', command], { cwd, env });
    assert.equal(stdout, `${output}\n`, `${command}\n${stderr}`);
  }
}

/** Environment of a program that calls `model` with the packages of OpenAI, and the store at `url`. */
export function environmentOf(url: string, model: string): NodeJS.ProcessEnv {
  return { ...process.env, FASTPACA_URL: url, OPENAI_API_KEY: 'none', OPENAI_BASE_URL: model, OPENAI_AGENTS_DISABLE_TRACING: '1' };
}
