/** The cases of calls.ts and faults.ts in the other runtimes that the client supports. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { launchChromium } from '../support/chromium.ts';
import { tool } from '../support/tools.ts';
import { compileCases } from './package.ts';
import { app, cluster, placeOf, url } from './setup.ts';

/** Folders of test/tools/install.sh, and how each runs a file. */
const RUNTIMES = {
  bun: ['bun', '--no-install'],
  deno: ['deno', 'run', '--allow-all', '--node-modules-dir=manual'],
} as const;
const MAIN = `
  import * as sdk from './node_modules/@fastpaca/client/dist/index.js';
  import { runAll } from './tests/test/sdk/all.js';
  export const run = (place) => runAll(sdk, place);`;

await compileCases(app);
writeFileSync(join(app, 'page.mjs'), MAIN);
writeFileSync(
  join(app, 'main.mjs'),
  `${MAIN.replace(/'[^']+'/, "'@fastpaca/client'")}
  await run(JSON.parse(process.argv[2]));
  console.log('passed');`,
);
after(() => cluster.stop());

for (const [name, [program, ...flags]] of Object.entries(RUNTIMES)) {
  test(`the client works in ${name}`, async () => {
    const args = [...flags, 'main.mjs', JSON.stringify(placeOf(name))];
    const options = { cwd: app, env: { HOME: app, DENO_NO_UPDATE_CHECK: '1' }, timeout: 300_000 };
    const { stdout } = await promisify(execFile)(tool(program, name), args, options);
    assert.equal(stdout, 'passed\n');
  });
}

test('the client works in Chromium', async (t) => {
  // Without the feature, the page can call other local ports.
  const browser = await launchChromium('--disable-features=LocalNetworkAccessChecks');
  t.after(() => browser.close());
  const page = await browser.newPage();
  // Pages of other origins can only read, so this one seems to come from the node.
  await page.route(`${url}/app/**`, (route) => {
    const path = new URL(route.request().url()).pathname.slice('/app/'.length);
    if (path === '') return route.fulfill({ contentType: 'text/html', body: '' });
    return route.fulfill({ path: join(app, path), contentType: 'text/javascript' });
  });
  await page.goto(`${url}/app/`);
  const place = JSON.stringify(placeOf('chromium'));
  await page.evaluate(`import('/app/page.mjs').then(({ run }) => run(${place}))`);
});
