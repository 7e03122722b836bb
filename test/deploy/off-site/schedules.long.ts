/** The commands of CronJob, unit and Compose service back up a node with a key and TLS to one repository. */
import assert from 'node:assert/strict';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Authority } from '../../support/certificates.ts';
import { freePort } from '../../support/ports.ts';
import { ClusterProcesses, until } from '../../support/processes.ts';
import { quoted, ROOT } from '../../support/programs.ts';
import { tool } from '../../support/tools.ts';
import { backupPod, podEnv, render } from '../chart.ts';
import { certificateNames } from '../kubernetes/documents.ts';
import { allowedCalls, settingOf } from '../systemd.ts';
import { quickKey } from './quick-key.ts';
import { documented, Terminal, type Variables } from './terminal.ts';

const KEY = 'the-key-of-the-operator';
const DAY_MS = 86_400_000;
const SOON = `"$(date -ud '3 seconds' +%T)"`;
const UNIT = 'fastpaca-backup.service';

let cluster: ClusterProcesses;
let terminal: Terminal;
/** Stands for /data and /var/tmp. */
let room = '';
let repository: Variables;
/** Address, key and certificates of the node. */
let node: Variables;

before(async () => {
  cluster = await ClusterProcesses.create(1, { FASTPACA_TLS_CLIENT_AUTH: 'require' });
  const authority = await Authority.create(cluster.dir, 'authority');
  const { cert, key } = await authority.issue('member', { names: 'DNS:localhost,IP:127.0.0.1' });
  for (const [name, path] of Object.entries({ 'tls.crt': cert, 'tls.key': key })) {
    cpSync(path, join(cluster.dir, 'tls', name));
  }
  cpSync(authority.cert, join(cluster.dir, 'tls/ca.crt'));
  node = {
    FASTPACA_URL: `https://127.0.0.1:${cluster.node(0).port}`,
    FASTPACA_API_KEY: KEY,
    FASTPACA_TLS_CERT: cert,
    FASTPACA_TLS_KEY: key,
    FASTPACA_TLS_CA: authority.cert,
  };
  cluster.node(0).start(node);
  repository = { RESTIC_REPOSITORY: join(cluster.dir, 'repository'), RESTIC_PASSWORD: 'password' };
  terminal = new Terminal(join(cluster.dir, "operator's home"));
  room = join(cluster.dir, 'data');
  mkdirSync(room);
  await until('the node', async () => (await cluster.node(0).log()).includes('"ready"'));
});
after(() => cluster.stop());

const pidOf = (job: { output: string }): number => Number(/pid (\d+)/.exec(job.output)?.[1]);

const backUp = (env: Variables, code: number): Promise<string> =>
  terminal.run(`fastpaca-off-site ${room}`, { ...node, ...repository, ...env }, code);

test('the CronJob creates the repository, and discards the copy of a killed run', async () => {
  const set = `backup.enabled=true,backup.existingSecret=restic,tls.existingSecret=member,auth.apiKey=${KEY}`;
  const manifests = await render({ set: [set] });
  const [container] = backupPod(manifests).spec.containers;
  const mounted = (text: string): string =>
    container.volumeMounts.some(({ mountPath }) => text.startsWith(mountPath))
      ? cluster.dir + text
      : text;
  const { FASTPACA_URL = '', ...variables } = podEnv(manifests, 0, {}, container);
  const url = new URL(FASTPACA_URL);
  assert.ok(certificateNames().includes(url.hostname.replace('demo-', '')), url.hostname);
  url.host = `127.0.0.1:${cluster.node(0).port}`;
  assert.deepEqual(container.envFrom, [{ secretRef: { name: 'restic' } }]);
  const env = Object.entries(variables).map(([name, value]) => [name, mounted(value)]);

  mkdirSync(join(room, 'fastpaca-off-site.work/copy'), { recursive: true });
  writeFileSync(join(room, 'fastpaca-off-site.work/copy/manifest.json'), 'of last night');
  const output = await terminal.run(quoted(container.command?.map(mounted) ?? []), {
    ...repository,
    ...Object.fromEntries(env),
    FASTPACA_URL: url.origin,
  });
  assert.match(output, /created restic repository/);
  const [keys, key] = [join(cluster.dir, 'repository/keys'), await quickKey(terminal, repository)];
  for (const name of readdirSync(keys)) rmSync(join(keys, name));
  writeFileSync(join(keys, key.name), key.text);
  assert.match(await terminal.run('restic dump latest manifest.json', repository), /cluster_id/);
  assert.deepEqual(readdirSync(room), []);
});

