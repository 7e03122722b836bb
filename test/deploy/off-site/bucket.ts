/** A real S3 server on loopback: SeaweedFS, with one bucket and two keys. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../support/ports.ts';
import { until } from '../../support/processes.ts';
import { LAZY_GC, tool } from '../../support/tools.ts';

const SECRET = 'secret-of-the-bucket';
const PARTS = ['master', 'volume', 'filer', 's3'];
const PORTS = PARTS.flatMap((it) => [`${it}.port`, `${it}.port.grpc`]);
const ACTIONS = { writer: ['Read', 'List', 'Write'], reader: ['Read', 'List'] };

interface Entry {
  readonly FullPath: string;
  readonly Mode: number;
}

export class Bucket {
  private child: ChildProcess | null = null;
  private first = 0;

  async start(dir: string): Promise<void> {
    mkdirSync(dir);
    const identities = Object.entries(ACTIONS).map(([name, actions]) => ({
      name,
      actions,
      credentials: [{ accessKey: name, secretKey: SECRET }],
    }));
    writeFileSync(join(dir, 's3.json'), JSON.stringify({ identities }));
    this.first = await freePort(PORTS.length);
    const flags = {
      dir,
      ip: '127.0.0.1',
      'ip.bind': '127.0.0.1',
      'master.telemetry': false,
      'master.peers': 'none',
      'master.volumeSizeLimitMB': 64,
      'volume.max': 32,
      'volume.minFreeSpace': '10MiB',
      'filer.localSocket': join(dir, 'filer.sock'),
      s3: true,
      's3.config': 's3.json',
      's3.localSocket': join(dir, 's3.sock'),
      's3.port.iceberg': 0,
      ...Object.fromEntries(PORTS.map((flag) => [flag, this.port(flag)])),
    };
    const args = Object.entries(flags).map(([name, value]) => `-${name}=${value}`);
    const child = spawn(tool('weed', 'backup'), ['server', ...args], {
      cwd: dir,
      env: { ...LAZY_GC, HOME: dir, TMPDIR: dir },
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    this.child = child;
    let log = '';
    child.stderr.on('data', (data) => (log = (log + String(data)).slice(-3000)));
    const isReady = async (): Promise<boolean> => {
      if (child.exitCode !== null) throw new Error(`SeaweedFS ended: ${log}`);
      return (await fetch(`${this.url('s3')}/healthz`).catch(() => null))?.ok === true;
    };
    await until('SeaweedFS', isReady, 60_000, async () => log);
    await fetch(`${this.url('filer')}/buckets/backups/`, { method: 'POST' });
  }

  /** With keys and a region, restic asks no metadata service for them. */
  variables(key: keyof typeof ACTIONS = 'writer'): Record<string, string> {
    return {
      RESTIC_REPOSITORY: `s3:${this.url('s3')}/backups/fastpaca`,
      AWS_ACCESS_KEY_ID: key,
      AWS_SECRET_ACCESS_KEY: SECRET,
      AWS_DEFAULT_REGION: 'us-east-1',
    };
  }

  /** The content of every object, as the owner of the storage can read it. */
  async objects(path = '/buckets/backups'): Promise<Buffer[]> {
    const filer = this.url('filer');
    const listing = await fetch(`${filer}${path}/?limit=10000`, {
      headers: { accept: 'application/json' },
    });
    const entries: Entry[] = JSON.parse(await listing.text()).Entries ?? [];
    const read = async ({ FullPath, Mode }: Entry): Promise<Buffer[]> => {
      const isFolder = Mode >= 2 ** 31;
      if (isFolder) return this.objects(FullPath);
      return [Buffer.from(await (await fetch(filer + FullPath)).arrayBuffer())];
    };
    return (await Promise.all(entries.map(read))).flat();
  }

  /** Makes this the repository's only key. */
  async replaceKeys({ name, text }: { name: string; text: string }): Promise<void> {
    const keys = `${this.url('filer')}/buckets/backups/fastpaca/keys`;
    await fetch(`${keys}?recursive=true`, { method: 'DELETE' });
    await fetch(`${keys}/${name}`, { method: 'PUT', body: text });
  }

  async stop(): Promise<void> {
    if (this.child?.kill('SIGKILL')) await once(this.child, 'exit');
    // No flag moves these sockets.
    for (const part of PARTS) {
      rmSync(`/tmp/seaweedfs-${part}-grpc-${this.port(`${part}.port.grpc`)}.sock`, { force: true });
    }
  }

  private url(part: string): string {
    return `http://127.0.0.1:${this.port(`${part}.port`)}`;
  }

  private port(flag: string): number {
    return this.first + PORTS.indexOf(flag);
  }
}
