/**
 * Hosts with their own addresses and names: network namespaces joined by a bridge, with a common /etc/hosts. They test
 * configurations that use names and one port for all nodes unchanged. The bridge has a namespace too: a new interface of
 * the machine would make Chromium abort the requests of other tests.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '../support/processes.ts';
import { tool } from '../support/tools.ts';

/** Names of networks of this process: two test files at once must not meet. */
let networks = 0;

export class Hosts {
  readonly dir = mkdtempSync(join(tmpdir(), 'fastpaca-hosts-'));
  private readonly tag = `fp${process.pid.toString(36)}${(networks++).toString(36)}`;
  private readonly children: { at: number; child: ChildProcess }[] = [];
  private readonly count: number;
  /** Output of each host, by its number. */
  readonly output: string[];

  /** `names(at)`: what the host number `at` is called; a name of several hosts has several addresses. */
  constructor(count: number, names: (at: number) => readonly string[]) {
    this.count = count;
    this.output = Array.from({ length: count }, () => '');
    ip('netns', 'add', this.tag);
    ip('-n', this.tag, 'link', 'add', 'hub', 'up', 'type', 'bridge');
    ip('-n', this.tag, 'addr', 'add', '10.200.0.254/24', 'dev', 'hub');
    ip('-n', this.tag, 'addr', 'add', 'fd00:200::fe/64', 'dev', 'hub', 'nodad');
    const lines = ['127.0.0.1 localhost'];
    for (let at = 0; at < count; at++) {
      const space = this.space(at);
      ip('netns', 'add', space);
      ip('-n', this.tag, 'link', 'add', `port${at}`, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', space);
      ip('-n', this.tag, 'link', 'set', `port${at}`, 'master', 'hub', 'up');
      ip('-n', space, 'addr', 'add', `${this.address(at)}/24`, 'dev', 'eth0');
      ip('-n', space, 'addr', 'add', `${ipv6Of(at)}/64`, 'dev', 'eth0', 'nodad');
      ip('-n', space, 'link', 'set', 'eth0', 'up');
      ip('-n', space, 'link', 'set', 'lo', 'up');
      for (const name of names(at)) lines.push(`${this.address(at)} ${name}`);
    }
    writeFileSync(join(this.dir, 'hosts'), `${lines.join('\n')}\n`);
  }

  address(at: number): string {
    return `10.200.0.${at + 1}`;
  }

  /** Runs a command on a host as uid 10001, `/data` being a directory of that host alone, with this environment and no other. */
  start(at: number, env: Readonly<Record<string, string>>, command: readonly string[]): ChildProcess {
    const data = join(this.dir, `data-${at}`);
    mkdirSync(data, { recursive: true });
    // A file of its own on top of /etc/hosts, and a directory on /data, seen by this process and its children only.
    const script = `set -eu; mount --make-rprivate /; mount --bind ${this.dir}/hosts /etc/hosts
      mount -t tmpfs tmpfs /mnt; mkdir /mnt/data; chown 10001:10001 ${data}; mount --bind ${data} /mnt/data
      exec setpriv --reuid 10001 --regid 10001 --clear-groups --no-new-privs --bounding-set=-all --inh-caps=-all -- "$@"`;
    const child = spawn('ip', ['netns', 'exec', this.space(at), 'unshare', '--mount', 'sh', '-c', script, 'sh', ...command], {
      env: { PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (data: Buffer) => (this.output[at] += data.toString()));
    this.children.push({ at, child });
    return child;
  }

  /** Data directory inside each host. */
  static readonly DATA = '/mnt/data';

  /** Calls port 4000 of a host from the bridge. `flags`: those of curl. */
  call(at: number, path: string, ...flags: string[]): { status: number; text: string } {
    return curl(this.tag, `http://${this.address(at)}:4000${path}`, flags);
  }

  callByIpv6(at: number, path: string): { status: number; text: string } {
    return curl(this.tag, `http://[${ipv6Of(at)}]:4000${path}`, []);
  }

  /** Calls a URL from the host itself. */
  callOn(at: number, url: string, ...flags: string[]): { status: number; text: string } {
    return curl(this.space(at), url, flags);
  }

  async ready(): Promise<void> {
    const isReady = (): boolean => {
      for (const { at, child } of this.children) if (child.exitCode !== null) throw new Error(`host ${at} ended: ${this.output[at]}`);
      return this.output.every((text, at) => text.includes('"ready"') && this.call(at, '/health/ready').status === 200);
    };
    await until('all hosts to be ready', isReady, 60_000, async () => this.output.map((text) => text.slice(-1500)).join('\n---\n'));
  }

  /** Ends everything and takes the network down. */
  async close(): Promise<void> {
    await Promise.all(
      this.children.map(async ({ child }) => {
        if (child.exitCode !== null || child.signalCode !== null) return;
        const gone = new Promise((resolve) => child.once('exit', resolve));
        child.kill('SIGKILL');
        await gone;
      }),
    );
    for (let at = 0; at < this.count; at++) ip('netns', 'del', this.space(at));
    ip('netns', 'del', this.tag);
    rmSync(this.dir, { recursive: true, force: true });
  }

  private space(at: number): string {
    return `${this.tag}n${at}`;
  }
}

function ipv6Of(at: number): string {
  return `fd00:200::${at + 1}`;
}

/** The status is 0 if the connection is refused. */
function curl(space: string, url: string, flags: readonly string[]): { status: number; text: string } {
  const args = ['netns', 'exec', space, tool('curl'), '--silent', '--noproxy', '*', '--write-out', '%{http_code}', ...flags, url];
  const { stdout } = spawnSync(tool('ip'), args, { encoding: 'utf8' });
  return { status: Number(stdout.slice(-3)), text: stdout.slice(0, -3) };
}

function ip(...args: string[]): string {
  return execFileSync(tool('ip'), args, { stdio: 'pipe', encoding: 'utf8' });
}
