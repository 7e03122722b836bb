/** A tool in the form of each provider and framework. Imports none of their packages. */
import type { CallOptions } from '../../client/types.ts';

export type Property = {
  readonly type: 'string' | 'integer';
  readonly description: string;
};

export interface Tool {
  readonly name: string;
  readonly description: string;
  readonly properties: Readonly<Record<string, Property>>;
  readonly required: readonly string[];
  /** Optional arguments are nullable and required in every form, not only in those of OpenAI. */
  readonly isAlwaysStrict?: boolean;
  /** Gets the model's arguments unchecked. Explains mistakes in a result with `error`. */
  answer(input: Readonly<Record<string, unknown>>, options: CallOptions): Promise<object>;
}

type Schema = {
  type: 'object';
  properties: Record<string, { type: string | string[]; description: string }>;
  required: string[];
  additionalProperties: false;
};

export function formsOf(tool: Tool) {
  const { name, description, isAlwaysStrict = false } = tool;
  const schema = (): Schema => schemaOf(tool, isAlwaysStrict);
  const strict = { name, description, parameters: schemaOf(tool, true), strict: true as const };
  const run = async (input: unknown, { signal }: CallOptions = {}): Promise<string> =>
    JSON.stringify(await tool.answer(fieldsOf(input), { signal }));
  const execute = (input: unknown, _context?: unknown, options?: CallOptions) =>
    run(input, options);
  // A Standard Schema. It accepts everything, because `run` explains mistakes to the model.
  const inputSchema = {
    '~standard': {
      version: 1 as const,
      vendor: 'fastpaca',
      validate: (value: unknown) => ({ value }),
      jsonSchema: { input: schema, output: schema },
    },
  };
  return {
    name,
    /** Takes the model's input, as an object or JSON. Wrong input gives a result with `error`. */
    run,
    /** For Chat Completions. */
    openai: { type: 'function' as const, function: strict },
    openaiResponses: { type: 'function' as const, ...strict },
    anthropic: { name, description, input_schema: schema() },
    aiSdk: {
      description,
      inputSchema,
      execute: (input: unknown, options?: { readonly abortSignal?: AbortSignal | undefined }) =>
        run(input, { signal: options?.abortSignal }),
    },
    /** For `tool` of the OpenAI Agents SDK. */
    openaiAgents: { ...strict, execute },
    /** For `DynamicStructuredTool` of LangChain. */
    langchain: {
      name,
      description,
      schema: { type: 'object' as const, ...inputSchema },
      func: execute,
    },
  };
}

/** OpenAI's strict mode requires every property. Gemini and small models refuse lists of types. */
function schemaOf({ properties, required }: Tool, isStrict: boolean): Schema {
  const entries = Object.entries(properties).map(([name, { type, description }]) => {
    const isNullable = isStrict && !required.includes(name);
    return [name, { type: isNullable ? [type, 'null'] : type, description }] as const;
  });
  return {
    type: 'object',
    properties: Object.fromEntries(entries),
    required: isStrict ? Object.keys(properties) : [...required],
    additionalProperties: false,
  };
}

function fieldsOf(input: unknown): Record<string, unknown> {
  try {
    const value: unknown = typeof input === 'string' ? JSON.parse(input) : input;
    return typeof value === 'object' ? { ...value } : {};
  } catch {
    return {};
  }
}
