/** Tools with which a model looks up what is not in its window. Needs no package of a provider. */
import { strictFilters, type Client } from './client/client.ts';
import type { Context } from './client/context.ts';
import { hasCode } from './client/errors.ts';
import { ifExists } from './adapters/history.ts';
import { formsOf } from './adapters/tools/forms.ts';
import { recallAndRead } from './adapters/tools/recall.ts';
import type { CallOptions } from './client/types.ts';

const DESCRIPTION =
  'Finds text in this whole conversation, also in earlier messages and tool results that are no ' +
  'longer shown. Returns the newest matching messages, each with the text around the match. ' +
  'Calls of this tool may match too.';
const TEXT = 'A short literal text, such as a name or an id. Case is ignored. Not a JSON key.';
const TO_SEQ = 'Ignores messages after this seq, to get older matches. null: the newest.';
const USAGE = 'Pass an object with q, a text, and to_seq, an integer or null.';

/** All given parts must hold; one that is `undefined` or empty is refused. `{}`: the contexts of the client's token or key. */
export interface RecallScope {
  /** One conversation. */
  readonly context?: string;
  /** The start of the ids. End it with a separator: `user-1` also matches `user-17`. */
  readonly prefix?: string;
  /** Top-level fields, as in a listing. */
  readonly metadata?: Readonly<Record<string, string | number | boolean>>;
}

export interface RecallToolsOptions {
  /** Size of one result, 100 to 100,000. Default: 2000. */
  readonly budget_tokens?: number | undefined;
  /** Precedes both names, such as `memory_`. */
  readonly name_prefix?: string | undefined;
  /** The id of the conversation that the model answers. Results leave out its window. Default: the server infers it. */
  readonly current?: string | undefined;
}

/** The tools `recall` and `read`, in the form of each provider and framework. They read only the scope. */
export function recallTools(
  client: Client,
  scope: RecallScope,
  { budget_tokens = 2000, name_prefix = '', current }: RecallToolsOptions = {},
) {
  if (!Number.isInteger(budget_tokens) || budget_tokens < 100 || budget_tokens > 100_000) {
    throw new RangeError(`budget_tokens is ${budget_tokens}. Pass an integer from 100 to 100000.`);
  }
  if (!/^[\w-]{0,58}$/.test(name_prefix)) {
    throw new RangeError(`name_prefix is "${name_prefix}". Pass up to 58 of A-Z a-z 0-9 _ -.`);
  }
  const tools = recallAndRead(client, { ...filtersOf(scope), budget_tokens }, current).map((tool) =>
    formsOf({ ...tool, name: name_prefix + tool.name }),
  );
  const names = tools.map(({ name }) => name);
  return {
    names,
    /** Runs a call of the model. Takes its input as an object or JSON. Wrong input gives a result with `error`. */
    async run(name: string, input: unknown, options?: CallOptions): Promise<string> {
      const tool = tools[names.indexOf(name)];
      if (tool !== undefined) return tool.run(input, options);
      return JSON.stringify({ error: `There is no tool ${name}. Call ${names.join(' or ')}.` });
    },
    /** For Chat Completions. */
    openai: tools.map((tool) => tool.openai),
    openaiResponses: tools.map((tool) => tool.openaiResponses),
    anthropic: tools.map((tool) => tool.anthropic),
    aiSdk: Object.fromEntries(tools.map((tool) => [tool.name, tool.aiSdk])),
    mastra: Object.fromEntries(tools.map(({ name, aiSdk }) => [name, { id: name, ...aiSdk }])),
    /** Pass each to `tool` of the OpenAI Agents SDK. */
    openaiAgents: tools.map((tool) => tool.openaiAgents),
    /** Pass each to `new DynamicStructuredTool` of LangChain. */
    langchain: tools.map((tool) => tool.langchain),
  };
}

function filtersOf(scope: RecallScope): Record<string, string | number | boolean> {
  const isPart = (key: string): boolean => ['context', 'prefix', 'metadata'].includes(key);
  if (typeof scope !== 'object' || scope === null || !Object.keys(scope).every(isPart)) {
    throw new TypeError('The scope is an object with context, prefix or metadata, and no more.');
  }
  return strictFilters(scope);
}

export interface FindToolOptions {
  /** Default: `find_in_conversation`. */
  readonly name?: string | undefined;
  /** Messages of a result. Default: 10. */
  readonly limit?: number | undefined;
}

/** The tool for `context.find`, in the form of each provider. It reads only this context. */
export function findTool(
  context: Context,
  { name = 'find_in_conversation', limit = 10 }: FindToolOptions = {},
) {
  if (!Number.isInteger(limit) || limit < 1) {
    throw new RangeError(`limit is ${limit}. Pass an integer from 1.`);
  }
  return formsOf({
    name,
    description: DESCRIPTION,
    properties: {
      q: { type: 'string', description: TEXT },
      to_seq: { type: 'integer', description: TO_SEQ },
    },
    required: ['q'],
    isAlwaysStrict: true,
    answer: (input, { signal }) => findIn(context, input, { limit, signal }),
  });
}

async function findIn(
  context: Context,
  { q, to_seq = null }: Readonly<Record<string, unknown>>,
  options: CallOptions & { readonly limit: number },
): Promise<object> {
  if (typeof q !== 'string' || (to_seq !== null && typeof to_seq !== 'number'))
    return { error: USAGE };
  try {
    const find = () => context.find(q, { ...options, to_seq: to_seq ?? undefined });
    return { messages: await ifExists(find, []) };
  } catch (error) {
    if (hasCode(error, 'invalid_request')) return { error: (error as Error).message };
    throw error;
  }
}
