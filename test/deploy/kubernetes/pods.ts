/** The test's own pods: the load, and one with Postgres and SeaweedFS. */
import assert from 'node:assert/strict';
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Authority } from '../../support/certificates.ts';
import { ROOT } from '../../support/programs.ts';
import { MODEL_HOST, MODEL_PORT } from './chats.ts';
import { KUBECTL, WAIT_MS, type Kubernetes } from './kubernetes.ts';
import type { Order, Report } from './load.ts';

/** The place of load.ts in the image, from which it imports the client. */
export const LOAD = '/app/test/deploy/kubernetes';
const SECRET = 'secret-of-the-test';
const RESTRICTED = { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } };

/** Helm's option that makes the model in the load's pod the upstream. */
export const WITH_GATEWAY = `--set upstream.url=http://${MODEL_HOST}:${MODEL_PORT}/v1`;

export const BUCKET = {
  RESTIC_REPOSITORY: 's3:http://servers.chat.svc.cluster.local:8333/backups/fastpaca',
  RESTIC_PASSWORD: SECRET,
  // With keys and a region, restic asks no metadata service for them.
  AWS_ACCESS_KEY_ID: 'writer',
  AWS_SECRET_ACCESS_KEY: SECRET,
  AWS_DEFAULT_REGION: 'us-east-1',
};

export const databaseUrl = (name: string): string =>
  `postgres://postgres:${SECRET}@servers.chat.svc.cluster.local/${name}?sslmode=verify-full`;

function pod(name: string, spec: object): object {
  const securityContext = {
    runAsNonRoot: true,
    fsGroup: 65534,
    seccompProfile: { type: 'RuntimeDefault' },
  };
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: { app: name } },
    spec: {
      restartPolicy: 'Never',
      activeDeadlineSeconds: 7200,
      terminationGracePeriodSeconds: 1,
      enableServiceLinks: false,
      securityContext,
      ...spec,
    },
  };
}

const MODEL_SERVICE = {
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'model' },
  spec: { selector: { app: 'load' }, ports: [{ port: MODEL_PORT }] },
};

/** Copies the load, and the modules of OpenAI's package, which the image lacks. */
async function copyLoad(kube: Kubernetes): Promise<void> {
  for (const name of ['load.ts', 'chats.ts', 'app-chats.ts']) {
    await kube.shell(`${KUBECTL} cp '${join(import.meta.dirname, name)}' load:${LOAD}/${name}`);
  }
  const list = `find node_modules/openai -name '*.mjs' -o -name '*.js' -o -name package.json`;
  const pack = `(cd '${ROOT}' && ${list} | tar --create --files-from -)`;
  await kube.shell(`${pack} | ${KUBECTL} exec --stdin load -- tar --extract --directory ${LOAD}`);
}

export class LoadPod {
  private readonly child: ChildProcessWithoutNullStreams;
  private readonly answers: AsyncIterator<string>;

  private constructor(child: ChildProcessWithoutNullStreams) {
    this.child = child;
    this.answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  }

  /** Starts the pod on a machine, and fills its contexts. */
  static async start(kube: Kubernetes, machine: string, isTls: boolean): Promise<LoadPod> {
    const key = { secretKeyRef: { name: 'fastpaca', key: 'api-key' } };
    const container = {
      name: 'load',
      image: `${kube.images}:current`,
      command: ['sleep', 'infinity'],
      securityContext: RESTRICTED,
      // Without a request, busy members would take the CPU, and the load would measure that.
      resources: { requests: { cpu: '250m' } },
      env: [
        { name: 'FASTPACA_URL', value: `${isTls ? 'https' : 'http'}://fastpaca.chat:4000` },
        { name: 'FASTPACA_API_KEY', valueFrom: key },
        ...(isTls ? [{ name: 'NODE_EXTRA_CA_CERTS', value: `${LOAD}/ca.crt` }] : []),
      ],
      volumeMounts: [{ name: 'files', mountPath: LOAD }],
    };
    const volumes = [{ name: 'files', emptyDir: {} }];
    const spec = { nodeName: machine, containers: [container], volumes };
    await kube.create('load', pod('load', spec), MODEL_SERVICE);
    await kube.shell(`${KUBECTL} wait --for=condition=Ready --timeout=5m pod/load`);
    await copyLoad(kube);
    if (isTls) await kube.shell(`${KUBECTL} cp ca.crt load:${LOAD}/ca.crt`);
    const run = `${KUBECTL} exec --stdin load -- node ${LOAD}/load.ts 2>> load.log`;
    const load = new LoadPod(kube.spawn(run));
    await load.order('fill');
    return load;
  }

