/** A tool with which a model looks up what has left its window. Needs no package of a provider. */
import type { Context } from './client/context.ts';
import { hasCode } from './client/errors.ts';
import { ifExists } from './adapters/history.ts';
import type { CallOptions } from './client/types.ts';

const DESCRIPTION =
  'Finds text in this whole conversation, also in earlier messages and tool results that are no ' +
  'longer shown. Returns the newest matching messages, each with the text around the match. ' +
  'Calls of this tool may match too.';
const TEXT = 'A short literal text, such as a name or an id. Case is ignored. Not a JSON key.';
const TO_SEQ = 'Ignores messages after this seq, to get older matches. null: the newest.';
const USAGE = 'Pass an object with q, a text, and to_seq, an integer or null.';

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
  const definition = { name, description: DESCRIPTION, parameters: schema(), strict: true };
  const run = async (input: unknown, { signal }: CallOptions = {}): Promise<string> =>
    JSON.stringify(await answer(context, input, { limit, signal }));
  return {
    name,
    /** Takes the model's input, as an object or JSON. Wrong input gives a result with `error`. */
    run,
    /** For Chat Completions. */
    openai: { type: 'function' as const, function: definition },
    openaiResponses: { type: 'function' as const, ...definition },
    anthropic: { name, description: DESCRIPTION, input_schema: schema() },
    aiSdk: {
      description: DESCRIPTION,
      // A Standard Schema. It accepts everything, because `run` explains mistakes to the model.
      inputSchema: {
        '~standard': {
          version: 1 as const,
          vendor: 'fastpaca',
          validate: (value: unknown) => ({ value }),
          jsonSchema: { input: schema, output: schema },
        },
      },
      execute: (input: unknown, options?: { readonly abortSignal?: AbortSignal | undefined }) =>
        run(input, { signal: options?.abortSignal }),
    },
  };
}

/** OpenAI's strict mode requires every property. */
function schema(): { type: 'object'; [keyword: string]: unknown } {
  return {
    type: 'object',
    properties: {
      q: { type: 'string', description: TEXT },
      to_seq: { type: ['integer', 'null'], description: TO_SEQ },
    },
    required: ['q', 'to_seq'],
    additionalProperties: false,
  };
}

async function answer(
  context: Context,
  input: unknown,
  options: CallOptions & { readonly limit: number },
): Promise<object> {
  const { q, to_seq = null } = fieldsOf(input);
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

function fieldsOf(input: unknown): Record<string, unknown> {
  try {
    return Object(typeof input === 'string' ? JSON.parse(input) : input);
  } catch {
    return {};
  }
}
