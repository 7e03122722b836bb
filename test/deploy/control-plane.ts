/**
 * A Kubernetes control plane on loopback: etcd, the API server and the controller manager, with
 * Pod Security `restricted` in every namespace. It has no kubelet and no storage driver, so this
 * file marks pods as ready or, for hooks, as succeeded. It creates a volume object for each claim.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Agent, fetch } from 'undici';
import { Authority, type Pair } from '../support/certificates.ts';
import { freePort } from '../support/ports.ts';
import { until } from '../support/processes.ts';
import { LAZY_GC, tool } from '../support/tools.ts';

const run = promisify(execFile);
const COMMAND_MS = 120_000;
const POLL_MS = 250;
const DRIVER = 'disk.example.com';
const CONTROLLERS = [
  'statefulset',
  'job',
  'garbagecollector',
  'namespace',
  'serviceaccount',
  'persistentvolume-binder',
  'pvc-protection',
];
const RESTRICTED = {
  apiVersion: 'pod-security.admission.config.k8s.io/v1',
  kind: 'PodSecurityConfiguration',
  defaults: { enforce: 'restricted' },
};

export interface Item {
  readonly metadata: {
    readonly name: string;
    readonly namespace: string;
    readonly uid: string;
    readonly labels?: Readonly<Record<string, string>>;
  };
  readonly spec: {
    readonly storageClassName?: string;
    readonly resources?: { readonly requests: { readonly storage: string } };
  };
  readonly status: { readonly phase: string };
}

export class ControlPlane {
  /** Working directory and home of all commands. */
  readonly dir = mkdtempSync(join(tmpdir(), 'fastpaca-kubernetes-'));
  private readonly env = {
    ...LAZY_GC,
    // With one thread, the many short waits cause no spinning.
    GOMAXPROCS: '1',
    PATH: `${dirname(tool('kube-apiserver', 'newest'))}:${process.env['PATH']}`,
    HOME: this.dir,
    KUBECONFIG: join(this.dir, 'kubeconfig'),
  };
  private readonly token = randomUUID();
  private readonly children: ChildProcess[] = [];
  private dispatcher = new Agent();
  private url = '';
  private log = '';
  private isClosed = false;
  private machines: Promise<void> | null = null;

  async start(): Promise<void> {
    const authority = await Authority.create(this.dir, 'kubernetes');
    this.dispatcher = new Agent({ connect: { ca: readFileSync(authority.cert) } });
    await this.startApiServer(await authority.issue('api-server'));
    this.write('kubeconfig', {
      clusters: [
        { name: 'test', cluster: { server: this.url, 'certificate-authority': authority.cert } },
      ],
      users: [{ name: 'test', user: { token: this.token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      'current-context': 'test',
    });
    this.spawn('kube-controller-manager', {
      kubeconfig: 'kubeconfig',
      'secure-port': 0,
      'leader-elect': false,
      controllers: CONTROLLERS.join(','),
      'pvclaimbinder-sync-period': '1s',
    });
    const classes = '/apis/storage.k8s.io/v1/storageclasses';
    const metadata = {
      name: 'expandable',
      annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' },
    };
    await this.call('POST', classes, { metadata, provisioner: DRIVER, allowVolumeExpansion: true });
    await this.call('POST', classes, { metadata: { name: 'fixed' }, provisioner: DRIVER });
    this.machines = this.actAsMachines();
  }

  /** Runs a line as a user types it. Resolves with its output, rejects with its errors. */
  async shell(line: string): Promise<string> {
    const options = { cwd: this.dir, env: this.env, timeout: COMMAND_MS };
    return (await run('sh', ['-ec', line], options)).stdout;
  }

  async list(resource: 'pods' | 'persistentvolumeclaims'): Promise<Item[]> {
    return JSON.parse(await this.call('GET', `/api/v1/${resource}`)).items;
  }

  async call(method: string, path: string, body?: unknown): Promise<string> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const headers = { authorization: `Bearer ${this.token}`, 'content-type': type };
    const response = await fetch(this.url + path, {
      method,
      headers,
      body: JSON.stringify(body),
      dispatcher: this.dispatcher,
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${text}`);
    return text;
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await this.machines;
    await this.dispatcher.destroy();
    for (const child of this.children.toReversed())
      if (child.kill('SIGKILL')) await once(child, 'exit');
    rmSync(this.dir, { recursive: true, force: true });
  }

  private async startApiServer({ cert, key }: Pair): Promise<void> {
    const port = await freePort(3);
    const [etcd, peer] = [`http://127.0.0.1:${port + 1}`, `http://127.0.0.1:${port + 2}`];
    this.url = `https://127.0.0.1:${port}`;
    this.spawn('etcd', {
      'listen-client-urls': etcd,
      'advertise-client-urls': etcd,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': `default=${peer}`,
    });
    writeFileSync(join(this.dir, 'tokens.csv'), `${this.token},admin,admin,system:masters\n`);
    this.write('admission.json', {
      apiVersion: 'apiserver.config.k8s.io/v1',
      kind: 'AdmissionConfiguration',
      plugins: [{ name: 'PodSecurity', configuration: RESTRICTED }],
    });
    this.spawn('kube-apiserver', {
      'etcd-servers': etcd,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      // The reconciler refuses a loopback address.
      'endpoint-reconciler-type': 'none',
      'secure-port': port,
      'tls-cert-file': cert,
      'tls-private-key-file': key,
      'token-auth-file': 'tokens.csv',
      'authorization-mode': 'RBAC',
      'enable-priority-and-fairness': false,
      'admission-control-config-file': 'admission.json',
      'service-account-issuer': this.url,
      'service-account-key-file': cert,
      'service-account-signing-key-file': key,
    });
    const isReady = (): Promise<boolean> =>
      this.call('GET', '/readyz').then(
        () => true,
        () => sleep(POLL_MS, false),
      );
    await until('the API server', isReady, COMMAND_MS, async () => this.log);
  }

  private async actAsMachines(): Promise<void> {
    while (!this.isClosed) {
      // Objects change between the list and the write; the next round sees them again.
      await Promise.allSettled([this.provideVolumes(), this.markPodsReady()]);
      await sleep(POLL_MS);
    }
  }

  private async provideVolumes(): Promise<void> {
    for (const {
      metadata: { name, namespace, uid },
      spec,
      status,
    } of await this.list('persistentvolumeclaims')) {
      if (status.phase !== 'Pending') continue;
      await this.call('POST', '/api/v1/persistentvolumes', {
        metadata: { name: uid },
        spec: {
          accessModes: ['ReadWriteOnce'],
          capacity: spec.resources?.requests,
          storageClassName: spec.storageClassName,
          claimRef: { name, namespace, uid },
          csi: { driver: DRIVER, volumeHandle: uid },
        },
      });
    }
  }

  private async markPodsReady(): Promise<void> {
    // Ready for a long time, so that no rollout waits for minReadySeconds.
    const conditions = [
      { type: 'Ready', status: 'True', lastTransitionTime: '2020-01-01T00:00:00Z' },
    ];
    for (const {
      metadata: { name, namespace, labels },
      status,
    } of await this.list('pods')) {
      if (status.phase !== 'Pending') continue;
      const isHook = labels?.['app.kubernetes.io/name'] === 'fastpaca-hook';
      await this.call('PATCH', `/api/v1/namespaces/${namespace}/pods/${name}/status`, {
        status: isHook ? { phase: 'Succeeded' } : { phase: 'Running', conditions },
      });
    }
  }

  private write(name: string, value: unknown): void {
    writeFileSync(join(this.dir, name), JSON.stringify(value), { mode: 0o600 });
  }

  private spawn(program: string, flags: Readonly<Record<string, string | number | boolean>>): void {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    const child = spawn(program, args, {
      cwd: this.dir,
      env: this.env,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    child.stderr.on(
      'data',
      (data: Buffer) => (this.log = (this.log + data.toString()).slice(-4000)),
    );
    this.children.push(child);
  }
}
