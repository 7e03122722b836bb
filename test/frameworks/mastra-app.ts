/** A Mastra application with each kind of tool. Each call of `startServer` shares only the store. */
import { createHash } from 'node:crypto';
import { createAnthropic } from '@ai-sdk/anthropic';
import { withUsage } from '@fastpaca/client/mastra';
import { Agent } from '@mastra/core/agent';
import { Mastra } from '@mastra/core/mastra';
import { TaskSignalProvider } from '@mastra/core/signals';
import type { MastraCompositeStore } from '@mastra/core/storage';
import { createTool } from '@mastra/core/tools';
import { createStep, createWorkflow } from '@mastra/core/workflows';
import { Memory } from '@mastra/memory';
import { z } from 'zod';
import type { ModelRequest } from './anthropic.ts';

export const FEATURES = [
  'lookup',
  'screenshot',
  'broken',
  'refund',
  'question',
  'web_search',
  'doctor',
  'confirm',
  'tasks',
] as const;
type Feature = (typeof FEATURES)[number];

export interface ServerOptions {
  readonly storage: MastraCompositeStore;
  readonly model: (request: ModelRequest) => Response | Promise<Response>;
  readonly memory?: NonNullable<NonNullable<ConstructorParameters<typeof Memory>[0]>['options']>;
  readonly features: readonly Feature[];
  /** Only sub-agents have a memory. */
  readonly isRouter?: boolean;
  /** Default: true. */
  readonly hasUsage?: boolean;
  /** Hides the sub-agents from the store: a function chooses them, or there is no instance. */
  readonly unlisted?: 'chosen' | 'outside';
}

export function png(bytes: number): Buffer {
  const noise = createHash('shake128', { outputLength: bytes }).digest();
  return Buffer.concat([Buffer.from('89504e470d0a1a0a00', 'hex'), noise]);
}

const text = z.object({ text: z.string() });
const tool = (id: string) => ({ id, description: id, inputSchema: text });

const lookup = createTool({
  ...tool('lookup'),
  execute: async (input) => ({ shown: input.text, hidden: 'margin', at: new Date(0), none: null }),
  toModelOutput: (output) => ({ type: 'text', value: (output as { shown: string }).shown }),
});
const screenshot = createTool({
  ...tool('screenshot'),
  execute: async () => png(50_000).toString('base64'),
  toModelOutput: (data) => ({
    type: 'content',
    value: [{ type: 'media', data, mediaType: 'image/png' }],
  }),
});
const broken = createTool({
  ...tool('broken'),
  execute: () => Promise.reject(new Error('Out of order')),
});
const refund = createTool({
  ...tool('refund'),
  requireApproval: true,
  execute: async (input) => ({ refunded: input.text, at: new Date(0) }),
});
const question = createTool({
  ...tool('question'),
  suspendSchema: text,
  resumeSchema: z.object({ approved: z.boolean() }),
  execute: async (input, { agent }) => agent?.resumeData ?? agent?.suspend(input),
});

function confirmation() {
  const schemas = { inputSchema: text, outputSchema: z.unknown() };
  const step = createStep({
    id: 'wait',
    ...schemas,
    execute: async ({ inputData, resumeData, suspend }) =>
      resumeData ? { ...inputData, resumeData } : suspend(inputData),
  });
  return createWorkflow({ id: 'confirm', description: 'Confirms.', ...schemas })
    .then(step)
    .commit();
}

export function startServer(options: ServerOptions) {
  const { storage, model, memory = {}, features, isRouter, hasUsage = true } = options;
  const { unlisted } = options;
  const anthropic = createAnthropic({
    apiKey: 'none',
    baseURL: 'http://127.0.0.1',
    fetch: async (_url, init) => model(JSON.parse(String(init?.body)) as ModelRequest),
  });
  const about = (id: string, modelId: string) => {
    return { id, name: id, description: id, instructions: id, model: anthropic(modelId) as never };
  };
  const newMemory = (): Memory => {
    const own = new Memory({ options: memory, ...(unlisted && { storage }) });
    return hasUsage && storage.name === 'FastpacaStore' ? withUsage(own) : own;
  };
  // The doctor inherits the memory of its caller, and does not pass it on.
  const newDoctor = (): Agent => {
    const lab = new Agent({ ...about('lab', 'claude-haiku-4-5'), memory: newMemory() });
    return new Agent({
      ...about('doctor', 'claude-sonnet-4-5'),
      tools: { refund },
      agents: { lab },
      ...(isRouter && { memory: newMemory() }),
    });
  };
  const has = (name: string): boolean => features.includes(name as Feature);
  const web_search = anthropic.tools.webSearch_20250305() as never;
  const tools = Object.entries({ lookup, screenshot, broken, refund, question, web_search });
  const agents = has('doctor') ? { doctor: newDoctor() } : {};
  const support = new Agent({
    ...about('support', 'claude-opus-4-5'),
    tools: Object.fromEntries(tools.filter(([name]) => has(name))),
    agents: unlisted === 'chosen' ? () => agents : agents,
    workflows: has('confirm') ? { confirm: confirmation() } : {},
    signals: has('tasks') ? [new TaskSignalProvider()] : [],
    ...(!isRouter && { memory: newMemory() }),
  });
  if (unlisted === 'outside') return support;
  const mastra = new Mastra({ agents: { support }, storage, logger: false });
  return mastra.getAgent('support');
}
