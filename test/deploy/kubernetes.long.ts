/** The helm and kubectl lines of the documents, run as written against a real control plane. */
import assert from 'node:assert/strict';
import { cpSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, test } from 'node:test';
import manifest from '../../package.json' with { type: 'json' };
import { until } from '../support/processes.ts';
import { RELEASES } from '../support/released.ts';
import { ROOT } from '../support/programs.ts';
import { CHART, IMAGE } from './chart.ts';
import { certificateNames } from './kubernetes/documents.ts';
import { ControlPlane } from './control-plane.ts';

const RELEASED = RELEASES[1];
const NEEDS_KUBELET = /^kubectl (--namespace \w+ )?(cp|exec|logs|port-forward) /;
const CHART_PAGE = 'helm/README.md';
const INSTALL = `helm install fastpaca ./helm --namespace chat --create-namespace --set ${IMAGE}`;
const KUBECTL = 'kubectl --namespace chat';

const read = (page: string): string => readFileSync(join(ROOT, page), 'utf8');

/** Lines with arguments that can run here, from code blocks and between backticks. */
function commands(text: string): string[] {
  const found = text.matchAll(/(?<=^|`)(?:helm|kubectl) [\w-]+ [^`\n]+/gm);
  return [...found].map(([line]) => line).filter((line) => !NEEDS_KUBELET.test(line));
}

