/** Repeats a call that erases many conversations until no disk has them, and shows its progress. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Transport } from '../../sdk/src/client/transport.ts';
import type { Call, Erased } from '../../sdk/src/index.ts';
import { Progress } from './progress.ts';
import { note } from './terminal.ts';

const POLL_MS = 500;
/** Answers without a conversation left, after which the command says what it waits for. */
const QUIET_POLLS = 20;
/** Answers after which it says so again. */
const REPEAT_POLLS = 120;
const WAITING =
  "nothing can be read any more; waiting for all replicas and the archive to erase it. 'fastpaca cluster status' shows what holds it up";

interface Purging {
  readonly contexts: number;
  /** Absent in the erasure of a tenant. */
  readonly purged?: number;
  /** Only in the erasure of a person. */
  readonly redacted?: number;
}

interface Ended extends Erased {
  /** For this erasure, or for an earlier one. */
  readonly hasWaited: boolean;
}

/** `count` null: it is not known. */
export async function eraseAll(
  transport: Transport,
  call: Call,
  count: number | null,
): Promise<Ended> {
  let left = count;
  const total = { purged: 0, redacted: 0 };
  let progress = count === null ? null : new Progress('Erasing', count);
  try {
    for (let polls = 0; ;) {
      const { body, warning } = await transport.sendForWarning<Purging | null>({
        ...call,
        method: 'DELETE',
      });
      if (body === null) return { ...total, warning, hasWaited: polls > 0 };
      const { contexts, purged = Math.max(0, (left ?? 0) - contexts), redacted = 0 } = body;
      progress ??= new Progress('Erasing', contexts + purged + redacted);
      if (purged + redacted > 0) progress.add(purged + redacted);
      total.purged += purged;
      total.redacted += redacted;
      left = Math.min(left ?? Infinity, contexts);
      if (contexts > 0) {
        // A shared conversation may wait for earlier erasures of its messages.
        if (purged + redacted === 0) await sleep(POLL_MS);
        continue;
      }
      if (++polls % REPEAT_POLLS === QUIET_POLLS) note(WAITING);
      await sleep(POLL_MS);
    }
  } finally {
    progress?.clear();
  }
}
