/** A real nginx with deploy/nginx/fastpaca.conf, in which only addresses and files are changed. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { Authority } from '../../support/certificates.ts';
import { freePort } from '../../support/ports.ts';
import { until } from '../../support/processes.ts';
import { ROOT } from '../../support/programs.ts';
import { tool } from '../../support/tools.ts';
import { listens } from '../listens.ts';

interface Site {
  /** Ports of the three nodes. */
  readonly nodes: readonly number[];
  readonly edit?: (site: string) => string;
  /** Folder for access.log and error.log. */
  readonly logs?: string;
}

/** Returns the port. nginx stops with the test. */
export async function startNginx(
  t: TestContext,
  { nodes, edit = (site) => site, logs }: Site,
): Promise<number> {
  const dir = mkdtempSync(join(tmpdir(), 'fastpaca-nginx-'));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  // nginx' workers are another user; large bodies wait in files.
  chmodSync(dir, 0o711);
  const { cert, key } = await (await Authority.create(dir, 'ca')).issue('site');
  const port = await freePort();
  const site = readFileSync(join(ROOT, 'deploy/nginx/fastpaca.conf'), 'utf8')
    .replaceAll(
      /fastpaca-(\d)\.internal:4000/g,
      (_, number: string) => `127.0.0.1:${nodes[Number(number) - 1]}`,
    )
    .replace('listen 443 ssl', `listen 127.0.0.1:${port} ssl`)
    .replace('/var/log/nginx', logs ?? dir)
    .replace('/etc/nginx/tls/conversations.crt', cert)
    .replace('/etc/nginx/tls/conversations.key', key);
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${dir}/${name};`,
  );
  // The node asks nginx not to buffer events, too; this one does not listen, so that the file has to say it by itself.
  writeFileSync(
    join(dir, 'nginx.conf'),
    `pid ${dir}/pid; error_log ${logs ?? dir}/error.log; events {}
    http { access_log off; proxy_ignore_headers X-Accel-Buffering; ${temporary.join(' ')} ${edit(site)} }`,
  );
  const program = tool('nginx');
  const flags = ['-p', dir, '-e', join(dir, 'error.log'), '-c', join(dir, 'nginx.conf')];
  await promisify(execFile)(program, ['-t', '-q', ...flags]);
  const nginx = spawn(program, [...flags, '-g', 'daemon off;'], { stdio: 'inherit' });
  t.after(async () => {
    nginx.kill('SIGTERM');
    if (nginx.exitCode === null) await once(nginx, 'exit');
  });
  await until('nginx to listen', () => listens(port));
  return port;
}
