/** The packed command line, installed in an empty folder, against a node with TLS. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { newDirectory } from '../storage/stores.ts';
import { Authority } from '../support/certificates.ts';
import { freePort } from '../support/ports.ts';
import { NodeProcess, until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';
import { SHAPES } from './shapes.ts';

const run = promisify(execFile);

test('the package works, also over TLS', async (t) => {
  const folder = newDirectory();
  const authority = await Authority.create(folder, 'authority');
  const { cert, key } = await authority.issue('node');
  const port = await freePort();
  const node = new NodeProcess('node-1', port, join(folder, 'data'), { FASTPACA_NODE_NAME: 'node-1', FASTPACA_HOST: '127.0.0.1', FASTPACA_RAFT_DATA_DIR: join(folder, 'data'), FASTPACA_BALLAST_BYTES: '0', PORT: String(port), FASTPACA_TLS_CERT: cert, FASTPACA_TLS_KEY: key });
  node.start();
  t.after(() => node.kill('SIGKILL'));

  const { stdout: packed } = await run('npm', ['pack', '--silent', '--pack-destination', folder, '--workspace', 'cli'], { cwd: ROOT });
  await writeFile(join(folder, 'package.json'), '{}');
  await run('npm', ['install', '--no-audit', '--no-fund', '--prefer-offline', join(folder, packed.trim().split('\n').at(-1) ?? '')], { cwd: folder });
  const env = { FASTPACA_URL: `https://127.0.0.1:${port}`, FASTPACA_TLS_CA: authority.cert };
  const fastpaca = async (...args: string[]): Promise<string> => {
    const { stdout, stderr } = await run(process.execPath, ['node_modules/.bin/fastpaca', ...args], { cwd: folder, env });
    assert.equal(stderr, '', args.join(' '));
    return stdout;
  };
  await until('the node to be ready', () => fastpaca('cluster', 'status').then(() => true, () => false));
  for (const { name, format, messages } of SHAPES) {
    await writeFile(join(folder, `${name}.json`), JSON.stringify(messages));
    assert.match(await fastpaca('import', `${name}.json`), /^Imported 1 conversation/);
    assert.deepEqual(JSON.parse(await fastpaca('export', name, '--format', format)).messages, messages);
    assert.match(await fastpaca('show', name), /▸ find_order \{"id":17\}\n {4}→ shipped/);
  }
  assert.equal(await fastpaca('doctor', '--all'), `${SHAPES.length} conversations checked, no problems.\n`);
  assert.match(await fastpaca('complete', '--', 'show', 'open'), /^openai/);
  await assert.rejects(fastpaca('ls', '--ca', cert), { code: 3 });
});
