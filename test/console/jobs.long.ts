/** A Postgres that stops or hangs shows in console, command line and metrics: an idle node, default settings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { ConsoleBrowser, KEY } from './setup.ts';

test('the archive fails while Postgres hangs or is stopped, and recovers by itself', async (t) => {
  const postgres = await PostgresServer.start();
  t.after(() => postgres.remove());
  const DATABASE_URL = postgres.url.replace('@', ':the-password@');
  const browser = await ConsoleBrowser.start(1, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL,
  });
  t.after(() => browser.stop());
  const { url } = browser.cluster.node(0);
  const env = { FASTPACA_URL: url, FASTPACA_API_KEY: KEY };
  const cluster = (...args: string[]) =>
    execute('cli/fastpaca.js', ['cluster', ...args], { cwd: browser.cluster.dir, env });
  const metrics = async () =>
    (await call(`${url}/metrics`, 'GET', undefined, { authorization: `Bearer ${KEY}` })).text;
  await until('a flush', async () =>
    /^fastpaca_job_last_success_seconds{name="archive"} [1-9]/m.test(await metrics()),
  );

  await browser.inAllViews('cluster-jobs', '#/cluster', async (page) => {
    const healthy = page.getByText('All 257 groups have a leader');
    const assertShown = async (cause: RegExp): Promise<void> => {
      const startedAt = performance.now();
      await page.locator('.health .warn').getByText(cause).waitFor();
      t.diagnostic(`${cause} showed after ${Math.round(performance.now() - startedAt)} ms`);
      assert.equal(await healthy.count(), 0);
      const { code, out } = await cluster('status');
      assert.equal(code, 0);
      assert.match(out, cause);
      assert.match(out, /^archive +failing /m);
      assert.doesNotMatch(out, /All 257 groups|the-password/);
      assert.match(await metrics(), /^fastpaca_job_failing{name="archive"} 1$/m);
    };
    await healthy.waitFor();

    const pids = postgres.pids();
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    await assertShown(/The archive job is failing on \S+ Postgres has not answered/).finally(() => {
      for (const pid of pids) process.kill(pid, 'SIGCONT');
    });
    await healthy.waitFor();

    await postgres.stop('fast');
    await assertShown(/The archive job is failing on \S+ connect ECONNREFUSED/);
    const doctor = await execute('cli/fastpaca.js', ['doctor'], { cwd: browser.cluster.dir, env });
    assert.match(doctor.out, /The archive job is failing/);
    assert.equal(doctor.code, 1);
    await postgres.run();
    await healthy.waitFor();
  });
  const { jobs } = JSON.parse((await cluster('jobs', '--json')).out);
  const states = jobs.map(({ name, state }: Record<string, string>) => `${name} ${state}`);
  assert.equal(
    states.join(),
    'archive ok,expiry ok,erasure ok,webhook off,summaries off,scrubber ok,backup off',
  );
});
