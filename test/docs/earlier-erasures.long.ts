/** The changelog's command finds the copies that an erasure of 0.5.0 has left. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { say, serveModel } from '../support/model/index.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';
import { releasedServer, RELEASES } from '../support/released.ts';

let answers = 0;
const model = await serveModel((seen) =>
  say(seen, `Answer ${++answers}, on the matter asked about.`),
);
const cluster = await ClusterProcesses.create(1, { FASTPACA_UPSTREAM_URL: model.url });
after(() => cluster.stop().then(model.close));
const node = cluster.node(0);
const api = (path: string, method = 'GET', body?: object) =>
  call(`${node.url}/v1${path}`, method, body);

/** A chat whose user edits her third question, so that the gateway forks it. */
async function forkedChat(user: string): Promise<{ original: string; copy: string }> {
  const ids = [];
  let messages: object[] = [];
  for (let turn = 0; turn < 7; turn++) {
    if (turn === 6) messages = messages.slice(0, 4);
    messages.push({ role: 'user', content: `Question ${turn} of ${user}` });
    const body = { model: 'gpt-4o', messages, user };
    const { headers, text } = await api('/apps/shop/chat/completions', 'POST', body);
    messages.push(JSON.parse(text).choices[0].message);
    ids.push(headers.get('fastpaca-context') ?? '');
  }
  return { original: ids[0] ?? '', copy: ids[6] ?? '' };
}

test("the changelog's command lists the families in which 0.5.0 has erased", async () => {
  // The packages for traces of earlier releases are not installed.
  await node.startReady({ OTEL_SDK_DISABLED: 'true' }, releasedServer(RELEASES[11]));
  const [purged, erased] = [await forkedChat('ada'), await forkedChat('bob')];
  await forkedChat('cy');
  const purge = () => api(`/contexts/${purged.original}?purge=true`, 'DELETE');
  await until('the purge', async () => (await purge()).status === 204);
  await api(`/contexts/${erased.copy}/messages/1?erase=true`, 'DELETE');
  await node.restart('SIGTERM');

  const changes = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8');
  const [, command] = /```sh\n(\{ fastpaca ls [^`]+)```/.exec(changes) ?? assert.fail();
  const script = `fastpaca() { node cli/fastpaca.js "$@"; }\n${command}`;
  const env = { PATH: process.env['PATH'], FASTPACA_URL: node.url };
  const { stdout } = await promisify(execFile)('bash', ['-c', script], { cwd: ROOT, env });
  const families = stdout.trim().split('\n');
  assert.deepEqual(
    new Set(families.map((line) => new Set(line.split(' ')))),
    new Set([new Set([purged.copy]), new Set([erased.original, erased.copy])]),
  );
});
