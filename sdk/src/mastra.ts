/**
 * Storage for Mastra: threads, messages, working memory, and runs that wait for an approval.
 * Mastra is not installed with this repository; a test with its package checks the types.
 */
import type { MastraMemory } from '@mastra/core/memory';
import { MastraCompositeStore } from '@mastra/core/storage';
import { createClient, type Client } from './client/client.ts';
import { MastraContexts } from './adapters/mastra/mastra-contexts.ts';
import { subAgentNames } from './adapters/mastra/mastra-delegation.ts';
import { FastpacaMemory } from './adapters/mastra/mastra-memory.ts';
import { FastpacaRuns } from './adapters/mastra/mastra-runs.ts';
import { FastpacaThreadState } from './adapters/mastra/mastra-state.ts';
import type { WithUsageOptions } from './adapters/mastra/mastra-usage.ts';
import type { Settings } from './client/types.ts';

export interface FastpacaStoreOptions {
  readonly client?: Client;
  /** Mastra's name for this store. Default: `fastpaca`. */
  readonly id?: string;
  /** Start of all context ids. Default: `mastra:`. */
  readonly prefix?: string;
  /**
   * Settings of new contexts. That of a resource has no `threadId`, and takes only `metadata`.
   * For a sub-agent, the ids are those of the user's conversation.
   */
  readonly settings?: Settings | ((key: { threadId?: string; resourceId: string }) => Settings);
}

export class FastpacaStore extends MastraCompositeStore {
  constructor(options: FastpacaStoreOptions = {}) {
    const { client = createClient(), id = 'fastpaca', prefix = 'mastra:', settings = {} } = options;
    const contexts: MastraContexts = new MastraContexts(client, {
      prefix,
      settings: typeof settings === 'function' ? settings : () => settings,
      subAgents: () => subAgentNames(this.mastra?.listAgents?.()),
      hasRun: async (resourceId) =>
        (await domains.workflows.listWorkflowRuns({ resourceId })).total > 0,
    });
    const domains = {
      memory: new FastpacaMemory(contexts),
      workflows: new FastpacaRuns(contexts),
      threadState: new FastpacaThreadState(contexts),
    };
    super({ id, name: 'FastpacaStore', domains });
  }
}

/** Makes a memory report the model calls of its agents, and of sub-agents that inherit it. */
export function withUsage<Memory extends MastraMemory>(
  memory: Memory,
  options: WithUsageOptions = {},
): Memory {
  async function withOwn<P extends { id: string }>(processors: P[]) {
    const store = await memory.storage.getStore('memory');
    if (!(store instanceof FastpacaMemory)) {
      throw new TypeError('withUsage got a memory with another storage. Give it a FastpacaStore.');
    }
    const processor = store.usageProcessor(options);
    const others = processors.filter(({ id }) => id !== processor.id);
    // First, as another processor may end the run at an answer that was billed.
    return [processor, ...others];
  }
  const inputOf = memory.getInputProcessors.bind(memory);
  const outputOf = memory.getOutputProcessors.bind(memory);
  memory.getInputProcessors = async (...args) => withOwn(await inputOf(...args));
  memory.getOutputProcessors = async (...args) => withOwn(await outputOf(...args));
  return memory;
}
