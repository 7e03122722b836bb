/**
 * Measures starting and failing over on this machine, with real processes:
 * founding from empty disks, restart of all nodes over stored messages, time without leaders after kill -9 or a hang.
 * `npm run bench -- recovery [--kills 20] [--messages 100000]`. Prints a markdown table for docs/benchmarks.md.
 */
import { call, ClusterProcesses, until } from '../../test/support/processes.ts';
import { flag, whole } from '../flags.ts';
import { startProgram } from '../program.ts';
import { withRange } from '../report/range.ts';

const { kills, messages: messageCount } = startProgram('recovery', {
  kills: flag(whole, '20', 'nodes that are killed one after the other, and as many that hang'),
  messages: flag(whole, '100000', 'stored messages'),
});
const contexts = Math.min(1000, messageCount);

interface GroupView {
  readonly id: number;
  readonly leader: string | null;
}

const ms = (value: number): string => `${Math.round(value).toLocaleString('en')} ms`;
const say = (line: string): void => void process.stderr.write(`${line}\n`);

async function groups(url: string): Promise<readonly GroupView[]> {
  const { json } = await call(`${url}/v1/cluster`);
  const view = json['groups'];
  return Array.isArray(view) ? (view as GroupView[]) : [];
}

/** Milliseconds since `since` until every group has a leader other than `dead`, seen by every survivor. */
async function leadersBack(survivors: readonly string[], dead: string, since: number): Promise<number> {
  let took = 0;
  await until('every group to have a leader again', async () => {
    const views = await Promise.all(survivors.map(groups));
    took = performance.now() - since;
    return views.every((view) => view.length >= 256 && view.every(({ leader }) => leader !== null && leader !== dead));
  });
  return took;
}

async function evenLeaders(url: string): Promise<void> {
  await until('leaders to be spread again', async () => {
    const counts = new Map<string, number>();
    for (const { leader } of await groups(url)) counts.set(leader ?? '', (counts.get(leader ?? '') ?? 0) + 1);
    return counts.size === 3 && Math.min(...counts.values()) > 80;
  });
}

async function fill(urls: readonly string[], total: number): Promise<void> {
  const batch = 100;
  const text = 'All work and no play makes a fine conversation. '.repeat(9);
  let next = 0;
  let written = 0;
  await Promise.all(
    Array.from({ length: 8 }, async () => {
      while (next < contexts) {
        const i = next++;
        const url = urls[i % urls.length] ?? '';
        await call(`${url}/v1/contexts/fill-${i}`, 'PUT', {});
        const length = Math.ceil((total - i) / contexts);
        for (let n = 0; n < length; n += batch) {
          const count = Math.min(batch, length - n);
          const messages = Array.from({ length: count }, () => ({ role: 'user', parts: [{ type: 'text', text }] }));
          const answer = await call(`${url}/v1/contexts/fill-${i}/messages`, 'POST', { messages });
          if (answer.status !== 201) throw new Error(`append answered ${answer.status}: ${answer.text}`);
          written += count;
        }
        if (i % 100 === 0) say(`  ${written.toLocaleString('en')} messages`);
      }
    }),
  );
}

async function assertStored(url: string): Promise<void> {
  let stored = 0;
  for (let i = 0; i < contexts; i++) stored += Number((await call(`${url}/v1/contexts/fill-${i}`)).json['last_seq']);
  if (stored !== messageCount) throw new Error(`${stored} of ${messageCount} messages are left`);
}

/** Milliseconds without leaders, for each of `kills` nodes that get this signal one after the other. */
async function failovers(signal: 'SIGKILL' | 'SIGSTOP'): Promise<number[]> {
  const times: number[] = [];
  for (let i = 0; i < kills; i++) {
    const victim = cluster.node(i % 3);
    const survivors = cluster.nodes.filter((node) => node !== victim).map((node) => node.url);
    await evenLeaders(survivors[0] ?? '');
    const start = performance.now();
    process.kill(victim.pid, signal);
    times.push(await leadersBack(survivors, victim.name, start));
    say(`  ${signal} ${i + 1} of ${kills} (${victim.name}): every group led again after ${ms(times.at(-1) ?? 0)}`);
    await victim.kill('SIGKILL');
    victim.start();
    await victim.ready();
  }
  return times;
}

const cluster = await ClusterProcesses.create(3);
const rows: string[] = [];
try {
  let start = performance.now();
  for (const node of cluster.nodes) node.start();
  await cluster.ready();
  rows.push(`| three nodes from empty disks until all are ready | ${ms(performance.now() - start)} |`);
  say(rows.at(-1) ?? '');

  say(`writing ${messageCount.toLocaleString('en')} messages`);
  await fill(cluster.nodes.map((node) => node.url), messageCount);
  for (const how of ['SIGTERM', 'SIGKILL'] as const) {
    await Promise.all(cluster.nodes.map((node) => node.kill(how)));
    start = performance.now();
    for (const node of cluster.nodes) node.start();
    await cluster.ready();
    rows.push(`| restart of all three with ${messageCount.toLocaleString('en')} messages, after ${how} | ${ms(performance.now() - start)} |`);
    say(rows.at(-1) ?? '');
  }

  rows.push(`| failover after \`kill -9\`, ms | ${withRange(await failovers('SIGKILL'))} |`);
  rows.push(`| failover after a hang, ms | ${withRange(await failovers('SIGSTOP'))} |`);
  await assertStored(cluster.node(0).url);
} finally {
  await cluster.stop();
}
process.stdout.write(['| what | measured |', '| -- | -- |', ...rows].join('\n') + '\n');
