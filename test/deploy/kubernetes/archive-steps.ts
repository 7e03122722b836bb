/** Steps of a release with TLS: the archive in Postgres, backups to S3, and restores from them. */
import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { Authority } from '../../support/certificates.ts';
import { BACKUP, CHART, code, OFF_SITE, certificateNames } from './documents.ts';
import { KUBECTL, type Kubernetes } from './kubernetes.ts';
import { awaitServers, BUCKET, databaseUrl, sql, startServers } from './pods.ts';
import type { Release, Step } from './release.ts';

const CLI = `${KUBECTL} exec fastpaca-0 -- fastpaca`;

/** Creates an empty database, and names it in the Secret `database`. */
async function useDatabase(kube: Kubernetes, name: string): Promise<void> {
  await sql(kube, 'postgres', `CREATE DATABASE ${name}`);
  const url = `--from-literal=DATABASE_URL='${databaseUrl(name)}'`;
  const secret = `${KUBECTL} create secret generic database ${url} --dry-run=client --output yaml`;
  await kube.shell(`${secret} | ${KUBECTL} apply --filename -`);
}

/** Waits until Postgres has as many messages as were acknowledged before this step. */
async function archived({ kube, report }: Release, database: string): Promise<void> {
  assert.ok(report !== null);
  // The members create the table.
  const count = (): Promise<string> =>
    sql(kube, database, 'SELECT count(*) FROM messages').catch(() => '0');
  await kube.until(
    `${report.acknowledged} messages in Postgres`,
    async () => Number(await count()) >= report.acknowledged,
  );
}

async function jobSucceeded(kube: Kubernetes, name: string): Promise<void> {
  await kube.shell(
    `${KUBECTL} wait --for=jsonpath='{.status.conditions}' --timeout=5m job/${name}`,
  );
  const status = await kube.shell(`${KUBECTL} get job/${name} --output jsonpath='{.status}'`);
  assert.equal(JSON.parse(status).succeeded, 1, `the Job ${name} failed: ${status}`);
}

/** restore.yml, with the additions that the documents name for an archive and for restic. */
function restoreFile({ documents }: Release): string {
  const text = documents.withImage(code(BACKUP, 'Kubernetes', '# restore.yml'));
  const [claim, pod] = parseAllDocuments(text).map((document) => document.toJS());
  const [container] = pod.spec.containers;
  container.envFrom = [{ secretRef: { name: 'fastpaca-backup' } }];
  container.env.push(
    { name: 'FASTPACA_ARCHIVER_ENABLED', value: 'true' },
    { name: 'DATABASE_URL', value: databaseUrl('restored') },
    { name: 'PGSSLROOTCERT', value: '/database-ca/ca.crt' },
  );
  container.volumeMounts.push({ name: 'database-ca', mountPath: '/database-ca' });
  pod.spec.volumes.push({ name: 'database-ca', secret: { secretName: 'postgres-ca' } });
  return JSON.stringify({ apiVersion: 'v1', kind: 'List', items: [claim, pod] });
}

export const TLS_STEP: Step = {
  name: 'tls',
  title: 'Install with TLS',
  async run(release) {
    const { kube, documents } = release;
    const authority = await Authority.create(kube.dir, 'members');
    const names = certificateNames().map((name) => `DNS:${name}`);
    const { cert, key } = await authority.issue('member', { names: names.join() });
    const files = { 'tls.crt': cert, 'tls.key': key, 'ca.crt': authority.cert };
    for (const [name, path] of Object.entries(files)) copyFileSync(path, join(kube.dir, name));
    release.useChart();
    await documents.pasteNotes(await documents.paste(code(CHART, 'TLS', 'helm install')));
    await release.startLoad({ isTls: true });
  },
};

export const ARCHIVE_STEPS: readonly Step[] = [
  {
    name: 'archive',
    title: 'Turn on the archive',
    async run(release) {
      const { kube, documents } = release;
      await startServers(kube, await Authority.create(kube.dir, 'postgres-ca'));
      await documents.paste(code(CHART, 'Postgres with its own authority'));
      await awaitServers(kube);
      await useDatabase(kube, 'archive');
      const values = '--reuse-values --set archiver.enabled=true,archiver.existingSecret=database';
      await kube.shell(`helm upgrade fastpaca ./helm --namespace chat ${values}`);
      await kube.rolledOut();
      await archived(release, 'archive');
    },
  },
  {
    name: 'backup',
    title: 'Back up to S3, and restore a purged conversation',
    needs: 'archive',
    async run({ kube, documents }) {
      const variables = Object.entries(BUCKET).map(([name, value]) => `${name}=${value}\n`);
      kube.write('backup.env', variables.join(''));
      await kube.shell(`${CLI} append --create support-17 'My parcel is late.'`);
      await documents.paste(code(OFF_SITE, 'Kubernetes', 'first-backup'));
      await jobSucceeded(kube, 'first-backup');

      await kube.shell(`${CLI} rm support-17 --purge --yes`);
      const listed = await documents.paste(code(OFF_SITE, 'Inside Kubernetes', 'restic snapshots'));
      const [snapshot] = /^[\da-f]{8}\b/m.exec(listed) ?? assert.fail(`no snapshot in ${listed}`);
      const undo = code(OFF_SITE, 'Inside Kubernetes', '--context support-17');
      await documents.paste(undo.replace('SNAPSHOT', snapshot));
      assert.match(await kube.shell(`${CLI} tail support-17`), /My parcel is late\./);
    },
  },
  {
    name: 'restore',
    title: 'Restore the cluster and its archive from S3',
    needs: 'backup',
    isOutage: true,
    async run(release) {
      const { kube, documents } = release;
      // The load pauses, so this backup has every acknowledged append. The check compares them.
      await kube.shell(`${KUBECTL} create job last-backup --from cronjob/fastpaca-backup`);
      await jobSucceeded(kube, 'last-backup');
      await documents.paste(code(BACKUP, 'Kubernetes', '--replicas 0'));
      await useDatabase(kube, 'restored');
      await sql(kube, 'postgres', 'DROP DATABASE archive');

      kube.write('restore.yml', restoreFile(release));
      const download = code(OFF_SITE, 'Inside Kubernetes', 'exec restore');
      const restore = code(BACKUP, 'Kubernetes', 'apply -f restore.yml');
      await documents.paste(restore.replace(/^.* cp .*$/m, download.replace('SNAPSHOT', 'latest')));
      await documents.paste(code(BACKUP, 'Kubernetes', '--replicas 3'));
      await archived(release, 'restored');
    },
  },
];
