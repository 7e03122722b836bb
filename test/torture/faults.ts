/** The faults. One is injected at a time, and the cluster recovers before the next. */
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import manifest from '../../package.json' with { type: 'json' };
import { COMMAND_FORMAT } from '../../src/contexts/index.ts';
import type { Dice } from '../providers/simulation/dice.ts';
import { call, type ClusterView, type NodeProcess } from '../support/processes.ts';
import { deleteRows } from './deleted-rows.ts';
import { breakEmbeddings } from './embeddings.ts';
import { failOver } from './failover.ts';
import { switchOverLate } from './late-address.ts';
import { playPeak } from './peak.ts';
import { viewOf, type Site } from './site.ts';
import { slowDisks, slowLinks } from './slow/slow-parts.ts';
import { shrinkDisk } from './small-disk.ts';

/** Longer than most answers, and shorter than a program's timeout. */
const GATHER_MS = 1500;
/** A freeze lasts this many times as long as other faults. Calls may expire meanwhile. */
const FREEZE_FACTOR = { least: 3, most: 8 };
const FAILOVERS_IN_A_ROW = 8;
/** A drain is cancelled when so many replicas have begun to move. A whole one is too slow. */
const DRAINED_GROUPS = 24;

interface Plan extends Site {
  readonly victim: NodeProcess;
  readonly dice: Dice;
  /** Waits for as long as the fault lasts. */
  readonly last: () => Promise<void>;
}

async function kill(plan: Plan, victims: readonly NodeProcess[], hasPower: boolean): Promise<void> {
  await plan.stop(victims, 'SIGKILL');
  if (!hasPower) for (const node of victims) await plan.disk.dropUnsynced(node);
  if (victims.length === 1) await plan.last();
  for (const node of victims) plan.start(node);
}

/** Sends new turns to the victim, and has the model hold their answers. Not all may arrive. */
async function gatherAnswers({ assistant, balancer, journal, victim }: Plan): Promise<void> {
  balancer.preferred = victim;
  await journal.sleep(GATHER_MS);
  assistant.gather();
  await journal.sleep(GATHER_MS);
  balancer.preferred = null;
  journal.note(`GATHERED ${assistant.gathered} answers`);
}

/** Moves the victim's leaders and some of its replicas to other nodes, and back. */
async function drain({ victim, journal }: Plan): Promise<void> {
  const { name, url } = victim;
  const path = `/v1/cluster/nodes/${name}/drain`;
  const order = (method: string) =>
    journal.until(`${method} ${path}`, async () => (await call(url + path, method)).status < 300);
  const hosted = async (): Promise<number> => {
    const { groups } = JSON.parse((await call(`${url}/v1/cluster`)).text) as ClusterView;
    return groups.filter(({ replicas }) => replicas.includes(name)).length;
  };
  const before = await hosted();
  await order('POST');
  await journal.until(`replicas to leave ${name}`, async () => {
    return (await hosted()) <= before - DRAINED_GROUPS;
  });
  await order('DELETE');
  journal.note(`DRAINED from ${before} to ${await hosted()} groups`);
  await journal.until(`replicas to return to ${name}`, async () => (await hosted()) >= before);
}

