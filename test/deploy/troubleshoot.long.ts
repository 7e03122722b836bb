/** docs/troubleshoot.md lists every refused start, readiness status and alert. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { READINESS_LEVELS } from '../../src/cluster/health.ts';
import { DISK_FORMAT } from '../../src/base/constants.ts';
import { addChecksum, NODE_KEY, writeU32 } from '../../src/storage/disk-format.ts';
import { freePort } from '../support/ports.ts';
import { until } from '../support/processes.ts';
import { commandOf, ROOT, SERVER } from '../support/programs.ts';
import { withRows } from '../storage/stores.ts';

const [PROGRAM, ...ARGUMENTS] = commandOf(SERVER);
const QUIET = { FASTPACA_LOG_LEVEL: 'silent', FASTPACA_BALLAST_BYTES: '0', NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] ?? '' };
const page = readFileSync(join(ROOT, 'docs/troubleshoot.md'), 'utf8');

/** Rows of the table below a heading, as lists of their cells. */
function rows(heading: string): string[][] {
  const section = page.split(`\n## ${heading}\n`)[1]?.split('\n## ')[0] ?? '';
  return [...section.matchAll(/^\| (.*) \|$/gm)].map(([, row = '']) => row.split(' | ')).slice(1);
}

test('exactly the readiness statuses are listed', () => {
  const documented = rows('Nodes that do not get ready').map(([status = '']) => status.replaceAll('`', ''));
  assert.deepEqual(['ready', ...documented].sort(), Object.keys(READINESS_LEVELS).sort());
});

test('exactly the existing alerts are listed', () => {
  const alerts = [...readFileSync(join(ROOT, 'deploy/prometheus/alerts.yml'), 'utf8').matchAll(/- alert: (\w+)/g)].map(([, name]) => name);
  const told = rows('Alerts').flatMap(([names = '']) => [...names.matchAll(/`(\w+)`/g)].map(([, name]) => name));
  assert.deepEqual(told.sort(), alerts.sort());
});

test('the messages of refused starts are listed', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'fastpaca-refusals-'));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  chmodSync(dir, 0o755);
  const told = rows('Starts that are refused').map(([phrase = '']) => phrase.replaceAll('`', '').replace('…', ''));
  const seen: string[] = [];
  const refuse = (phrase: string, env: Record<string, string>, uid?: number): void => {
    const { status, stderr } = spawnSync(PROGRAM, ARGUMENTS, { env: { ...QUIET, ...env }, encoding: 'utf8', timeout: 20_000, ...(uid === undefined ? {} : { uid }) });
    assert.equal(status, 2, `${phrase}: ${stderr}`);
    assert.match(stderr, /^fastpaca: [^\n]+\n$/, 'one line');
    assert.ok(stderr.includes(phrase), `${phrase}: ${stderr}`);
    assert.ok(told.some((line) => line.trim() === phrase), `${phrase} is not on the page`);
    seen.push(phrase);
  };
  refuse('allowed:', { PORT: 'x' });
  refuse('is not a known variable', { FASTPACA_PROT: '1' });
  refuse('is set but empty', { FASTPACA_API_KEY: '' });
  refuse('must be set where', { FASTPACA_ARCHIVER_ENABLED: 'true' });
  refuse('has no key', { FASTPACA_HOST: '0.0.0.0' });
  refuse('could spend', { FASTPACA_HOST: '0.0.0.0', FASTPACA_UPSTREAM_URL: 'http://127.0.0.1:1', FASTPACA_UPSTREAM_KEY: 'k' });
  refuse('cannot read', { FASTPACA_TLS_CERT: join(dir, 'crt'), FASTPACA_TLS_KEY: join(dir, 'key'), FASTPACA_RAFT_DATA_DIR: join(dir, 'tls') });
  refuse('cannot be used', { FASTPACA_KEYS_FILE: join(dir, 'keys.json'), FASTPACA_RAFT_DATA_DIR: join(dir, 'keys') });
  refuse('cannot be written', { FASTPACA_AUDIT: join(dir, 'absent/audit.jsonl'), FASTPACA_RAFT_DATA_DIR: join(dir, 'audit') });

  const taken = createServer().listen(0, '127.0.0.1');
  t.after(() => taken.close());
  await once(taken, 'listening');
  const address = taken.address();
  refuse('cannot listen', { FASTPACA_HOST: '127.0.0.1', PORT: String(typeof address === 'object' ? address?.port : 0), FASTPACA_RAFT_DATA_DIR: join(dir, 'taken') });

  const env = { FASTPACA_NODE_NAME: 'one', FASTPACA_RAFT_DATA_DIR: join(dir, 'one'), PORT: String(await freePort()), FASTPACA_HOST: '127.0.0.1', ...QUIET };
  const running = spawn(PROGRAM, ARGUMENTS, { env, stdio: 'ignore' });
  t.after(() => running.kill('SIGKILL'));
  await until('the node to be alive', async () => (await fetch(`http://127.0.0.1:${env.PORT}/health/live`).catch(() => null))?.status === 200);
  refuse('Resource temporarily unavailable', { ...env, PORT: String(await freePort()) });
  running.kill('SIGTERM');
  await once(running, 'exit');
  refuse('this data directory belongs to node', { ...env, FASTPACA_NODE_NAME: 'two' });

  if (process.getuid?.() === 0) {
    mkdirSync(join(dir, 'roots'), { mode: 0o700 });
    refuse('permission denied', { FASTPACA_RAFT_DATA_DIR: join(dir, 'roots/data') }, 65_534);
  }
  const laterFormat = new Uint8Array(4);
  writeU32(laterFormat, 0, DISK_FORMAT + 1);
  await withRows(env.FASTPACA_RAFT_DATA_DIR, (db) => db.put(NODE_KEY, addChecksum(NODE_KEY, laterFormat)));
  refuse('is in disk format', env);
  await withRows(env.FASTPACA_RAFT_DATA_DIR, (db) => db.put(NODE_KEY, laterFormat));
  refuse('is damaged', env);
  if (process.getuid?.() !== 0) seen.push('permission denied');
  assert.deepEqual(told.map((phrase) => phrase.trim()).sort(), seen.sort(), 'the page tells of refusals that nobody has seen');
});
