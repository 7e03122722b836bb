/** Prices requests in a node's time, and makes them wait for their tenant's share of it. */
import { pipeline, Readable, Transform } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { Lane, Shares } from '../../access/index.ts';
import { clientOf, onceEnded } from './callers.ts';
import { callsModel, isReading, lastingOf } from './rights.ts';
import { announcedBytes, leaveUnread, SMALL_BYTES } from './memory-limits.ts';
import { bodyOf } from '../operation.ts';

declare module 'fastify' {
  interface FastifyRequest {
    /** A body without a length begins as a short call. Call this once it has become a large one. */
    waitAsLarge: (() => Promise<void> | null) | null;
  }
}

/** About the CPU time of a short call, of a shared add, of a body's byte, and of a byte from disk. */
export const PRICE_MS = { call: 0.3, add: 0.05, bodyByte: 0.0001, sentByte: 0.00002 } as const;
/** Most of a request for a model is history, which is only passed on. */
export const RELAYED_BYTE_MS = 0.000004;
/** A long call pays its duration at its end, and until then this, so that few start at once. */
const DEPOSIT_MS = 10;
const LARGE_KINDS_MAX = 10_000;

/** Covers every route registered on `api` afterwards. `waitMs`: longest wait for a share. */
export function shareTime(api: FastifyInstance, shares: Shares, waitMs: number): void {
  const calls = new WeakMap<FastifyRequest, { readonly lane: Lane; start?: number }>();
  // Reads that were large, and likely will be again.
  const large = new Set<string>();
  const laneOf = (request: FastifyRequest, bytes: number): Lane => {
    const lasting = lastingOf(request);
    // A stream pays for each page that it reads, and holds no deposit.
    if ((request.call.lane === 'long' && lasting !== 'stream') || lasting === 'export')
      return 'long';
    const isLarge = isReading(request.method) ? large.has(kindOf(request)) : bytes > SMALL_BYTES;
    return isLarge ? 'long' : 'short';
  };
  let hasTenants = false;
  const enter = (
    request: FastifyRequest,
    reply: FastifyReply,
    lane: Lane,
  ): Promise<void> | null => {
    const { tenant } = request.grant;
    const hasDeposit = lane === 'long' && !callsModel(request);
    const costMs = hasDeposit ? DEPOSIT_MS : PRICE_MS.call;
    const start = (): null => {
      calls.set(request, { lane });
      if (hasDeposit) onceEnded(reply, () => shares.pay(tenant, lane, -costMs));
      return null;
    };
    const turn = shares.enter(tenant, lane, { costMs, waitMs, client: () => clientOf(request) });
    return turn === null ? start() : turn.then(() => void start());
  };
  api.decorateRequest('waitAsLarge', null);
  api.addHook('onRequest', (request, reply, done) => {
    const { tenant } = request.grant;
    hasTenants ||= tenant !== '';
    const isShort = request.call.on === 'context' || request.call.isInteractive;
    if (tenant !== '' || (hasTenants && isShort)) shares.touch(tenant);
    if (tenant === '') return done();
    const bytes = announcedBytes(request);
    const lane = laneOf(request, bytes ?? 0);
    if (bytes === null && lane === 'short')
      request.waitAsLarge = () => enter(request, reply, 'long');
    const goOn = (): void => {
      if (!request.raw.socket.destroyed) done();
    };
    const turn = enter(request, reply, lane);
    if (turn === null) return goOn();
    turn.then(goOn, (refusal: Error) => {
      if ((bytes ?? Infinity) > SMALL_BYTES) leaveUnread(request, reply);
      done(refusal);
    });
  });
  // The body has arrived.
  api.addHook('preHandler', (request, _reply, done) => {
    const call = hasTenants ? calls.get(request) : undefined;
    if (call === undefined) return done();
    // A call that waits for a model pays for its size, and never for its duration.
    const isTimed = !callsModel(request);
    if (isTimed) call.start = performance.now();
    const costMs = bodyOf(request).length * (isTimed ? PRICE_MS.bodyByte : RELAYED_BYTE_MS);
    const isSized = call.lane === 'short' || !isTimed;
    if (isSized && costMs > 0) shares.pay(request.grant.tenant, call.lane, costMs);
    done();
  });
  api.addHook('onSend', (request, reply, payload, done) => {
    const call = hasTenants ? calls.get(request) : undefined;
    // From 429 on, the time has passed in a queue, or without a leader.
    if (call?.start === undefined || reply.statusCode >= 429) return done(null, payload);
    const { tenant } = request.grant;
    const sized = isReading(request.method) ? payload : request.body;
    const isLarge = Buffer.isBuffer(sized) ? sized.length > SMALL_BYTES : sized instanceof Readable;
    if (large.size >= LARGE_KINDS_MAX) large.clear();
    if (isLarge && call.lane === 'short' && isReading(request.method)) large.add(kindOf(request));
    if (isLarge || request.call.lane === 'long') shares.pay(tenant, call.lane, 0, call.start);
    done(null, payload instanceof Readable ? paced(payload, tenant, shares) : payload);
  });
}

function kindOf({ call, grant, params }: FastifyRequest): string {
  return `${call.name} ${(params as { id?: string }).id} ${grant.tenant}`;
}

/** An answer that is read from disk as it goes, such as an export or a file: each chunk in turn. */
function paced(answer: Readable, tenant: string, shares: Shares): Readable {
  const inTurn = new Transform({
    transform(chunk: Buffer, _encoding, next) {
      const turn = shares.enter(tenant, 'long', { costMs: chunk.length * PRICE_MS.sentByte });
      void Promise.resolve(turn).then(() => next(null, chunk));
    },
  });
  // An error destroys both streams, and fastify handles that of the second.
  return pipeline(answer, inTurn, () => {});
}
