/**
 * The only source of the command format for requests. A node serves only from SERVED_FORMAT_MIN on.
 * Before that it only takes part in Raft, so that the members can raise the format. An older format
 * drops what newer ones store, so a request gets one only with proof that the cluster still uses it.
 *
 *   table on this node                          a request
 *   has the newest format of this program       gets it at once: formats are never lowered
 *   is missing                                  waits
 *   has an older format                         waits for a barrier: the table may be stale
 *   is current, and the format is being raised  waits
 *   is current, and the format is served        gets it
 *   is current, and the format is too old       is refused: only an operator can help
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { COMMAND_FORMAT, SERVED_FORMAT_MIN } from '../contexts/index.ts';
import type { Router } from '../replication/index.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import { ApiError } from '../base/errors.ts';
import type { TopologyView } from './topology-view.ts';

const RETRY_MS = 20;

interface FormatGateOptions {
  /** Of this node. */
  readonly storeId: string;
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

  /** Whether this node may serve requests and run background jobs. Once true, it stays true. */
  get isOpen(): boolean {
    return this.#options.router.hasFormat(SERVED_FORMAT_MIN);
  }

  /** Names the members that keep the gate closed, and the remedies. Null if there are none. */
  obstacle(): string | null {
    const { storeId, view } = this.#options;
    if (view.table === null || this.isOpen) return null;
    // A joining node begins with the founding table, whose formats may have been raised long ago.
    if (!view.table.nodes.some((node) => node.storeId === storeId)) return null;
    const older = view.table.nodes
      .filter((node) => node.storeId !== storeId && node.state !== 'removed')
      .filter(({ formats }) => formats.command < SERVED_FORMAT_MIN)
      .map(({ name }) => name);
    if (older.length === 0) return null;
    return [
      `waiting for ${older.join(', ')} to run this version`,
      `The cluster uses command format ${view.table.formats.command}, and a rolling upgrade needs ${SERVED_FORMAT_MIN}`,
      'Either stop all nodes and start them with this version, or first upgrade all nodes to the previous release, which docs/upgrade.md names',
      'If they are stopped already, start them with this version',
      "If a member is lost, start a node with the cluster's secret, the member's name and an empty data directory",
    ].join('. ');
  }

  /** Rejects with ApiError raft_unavailable by `deadline`, a time of performance.now(). */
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
        if (!this.isOpen) throw this.#refusal();
        return view.table.formats.command;
      }
      if (isCurrent === null || performance.now() + RETRY_MS > deadline) throw this.#refusal();
      await sleep(RETRY_MS);
    }
  }

  #refusal(): ApiError {
    const obstacle = this.obstacle();
    const message =
      obstacle === null
        ? 'This node does not know yet which command format its cluster uses. Nothing was applied. Retry, or use a node that is ready.'
        : `This node is ${obstacle}. Nothing was applied.`;
    return new ApiError('raft_unavailable', message, { outcome: 'not_applied' });
  }
}
