/** Our token counter beside js-tiktoken, for one encoding. */
import { Tiktoken, type TiktokenBPE } from 'js-tiktoken/lite';
import { Encoding } from '../../src/ingest/tokenizer/tokens.ts';
import { buildRankTable } from '../../src/ingest/tokenizer/tokens-table.ts';

export interface Pair {
  readonly name: string;
  readonly ours: Encoding;
  readonly reference: (text: string) => number;
}

export function pairOf(name: string, ranks: TiktokenBPE, cacheEntries: number): Pair {
  const reference = new Tiktoken(ranks);
  return {
    name,
    ours: new Encoding(ranks.pat_str, buildRankTable(ranks.bpe_ranks), cacheEntries),
    reference: (text) => reference.encode(text, [], []).length,
  };
}
