/** Steps that restart, move, lose, add and remove members. They wait only for Kubernetes. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkOutRelease } from '../../support/released.ts';
import { APP_STEPS } from './app-steps.ts';
import { CHART, code } from './documents.ts';
import { isReady, KUBECTL, type Kubernetes } from './kubernetes.ts';
import { WITH_GATEWAY } from './pods.ts';
import type { Release, Step } from './release.ts';

const PREVIOUS = readFileSync(join(import.meta.dirname, 'previous-commit'), 'utf8').trim();
const STATUS = `${KUBECTL} exec fastpaca-0 -- fastpaca cluster status`;

const install = (): string => code(CHART, 'Helm chart', '--create-namespace');
const grow = (): string => code(CHART, 'Scale', 'replicas=5');

/** Names and ids, so that a claim that was created again differs. */
function claims(kube: Kubernetes): Promise<string> {
  const columns = 'custom-columns=:metadata.name,:metadata.uid,:metadata.deletionTimestamp';
  return kube.shell(`${KUBECTL} get pvc --output ${columns}`);
}

/** A member with a local volume comes back only after the machine does. */
async function drain(release: Release, machine: string): Promise<void> {
  const { kube } = release;
  try {
    await kube.shell(`kubectl drain ${machine} --ignore-daemonsets --delete-emptydir-data`);
    await release.keepWriting();
  } finally {
    await kube.shell(`kubectl uncordon ${machine}`);
  }
  await kube.rolledOut();
}

/** The first step, with the version that `upgrade` needs, or else the current one. */
export const installStep = (isPrevious: boolean): Step => ({
  name: 'install',
  title: isPrevious ? `Install ${PREVIOUS}` : 'Install',
  async run(release) {
    release.useChart(isPrevious ? checkOutRelease(['helm'], PREVIOUS) : undefined);
    const options = { values: WITH_GATEWAY, ...(isPrevious && { tag: 'previous' }) };
    await release.documents.paste(install(), options);
    await release.startLoad();
    await release.load?.order('chat');
  },
});

