/** The load balancer between programs and nodes. It sends each retry to the next node. */
import { EventEmitter } from 'node:events';
import type { Dice } from '../../providers/simulation/dice.ts';
import type { NodeProcess } from '../../support/processes.ts';

/** It emits `answer` when a program has got a whole answer. */
export class Balancer extends EventEmitter<{ answer: [] }> {
  /** Gets the first attempt of every turn, while a fault gathers calls. */
  preferred: NodeProcess | null = null;
  /** Still gets its share, as from a balancer whose checks are slow. */
  frozen: NodeProcess | null = null;
  readonly #nodes: readonly NodeProcess[];

  constructor(nodes: readonly NodeProcess[]) {
    super();
    this.#nodes = nodes;
  }

  /** `previous`: the node of the turn's last attempt. */
  next(previous: NodeProcess | undefined, dice: Dice): NodeProcess {
    if (previous === undefined) return this.preferred ?? dice.pick(this.#nodes);
    return this.#nodes[this.#nodes.indexOf(previous) + 1] ?? this.#nodes[0] ?? previous;
  }
}
