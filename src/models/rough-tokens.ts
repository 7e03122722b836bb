/** Counts of tokens by size, for the texts of a call that the tokenizer has not seen. */
import type { JsonObject } from '../base/json.ts';

const BYTES_PER_TOKEN = 4;
/** Files and encrypted thoughts, whose size says little about their tokens. */
const BASE64 = /[A-Za-z0-9+/_-]{256}[A-Za-z0-9+/_-]*/g;
/** The members of a response that have the answer, in any API. */
const ANSWER_MEMBERS = ['choices', 'output', 'content'];

export function roughTokens(json: Buffer): number {
  return Math.ceil(json.toString('latin1').replace(BASE64, '').length / BYTES_PER_TOKEN);
}

export function answerTokens(response: JsonObject): number {
  const texts = ANSWER_MEMBERS.flatMap((name) => textsIn(response[name]));
  return roughTokens(Buffer.from(texts.join('')));
}

function textsIn(root: unknown): string[] {
  const texts: string[] = [];
  const values = [root];
  for (const value of values) {
    if (typeof value === 'string') texts.push(value);
    else if (typeof value === 'object' && value !== null)
      for (const member of Object.values(value)) values.push(member);
  }
  return texts;
}
