/** The node's summariser on contexts in memory, with a dummy model whose calls are billed. */
import { reportReader } from '../../src/prices/index.ts';
import { Summariser, type SummariserOptions } from '../../src/models/summaries/summariser.ts';
import type { Piece } from '../../src/reads/index.ts';
import type { Summaries } from '../../src/service/index.ts';
import { pieceAnswer } from '../../src/reads/summary-piece.ts';
import { densityOf, withHeading } from '../../src/reads/summary-prompt.ts';
import type { MemoryRows } from '../../test/support/contexts-fixture.ts';
import { message } from '../chats.ts';

export const SUMMARY_TOKENS = 500;
/** As a multiple of the input price. */
const OUTPUT_PRICE = 5;

type Prompt = readonly { readonly content: string }[];

const said = (text: string) => message('user', [{ type: 'text', text }]);

/** Cost of one call for a summary, in input tokens. */
export function summaryCost(prompt: string, answerTokens = SUMMARY_TOKENS): number {
  return said(prompt).tokens + answerTokens * OUTPUT_PRICE;
}

/** Writes all summaries that are due in the context of `rows`, and returns their cost. */
export async function summarise(rows: MemoryRows, stampMs: number): Promise<number> {
  const [context, config] = ['c', rows.config('c')];
  if (config?.policy.strategy !== 'summary') return 0;
  let cost = 0;
  const write = (
    { range, summaryTokens }: Pick<Piece, 'range' | 'summaryTokens'>,
    text: string | null,
  ): boolean => {
    const summary = text === null ? null : said(withHeading(text, summaryTokens));
    const { reply } = rows.run({ type: 'summarise', context, ...range, message: summary }, stampMs);
    if (reply.ok && reply.type === 'summarise' && reply.isStored) return true;
    throw new Error(`a summary was not stored: ${JSON.stringify(reply)}`);
  };
  const summaries: Pick<Summaries, 'piece' | 'store' | 'density' | 'count'> = {
    async piece(_id, { tokens = null, shorten = false }) {
      const target = { rows, context, config, header: rows.head };
      const answer = pieceAnswer(target, { tokens, shorten, keepRatio: 0 });
      const piece: Piece | null = JSON.parse(answer.toString());
      if (piece?.messages.length !== 0) return piece;
      write(piece, null);
      return null;
    },
    density: async () => densityOf('word', 1),
    // The dummy's answers are taken as they are.
    count: async () => 0,
    store: async (_id, piece, text) => write(piece, text),
  };
  const call = async (_path: string, body: { messages: Prompt; max_tokens: number }) => {
    const tokens = Math.min(SUMMARY_TOKENS, body.max_tokens);
    cost += summaryCost(body.messages.map(({ content }) => content).join('\n'), tokens);
    return { choices: [{ message: { content: ' word'.repeat(tokens) } }] };
  };
  // The cost is counted above, so the calls need no record.
  const writes = { begin: async () => ({ kind: 'unrecorded' }), end: async () => undefined };
  const sizes = { of: async () => ({ source: 'default' }), took() {} };
  const upstream = { api: 'openai', sizes, reader: reportReader('dummy'), timeoutMs: 60_000, call };
  const typed = { tail: async () => ({ messages: [] }) };
  const parts: object = {
    upstreams: [upstream],
    store: { summaries, typed, atomicCalls: async () => writes },
    metrics: { modelCalled() {} },
  };
  const summariser = new Summariser({ ...(parts as SummariserOptions), model: 'dummy' });
  while ((await summariser.step(context, '')) !== 'idle');
  return cost;
}
