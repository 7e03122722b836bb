/**
 * Collects the chunks of a client's drafts, and sends those for one node in one call. That call is
 * tried once: a draft that gets no success from it sends the same chunks in a call of its own.
 */
import { pause, type Transport } from './transport.ts';

/** Least time between two turns. */
const COLLECT_MS = 100;
/** Together below the node's limits for a call, at three bytes a character. */
const ADDS_MAX = 256;
const CALL_CHARS_MAX = 256 * 1024;
const ADD_CHARS_MAX = 16 * 1024;
/** Bounds the delay that a group without a leader causes to the drafts of others. */
const SHARED_MS_MAX = 2000;

export interface Added {
  readonly offset: number;
  readonly stop: boolean;
}

interface Batch {
  /** JSON texts of the elements of `adds`. */
  readonly adds: string[];
  chars: number;
  readonly results: Promise<readonly (Added | { readonly error: string })[]>;
}

const shared = new WeakMap<Transport, Collector>();

/** The collector for a new draft. */
export function collectorOf(transport: Transport): Collector {
  const collector = shared.get(transport) ?? new Collector(transport);
  if (transport.canShareCalls) shared.set(transport, collector);
  return collector;
}

export class Collector {
  readonly #transport: Transport;
  /** Calls that still take adds, by the index of their node. */
  readonly #batches = new Map<number, Batch>();
  #turn: Promise<void> | null = null;
  #turnAt = 0;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Resolves for all waiting drafts together; at once if the last turn was long enough ago. */
  turn(): Promise<void> {
    return (this.#turn ??= pause(this.#turnAt - performance.now(), undefined).then(() => {
      this.#turn = null;
      this.#turnAt = performance.now() + COLLECT_MS;
    }));
  }

  /** Sends an add with the others of this turn. Null: the caller must send it. Never rejects. */
  async add(path: string, add: string): Promise<Added | null> {
    if (add.length > ADD_CHARS_MAX) return null;
    const batch = this.#batchFor(this.#transport.nodeOf(path));
    batch.chars += add.length;
    const at = batch.adds.push(add) - 1;
    const result = (await batch.results)[at];
    return result !== undefined && 'stop' in result ? result : null;
  }

  #batchFor(node: number): Batch {
    const open = this.#batches.get(node);
    if (open !== undefined && open.adds.length < ADDS_MAX && open.chars < CALL_CHARS_MAX)
      return open;
    const adds: string[] = [];
    const batch = { adds, chars: 0, results: this.#send(node, adds) };
    this.#batches.set(node, batch);
    return batch;
  }

  async #send(node: number, adds: readonly string[]): Batch['results'] {
    // The other drafts of this turn come first.
    await Promise.resolve();
    this.#batches.delete(node);
    if (adds.length === 1) return [];
    const sending = { json: `{"adds":[${adds.join()}]}`, only: node, timeoutMs: SHARED_MS_MAX };
    try {
      const call = { method: 'POST', path: '/drafts' } as const;
      return (await this.#transport.send<{ results?: Added[] }>(call, sending)).results ?? [];
    } catch {
      return [];
    }
  }
}
