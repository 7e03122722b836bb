/**
 * Index from message ids to contexts: Mastra reads, changes and deletes messages without naming
 * their thread. Entries hold no content and outlive their messages; readers check the thread.
 */
import type { Client } from '../../client/client.ts';
import type { Context } from '../../client/context.ts';
import { ifExists } from '../history.ts';
import type { NewMessage } from '../../client/types.ts';
import { gather, hashOf, upsert } from '../contexts.ts';

export class MessageIndex {
  readonly #client: Client;
  readonly #prefix: string;

  constructor(client: Client, prefix: string) {
    this.#client = client.withoutUser();
    this.#prefix = prefix;
  }

  async find(messageId: string): Promise<Context | null> {
    const hash = await hashOf(messageId);
    const entry = await ifExists(() => this.#client.context(this.#shard(hash)).get(hash), null);
    return entry && this.#client.context(String(entry.metadata['context']));
  }

  async set(messages: readonly { id: string }[], { id: context }: Context): Promise<void> {
    const shards = new Map<string, NewMessage[]>();
    for (const hash of await gather(messages, ({ id }) => hashOf(id))) {
      const entries = shards.get(this.#shard(hash)) ?? [];
      entries.push({ id: hash, role: 'index', parts: [], metadata: { context } });
      shards.set(this.#shard(hash), entries);
    }
    await gather(shards, ([id, entries]) => upsert(this.#client.context(id), entries));
  }

  /** One of 16 contexts, so that writes spread over the nodes. */
  #shard(hash: string): string {
    return this.#prefix + hash.charAt(0);
  }
}
