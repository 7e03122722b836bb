/**
 * Storage of Mastra's memory: threads, messages and working memory.
 * Mastra is not installed with this repository; a test with its package checks the types.
 */
import { MastraCompositeStore } from '@mastra/core/storage';
import { createClient, type Client } from './client/client.ts';
import { FastpacaMemory } from './adapters/mastra/mastra-memory.ts';
import type { Settings } from './client/types.ts';

export interface FastpacaStoreOptions {
  readonly client?: Client;
  /** Mastra's name for this store. Default: `fastpaca`. */
  readonly id?: string;
  /** Start of all context ids. Default: `mastra:`. */
  readonly prefix?: string;
  /** Settings of new contexts. That of a resource has no `threadId`, and takes only `metadata`. */
  readonly settings?: Settings | ((key: { threadId?: string; resourceId: string }) => Settings);
}

export class FastpacaStore extends MastraCompositeStore {
  constructor(options: FastpacaStoreOptions = {}) {
    const { client = createClient(), id = 'fastpaca', prefix = 'mastra:', settings = {} } = options;
    const settingsOf = typeof settings === 'function' ? settings : () => settings;
    const memory = new FastpacaMemory(client, prefix, settingsOf);
    super({ id, name: 'FastpacaStore', domains: { memory } });
  }
}