function documented(page: string, heading: string): string[] {
  const section = read(page)
    .split(/^##+ /m)
    .find((text) => text.startsWith(`${heading}\n`));
  return commands(section ?? assert.fail(`${page} has no section ${heading}`));
}

describe('Kubernetes', () => {
  let plane: ControlPlane;
  const succeeded = new Set<string>();

  async function type(...lines: (string | undefined)[]): Promise<string> {
    let output = '';
    for (const line of lines) {
      assert.ok(line, 'a documented line is missing');
      output = await plane.shell(line);
      succeeded.add(line);
    }
    return output;
  }

  const claims = () => plane.list('persistentvolumeclaims');
  const sizes = async () => (await claims()).map(({ spec }) => spec.resources?.requests.storage);
  const podIds = async () =>
    (await plane.list('pods')).flatMap(({ metadata, status }) =>
      status.phase === 'Succeeded' ? [] : [metadata.uid],
    );
  const keys = () => type(`${KUBECTL} get secret fastpaca --output jsonpath={.data}`);

  async function rolledOut(members = 3): Promise<void> {
    await type(`${KUBECTL} rollout status statefulset/fastpaca`);
    await until(`${members} pods with bound claims`, async () => {
      const bound = (await claims()).filter(({ status }) => status.phase === 'Bound');
      return bound.length === members && (await podIds()).length === members;
    });
  }

  before(async () => {
    plane = new ControlPlane();
    await plane.start();
    cpSync(CHART, join(plane.dir, 'helm'), { recursive: true });
    await type(`mkdir released; git -C '${ROOT}' archive ${RELEASED}:helm | tar -x -C released`);
    await type('kubectl create priorityclass important --value 1');
    // Without schemas: helm.long.ts holds these objects to the models of the Operator.
    for (const kind of ['ServiceMonitor', 'PrometheusRule']) {
      const [group, plural] = ['monitoring.coreos.com', `${kind.toLowerCase()}s`];
      const schema = {
        openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true },
      };
      const versions = [{ name: 'v1', served: true, storage: true, schema }];
      await plane.call('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
        metadata: { name: `${plural}.${group}` },
        spec: { group, scope: 'Namespaced', names: { kind, plural }, versions },
      });
    }
  });
  afterEach(() => type('kubectl delete namespace chat --ignore-not-found'));
  after(() => plane.close());

  test('the chart installs under the restricted policy, and an upgrade keeps the keys', async () => {
    const [install, , single] = documented(CHART_PAGE, '# Helm chart');
    await type(
      single,
      'kubectl rollout status statefulset/fastpaca',
      'helm uninstall fastpaca',
      'kubectl delete pvc --all',
    );
    const notes = await type(install);
    await rolledOut();
    await assert.rejects(
      type(`${KUBECTL} run plain --image none`),
      /violates PodSecurity "restricted/,
    );
    assert.match(await type(`${/export KEY=.*/.exec(notes)?.[0]}; echo $KEY`), /^\w{40}\n$/);
    const generated = await keys();
    await type(...documented(CHART_PAGE, 'Upgrade'));
    await type(...documented(CHART_PAGE, 'A pod is not ready'));
    const described = await type(...documented('docs/troubleshoot.md', 'Alerts'));
    assert.ok(described.includes(`context-store:${manifest.version}`), described);
    assert.equal(await keys(), generated);
  });

  for (const [values, members] of [
    ['default', 3],
    ['production', 5],
  ] as const) {
    test(`an upgrade from the released chart keeps pods and keys: ${values} values`, async () => {
      // Without a tag, the image follows the chart's version.
      const file = `--values released/ci/${values}-values.yaml --set ${IMAGE},image.tag=0.1.0`;
      await type(`${INSTALL.replace('./helm', './released')} ${file}`);
      await rolledOut(members);
      const released = [await podIds(), await keys()];
      for (const flags of ['--reuse-values', `--reset-values ${file}`]) {
        await type(`helm upgrade fastpaca ./helm --namespace chat ${flags}`);
        await rolledOut(members);
        assert.deepEqual([await podIds(), await keys()], released);
      }
    });
  }

  test('only the first settings of applications replace the pods', async () => {
    await type(INSTALL);
    await rolledOut();
    writeFileSync(
      join(plane.dir, 'apps.yaml'),
      /^# apps\.yaml\n(.*?)```/ms.exec(read(CHART_PAGE))?.[1] ?? '',
    );
    await type(...documented(CHART_PAGE, 'Applications'));
    await rolledOut();
    const pods = await podIds();
    await type(...documented(CHART_PAGE, 'Answer during an outage'));
    await rolledOut();
    assert.deepEqual(await podIds(), pods);
    assert.match(await type(`${KUBECTL} get configmaps,secrets --output yaml`), /apps\.json/);
  });

  test('an upgrade that stops all members replaces every pod, and keeps the claims', async () => {
    const claimIds = async () => (await claims()).map(({ metadata }) => metadata.uid);
    await type(INSTALL.replace('./helm', './released'));
    await rolledOut();
    const kept = await claimIds();
    await type(...documented('docs/upgrade.md', 'Stop all nodes'));
    await rolledOut();
    const images = await type(`${KUBECTL} get pods --output 'jsonpath={..containers[0].image}'`);
    assert.equal(images.split(`:${manifest.version}`).length - 1, 3);
    assert.deepEqual(await claimIds(), kept);
  });

  test('the pods of both hooks are admitted, and only a lower replicas starts a Job', async () => {
    const [grow, grown, ...shrink] = documented(CHART_PAGE, 'Scale');
    const lastHooks = () => type('helm get hooks fastpaca --namespace chat');
    await type(INSTALL, grow, grown);
    assert.doesNotMatch(await lastHooks(), /kind: Job/);
    await type(...shrink);
    assert.match(await lastHooks(), /kind: Job/);
    assert.equal((await claims()).length, 5);
    assert.match(await type(...documented(CHART_PAGE, 'Check a release')), /Phase: +Succeeded/);
  });

  test('the notes and pages wait for a port or a pod before they use it', async () => {
    const notes = await type(INSTALL);
    assert.match(notes, /port-forward .*&\n(.*\n)? *curl .*--retry-all-errors/);
    for (const text of [
      notes,
      read(CHART_PAGE),
      read('docs/off-site.md'),
      read('docs/backup.md'),
    ]) {
      assert.doesNotMatch(text, /logs statefulset\//, 'kubectl would choose a healthy pod');
      for (const [, block = ''] of text.matchAll(/```sh\n(.*?)```/gs)) {
        const [, between] = / (?:create job|apply) (.*?) (?:cp|exec|logs) /s.exec(block) ?? [];
        if (between !== undefined) assert.match(between, / wait /);
      }
    }
  });

  test('claims grow while their pods stay, also after a refused upgrade', async () => {
    const [patch, orphan, upgrade, show] = documented(CHART_PAGE, 'Enlarge the disks');
    await type(...documented('docs/install.md', 'Kubernetes'));
    await rolledOut();
    const pods = await podIds();
    await assert.rejects(type(upgrade), /updates to statefulset spec .* are forbidden/);
    await type(
      patch,
      orphan,
      upgrade,
      show,
      'helm upgrade fastpaca ./helm --namespace chat --reuse-values --set replicas=4',
    );
    await rolledOut(4);
    assert.deepEqual(await sizes(), ['50Gi', '50Gi', '50Gi', '50Gi']);
    assert.deepEqual((await podIds()).slice(0, 3), pods);
  });

  test('a claim that cannot grow is replaced by a larger one', async () => {
    const [patch, ...others] = documented(CHART_PAGE, 'Enlarge the disks');
    await type(`${INSTALL} --set storage.className=fixed`);
    await rolledOut();
    await assert.rejects(type(patch), /must support resize/);
    await type(...others);
    await until('a new claim', async () => (await sizes()).includes('50Gi'));
    await rolledOut();
    assert.deepEqual(await sizes(), ['20Gi', '20Gi', '50Gi']);
  });

  test('the restore pod is admitted, and a new or existing release takes its claim', async () => {
    const [namespace, account, stop, erase, ...rest] = documented('docs/backup.md', 'Kubernetes');
    const [install, , scale] = rest.splice(-4);
    writeFileSync(
      join(plane.dir, 'restore.yml'),
      /```yaml\n(.*?)```/s.exec(read('docs/backup.md'))?.[1] ?? '',
    );
    for (const [prepare, start] of [
      [[namespace, account], install],
      [[stop, erase], scale],
    ] as const) {
      await type(...prepare, ...rest);
      const filled = (await claims()).map(({ metadata }) => metadata.uid);
      await type(start);
      await rolledOut();
      assert.deepEqual([(await claims())[0]?.metadata.uid], filled);
    }
    // Helm must accept that kubectl has set the replicas.
    await type('helm upgrade fastpaca ./helm --namespace chat --reuse-values --set replicas=4');
    await rolledOut(4);
  });

  test('pods with TLS and the authority of Postgres are admitted, with Secrets that exist', async () => {
    for (const name of ['tls.crt', 'tls.key', 'ca.crt', 'postgres-ca.pem'])
      writeFileSync(join(plane.dir, name), name);
    const notes = await type(...documented(CHART_PAGE, 'TLS').slice(0, -1));
    assert.deepEqual(
      /needs these names:\s+(.*?)\n\n/s.exec(notes)?.[1]?.split(/\s+/),
      certificateNames(),
    );
    await type(
      'helm upgrade fastpaca ./helm --namespace chat --reuse-values --set archiver.enabled=true,archiver.databaseUrl=postgres://db/chat',
    );
    await type(...documented(CHART_PAGE, 'Postgres with its own authority'));
    await rolledOut();
    const secrets = await type(`${KUBECTL} get pod fastpaca-0 --output jsonpath={..secretName}`);
    const authorities = await type(
      `${KUBECTL} get secret ${secrets} --output 'jsonpath={..data.ca\\.crt}'`,
    );
    assert.deepEqual(authorities.split(' ').map(atob), ['ca.crt', 'postgres-ca.pem']);
  });

  test('the pods of a backup and of an undo are admitted, with Secrets that exist', async () => {
    const page = 'docs/off-site.md';
    writeFileSync(join(plane.dir, 'backup.env'), /```sh\n(.*?)```/s.exec(read(page))?.[1] ?? '');
    await type(INSTALL, ...documented(page, 'Kubernetes'));
    const undo = documented(page, 'Inside Kubernetes');
    await type(...undo.slice(0, -1));
    await until('the pods of both jobs', async () => (await podIds()).length === 5);
    const show = (job: string, path: string) =>
      type(`${KUBECTL} get pods --selector job-name=${job} --output 'jsonpath={..${path}}'`);
    assert.equal(await show('undo', 'command'), '["sleep","4h"]');
    for (const job of ['first-backup', 'undo']) {
      const secret = await show(job, 'secretRef.name');
      assert.match(await type(`${KUBECTL} describe secret ${secret}`), /RESTIC_PASSWORD/);
    }
    await type(undo.at(-1));
  });

  test('the tests above ran every documented line that needs no kubelet', () => {
    const lines = globSync(['README.md', CHART_PAGE, 'docs/*.md'], { cwd: ROOT }).flatMap((page) =>
      commands(read(page)),
    );
    assert.ok(lines.length > 20);
    assert.deepEqual(
      lines.filter((line) => !succeeded.has(line)),
      [],
    );
  });
});
