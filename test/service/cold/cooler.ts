/** Runs a store's own cooling, and stops it for each context in a random phase. */
import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { groupOf } from '../../../src/base/context-id.ts';
import { ApiError } from '../../../src/base/errors.ts';
import {
  decodeCommand,
  encodeCommand,
  isCold,
  POSITION_FORMAT,
  type Command,
} from '../../../src/contexts/index.ts';
import { unpackCommand } from '../../../src/ingest/index.ts';
import type { Dice } from '../../providers/simulation/dice.ts';
import type { Store } from './store.ts';

export const PHASES = ['hot', 'copying', 'leaving', 'cold', 'returning'] as const;
type Phase = (typeof PHASES)[number];

export class Cooler {
  readonly #store: Store;
  readonly #dice: Dice;
  readonly #late: Command[] = [];

  constructor(store: Store, dice: Dice) {
    this.#store = store;
    this.#dice = dice;
  }

  /** Contexts other than `ids` become cold. */
  async pass(ids: readonly string[]): Promise<void> {
    const { router, services, headerOf, machine } = this.#store;
    const goals = new Map(
      ids.map((id) => [id, this.#dice.pick<Phase>([...PHASES, 'cold', 'returning'])]),
    );
    const [propose, proposeLed] = [router.propose.bind(router), router.proposeLed.bind(router)];
    const isHeldBack = async (group: number, bytes: Uint8Array): Promise<boolean> => {
      const command = decodeCommand(unpackCommand(bytes) ?? bytes);
      if (command === null) return false;
      const allowed = upTo(goals.get(command.context) ?? 'cold', command);
      if (allowed === command) return false;
      this.#late.push(command);
      if (allowed !== null) await proposeLed(group, encodeCommand(allowed, POSITION_FORMAT));
      return true;
    };
    router.propose = async (group, bytes, ...rest) => {
      if (!(await isHeldBack(group, bytes))) return propose(group, bytes, ...rest);
      throw new ApiError('raft_unavailable', 'The test holds this command back.');
    };
    router.proposeLed = async (group, bytes) =>
      !(await isHeldBack(group, bytes)) && proposeLed(group, bytes);
    await this.#cool();
    for (const [id, goal] of goals) {
      const header = headerOf(id);
      if (goal !== 'returning' || !isCold(header)) continue;
      const waiting = { urgency: 'normal', deadline: performance.now() + 60_000 } as const;
      await services.store.thaws.thaw(id, header.cold, waiting).catch(() => undefined);
    }
    router.propose = propose;
    router.proposeLed = proposeLed;
    if (this.#dice.chance(0.5)) machine.cache.clear();
  }

  /** One pass stores the images, and a second one only deletes their rows. */
  async #cool(): Promise<void> {
    const cooling = this.#store.services.jobs.cooling ?? assert.fail();
    const { watch, images } = this.#store.services.archive ?? assert.fail();
    await cooling.pass();
    await watch.observe();
    const writable = mock.method(images, 'writableGroups', () => new Set());
    await cooling.pass().finally(() => writable.mock.restore());
  }

  /** Proposes the commands that were held back, as a former leader would. */
  async deliverLate(): Promise<void> {
    for (const command of this.#late.splice(0)) {
      const bytes = encodeCommand(command, POSITION_FORMAT);
      await this.#store.router.propose(groupOf(command.context), bytes, 'essential');
    }
  }
}

/** As much of the command as does not lead past this phase. */
function upTo(goal: Phase, command: Command): Command | null {
  if (command.type === 'cool_begin' && goal === 'hot') return null;
  if (command.type === 'thaw' && goal === 'returning' && command.isLast) return null;
  if (command.type !== 'cool') return command;
  if (goal === 'copying') return null;
  const half = command.rows.filter((_, i) => i % 2 === 0);
  return goal === 'leaving' ? { ...command, rows: half, isLast: false } : command;
}
