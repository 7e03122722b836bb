/**
 * The Kubernetes of the test, as an operator's shell sees it: an existing one that `kubectl` reaches,
 * or that of cluster/cluster.sh. It keeps every command, its output, and the log of every pod.
 */
import assert from 'node:assert/strict';
import { spawn, spawnSync, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../support/processes.ts';

export const KUBECTL = 'kubectl --namespace chat';
export const WAIT_MS = 300_000;
const STARTER = join(import.meta.dirname, 'cluster/cluster.sh');
const MEMBER = /^fastpaca-\d+$/;

export interface Pod {
  readonly metadata: {
    readonly name: string;
    readonly uid: string;
    readonly deletionTimestamp?: string;
  };
  readonly spec: { readonly nodeName?: string };
  readonly status: {
    readonly conditions?: readonly { readonly type: string; readonly status: string }[];
    readonly containerStatuses?: readonly { readonly containerID?: string }[];
  };
}

export const isReady = ({ metadata, status }: Pod): boolean =>
  metadata.deletionTimestamp === undefined &&
  (status.conditions ?? []).some((it) => it.type === 'Ready' && it.status === 'True');

export class Kubernetes {
  /** Working directory of all commands. It also has the logs. */
  readonly dir = mkdtempSync(join(tmpdir(), 'fastpaca-deployment-'));
  /** Repository with the tags `current`, `previous` and `servers`. */
  images = '';
  private readonly isOwn = process.env['TEST_KUBE_IMAGES'] === undefined;
  private readonly children = new Set<ChildProcessWithoutNullStreams>();
  private readonly containers = new Set<string>();
  private isStarted = false;

  async start(): Promise<void> {
    if (this.isOwn) {
      assert.notEqual(spawnSync(STARTER, ['run', 'true']).status, 0, `run ${STARTER} down first`);
      this.isStarted = true;
      const { status } = spawnSync(STARTER, ['up'], { stdio: 'inherit' });
      assert.equal(status, 0, 'the cluster did not start');
    }
    this.images = await this.shell('echo "$TEST_KUBE_IMAGES"');
    await this.shell(
      ': "${TEST_KUBE_MACHINE:?must name a command that cuts and revives machines}"',
    );
    const found = await this.shell('kubectl get namespace chat --ignore-not-found');
    assert.equal(found, '', 'the test deletes the namespace chat, so it must not exist before');
    this.keepLogs();
  }

  /** Synchronous, for the end of the process. */
  close(): void {
    for (const child of this.children) this.kill(child);
    if (this.isStarted) spawnSync(STARTER, ['down'], { stdio: 'inherit' });
    this.isStarted = false;
  }

  /** Starts a script. Its background jobs end with it. */
  spawn(script: string): ChildProcessWithoutNullStreams {
    const bash = ['-e', '-o', 'pipefail', '-c', script];
    const options = { cwd: this.dir, detached: true };
    const child = this.isOwn
      ? spawn(STARTER, ['run', 'bash', ...bash], options)
      : spawn('bash', bash, options);
    this.children.add(child);
    child.once('exit', () => this.kill(child));
    return child;
  }

  /** Runs lines as if they were pasted, up to the first that fails. Resolves with their output. */
  async shell(script: string, { isQuiet = false } = {}): Promise<string> {
    const record = (text: string): void => void (isQuiet || this.record('commands', text));
    record(`\n${new Date().toISOString()} $ ${script}\n`);
    const child = this.spawn(script);
    child.stdin.end();
    let [out, all] = ['', ''];
    child.stdout.on('data', (data) => (out += String(data)));
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (data) => (all += String(data))).on('data', record);
    }
    const timer = setTimeout(() => this.kill(child), WAIT_MS);
    const [code] = await once(child, 'close');
    clearTimeout(timer);
    const end = code === null ? `did not end in ${WAIT_MS} ms` : `ended with ${code}`;
    if (code !== 0) throw new Error(`${script}\n${end}:\n${all.slice(-3000)}`);
    return out.trim();
  }

  async create(name: string, ...items: readonly object[]): Promise<void> {
    this.write(`${name}.json`, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
    await this.shell(`${KUBECTL} create --filename ${name}.json`);
  }

  write(name: string, content: string): void {
    writeFileSync(join(this.dir, name), content);
  }

  record(name: string, text: string): void {
    appendFileSync(join(this.dir, `${name}.log`), text);
  }

  async members(): Promise<Pod[]> {
    const list = await this.shell(`${KUBECTL} get pods --output json`, { isQuiet: true });
    const pods: Pod[] = JSON.parse(list).items;
    return pods.filter(({ metadata }) => MEMBER.test(metadata.name));
  }

  /** Waits for a condition, with pauses: each look starts a kubectl. */
  async until(what: string, condition: () => Promise<boolean>): Promise<void> {
    const isMet = async (): Promise<boolean> => (await condition()) || sleep(500, false);
    await until(what, isMet, WAIT_MS, () => this.shell(`${KUBECTL} get pods,pvc --output wide`));
  }

  /** Waits until the rollout is over, and exactly so many members exist and are ready. */
  async rolledOut(count = 3): Promise<void> {
    await this.shell(`${KUBECTL} rollout status statefulset/fastpaca`);
    await this.until(`${count} ready pods`, async () => {
      const members = await this.members();
      return members.length === count && members.every(isReady);
    });
  }

  /** Follows the log of each container from its start, since it vanishes with its pod. */
  private keepLogs(): void {
    const path = '/api/v1/namespaces/chat/pods?watch=true&timeoutSeconds=7200';
    const watch = this.spawn(`kubectl get --raw '${path}'`);
    createInterface({ input: watch.stdout }).on('line', (line) => {
      if (!line.endsWith('}')) return;
      const { metadata, status }: Pod = JSON.parse(line).object;
      const id = status.containerStatuses?.[0]?.containerID;
      if (id === undefined || this.containers.has(id)) return;
      this.containers.add(id);
      this.spawn(`${KUBECTL} logs --follow ${metadata.name} >> ${metadata.name}.log 2>&1`);
    });
  }

  private kill(child: ChildProcessWithoutNullStreams): void {
    if (!this.children.delete(child) || child.pid === undefined) return;
    try {
      process.kill(-child.pid, 'SIGKILL');
    } catch {
      // Its process group is empty.
    }
  }
}
