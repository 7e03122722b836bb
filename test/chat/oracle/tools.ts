/** Tools of each kind that the AI SDK has, and files for them and for questions. */
import { createHash } from 'node:crypto';
import { dynamicTool, jsonSchema, tool, type ToolSet } from 'ai';

/** Is in outputs for the page, and must reach no provider. */
export const HIDDEN = 'only-for-the-page';

const inputSchema = jsonSchema<{ n: number }>({ type: 'object' });

export function fileOf(start: string, bytes: number): Buffer {
  const rest = createHash('shake128', { outputLength: bytes }).update(start).digest();
  return Buffer.concat([Buffer.from(start, 'latin1'), Buffer.of(0), rest]);
}

/** The larger one is stored as an attachment. */
export const PICTURES = [60, 50_000].map((bytes) => fileOf('\x89PNG\r\n\x1a\n', bytes));

export const TOOLS = {
  weather: tool({
    inputSchema,
    execute: ({ n }) => [{ n, sky: 'é"\n' }, 'Sunny', '', null][n % 4],
  }),
  report: tool({ inputSchema, execute: () => 'One more line. '.repeat(300) }),
  customer: tool({
    inputSchema,
    execute: ({ n }) => ({ name: 'Ada', rows: Array(1 + 300 * (n % 2)).fill(HIDDEN) }),
    toModelOutput: async ({ input, output: { name } }) =>
      input.n < 5 ? { type: 'text', value: name } : { type: 'json', value: { name } },
  }),
  screenshot: tool({
    inputSchema,
    execute: ({ n }) => ({ image: PICTURES[n % 2]?.toString('base64') ?? '', note: HIDDEN }),
    toModelOutput({ input: { n }, output: { image } }) {
      const data = { type: 'data', data: n < 4 ? image : Buffer.from(image, 'base64') } as const;
      const url = { type: 'url', url: new URL('https://files.example/a.png') } as const;
      const file = { type: 'file', mediaType: 'image/png', data: n < 8 ? data : url } as const;
      return { type: 'content', value: [{ type: 'text', text: 'The screen' }, file] };
    },
  }),
  subAgent: tool({
    inputSchema,
    async *execute() {
      yield { steps: [HIDDEN], summary: 'Working.' };
      yield { steps: [HIDDEN, HIDDEN], summary: 'Found it.' };
    },
    toModelOutput: ({ output }) => ({ type: 'text', value: output.summary }),
  }),
  lookup: dynamicTool({ inputSchema, execute: () => ({ found: true }) }),
  broken: tool({ inputSchema, execute: (): Promise<string> => Promise.reject(new Error('Down.')) }),
  pay: tool({
    inputSchema,
    needsApproval: true,
    execute: () => ({ receipt: 7, card: HIDDEN }),
    toModelOutput: ({ output }) => ({ type: 'json', value: output.receipt }),
  }),
  /** The page runs it. */
  locate: tool({
    inputSchema,
    outputSchema: jsonSchema<{ city: string }>({ type: 'object' }),
    toModelOutput: ({ output }) => ({ type: 'text', value: output.city }),
  }),
} satisfies ToolSet;
