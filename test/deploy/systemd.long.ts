/** The systemd unit: systemd accepts it, its sandbox is strict, and a running server fits in it. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { VARIABLES } from '../../src/config/config.ts';
import { MODEL_ANSWERS_MS } from '../../src/base/constants.ts';
import { STOP_MS } from '../../src/lifecycle.ts';
import { freePort } from '../support/ports.ts';
import { until } from '../support/processes.ts';
import { commandOf, execute, ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';
import { allowedCalls, privilegesOf, settingOf, unitText, verifyUnits } from './systemd.ts';

const UNIT = 'fastpaca.service';
const text = unitText(UNIT);
/**
 * Findings of `systemd-analyze security` that the server needs: network sockets, read-only files of the machine,
 * /proc/meminfo, executable memory for V8, and `setpriority` for worker threads.
 */
const OPEN = ['DeviceAllow', 'IPAddressDeny', 'MemoryDenyWriteExecute', 'PrivateMounts', 'PrivateNetwork', 'ProcSubset', 'RestrictAddressFamilies_AF_INET_INET6', 'RestrictAddressFamilies_AF_NETLINK', 'RestrictAddressFamilies_AF_UNIX', 'RootDirectoryOrRootImage', 'SystemCallFilter_resources'];
/** Bounds, and settings that DynamicUser= and others imply. They are explicit so that they outlast those. */
const SAID: Readonly<Record<string, string>> = {
  NoNewPrivileges: 'yes', ProtectSystem: 'strict', ProtectHome: 'yes', PrivateTmp: 'yes', RestrictSUIDSGID: 'yes', RemoveIPC: 'yes', AmbientCapabilities: '', DevicePolicy: 'closed',
  KeyringMode: 'private', StateDirectoryMode: '0700', MemoryMax: '4G', LimitNOFILE: '65536', Restart: 'on-failure', EnvironmentFile: '/etc/fastpaca/fastpaca.env',
  LoadCredential: 'fastpaca.env:/etc/fastpaca/fastpaca.env',
};

const said = (name: string): string[] => settingOf(UNIT, name);

test('systemd finds neither errors nor needless privileges in the units', async () => {
  assert.equal(await verifyUnits(), '');
  for (const unit of [UNIT, 'fastpaca-backup.service']) assert.deepEqual((await privilegesOf(unit)).filter((name) => !OPEN.includes(name)), [], unit);
});

test('redundant and optional settings are explicit', () => {
  for (const [name, value] of Object.entries(SAID)) assert.deepEqual(said(name), [value], name);
  // Only processors with memory keys make V8 use them, and only a connection shows that a family is missing.
  assert.match(said('SystemCallFilter')[0] ?? '', /@pkey/);
  assert.deepEqual(said('RestrictAddressFamilies')[0]?.split(' '), ['AF_INET', 'AF_INET6', 'AF_UNIX', 'AF_NETLINK']);
});

test('it fits the server: stop timeout, exit codes, variables, files', async () => {
  assert.ok(Number(said('TimeoutStopSec')[0]) * 1000 >= STOP_MS + MODEL_ANSWERS_MS + 5000);
  const { code } = await execute('cli/fastpaca.js', ['start'], { cwd: ROOT, env: { PORT: 'not-a-port' } });
  assert.deepEqual(said('RestartPreventExitStatus'), [String(code)], 'systemd must not retry a refused start');
  for (const pair of said('Environment').join(' ').split(' ')) {
    const [name = ''] = pair.split('=');
    assert.ok(name === 'NODE_ENV' || name === 'NODE_COMPILE_CACHE' || name in VARIABLES, name);
  }
  assert.equal(said('ExecStart')[0], '/usr/local/bin/fastpaca start');
  assert.equal(`/var/cache/${said('CacheDirectory')[0]}`, /NODE_COMPILE_CACHE=(\S+)/.exec(text)?.[1]);
  assert.equal(`/var/log/${said('LogsDirectory')[0]}`, /FASTPACA_AUDIT=(\S+)\/audit/.exec(readFileSync(join(ROOT, 'docs/install.md'), 'utf8'))?.[1]);
  assert.equal(`/var/lib/${said('StateDirectory')[0]}`, /FASTPACA_RAFT_DATA_DIR=(\S+)/.exec(text)?.[1]);
});

test('a working server makes no system call that the filter blocks', async (t) => {
  const allowed = await allowedCalls(UNIT);
  const dir = mkdtempSync(join(tmpdir(), 'fastpaca-calls-'));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  const port = await freePort();
  const key = 'key-of-the-backend';
  writeFileSync(join(dir, 'keys.json'), JSON.stringify([{ name: 'backend', key_sha256: hash('sha256', key), rights: ['write'] }]));
  const access = { FASTPACA_KEYS_FILE: join(dir, 'keys.json'), FASTPACA_AUDIT: join(dir, 'audit.jsonl') };
  const env = { ...access, PATH: process.env['PATH'] ?? '', PORT: String(port), FASTPACA_HOST: '127.0.0.1', FASTPACA_RAFT_DATA_DIR: join(dir, 'data'), FASTPACA_LOG_LEVEL: 'silent' };
  const child = spawn(tool('strace'), ['-f', '-qq', '-e', 'signal=none', '-e', 'trace=all', '-o', join(dir, 'calls'), ...commandOf('cli/fastpaca.js'), 'start'], { cwd: dir, env, stdio: 'ignore' });
  t.after(() => child.kill('SIGKILL'));
  const url = `http://127.0.0.1:${port}`;
  await until('the traced server to be ready', async () => (await fetch(`${url}/health/ready`).catch(() => null))?.status === 200, 40_000);
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${key}` };
  await fetch(`${url}/v1/contexts/a`, { method: 'PUT', headers, body: '{}' });
  const message = { role: 'user', parts: [{ type: 'text', text: 'hello '.repeat(20_000) }] };
  assert.equal((await fetch(`${url}/v1/contexts/a/messages`, { method: 'POST', headers, body: JSON.stringify({ message }) })).status, 201);
  assert.equal((await fetch(`${url}/metrics`)).status, 200);
  const server = Number(readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').trim().split(' ')[0]);
  process.kill(server, 'SIGTERM');
  await once(child, 'exit');
  assert.match(readFileSync(access.FASTPACA_AUDIT, 'utf8'), /"who":"backend"/);
  const made = new Set([...readFileSync(join(dir, 'calls'), 'utf8').matchAll(/^\d+ +(\w+)\(/gm)].map(([, call = '']) => call));
  assert.ok(made.has('fdatasync') && made.size > 40, `${made.size} system calls seen`);
  assert.deepEqual([...made].filter((call) => !allowed.has(call)), []);
});
