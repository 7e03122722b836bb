/**
 * Clock jumps of single machines, by seconds to years. They use their own random numbers, so that a seed runs the same
 * with and without them.
 */
import type { NodeId } from '../../../raft/types.ts';
import type { Clock } from './clock.ts';
import { Chance } from './clock.ts';
import type { Mutant } from './mutants.ts';
import type { SimNode } from './node.ts';

/** After so long without hearing a peer its clock counts no more. */
const FORGOTTEN_MS = 1500;

export class Jumps {
  count = 0;
  readonly #clock: Clock;
  readonly #nodes: ReadonlyMap<NodeId, SimNode>;
  readonly #chance: Chance;
  readonly #odds: number;
  /** When the last wrong clock was set right. */
  #rightAt = Number.NEGATIVE_INFINITY;

  constructor(options: { seed: number; mutant: Mutant | undefined; clock: Clock; nodes: ReadonlyMap<NodeId, SimNode> }) {
    const { seed, mutant, clock, nodes } = options;
    this.#clock = clock;
    this.#nodes = nodes;
    this.#chance = new Chance(~seed);
    this.#odds = mutant === 'own-clock' ? 0.1 : mutant === undefined && this.#chance.yes(0.6) ? 0.04 : 0;
  }

  /** Once a tick: lets a clock jump, or sets the wrong one right. */
  tick(): void {
    const chance = this.#chance;
    if (!chance.yes(this.#odds)) return;
    const nodes = [...this.#nodes.values()];
    if (nodes.some(({ skewMs }) => skewMs !== 0)) return this.end();
    const node = chance.pick(nodes);
    if (node === undefined || this.#clock.now - this.#rightAt < FORGOTTEN_MS) return;
    this.count += 1;
    const ms = 1000 * 10 ** (chance.float() * 7.5);
    // As in SimNode.start: a clock is behind only where the time is known.
    const knowsTime = node.life !== null && node.life.time.reading().agreedMs > 0;
    node.skewMs = knowsTime && chance.yes(0.5) ? -ms : ms;
  }

  /** All clocks are right from now on. */
  end(): void {
    for (const node of this.#nodes.values()) node.skewMs = 0;
    this.#rightAt = this.#clock.now;
  }
}
