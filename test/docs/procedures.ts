/** Finds and runs the shell blocks of the manual's procedures with Postgres. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../support/programs.ts';
import { Terminal } from './terminal.ts';

export function blocksOf(heading: string, page = 'archive-recovery'): string[] {
  const sections = readFileSync(join(ROOT, `docs/${page}.md`), 'utf8').split(/\n#+ /);
  const section = sections.find((text) => text.startsWith(heading)) ?? assert.fail();
  return [...section.matchAll(/^```sh\n(.*?)^```/gms)].map(([, block = '']) => block);
}

/** The first code span of a page's prose that has this beginning. */
export function spanOf(beginning: string, page = 'archive-recovery'): string {
  const text = readFileSync(join(ROOT, `docs/${page}.md`), 'utf8');
  const [, span] = new RegExp(`\`(${beginning}[^\`]*)\``).exec(text) ?? [];
  return span ?? assert.fail(`docs/${page}.md lacks ${beginning}`);
}

/** Runs a block in a shell with default options. Answers yes where a command asks. */
export async function attempt(block: string | undefined, env: Record<string, string>) {
  const variables = Object.entries(env).map(([name, value]) => `${name}='${value}'`);
  const commands = block?.replace(/archive (adopt|detach)/, '$& --yes') ?? assert.fail();
  const terminal = await Terminal.open({});
  return terminal.run(['set +o pipefail', ...variables, commands].join('\n'));
}

export async function run(block: string | undefined, env: Record<string, string>): Promise<string> {
  const { isOk, output } = await attempt(block, env);
  assert.ok(isOk, output);
  return output;
}
