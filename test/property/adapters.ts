/**
 * Long runs of the oracle tests: random conversations with a framework's own store and with ours.
 *
 *   npm run property -- adapters [NAME…] [--conversations 1000] [--seed N]
 *
 * Without a name it runs all. A failure names its seed.
 */
import { spawnSync } from 'node:child_process';
import { globSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';

const ROOT = join(import.meta.dirname, '../..');

function nodeTest(file: string, name: string): string[] {
  return [process.execPath, '--test', `--test-name-pattern=${name}`, file];
}

const python = globSync('sdk/python/tests/frameworks/test_*_oracle.py', { cwd: ROOT }).map(
  (file) => {
    const module = basename(file, '.py');
    const name = module.replace(/^test_|_oracle$/g, '').replaceAll('_', '-');
    return [`python-${name}`, ['sdk/python/test.sh', `frameworks.${module}`]] as const;
  },
);
const COMMANDS = new Map<string, readonly string[]>([
  ['ai-sdk', nodeTest('test/chat/requests.long.ts', 'own route sends|with a small budget')],
  ['mastra', nodeTest('test/sdk/large-frameworks.long.ts', 'frameworks/mastra')],
  ['claude-agent-sdk', nodeTest('test/sdk/large-frameworks.long.ts', 'frameworks/claude')],
  ['openai-agents', nodeTest('test/sdk/sdk.long.ts', 'with MemorySession$')],
  ['langchain', nodeTest('test/sdk/sdk.long.ts', 'with InMemoryChatMessageHistory$')],
  ['langgraph', nodeTest('test/sdk/sdk.long.ts', 'with MemorySaver$')],
  ...python,
]);

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { conversations: { type: 'string', default: '1000' }, seed: { type: 'string' } },
});
const known = [...COMMANDS.keys()];
const unknown = positionals.find((name) => !COMMANDS.has(name));
if (unknown !== undefined) {
  console.error(`Unknown adapter: ${unknown}. The names are: ${known.join(', ')}.`);
  process.exit(2);
}

const seed = values.seed ?? String(Date.now() % 0x3fffffff);
const env = {
  ...process.env,
  ORACLE_RUNS: values.conversations,
  TEST_SEED: seed,
  ORACLE_SEED: seed,
};
for (const name of positionals.length > 0 ? positionals : known) {
  const [program = '', ...args] = COMMANDS.get(name) ?? [];
  const { status } = spawnSync(program, args, { cwd: ROOT, env, stdio: 'inherit' });
  const verdict = status === 0 ? 'passed' : 'failed';
  console.log(`${name}: ${values.conversations} conversations from seed ${seed} ${verdict}`);
  if (status !== 0) process.exitCode = 1;
}
