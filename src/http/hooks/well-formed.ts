/**
 * Makes the strings in answers about many conversations well formed. jq 1.6 and other strict parsers
 * refuse half a surrogate pair, so one title that was cut inside an emoji would hide all others. A
 * conversation's own reads stay verbatim.
 */
import type { FastifyInstance } from 'fastify';
import { wellFormed } from '../../messages/well-formed.ts';
import type { Call } from './rights.ts';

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

/** In UTF-8, only an escape can be half a pair, and most answers have none. */
export function wellFormedJson(json: Buffer): Buffer {
  const mayHaveHalves = json.includes('\\ud') || json.includes('\\uD');
  return mayHaveHalves ? Buffer.from(wellFormed(json.toString())) : json;
}
