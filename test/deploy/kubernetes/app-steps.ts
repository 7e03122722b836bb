/** Steps with the settings of applications, and the outage through which one of them answers. */
import assert from 'node:assert/strict';
import type { Comparison } from './app-chats.ts';
import { CHART, code } from './documents.ts';
import { KUBECTL, type Kubernetes } from './kubernetes.ts';
import { LOAD } from './pods.ts';
import type { Step } from './release.ts';

const APP = `${KUBECTL} exec load -- node ${LOAD}/app-chats.ts`;
const MEMBERS = '--selector app.kubernetes.io/name=fastpaca';

async function compare(kube: Kubernetes): Promise<Comparison> {
  return JSON.parse(await kube.shell(`${APP} compare`));
}

/** Number of members whose log has a text. */
async function logging(kube: Kubernetes, text: string): Promise<number> {
  const logs = await kube.shell(`${KUBECTL} logs ${MEMBERS} --prefix --tail=-1`, { isQuiet: true });
  const lines = logs.split('\n').filter((line) => line.includes(text));
  return new Set(lines.map((line) => line.split(' ')[0])).size;
}

async function containers(kube: Kubernetes): Promise<unknown[]> {
  return (await kube.members()).map(({ status }) => status.containerStatuses?.[0]?.containerID);
}

export const APP_STEPS: readonly Step[] = [
  {
    name: 'apps',
    title: 'Add settings of applications, and change them',
    async run({ kube, documents }) {
      kube.write('apps.yaml', code(CHART, 'Applications', '# apps.yaml'));
      await documents.paste(code(CHART, 'Applications', 'helm upgrade'));
      await kube.rolledOut();
      const before = await containers(kube);
      await documents.paste(code(CHART, 'Answer during an outage'));
      // After any change of a pod, its kubelet renews the file at once.
      await kube.shell(`${KUBECTL} annotate pods ${MEMBERS} changed=apps`);
      await kube.until('the new settings', async () => (await logging(kube, 'apps_loaded')) === 3);
      assert.deepEqual(await containers(kube), before);
    },
  },
  {
    name: 'lose-majority',
    title: 'Lose two of three machines, while an application is answered',
    needs: 'apps',
    isOutage: true,
    async run(release) {
      const { kube } = release;
      const first = await release.victim();
      const lost = [first, await release.victim(first.pod)];
      await kube.shell(`${APP} talk`);
      try {
        for (const { machine } of lost) await kube.shell(`"$TEST_KUBE_MACHINE" cut ${machine}`);
        const pods = lost.map(({ pod }) => `pod/${pod}`).join(' ');
        await kube.shell(`${KUBECTL} wait --for=condition=Ready=false --timeout=5m ${pods}`);
        assert.match(
          await kube.shell(`${KUBECTL} logs service/fastpaca`, { isQuiet: true }),
          /"cut_off"/,
        );
        // kube-proxy follows a moment later.
        await kube.until('the Service to skip the lost pods', () =>
          kube.shell(`${APP} probe`).then(
            () => true,
            () => false,
          ),
        );
        await kube.shell(`${APP} talk`);
        await kube.shell(`${APP} talk`);
      } finally {
        for (const { machine } of lost) await kube.shell(`"$TEST_KUBE_MACHINE" revive ${machine}`);
      }
      await kube.shell('kubectl wait --for=condition=Ready --timeout=5m nodes --all');
      await kube.rolledOut();
      await kube.until('the bill to have every call', async () => {
        const { answered, stored } = await compare(kube);
        return stored.bill.calls >= answered.bill.calls;
      });
      // The next call of each chat brings its history in.
      await kube.shell(`${APP} talk`);
      const { answered, stored } = await compare(kube);
      assert.deepEqual(stored, answered);
    },
  },
];
