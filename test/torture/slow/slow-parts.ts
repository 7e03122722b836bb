/**
 * The faults `slow-disk` and `slow-links`, at one node or at all. Each lasts as long as its checks
 * of progress, about a minute. The upgrade precedes them, so no node is of the previous release.
 */
import type { Dice } from '../../providers/simulation/dice.ts';
import type { NodeProcess } from '../../support/processes.ts';
import type { Event } from '../journal.ts';
import type { Site } from '../site.ts';
import { checkProgress } from './progress.ts';

/** From a second on, a sync counts as hanging. */
const ONE_DISK_MS = [300, 600, 1200, 2500];
/** A write's syncs must fit into the request timeout. */
const ALL_DISKS_MS = { least: 400, most: 1500 };
const ROUND_TRIP_MS = { least: 200, most: 300 };

type Plan = Site & { readonly victim: NodeProcess; readonly dice: Dice };

/** Takes both cases in turn, so that a round with two injections has both. */
function affectsAll({ journal, dice }: Plan, one: Event, all: Event): boolean {
  const surplus = (journal.counts.get(one) ?? 0) - (journal.counts.get(all) ?? 0);
  const isAll = surplus === 0 ? dice.chance(0.5) : surplus > 0;
  journal.count(isAll ? all : one);
  return isAll;
}

export async function slowDisks(plan: Plan): Promise<void> {
  const { nodes, disk, journal, victim, dice } = plan;
  const isAll = affectsAll(plan, 'one slow disk', 'all disks slow');
  const slow = isAll ? nodes : [victim];
  const ms = isAll ? dice.between(ALL_DISKS_MS.least, ALL_DISKS_MS.most) : dice.pick(ONE_DISK_MS);
  const fault = `syncs of ${ms} ms at ${isAll ? 'all nodes' : victim.name}`;
  journal.note(`SLOW ${fault}`);
  for (const node of slow) await disk.say(node, String(ms));
  await checkProgress(plan, fault, isAll ? null : { node: victim, cause: 'disk' });
  for (const node of slow) await disk.say(node, '');
  // An erasure compacts files on every replica, and a slow compaction earns a pause of a minute.
  journal.renewPatience();
}

export async function slowLinks(plan: Plan): Promise<void> {
  const { network, journal, victim, dice } = plan;
  const isAll = affectsAll(plan, 'links of one node slow', 'all links slow');
  const ms = dice.between(ROUND_TRIP_MS.least, ROUND_TRIP_MS.most);
  const fault = `round trips of ${ms} ms at ${isAll ? 'all nodes' : victim.name}`;
  journal.note(`SLOW ${fault}`);
  if (isAll) network.roundTripMs = ms;
  else await network.setDistant({ node: victim, roundTripMs: ms });
  await checkProgress(plan, fault, isAll ? null : { node: victim, cause: 'link' });
  network.roundTripMs = 0;
  await network.setDistant(null);
}
