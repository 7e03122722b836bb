/** A stand-in for an embedding model, which knows a few synonyms, and fails as a test tells it. */
import { dirname } from 'node:path';
import { embed } from '../../../src/models/echo/embeddings.ts';
import { tool } from '../tools.ts';
import { serveModel } from './server.ts';

export interface EmbeddingCall {
  readonly model: string;
  readonly input: readonly string[];
  readonly authorization: string | undefined;
}

/** Undefined: the vectors. */
type Reply = { readonly status: number; readonly body?: object } | undefined;

/** The programs of a Postgres that has pgvector. */
export function pgvectorBin(): string {
  return dirname(tool('postgres', 'newest'));
}

function withSynonyms(text: string): string {
  return text
    .replaceAll(/\b(?:puppy|dog)\b/g, 'dog '.repeat(20))
    .replaceAll(/\b(?:flight|plane)\b/g, 'plane '.repeat(20));
}

export async function startEmbeddings() {
  const server = await serveModel(async ({ text, headers, out }) => {
    const call: EmbeddingCall = { ...JSON.parse(text), authorization: headers.authorization };
    model.calls.push(call);
    const reply = await model.reply(call);
    out.writeHead(reply?.status ?? 200, { 'content-type': 'application/json' });
    if (reply !== undefined) return void out.end(JSON.stringify(reply.body ?? { error: {} }));
    const { data } = embed({ input: call.input.map(withSynonyms), dimensions: model.dimensions });
    const usage = { prompt_tokens: 10 * call.input.length, total_tokens: 10 * call.input.length };
    out.end(JSON.stringify({ data, model: call.model, usage }));
  });
  const model = {
    ...server,
    calls: [] as EmbeddingCall[],
    dimensions: 256,
    reply: (_call: EmbeddingCall): Reply | Promise<Reply> => undefined,
    /** How often it has got a text with these words. */
    timesGot: (words: string): number =>
      model.calls.flatMap(({ input }) => input).filter((text) => text.includes(words)).length,
  };
  return model;
}