test('the unit removes a stale lock and old backups, within its filter of system calls', async () => {
  const ages = [7, 14, 21, 28, 35];
  const earlier = (days: number, host: string): Promise<string> => {
    const time = new Date(Date.now() - days * DAY_MS).toISOString().replace(/T(.{8}).*/, ' $1');
    const line = `echo ${days} | restic backup --stdin --host ${host} --tag fastpaca --time '${time}'`;
    return terminal.run(line, { ...repository, TZ: 'UTC' });
  };
  await Promise.all([...ages.map((days) => earlier(days, 'fastpaca')), earlier(99, 'another')]);
  const locks = (): string[] => readdirSync(join(cluster.dir, 'repository/locks'));
  // bash stays, and reaps restic.
  const killed = terminal.start('restic backup --stdin <&0 & echo pid $!; wait $!', repository);
  await until('a lock', () => locks().some((name) => /^\w{64}$/.test(name)));
  process.kill(pidOf(killed), 'SIGKILL');
  await killed.code;

  const [command = ''] = settingOf(UNIT, 'ExecStart');
  const allowed = [...(await allowedCalls(UNIT))].map((call) => `?${call}`).join();
  const strace = `${tool('strace')} -f -qq --seccomp-bpf -e signal=none -e 'trace=!${allowed}' -o blocked`;
  const line = command.replace('/usr/local/bin/', '').replace('/var/tmp', room);
  await terminal.run(`${strace} ${line}`, { ...node, ...repository });
  assert.deepEqual(readFileSync(join(terminal.dir, 'blocked'), 'utf8').match(/ \w+\(.*/g), null);

  const kept = (await terminal.snapshots(repository)).map(
    ({ hostname, time }) => `${hostname} ${Math.round((Date.now() - Date.parse(time)) / DAY_MS)}`,
  );
  // The oldest week depends on whether a new one began during this test.
  assert.deepEqual(
    kept.filter((snapshot) => snapshot !== 'fastpaca 28'),
    ['another 99', 'fastpaca 21', 'fastpaca 14', 'fastpaca 7', 'fastpaca 0', 'fastpaca 0'],
  );
  assert.deepEqual([locks(), readdirSync(room)], [[], []]);
});

test('the service of Compose backs up at its time, and can keep everything', async (t) => {
  for (const file of ['docker-compose.yml', 'deploy/compose/backup.yml']) {
    cpSync(join(ROOT, file), join(terminal.dir, file));
  }
  const settings = Object.entries({ ...node, ...repository, BACKUP_KEEP: 'all' });
  writeFileSync(join(terminal.dir, 'backup.env'), settings.map((it) => it.join('=')).join('\n'));
  const [files] = documented('docs/off-site.md', 'COMPOSE_FILE').split('\n');
  const config = `${files}; ${tool('docker-compose', 'backup')} config --format json`;
  const noDaemon = { DOCKER_HOST: `unix://${cluster.dir}/none.sock` };
  const { services } = JSON.parse(await terminal.run(config, noDaemon));
  const { entrypoint, environment, volumes } = services.backup;
  assert.deepEqual(entrypoint.slice(1), [volumes[0].target, '03:00']);
  const members = [1, 2, 3].map((at) => services[`fastpaca-${at}`].environment.FASTPACA_ADVERTISE);
  assert.equal(environment.FASTPACA_URL, members.map((address) => `http://${address}`).join());

  const service = terminal.start(`${entrypoint[0]} ${room} ${SOON}`, {
    ...environment,
    FASTPACA_URL: node['FASTPACA_URL'],
  });
  t.after(() => service.stop());
  const isDone = (): boolean => /no errors/.test(service.output) && readdirSync(room).length === 0;
  await until('a backup', isDone, 60_000, async () => service.output);
  assert.doesNotMatch(service.output, /failed|Applying Policy/);
});

test('a wrong password creates no repository, and leaves no copy', async () => {
  const output = await backUp({ RESTIC_PASSWORD: 'another' }, 1);
  assert.match(output, /wrong password.*\n.*cannot open the repository: RESTIC_PASSWORD/);
  assert.deepEqual(readdirSync(room), []);
});

test('a run that waits for its server refuses a second one, and leaves no copy when stopped', async (t) => {
  const unreachable = { RESTIC_REPOSITORY: `rest:http://127.0.0.1:${await freePort()}/` };
  const first = terminal.start(`echo pid $$; exec fastpaca-off-site ${room} ${SOON}`, {
    ...node,
    ...repository,
    ...unreachable,
  });
  t.after(() => first.stop());
  await until('a retry', () => /retrying/.test(first.output));
  assert.match(await backUp({}, 1), /another backup is running/);
  assert.ok(existsSync(join(room, 'fastpaca-off-site.work/copy/manifest.json')));
  process.kill(pidOf(first), 'SIGTERM');
  await first.code;
  assert.doesNotMatch(first.output, /create/);
  assert.deepEqual(readdirSync(room), []);
  const events = await terminal.run('fastpaca cluster events', node);
  assert.deepEqual(events.match(/(?<=A backup )\w+/g), [
    ...Array(3).fill('finished'),
    ...Array(2).fill('failed'),
  ]);
});

test('wrong arguments are refused before anything is copied', async () => {
  assert.match(await backUp({ BACKUP_KEEP: '--keep-daily 7' }, 2), /BACKUP_KEEP must be/);
  assert.match(await terminal.run('fastpaca-off-site', {}, 2), /Usage/);
  assert.match(await terminal.run('fastpaca-off-site s3://b', {}, 2), /s3:\/\/b is no folder/);
  assert.match(await terminal.run('fastpaca-off-site . 25:00', {}, 2), /TIME must be like/);
});
