/**
 * Each benchmark runs at its smallest size. Left out: peers that are installed by hand, and modes
 * that are slow at any size (`recall --time`, `tenants --beside idle`, `year --from`, the restore
 * in `erasure`).
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { stringify } from 'yaml';
import { newDirectory } from '../storage/stores.ts';
import { ROOT } from '../support/programs.ts';
import { TOOLS } from '../support/tools.ts';

/** bench.long.ts and remembered.long.ts run these. */
const ELSEWHERE = ['app-url', 'cpu', 'gateway', 'live', 'main', 'remembered', 'summaries'];

const PEAK = 'peak --runs 1 --warmup 0.1 --capacity 0.1 --peak 0.5 --after 0.5 --skip 0.1';

/** Commands, and what each prints near its end. */
const RUNS: Readonly<Record<string, RegExp>> = {
  'archive --messages 150': /"messages":150,.*"exportMs":\d/,
  'archiving --nodes 1 --contexts 20 --runs 1 --seconds 0.5 --warmup 0.1':
    /backlog \| this \| \d[^]*without an archive \| \d/,
  'bill --conversations 4': /equal the ledger/,
  'changes --readers 3 --rate 20 --seconds 0.5 --warmup 0.1 --contexts 1000 --rounds 1':
    /3 of one person each \| 10( \| [\d.,]+){7} \|\n[^]*(.+, ms \| \d.+\n){5}/,
  'cold --nodes 1 --runs 1 --seconds 1 --warmup 0.1': /0 to 1 s \|\n.+\n\| this \| \d/,
  'console --conversations 2 --messages 2': /the conversation: \d+ ms/,
  'cost chats.jsonl --budget 4000 --kept 1000': /\| The newest that fit \| \d/,
  'erasure --conversations 60 --users 1 --warmup 0.1 --skip-restore': /beside appends: \d/,
  'failover --nodes 1 --contexts 20 --runs 1 --lost 0.1 --rate 10 --warmup 0.1':
    /^\| 20 \| [\d.]+ \| [1-9]\d* \| [1-4]( \| [\d.]+){2} \|$/m,
  'footprint turns 5': /^5: \d+\/s, [\d.]+ bytes per byte/m,
  'memory --imports 1 --megabytes 1 --rest 1': /1 s later( \| [1-9]\d*){4}/,
  'nodes --nodes 1,3 --contexts 4 --warmup 1 --rate 20 --runs 1 --seconds 0.5':
    /^\| 3 \| 256 to 256 \| \d+ to \d+( \| -?[\d.,]+){5} /m,
  [`${PEAK} --subject client`]: /Elections \| \d/,
  [`${PEAK} --subject plain`]: /Elections \| \d/,
  [`${PEAK} --subject python --python ${TOOLS}/python/bin/python`]: /Elections \| \d/,
  [`${PEAK} --subject app-url`]: /gave (\d+) answers, and \1 are stored/,
  [`${PEAK} --subject context-url`]: /gave (\d+) answers, and \1 are stored/,
  'people --contexts 1000 --rounds 1': /By updated_at: median, ms \| \d/,
  'recall locomo.json': /^all +100.0% of 2 /m,
  'recall locomo.json --embeddings echo': /^all +100.0% of 2 /m,
  'recall locomo.json --among 100': /^\| meaning \| \d[^]* vectors take /m,
  'recall locomo.json --window': /recall_tokens 1000:[^]*^all +100.0% of 2 /m,
  'recordings .': /Last answers, from the log: as written/,
  'recovery --kills 1 --messages 10': /1 kills \| p50 \d/,
  'rolling --rounds 1 --writers 32': /acknowledged message \| 0, 0, 0 /,
  'scale --contexts 60 --runs 2 --warmup 0.1 --rest 0.1':
    /^\| this \| 60 \| [\d.]+ \([\d.]+ to [\d.]+\) \| /m,
  'sizing --calls 2 --only screenshot': /screenshot( \| [\d.]+){4}/,
  'sql --messages 10000': /(\| .+ \| [\d.,]+ \|\n){10}/,
  'streams --subscribers 2 --seconds 1 --warmup 0.1': /one context each \| 1\/s \| [1-9]/,
  'tenants --beside busy --seconds 1 --rounds 1 --warmup 0.1': /windows \| \d/,
  'year --contexts 1000 --turns 1 --starts 1 --warmup 0.1': /cold conversation, ms \| \d/,
};

const QUESTION = { role: 'user', content: 'Where is the bicycle?' };
const ANSWER = { role: 'assistant', content: 'The bicycle is in the shed.' };
const LOCOMO_SAMPLE = {
  conversation: { session_1: [{ speaker: 'Ada', dia_id: 'D1:1', text: ANSWER.content }] },
  qa: [{ question: QUESTION.content, evidence: ['D1:1'], category: 1 }],
};
const INTERACTION = {
  request: {
    method: 'POST',
    uri: 'http://127.0.0.1/v1/chat/completions',
    parsed_body: { model: 'gpt-4o', messages: [QUESTION] },
  },
  response: {
    status: { code: 200 },
    headers: {},
    parsed_body: { choices: [{ index: 0, message: ANSWER, finish_reason: 'stop' }] },
  },
};

const cwd = newDirectory();
const messages = [QUESTION, ANSWER].map(({ role, content }) => ({
  role,
  parts: [{ type: 'text', text: content }],
}));
writeFileSync(join(cwd, 'chats.jsonl'), JSON.stringify({ messages }));
writeFileSync(join(cwd, 'locomo.json'), JSON.stringify([LOCOMO_SAMPLE, LOCOMO_SAMPLE]));
writeFileSync(join(cwd, 'cassette.yaml'), stringify({ interactions: [INTERACTION] }));

function bench(command: string) {
  const args = [join(ROOT, 'scripts/run.ts'), 'bench', ...command.split(' ')];
  return promisify(execFile)(process.execPath, args, { cwd });
}

test('no program lacks a run', () => {
  const programs = readdirSync(join(ROOT, 'bench/programs')).map((file) => basename(file, '.ts'));
  const names = Object.keys(RUNS).map((command) => command.split(' ')[0]);
  assert.deepEqual(new Set([...names, ...ELSEWHERE]), new Set(programs));
});

for (const [command, printed] of Object.entries(RUNS)) {
  test(command, async () => {
    const { stdout } = await bench(command);
    assert.match(stdout, printed);
    assert.doesNotMatch(stdout, /NaN|undefined|Infinity/);
  });
}

test('a peer gets the same warm-up as the store', async () => {
  const sizes = '--quick --nodes 1 --contexts 2 --clients 2 --messages-each 4 --seconds 0.1';
  const { stderr } = await bench(`--scenario turns --against postgres --warmup 0.2 ${sizes}`);
  const warmed = stderr.match(/(?<=^Warm-up of )\w+(?=: .* for 0\.180 s)/gm);
  assert.deepEqual(warmed, ['fastpaca', 'postgres']);
});

test('a missing file or checkout, and sizes that contradict each other, exit with 2', async () => {
  for (const command of [
    'recall none.json',
    'year --from none',
    'erasure --conversations 10',
    'scale --nodes 4',
    'peak --after 5',
  ]) {
    await assert.rejects(bench(command), { code: 2 }, command);
  }
});