export const MEMBER_STEPS: readonly Step[] = [
  {
    name: 'upgrade',
    title: `Upgrade from ${PREVIOUS}`,
    async run(release) {
      release.useChart();
      await release.documents.paste(code(CHART, 'Upgrade'), { values: WITH_GATEWAY });
      await release.kube.rolledOut();
    },
  },
  {
    name: 'helm-test',
    title: '`helm test`, and the commands for a pod that is not ready',
    async run({ documents }) {
      await documents.paste(code(CHART, 'Check a release'));
      await documents.paste(code(CHART, 'A pod is not ready'));
    },
  },
  {
    name: 'delete-pod',
    title: 'Delete a pod',
    async run({ kube }) {
      await kube.shell(`${KUBECTL} delete pod fastpaca-1`);
      await kube.rolledOut();
    },
  },
  {
    name: 'drain',
    title: 'Drain a machine',
    run: async (release) => drain(release, (await release.victim()).machine),
  },
  {
    name: 'enlarge',
    title: 'Raise `storage.size` (local volumes refuse to grow)',
    async run({ kube, documents }) {
      const [patch = '', ...others] = code(CHART, 'Enlarge the disks', 'patch').split('\n');
      await documents.paste(patch).catch((error) => assert.match(String(error), /support resize/));
      await documents.paste(others.join('\n'));
      await kube.rolledOut();
    },
  },
  {
    name: 'lose-volume',
    title: 'Lose a volume, then drain another machine',
    async run(release) {
      const { kube, documents } = release;
      const { machine } = await release.victim('fastpaca-2');
      const before = await claims(kube);
      // A drain does not wait for the operator's `rollout status`.
      const lose = code(CHART, 'Enlarge the disks', 'delete pvc');
      await documents.paste(lose.replace(/\n.* rollout status .*/, ''));
      // By itself, `kubectl drain` would try only every 5 s.
      const isAllowed = `--for=jsonpath='{.status.disruptionsAllowed}'=1 --timeout=5m`;
      await kube.shell(`${KUBECTL} wait ${isAllowed} poddisruptionbudget/fastpaca`);
      await drain(release, machine);
      assert.notEqual(await claims(kube), before);
    },
  },
  {
    name: 'restart',
    title: '`rollout restart`',
    async run({ kube }) {
      await kube.shell(`${KUBECTL} rollout restart statefulset/fastpaca`);
      await kube.rolledOut();
    },
  },
  {
    name: 'lose-machine',
    title: 'Lose a machine',
    isAbrupt: true,
    async run(release) {
      const { kube } = release;
      const { pod, machine } = await release.victim();
      try {
        await kube.shell(`"$TEST_KUBE_MACHINE" cut ${machine}`);
        await kube.shell(`${KUBECTL} wait --for=condition=Ready=false --timeout=5m pod/${pod}`);
        await release.keepWriting();
      } finally {
        await kube.shell(`"$TEST_KUBE_MACHINE" revive ${machine}`);
      }
      await kube.shell(`kubectl wait --for=condition=Ready --timeout=5m node/${machine}`);
      await kube.rolledOut();
    },
  },
  ...APP_STEPS,
  {
    name: 'scale-5',
    title: 'Scale from 3 to 5',
    async run({ kube, documents }) {
      await documents.paste(grow());
      await kube.rolledOut(5);
    },
  },
  {
    name: 'scale-3',
    title: 'Scale from 5 to 3',
    needs: 'scale-5',
    async run({ kube, documents }) {
      const before = await claims(kube);
      let isOver = false;
      const upgrade = documents.paste(code(CHART, 'Scale', 'replicas=3'));
      // The Job has a log only while the upgrade runs.
      const follow = (): Promise<boolean> =>
        documents.paste(code(CHART, 'Scale', 'logs --follow')).then(
          () => true,
          () => isOver,
        );
      await Promise.all([upgrade.finally(() => (isOver = true)), kube.until('its log', follow)]);
      await kube.rolledOut(3);
      assert.equal(await claims(kube), before);
    },
  },
  {
    name: 'scale-4',
    title: "Scale from 3 to 4, over a removed member's claim",
    needs: 'scale-3',
    async run({ kube, documents }) {
      await documents.paste(grow().replace('replicas=5', 'replicas=4'));
      await kube.rolledOut(4);
    },
  },
  {
    name: 'scale-unprepared',
    title: '`kubectl scale` from 4 to 3 without a drain, and back',
    needs: 'scale-4',
    async run(release) {
      const { kube } = release;
      const before = await claims(kube);
      await kube.shell(`${KUBECTL} scale statefulset fastpaca --replicas 3`);
      await kube.rolledOut(3);
      await release.keepWriting();
      await kube.until('the status to say what is left to do', async () =>
        /Waiting:.*fastpaca-3/s.test(await kube.shell(STATUS)),
      );
      assert.equal(await claims(kube), before);
      await kube.shell(`${KUBECTL} scale statefulset fastpaca --replicas 4`);
      await kube.rolledOut(4);
    },
  },
  {
    name: 'scale-by-hand',
    title: 'Scale from 4 to 3 by hand',
    needs: 'scale-4',
    async run({ kube, documents }) {
      await documents.paste(code(CHART, 'Scale by hand', 'cluster drain'));
      await kube.shell(`${KUBECTL} scale statefulset fastpaca --replicas 3`);
      await kube.rolledOut(3);
    },
  },
  {
    name: 'reinstall',
    title: 'Uninstall, and install over the kept volumes',
    isOutage: true,
    async run({ kube, documents }) {
      const before = await claims(kube);
      await kube.shell('helm uninstall fastpaca --namespace chat');
      await kube.until('the pods to end', async () => (await kube.members()).length === 0);
      await documents.pasteNotes(await documents.paste(install(), { values: WITH_GATEWAY }));
      assert.ok((await kube.members()).every(isReady));
      assert.equal(await claims(kube), before);
    },
  },
];

export const SINGLE_STEP: Step = {
  name: 'single',
  title: 'Install a single member, and scale it to 0 and to 3',
  async run(release) {
    const { kube, documents } = release;
    release.useChart();
    await kube.shell('kubectl create namespace chat');
    // The command names no namespace.
    const command = `export HELM_NAMESPACE=chat\n${code(CHART, 'Helm chart', 'single-values')}`;
    await documents.pasteNotes(await documents.paste(command));
    await kube.shell(`${KUBECTL} exec fastpaca-0 -- fastpaca append kept Hello --create`);
    await kube.shell(`${KUBECTL} scale statefulset fastpaca --replicas 0`);
    await kube.until('the pod to end', async () => (await kube.members()).length === 0);
    await kube.shell(`${KUBECTL} scale statefulset fastpaca --replicas 3`);
    await kube.rolledOut(3);
    for (const pod of ['fastpaca-1', 'fastpaca-2']) {
      assert.match(await kube.shell(`${KUBECTL} exec ${pod} -- fastpaca tail kept`), /Hello/);
    }
  },
};
