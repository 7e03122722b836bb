/**
 * Checks claims against true time: a claim has one holder at a time, and is available once it has expired.
 */
import type { GroupId } from '../../../raft/types.ts';
import { expect } from './history.ts';

const CLAIM_MS = 2000;
/** Largest apparent lag of a peer's clock. */
const SLACK_MS = 100;

interface Stamped {
  readonly stampMs: number;
  readonly trueMs: number;
}

interface GroupClaim {
  /** The time of the context: it never goes back. */
  timeMs: number;
  expiresAtMs: number;
  takenAtTrueMs: number;
}

export class Claims {
  readonly #stamps = new Map<number, Stamped>();
  readonly #groups = new Map<GroupId, GroupClaim>();

  /** Command `id` was stamped by the node it was proposed to. */
  stamped(id: number, stamp: Stamped): void {
    this.#stamps.set(id, stamp);
  }

  /** A replica applied command `id`; the first to do so decides. */
  applied(group: GroupId, id: number): void {
    const stamp = this.#stamps.get(id);
    if (stamp === undefined) return;
    this.#stamps.delete(id);
    const { stampMs, trueMs } = stamp;
    const claim = this.#groups.get(group) ?? { timeMs: 0, expiresAtMs: 0, takenAtTrueMs: Number.NEGATIVE_INFINITY };
    this.#groups.set(group, claim);
    claim.timeMs = Math.max(claim.timeMs, stampMs);
    const heldMs = trueMs - claim.takenAtTrueMs;
    if (claim.timeMs < claim.expiresAtMs) {
      expect(heldMs <= CLAIM_MS + SLACK_MS, `group ${group}: a claim of ${CLAIM_MS} ms is still held after ${heldMs} ms`);
      return;
    }
    expect(heldMs >= CLAIM_MS - SLACK_MS, `group ${group}: a claim of ${CLAIM_MS} ms was given to another after ${heldMs} ms`);
    claim.expiresAtMs = claim.timeMs + CLAIM_MS;
    claim.takenAtTrueMs = trueMs;
  }
}
