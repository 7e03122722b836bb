/** The quick starts as a newcomer follows them: each in an empty folder, with the newest packages of the registries. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { ClusterProcesses } from '../support/processes.ts';
import { startModel } from './model.ts';
import { packClient } from './package.ts';
import { environmentOf, playQuickStart, quickStartsOf } from './quickstarts.ts';

const run = promisify(execFile);
const [app, cluster, model] = await Promise.all([packClient(), ClusterProcesses.start(1), startModel()]);
after(async () => {
  model.close();
  await cluster.stop();
});
/** Holds the packed client, where the commands look for it. */
const home = dirname(app);
const env = { ...environmentOf(cluster.node(0).url, model.url), npm_config_cache: process.env['npm_config_cache'] ?? join(process.env['HOME'] ?? '', '.npm') };

for (const start of quickStartsOf('js')) {
  test(`${start.file} runs with the packed client`, async () => {
    const folder = join(home, start.file.replace('.', '-'));
    mkdirSync(folder);
    for (const command of start.installs) await run('bash', ['-c', command], { cwd: folder, env: { ...env, HOME: home } });
    await playQuickStart(start, folder, env);
  });
}

for (const start of quickStartsOf('python')) {
  test(`${start.file} runs with the wheel`, async () => {
    const folder = join(home, start.file.replace('.', '-'));
    // pip builds in the folder of the source.
    cpSync(join(import.meta.dirname, '../../sdk/python'), join(folder, 'sdk/python'), { recursive: true, filter: (path) => !/\/(\.\w+|build|__pycache__|[\w.]+\.egg-info)$/.test(path) });
    await run('python3', ['-m', 'venv', 'venv'], { cwd: folder });
    const python = { ...env, PATH: [join(folder, 'venv/bin'), process.env['PATH']].join(delimiter) };
    for (const command of start.installs) await run('bash', ['-c', command], { cwd: folder, env: python });
    await playQuickStart(start, folder, python);
  });
}

test('every framework has a quick start', () => {
  assert.equal(quickStartsOf('js').length, 4);
  assert.equal(quickStartsOf('python').length, 2);
});
