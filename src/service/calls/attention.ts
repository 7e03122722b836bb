/**
 * Tells the node that makes a model call that somebody follows or stops it. The node then writes
 * to the call's draft at once, and often. A lost notice only delays that until its next write.
 */
import { PeerRequests, RequestKind, type PeerNetwork } from '../../transport/index.ts';

const TIMEOUT_MS = 2000;
/** Begins the ids of the gateway's turns. */
export const TURN_PREFIX = 'gateway-';

export function isTurnDraft(draft: string): boolean {
  return draft.startsWith(TURN_PREFIX);
}

export class Attention {
  readonly #network: PeerNetwork;
  readonly #requests: PeerRequests<{ readonly call: string }, object>;
  /** The open calls of this node. */
  readonly #listeners = new Map<string, () => void>();

  constructor(network: PeerNetwork) {
    this.#network = network;
    this.#requests = new PeerRequests(network, RequestKind.attention, ({ call }) => {
      this.#listeners.get(call)?.();
      return {};
    });
  }

  /** Returns the function that ends the listening. */
  listen(call: string, listener: () => void): () => void {
    this.#listeners.set(call, listener);
    return () => void this.#listeners.delete(call);
  }

  /** Ignores the drafts of clients. */
  notify(draft: string): void {
    if (!isTurnDraft(draft)) return;
    const own = this.#listeners.get(draft);
    if (own !== undefined) return own();
    for (const node of this.#network.up()) {
      this.#requests.send(node, { call: draft }, TIMEOUT_MS).catch(() => undefined);
    }
  }
}
