/** Ids of the gateway's responses. Each names its context, and a seq at or before its first message. */
import { randomBytes } from 'node:crypto';

const RESPONSE_ID = /^resp_[0-9a-f]{16}_(\d{1,15})_([\w-]+)$/;

/** `context`: without its tenant. */
export function newResponseId(context: string, seq: number): string {
  return `resp_${randomBytes(8).toString('hex')}_${seq}_${Buffer.from(context).toString('base64url')}`;
}

/** Null if the gateway did not make this id. */
export function placeOfResponse(id: unknown): { context: string; seq: number } | null {
  const [, seq, context] = (typeof id === 'string' && RESPONSE_ID.exec(id)) || [];
  if (context === undefined) return null;
  return { context: Buffer.from(context, 'base64url').toString(), seq: Number(seq) };
}
