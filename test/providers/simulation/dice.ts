/** Seeded choices, and names that are unique within one conversation. */
import assert from 'node:assert/strict';
import { seededRandom } from '../../raft/sim/clock.ts';

export class Dice {
  readonly #random: () => number;
  #names = 0;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  chance(probability: number): boolean {
    return this.#random() < probability;
  }

  /** From `min` to `max`, both included. */
  between(min: number, max: number): number {
    return min + Math.floor(this.#random() * (max - min + 1));
  }

  pick<T>(choices: readonly T[]): T {
    const picked = choices[this.between(0, choices.length - 1)];
    return picked === undefined ? assert.fail('nothing to pick') : picked;
  }

  name(prefix: string): string {
    return `${prefix}_${++this.#names}`;
  }
}
