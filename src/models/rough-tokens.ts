/** Counts of tokens by size, for the texts of a call that the tokenizer has not seen. */
import type { JsonObject } from '../base/json.ts';

const BYTES_PER_TOKEN = 4;
/** Files and encrypted thoughts, whose size says little about their tokens. */
const BASE64 = /[A-Za-z0-9+/_-]{256}[A-Za-z0-9+/_-]*/g;
/** A text that is longer than all samples together is judged by them. */
const SAMPLES = { count: 256, bytes: 16 * 1024 };
/** The members of a response that have the answer, in any API. */
const ANSWER_MEMBERS = ['choices', 'output', 'content'];

export function roughTokens(json: Buffer): number {
  const stride = Math.max(SAMPLES.bytes, Math.ceil(json.length / SAMPLES.count));
  let sample = '';
  for (let at = 0; at < json.length; at += stride)
    sample += json.toString('latin1', at, at + SAMPLES.bytes);
  const scale = json.length / Math.max(1, sample.length);
  return Math.ceil((sample.replace(BASE64, '').length * scale) / BYTES_PER_TOKEN);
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
