/** Repeats a call that erases many conversations until no disk has them, and shows its progress. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Call, Client } from '../../sdk/src/index.ts';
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
}

interface Erased {
  /** As the node reported. */
  readonly purged: number;
  /** For this erasure, or for an earlier one. */
  readonly hasWaited: boolean;
}

/** `count` null: it is not known. */
export async function eraseAll(client: Client, call: Call, count: number | null): Promise<Erased> {
  let left = count;
  let total = 0;
  let progress = count === null ? null : new Progress('Erasing', count);
  try {
    for (let polls = 0; ;) {
      const answer = await client.request<Purging | null>({ ...call, method: 'DELETE' });
      if (answer === null) return { purged: total, hasWaited: polls > 0 };
      const { contexts, purged = Math.max(0, (left ?? 0) - contexts) } = answer;
      progress ??= new Progress('Erasing', contexts + purged);
      if (purged > 0) progress.add(purged);
      total += purged;
      left = Math.min(left ?? Infinity, contexts);
      if (contexts > 0) continue;
      if (++polls % REPEAT_POLLS === QUIET_POLLS) note(WAITING);
      await sleep(POLL_MS);
    }
  } finally {
    progress?.clear();
  }
}
