/** Mastra's thread state, such as task lists and goals: one record for each type, in the thread's context. */
import { ThreadStateStorage } from '@mastra/core/storage';
import type { Context } from '../../client/context.ts';
import { gather, hashOf, upsert } from '../contexts.ts';
import { ifExists } from '../history.ts';
import type { MastraContexts } from './mastra-contexts.ts';
import { decodeRecord, encodeRecord } from './mastra-records.ts';

interface StateKey {
  threadId: string;
  type: string;
}

const ID_PREFIX = ':state:';

export class FastpacaThreadState extends ThreadStateStorage {
  readonly #contexts: MastraContexts;

  constructor(contexts: MastraContexts) {
    super();
    this.#contexts = contexts;
  }

  async init(): Promise<void> {}

  async getState<T>(key: StateKey): Promise<T | undefined> {
    const { context, id } = await this.#place(key);
    return ifExists(async () => (await decodeRecord<T>(await context.get(id))).value, undefined);
  }

  /** A context that this creates gets its settings when Mastra saves the thread. */
  async setState<T>({ value, ...key }: StateKey & { value: T }): Promise<void> {
    const { context, id } = await this.#place(key);
    await upsert(context, [await encodeRecord(id, value ?? null, 0)]);
  }

  async deleteState(key: StateKey): Promise<void> {
    const { context, id } = await this.#place(key);
    await ifExists(() => context.remove(id, { erase: true }), null);
  }

  async dangerouslyClearAll(): Promise<void> {
    for (const context of await this.#contexts.list(this.#contexts.prefixOf('thread'))) {
      const messages = await Array.fromAsync(context.messages({ attachments: 'links' }));
      const states = messages.filter(({ id }) => id?.startsWith(ID_PREFIX));
      await gather(states, ({ seq }) => context.remove(seq, { erase: true }));
    }
  }

  async #place({ threadId, type }: StateKey): Promise<{ context: Context; id: string }> {
    const context = await this.#contexts.of('thread', threadId);
    return { context, id: ID_PREFIX + (await hashOf(type)) };
  }
}
