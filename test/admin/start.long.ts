/** `fastpaca start`: its options, its output, and a local cluster. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test, type TestContext } from 'node:test';
import { VARIABLES } from '../../src/config/config.ts';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';
import { commandOf, execute } from '../support/programs.ts';

const KEY = 'abcdefghij0123456789';
const WITH_KEY = { authorization: `Bearer ${KEY}` };
const ECHO_ROW = 'Upstream echo answers, and lists 1 model: echo (4,096 tokens)';
const FASTPACA = commandOf('cli/fastpaca.js');
const env = {
  PATH: process.env['PATH'] ?? '',
  NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] ?? '',
  FASTPACA_HOST: '127.0.0.1',
  FASTPACA_BALLAST_BYTES: '0',
  FASTPACA_URL: 'for clients only',
};
const parent = mkdtempSync(join(tmpdir(), 'fastpaca start '));
const newFolder = (): string => mkdtempSync(join(parent, 'app'));
after(() => rmSync(parent, { recursive: true }));

/** Runs a command until it has printed `awaited`. */
async function launch(t: TestContext, words: string[], options: { cwd: string; awaited: string }) {
  const [command = '', ...args] = words;
  const child = spawn(command, args, { cwd: options.cwd, env });
  const closed = once(child, 'close');
  t.after(() => child.kill() && closed);
  let text = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (part) => (text += part));
  await until(options.awaited, () => text.includes(options.awaited) || child.exitCode !== null);
  assert.equal(child.exitCode, null, text);
  return { child, closed, output: () => text };
}

test('options win over variables and .env, and the log names the console', async (t) => {
  const [cwd, port] = [newFolder(), await freePort()];
  writeFileSync(join(cwd, '.env'), 'PORT=none\nFASTPACA_NODE_NAME=of-file\n');
  const options = [`--port=${port}`, '--data-dir', 'my data', '--api-key', KEY];
  const words = [...FASTPACA, 'start', ...options, '--ballast-bytes', '1024'];
  const { child, closed, output } = await launch(t, words, { cwd, awaited: '"status":"ready"' });
  const url = `http://127.0.0.1:${port}`;
  assert.equal((await call(`${url}/v1/contexts`)).status, 401);
  assert.equal((await call(`${url}/v1/contexts`, 'GET', undefined, WITH_KEY)).status, 200);
  assert.match(readdirSync(join(cwd, 'my data')).join(), /ballast/i);
  child.kill();
  assert.deepEqual(await closed, [0, null]);
  const lines = output().trim().split('\n');
  const line = lines.map((text) => JSON.parse(text)).find(({ type }) => type === 'console');
  assert.deepEqual([line.node, line.url], ['of-file', `${url}/console/`]);
});

test('a terminal shows the addresses and no log, and Ctrl-C stops the node', async (t) => {
  const [cwd, port] = [newFolder(), await freePort()];
  const line = `exec '${FASTPACA.join("' '")}' start --port ${port}`;
  const words = ['script', '-qfec', line, '/dev/null'];
  const { child, closed, output } = await launch(t, words, { cwd, awaited: 'API key' });
  assert.ok(output().includes(`Console  http://127.0.0.1:${port}/console/`), output());
  assert.ok(output().includes(`Data     ${join(cwd, 'data')}`), output());
  assert.doesNotMatch(output(), /"level"|info:|Warning/);
  assert.equal((await call(`http://127.0.0.1:${port}/health/ready`)).status, 200);
  child.stdin.write('\x03');
  assert.deepEqual(await closed, [0, null]);
});

test('--cluster runs three nodes with echo and the settings of .env, and stops them', async (t) => {
  const [cwd, port] = [newFolder(), await freePort(3)];
  writeFileSync(
    join(cwd, '.env'),
    `FASTPACA_API_KEY=${KEY}\nFASTPACA_NODE_NAME=single\nDATABASE_URL=a\n`,
  );
  const words = [...FASTPACA, 'start', '--cluster', `--port=${port}`, '--upstream', 'echo'];
  const { child, closed, output } = await launch(t, words, { cwd, awaited: ECHO_ROW });
  assert.ok(output().includes(`:${port}/console/`), output());
  assert.match(output(), /DATABASE_URL is ignored/);
  const at = (node: number): string => `http://127.0.0.1:${port + node}/v1/contexts/chat`;
  await call(at(0), 'PUT', {}, WITH_KEY);
  assert.equal((await call(at(1))).status, 401);
  assert.equal((await call(at(2), 'GET', undefined, WITH_KEY)).status, 200);
  const ask = (node: number, input: string) =>
    call(
      `http://127.0.0.1:${port + node}/v1/contexts/c/responses`,
      'POST',
      { model: 'm', input },
      WITH_KEY,
    );
  await ask(0, 'My dog is called Rex.');
  assert.match((await ask(2, 'What is my dog called?')).text, /3 messages.*Rex/);
  const jobs = await call(`http://127.0.0.1:${port}/v1/cluster/jobs`, 'GET', undefined, WITH_KEY);
  assert.match(jobs.text, /"summaries","node":"node-1","state":"ok"/);
  assert.ok(existsSync(join(cwd, 'data/cluster/node-3/db')));
  child.kill('SIGHUP');
  assert.deepEqual(await closed, [0, null]);
  for (const node of [0, 1, 2]) await assert.rejects(call(at(node)));
});

test('a signal that a launcher repeats does not kill the nodes', async (t) => {
  const [cwd, port] = [newFolder(), await freePort()];
  const words = [
    ...FASTPACA,
    'start',
    '--cluster',
    '--nodes=1',
    `--port=${port}`,
    '--upstream=echo',
  ];
  const { child, closed } = await launch(t, words, { cwd, awaited: ECHO_ROW });
  // Two of a kind could arrive as one.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) child.kill(signal);
  assert.deepEqual(await closed, [0, null]);
  assert.match(readFileSync(join(cwd, 'data/cluster/node-1.log'), 'utf8'), /"type":"stopped"/);
});

test('a bad option is named, and nothing is written', async () => {
  const cwd = newFolder();
  const cases = {
    'start --port http': /--port: PORT is "http"/,
    'start --data-dir --check': /--data-dir needs a value/,
    'start --api-key=': /--api-key needs a value/,
    'start --prot 1': /Unknown option '--prot'/,
    'start --cert a.pem': /a node takes --tls-cert/,
    'start --database-url postgres://127.0.0.1:1/a': /no effect without --archiver-enabled/,
    'start --archiver-enabled': /--archiver-enabled: DATABASE_URL .* must be set/,
    'cluster start --log-level loud': /--log-level: FASTPACA_LOG_LEVEL is "loud"/,
    'cluster start --node-name a': /--node-name is for a single node/,
  };
  for (const [line, expected] of Object.entries(cases)) {
    const { code, out, err } = await execute('cli/fastpaca.js', line.split(' '), { cwd, env });
    assert.match(err, expected);
    assert.deepEqual([code, out, readdirSync(cwd)], [2, '', []], line);
  }
});

test('the help has an option of its own for every setting', async () => {
  const { out } = await execute('cli/fastpaca.js', ['start', '--help'], { cwd: parent, env });
  const rows = [...out.matchAll(/^ {2}(--\S+) \S+ +([A-Z_]+)$/gm)];
  const variables = new Map(rows.map(([, option, variable]) => [option, variable]));
  assert.deepEqual(new Set(variables.values()), new Set(Object.keys(VARIABLES)));
});
