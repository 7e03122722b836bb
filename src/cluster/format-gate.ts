/**
 * The only source of the command format for requests. An older format drops or refuses what newer
 * ones store, so a request gets one only with proof that the cluster still uses it.
 *
 *   table on this node                          a request
 *   has the newest format of this program       gets it at once: formats are never lowered
 *   is missing                                  waits
 *   has an older format                         waits for a barrier: the table may be stale
 *   is current, and the format is being raised  waits
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { COMMAND_FORMAT } from '../contexts/index.ts';
import type { Router } from '../replication/index.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import { ApiError } from '../base/errors.ts';
import type { TopologyView } from './topology-view.ts';

const RETRY_MS = 20;

interface FormatGateOptions {
  readonly view: Pick<TopologyView, 'table'>;
  readonly router: Pick<Router, 'barrier' | 'hasFormat'>;
  /** True if the table has the formats of this program, and none can be raised. */
  readonly isSettled: () => boolean;
}

export class FormatGate {
  readonly #options: FormatGateOptions;

  constructor(options: FormatGateOptions) {
    this.#options = options;
  }

  /** Rejects with ApiError raft_unavailable at `deadline`, a time of performance.now(). */
  commandFormat(deadline: number): number | Promise<number> {
    const isNewest = this.#options.router.hasFormat(COMMAND_FORMAT);
    return isNewest ? COMMAND_FORMAT : this.#confirm(deadline);
  }

  async #confirm(deadline: number): Promise<number> {
    const { view, router, isSettled } = this.#options;
    for (;;) {
      const waitMs = Math.max(1, deadline - performance.now());
      // null: the time is over, or the node stops.
      const isCurrent = await router.barrier(TOPOLOGY_GROUP, waitMs).catch(() => null);
      if (router.hasFormat(COMMAND_FORMAT)) return COMMAND_FORMAT;
      if (isCurrent === true && view.table !== null && isSettled()) {
        return view.table.formats.command;
      }
      if (isCurrent === null || performance.now() + RETRY_MS > deadline) throw formatUnknown();
      await sleep(RETRY_MS);
    }
  }
}

function formatUnknown(): ApiError {
  return new ApiError(
    'raft_unavailable',
    'This node does not know yet which command format its cluster uses. Nothing was applied. Retry, or use a node that is ready.',
    { outcome: 'not_applied' },
  );
}
