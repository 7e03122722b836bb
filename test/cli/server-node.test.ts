/** The choice of a Node for the server, where the running one cannot ignore an offer of h2c. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { newDirectory } from '../storage/stores.ts';

const MODULE = new URL('../../cli/src/server-node.ts', import.meta.url).href;
/** Servers before Node 22.21 and 24.9 lack this property. */
const AS_OLD_NODE = `
  const { createServer } = http;
  http.createServer = () => {
    const server = createServer();
    delete server.shouldUpgradeCallback;
    return server;
  };`;

/** Runs `chooseNode` with a PATH that has only this script as `npm`. */
function choose(npm: string, { isOld = true, willListen = true } = {}) {
  const folder = newDirectory();
  writeFileSync(join(folder, 'npm'), `#!/bin/sh\n${npm}\n`, { mode: 0o755 });
  const code = `import http from 'node:http'; ${isOld ? AS_OLD_NODE : ''}
    const { chooseNode } = await import('${MODULE}');
    console.log(chooseNode('26.0.0', { willListen: ${willListen} }));`;
  const options = { env: { PATH: folder }, encoding: 'utf8' } as const;
  const { stdout, stderr } = spawnSync(
    process.execPath,
    ['--input-type=module', '-e', code],
    options,
  );
  return { chosen: stdout.trim(), stderr };
}

const FETCHES = 'echo v26.0.0/cache/node';

test('a server moves to a newer Node if this one would refuse Java', () => {
  assert.deepEqual(choose(FETCHES), { chosen: '/cache/node', stderr: '' });
});

test('if npm cannot fetch that Node, the server stays and warns', () => {
  const { chosen, stderr } = choose('echo no network >&2; exit 1');
  assert.equal(chosen, 'null');
  assert.match(stderr, /Java's HttpClient.*Node 22\.21, 24\.9 or newer.*no network/s);
});

test('a Node that ignores the offer stays, and so does a command that does not listen', () => {
  assert.deepEqual(choose(FETCHES, { isOld: false }), { chosen: 'null', stderr: '' });
  assert.deepEqual(choose(FETCHES, { willListen: false }), { chosen: 'null', stderr: '' });
});