  order(order: 'check'): Promise<Report>;
  order(order: Order): Promise<unknown>;
  async order(order: Order): Promise<unknown> {
    assert.equal(this.child.exitCode, null, 'the load has ended, see load.log');
    this.child.stdin.write(`${order}\n`);
    const timer = setTimeout(() => this.child.kill(), WAIT_MS);
    const { done, value } = await this.answers.next().finally(() => clearTimeout(timer));
    assert.ok(!done, `the load did not answer the order ${order}, see load.log`);
    return JSON.parse(value);
  }
}

const POSTGRES = `
  echo ${SECRET} > /tmp/password
  initdb --pgdata /tmp/data --username postgres --pwfile /tmp/password --encoding UTF8 --no-sync
  echo 'hostssl all all all scram-sha-256' >> /tmp/data/pg_hba.conf
  install --mode=600 /files/tls.key /tmp/data/server.key
  cp /files/tls.crt /tmp/data/server.crt
  exec postgres -D /tmp/data -h '*' -k /tmp -c ssl=on`;

const SEAWEED = `
  exec weed server -dir=/tmp -ip=127.0.0.1 -ip.bind=0.0.0.0 -master.telemetry=false \
    -master.peers=none -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=10MiB \
    -s3 -s3.config=/files/s3.json -s3.port.iceberg=0`;

/** Starts Postgres, which insists on TLS, and an S3 server, behind the Service `servers`. */
export async function startServers(kube: Kubernetes, authority: Authority): Promise<void> {
  const { cert, key } = await authority.issue('servers', {
    names: 'DNS:servers.chat.svc.cluster.local',
  });
  const credentials = [{ accessKey: BUCKET.AWS_ACCESS_KEY_ID, secretKey: SECRET }];
  const identities = [{ name: 'writer', actions: ['Read', 'List', 'Write'], credentials }];
  kube.write('s3.json', JSON.stringify({ identities }));
  const files = `--from-file=tls.crt='${cert}' --from-file=tls.key='${key}' --from-file=s3.json`;
  await kube.shell(`${KUBECTL} create secret generic servers ${files}`);

  const servers = [
    { name: 'postgres', port: 5432, script: POSTGRES },
    { name: 's3', port: 8333, script: SEAWEED },
  ];
  const containers = servers.map(({ name, port, script }) => ({
    name,
    image: `${kube.images}:servers`,
    command: ['sh', '-ec', script],
    securityContext: RESTRICTED,
    readinessProbe: { tcpSocket: { port }, periodSeconds: 2 },
    volumeMounts: [{ name: 'files', mountPath: '/files' }],
  }));
  const volumes = [{ name: 'files', secret: { secretName: 'servers' } }];
  await kube.create('servers', pod('servers', { containers, volumes }), {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'servers' },
    spec: {
      selector: { app: 'servers' },
      ports: servers.map(({ name, port }) => ({ name, port })),
    },
  });
}

/** Waits for the servers, and creates the bucket. */
export async function awaitServers(kube: Kubernetes): Promise<void> {
  await kube.shell(`${KUBECTL} wait --for=condition=Ready --timeout=5m pod/servers`);
  const weed = `${KUBECTL} exec --stdin servers --container s3 -- weed shell -master=127.0.0.1:9333`;
  await kube.shell(`echo 's3.bucket.create -name backups' | ${weed}`);
}

export function sql(kube: Kubernetes, database: string, query: string): Promise<string> {
  const psql = `psql --host /tmp --username postgres --no-align --tuples-only ${database}`;
  const command = `${KUBECTL} exec servers --container postgres -- ${psql} --command '${query}'`;
  return kube.shell(command, { isQuiet: true });
}
