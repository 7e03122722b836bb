/** The first screen of the README, run as printed: a real node, and a stand-in for the model. */
import assert from 'node:assert/strict';
import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { promisify } from 'node:util';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';

const ANSWER = '{"choices":[{"message":{"role":"assistant","content":"Hello Ada!"}}]}';
const PATH = process.env['PATH'];
const missing = ['curl', 'jq'].filter((tool) => spawnSync(tool, ['--version']).status !== 0);
const skip = missing.length > 0 && `not on PATH: ${missing.join(', ')}`;

/** Runs the command in the checkout, with a port and data of its own. */
async function startNode(t: TestContext, command: string) {
  const home = mkdtempSync(join(tmpdir(), 'fastpaca-readme-'));
  const env = {
    PATH,
    HOME: home,
    PORT: String(await freePort()),
    FASTPACA_HOST: '127.0.0.1',
    FASTPACA_RAFT_DATA_DIR: join(home, 'data'),
    // npx must find the command in the checkout, not in a registry.
    npm_config_offline: 'true',
    npm_config_update_notifier: 'false',
  };
  const shell = spawn('bash', ['-c', command], { cwd: ROOT, env, detached: true });
  const output = Promise.all([text(shell.stdout), text(shell.stderr)]);
  let isClosed = false;
  shell.on('close', () => (isClosed = true));
  t.after(async () => {
    if (shell.pid !== undefined && !isClosed) process.kill(-shell.pid, 'SIGKILL');
    await output;
    rmSync(home, { recursive: true, force: true });
  });
  const url = `http://127.0.0.1:${env.PORT}`;
  await until('the node to be ready', async () => {
    if (shell.exitCode !== null) assert.fail((await output).join(''));
    return (await call(`${url}/health/ready`).catch(() => null))?.status === 200;
  });
  const stop = async (): Promise<string> => {
    // Bash has become npx. The server holds the pipes open.
    shell.kill('SIGTERM');
    await until('the node to end', () => isClosed);
    return (await output).join('');
  };
  return { url, stop };
}

/** A model that records its requests. */
async function startModel(t: TestContext): Promise<{ url: string; requests: string[][] }> {
  const requests: string[][] = [];
  const server = createServer(async (request, response) => {
    const { authorization = '', 'content-type': type = '' } = request.headers;
    requests.push([await text(request), `${request.method} ${request.url}`, authorization, type]);
    response.end(ANSWER);
  });
  const port = await freePort();
  await once(server.listen(port, '127.0.0.1'), 'listening');
  t.after(() => void server.close());
  return { url: `http://127.0.0.1:${port}/v1`, requests };
}

test('the README starts a node, writes, and sends the window to a model', { skip }, async (t) => {
  const [screen = ''] = readFileSync(join(ROOT, 'README.md'), 'utf8').split('\n## ');
  const [first = '', ...rest] = [...screen.matchAll(/^```sh\n(.*?)^```/gms)].map(([, sh]) => sh);
  const start = /^npm ci && (.*)\nnpm test\b/.exec(first)?.[1] ?? assert.fail(first);
  const [node, model] = await Promise.all([startNode(t, start), startModel(t)]);

  const script = rest.join('').replaceAll('http://localhost:4000', node.url);
  assert.doesNotMatch(script, /localhost|(?<!OPENAI_BASE_URL:-)https:/, 'calls another server');
  const env = { PATH, OPENAI_BASE_URL: model.url, OPENAI_API_KEY: 'key' };
  const { stdout } = await promisify(execFile)('bash', ['-euo', 'pipefail', '-c', script], { env });

  const [written = '', window = '', answer] = stdout.split(/(?<=\})\s*(?=\{)/);
  const messages = [{ role: 'user', content: 'My name is Ada.' }];
  assert.partialDeepStrictEqual(JSON.parse(written), { seq: 1 });
  assert.partialDeepStrictEqual(JSON.parse(window), { messages, token_budget: 8000 });
  assert.equal(answer, ANSWER);
  const [body = '', ...head] = model.requests.flat();
  assert.deepEqual(head, ['POST /v1/chat/completions', 'Bearer key', 'application/json']);
  assert.deepEqual(JSON.parse(body), { model: 'gpt-5-mini', messages });

  await t.test('a SIGTERM to npx alone stops the node in order', async () => {
    assert.match(await node.stop(), /"type":"stopped"/);
  });
});
