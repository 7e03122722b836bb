/**
 * Bounds the large bodies of calls that wait for a model. They have left the queue of
 * memory-limits.ts, so they delay no request. At the bound, bodies that were sent are dropped: the
 * oldest of the client that holds the most. Such a call goes on, but gets no second attempt.
 */
import type { WaitingBody } from '../../ingest/index.ts';

interface Entry extends WaitingBody {
  readonly client: string;
}

export class WaitingBodies {
  readonly #bytesMax: number;
  /** By call, oldest first. */
  readonly #entries = new Map<object, Entry>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Counts a call's body as it is now. False for a new one if bodies that are being sent leave no space. */
  keep(call: object, entry: Entry): boolean {
    const wasKept = this.delete(call);
    this.#entries.set(call, entry);
    this.#bytes += entry.bytes;
    while (this.#bytes > this.#bytesMax) {
      if (this.#dropOne()) continue;
      if (wasKept || entry.drop !== null) return true;
      this.delete(call);
      return false;
    }
    return true;
  }

  delete(call: object): boolean {
    this.#bytes -= this.#entries.get(call)?.bytes ?? 0;
    return this.#entries.delete(call);
  }

  #dropOne(): boolean {
    const sent = [...this.#entries].filter(([, { drop }]) => drop !== null);
    const held = new Map<string, number>();
    for (const [, { client, bytes }] of sent) held.set(client, (held.get(client) ?? 0) + bytes);
    const most = Math.max(...held.values());
    const oldest = sent.find(([, { client }]) => held.get(client) === most);
    if (oldest === undefined) return false;
    const [call, { drop }] = oldest;
    this.delete(call);
    drop?.();
    return true;
  }
}
