/** Small synced facts about the node itself: identity, promises, generations of its peers. Kept in memory. */
import { readSpace } from './database.ts';
import type { Database } from './database.ts';
import { addChecksum, DamageError, factKey, isIntact, Space, stripChecksum } from './disk-format.ts';
import type { DurableWriter } from './durable-writer.ts';

export interface NodeFacts {
  get(key: string): Uint8Array | undefined;
  /** Resolves when synced. */
  put(key: string, value: Uint8Array): Promise<void>;
}

export class StoredFacts implements NodeFacts {
  private readonly writer: DurableWriter;
  private values = new Map<string, Uint8Array>();

  constructor(writer: DurableWriter) {
    this.writer = writer;
  }

  async load(db: Database): Promise<void> {
    this.values = await readFacts(db);
  }

  /** The last value whose put has resolved. */
  get(key: string): Uint8Array | undefined {
    return this.values.get(key);
  }

  async put(key: string, value: Uint8Array): Promise<void> {
    const stored = factKey(key);
    const copy = new Uint8Array(value);
    await this.writer.run((sink) => sink.put(stored, addChecksum(stored, copy)));
    this.values.set(key, copy);
  }
}

/** Throws DamageError for the whole node: it must not start without its identity. */
export async function readFacts(db: Database): Promise<Map<string, Uint8Array>> {
  const facts = new Map<string, Uint8Array>();
  for (const [key, value] of await readSpace(db, Space.fact)) {
    const name = Buffer.from(key.subarray(1)).toString('utf8');
    if (!isIntact(key, value)) throw new DamageError(null, `the node's fact ${name} is damaged`);
    facts.set(name, stripChecksum(value).slice());
  }
  return facts;
}
