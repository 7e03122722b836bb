/** Environment files in real processes. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { newDirectory } from '../storage/stores.ts';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';
import { commandOf, execute, ROOT } from '../support/programs.ts';

const KEY = 'abcdefghij0123456789';
const cwd = newDirectory();

const STARTS = {
  'node --env-file': [process.execPath, '--env-file=.env', join(ROOT, 'src/main.ts')],
  'fastpaca start': [...commandOf('cli/fastpaca.js'), 'start'],
};
for (const [name, [command = '', ...args]] of Object.entries(STARTS)) {
  test(`${name} uses an API key that follows a byte order mark`, async (t) => {
    const port = await freePort();
    const settings = `FASTPACA_HOST=127.0.0.1\nPORT=${port}\nFASTPACA_RAFT_DATA_DIR=data-${port}\n`;
    writeFileSync(join(cwd, '.env'), `\ufeffFASTPACA_API_KEY=${KEY}\n${settings}`);
    const env = {
      PATH: process.env['PATH'],
      FASTPACA_BALLAST_BYTES: '0',
      NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'],
    };
    const child = spawn(command, args, { cwd, env, stdio: ['ignore', 'pipe', 'inherit'] });
    t.after(() => child.kill('SIGKILL'));
    let log = '';
    child.stdout.on('data', (chunk) => (log += String(chunk)));
    await until('the start', () => log.includes('"status":"ready"') || child.exitCode !== null);
    const url = `http://127.0.0.1:${port}/v1/contexts`;
    assert.equal((await call(url)).status, 401);
    assert.equal(
      (await call(url, 'GET', undefined, { authorization: `Bearer ${KEY}` })).status,
      200,
    );
    assert.match(log, /"type":"env_file","file":"[^"]+\.env"/);
    assert.ok(existsSync(join(cwd, `data-${port}`)));
    child.kill('SIGTERM');
    assert.deepEqual(await once(child, 'exit'), [0, null]);
  });
}

test('a bad .env stops a start that reads it, and no other', async () => {
  writeFileSync(join(cwd, '.env'), `FASTPACA_API_KEY: ${KEY}`);
  const { code, err } = await execute('src/main.ts', ['--dotenv'], {
    cwd,
    env: { FASTPACA_HOST: '127.0.0.1' },
  });
  assert.equal(code, 2);
  assert.match(err, /\.env, line 1: FASTPACA_API_KEY is not understood/);
  // `fastpaca start` always reads it.
  if (process.env['TEST_PROGRAM']) return;
  assert.equal((await execute('src/main.ts', ['--check'], { cwd, env: {} })).code, 0);
});
