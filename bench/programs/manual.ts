/** Measures the manual's figures with the other programs, and writes each section as it ends. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { messageOf } from '../../src/base/errors.ts';
import { operand, someOf, toggle } from '../flags.ts';
import { FILES } from '../manual/needs.ts';
import { SECTIONS, type Command, type Section } from '../manual/sections.ts';
import { refuse, startProgram } from '../program.ts';
import { dayAndMachine } from '../report/markdown.ts';
import { aroundBlock, writeBlock } from '../report/page.ts';
import { HERE } from '../subjects/fastpaca.ts';

const options = startProgram('manual [SECTIONS]', {
  sections: operand(someOf(SECTIONS, 'what is measured')),
  ...FILES,
  quick: toggle('tries the commands at tiny sizes, and writes nothing'),
});

function pageOf({ page = 'benchmarks.md' }: Section): string {
  return join(HERE, 'docs', page);
}

function problemsOf(section: Section): string[] {
  const markers = () => aroundBlock(pageOf(section), section.name);
  return [...section.needs, markers].flatMap((check) => {
    try {
      check(options);
      return [];
    } catch (error) {
      return [`${section.name}: ${messageOf(error)}`];
    }
  });
}

/** Logs all that the program prints, since the manual shows only a part. */
async function run({ line, args = [], full = '', quick = '' }: Command): Promise<string> {
  const command = `${line} ${options.quick ? quick : full}`.trim();
  console.error(`\n${process.uptime().toFixed(0)} s: npm run bench -- ${command}`, ...args);
  const all = [join(HERE, 'scripts/run.ts'), 'bench', ...command.split(' '), ...args];
  const child = spawn(process.execPath, all, { stdio: ['ignore', 'pipe', 'inherit'] });
  process.once('exit', () => child.kill());
  const [printed, [code, signal]] = await Promise.all([text(child.stdout), once(child, 'exit')]);
  console.error(printed);
  if (code !== 0) throw new Error(`"${command}" ended with ${code ?? signal}`);
  return printed;
}

async function renew(section: Section): Promise<void> {
  const block = await section.measure(run, options);
  console.log(`${block}\n`);
  if (options.quick) return;
  writeBlock(pageOf(section), section.name, block);
  if (section.page === undefined) {
    writeBlock(pageOf(section), 'machine', `Measured on ${dayAndMachine()}.`);
  }
}

const problems = options.sections.flatMap(problemsOf);
if (problems.length > 0) refuse(`${problems.join('\n')}\nSee bench/README.md.`);

const failed: string[] = [];
for (const section of options.sections) {
  try {
    await renew(section);
  } catch (error) {
    console.error(`${section.name}: ${messageOf(error)}`);
    failed.push(section.name);
  }
}
if (failed.length > 0) {
  console.error(`These sections failed, and keep their old figures: ${failed.join()}`);
  process.exitCode = 1;
}