/** Each resolves when its cause has ended. */
const INJECT = {
  async upgrade({ nodes, start, stop, recovered, journal }) {
    for (const node of nodes) {
      await stop([node], 'SIGTERM');
      start(node);
      await recovered();
    }
    await journal.until('all nodes to run this version, and use its command format', async () => {
      const views = await Promise.all(nodes.map(viewOf));
      const members = views.flatMap((view) => view['nodes'] ?? []);
      if (members.some((member) => Object(member).version !== manifest.version)) return false;
      return views.every(({ formats }) => Object(formats).command === COMMAND_FORMAT);
    });
  },
  'kill-one': (plan) => kill(plan, [plan.victim], true),
  'kill-all': (plan) => kill(plan, plan.nodes, true),
  'power-one': (plan) => kill(plan, [plan.victim], false),
  'power-all': (plan) => kill(plan, plan.nodes, false),
  async wipe({ victim, start, stop }) {
    await stop([victim], 'SIGKILL');
    await rm(victim.dir, { recursive: true });
    start(victim);
  },
  async pause({ victim, last }) {
    process.kill(victim.pid, 'SIGSTOP');
    await last();
    process.kill(victim.pid, 'SIGCONT');
  },
  /** The node wakes with whole answers for programs that have retried elsewhere, and gone on. */
  async freeze(plan) {
    const { assistant, balancer, journal, victim, last } = plan;
    await gatherAnswers(plan);
    process.kill(victim.pid, 'SIGSTOP');
    balancer.frozen = victim;
    await assistant.release(0);
    for (let i = 0; i < FREEZE_FACTOR.most; i++) {
      const hasGoneOn = !journal.missing.includes('answer before a node woke');
      if (hasGoneOn && i >= FREEZE_FACTOR.least) break;
      await last();
    }
    balancer.frozen = null;
    process.kill(victim.pid, 'SIGCONT');
  },
  /** The node dies when one answer has arrived, while it stores those that ended just after it. */
  async 'kill-answering'(plan) {
    const { assistant, balancer, victim, dice, last } = plan;
    await gatherAnswers(plan);
    const answered = once(balancer, 'answer');
    const released = assistant.release(dice.between(2, 12));
    await Promise.race([answered, last()]);
    await Promise.all([kill(plan, [victim], true), released]);
  },
  async cut({ nodes, network, journal, victim, last, dice }) {
    const [others, isDeaf] = [nodes.filter((node) => node !== victim), dice.chance(0.5)];
    const peers = dice.chance(0.75) ? others : [dice.pick(others)];
    journal.note(`CUT ${isDeaf ? 'from' : 'to'} ${peers.map(({ name }) => name).join()}`);
    await network.cut(peers.map((peer) => (isDeaf ? [peer, victim] : [victim, peer])));
    // Twice as long, so that requests at the node reach their timeout.
    await last().then(last);
    await network.cut([]);
  },
  'slow-links': slowLinks,
  'slow-disk': slowDisks,
  async 'slow-postgres'({ archive, last, dice }) {
    archive.delayMs = dice.between(300, 1500);
    await last();
    archive.delayMs = 0;
  },
  async 'no-postgres'({ database: { primary }, last }) {
    await primary.stop('crash').then(last);
    await primary.run();
  },
  /** Connections stay open, and their statements run when it wakes. */
  async 'frozen-postgres'({ database: { primary }, last }) {
    primary.freeze();
    // Twice as long, so that requests reach their timeout.
    await last().then(last);
    primary.wake();
  },
  async 'late-flush'({ archive, journal, last }) {
    const flush = archive.trap('INSERT INTO messages');
    await journal.until('a flush', flush.isHeld).then(last);
    await flush.deliver();
  },
  peak: (plan) => playPeak(plan, plan.last),
  /** The node dies while the cluster refuses calls, and restarts under the same load. */
  'peak-kill': (plan) => playPeak(plan, () => kill(plan, [plan.victim], true).then(plan.last)),
  'small-disk': shrinkDisk,
  failover: failOver,
  'late-address': switchOverLate,
  'deleted-rows': deleteRows,
  embeddings: breakEmbeddings,
  drain,
} satisfies Record<string, (plan: Plan) => Promise<void>>;

export type Fault = keyof typeof INJECT;
export const FAULTS = Object.keys(INJECT) as Fault[];

/** Of three nodes, each has a replica of every group, so none can move. */
export function faultsFor(nodeCount: number, kinds: Fault[]): Fault[] {
  return kinds.filter((kind) => kind !== 'drain' || nodeCount > 3);
}

/**
 * Injects the upgrade first, then every other kind once in each turn, in the seed's order. Before
 * the next turn, it fails over a few more times if some kind of commit has never been lost.
 */
export async function injectFaults(site: Site, kinds: Fault[], dice: Dice, isOver: () => boolean) {
  const { journal, phase } = site;
  let due: Fault[] = kinds.filter((kind) => kind === 'upgrade');
  // It throws the dice once, however long it takes, so that the seed fixes the first turn.
  const rest = async (): Promise<void> => {
    await journal.sleep(dice.between(1500, 3500));
    while (journal.holdsUpFaults() && !isOver()) await journal.sleep(500);
  };
  for (await journal.sleep(3000); !isOver(); await rest()) {
    const failovers = journal.faults.get('failover')?.count ?? 0;
    const needsMore = failovers > 0 && failovers < FAILOVERS_IN_A_ROW && journal.lacksLosses;
    if (due.length === 0)
      due = needsMore ? ['failover'] : kinds.filter((kind) => kind !== 'upgrade');
    if (due.length === 0) continue;
    const [kind, victim, ms] = [dice.pick(due), dice.pick(site.nodes), dice.between(2500, 4500)];
    due = due.filter((other) => other !== kind);
    phase.isCalm = false;
    journal.beginFault(kind);
    journal.note(`FAULT ${kind} at ${victim.name} for ${ms} ms`);
    const injected = INJECT[kind]({ ...site, victim, dice, last: () => journal.sleep(ms) });
    await journal.track(`the fault ${kind} at ${victim.name}`, injected);
    const healed = performance.now();
    await journal.track(`the recovery from ${kind} at ${victim.name}`, site.recovered());
    journal.measure('recovery', healed);
    journal.note('RECOVERED');
    phase.isCalm = true;
  }
}
