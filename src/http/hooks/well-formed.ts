/**
 * Makes the strings in answers about many conversations well formed. jq 1.6 and other strict parsers
 * refuse half a surrogate pair, so one title that was cut inside an emoji would hide all others. A
 * conversation's own reads stay verbatim.
 */
import type { FastifyInstance } from 'fastify';
import type { Call } from './rights.ts';

/** An escaped backslash, a whole pair, or else a half. In UTF-8, only an escape can be a half. */
const ESCAPES = /\\\\|\\ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|(\\ud[89a-f][\da-f]{2})/gi;

/** Covers every route registered on `api` afterwards. */
export function mendSurrogates(api: FastifyInstance): void {
  api.addHook('onSend', (request, _reply, payload, done) => {
    if (!readsMany(request.call)) return done(null, payload);
    if (Buffer.isBuffer(payload)) return done(null, wellFormedJson(payload));
    done(null, typeof payload === 'string' ? wellFormedJson(Buffer.from(payload)) : payload);
  });
}

function readsMany({ on, rights }: Call): boolean {
  return on !== 'context' && rights.includes('read');
}

export function wellFormedJson(json: Buffer): Buffer {
  if (!json.includes('\\ud') && !json.includes('\\uD')) return json;
  const mended = json
    .toString('latin1')
    .replace(ESCAPES, (escape, half?: string) => (half === undefined ? escape : '\\ufffd'));
  return Buffer.from(mended, 'latin1');
}
