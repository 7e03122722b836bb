/** Prices requests in a node's time, and makes them wait for their tenant's share of it. */
import { pipeline, Readable, Transform } from 'node:stream';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Lane, Shares } from '../access/index.ts';
import { isReading, lastingOf } from './calls.ts';
import { leaveUnread } from './memory-limits.ts';

/** About the CPU time of a small call, of counting and storing a byte, and of sending one. */
const REQUEST_MS = 0.2;
const BODY_BYTE_MS = 0.0001;
const SENT_BYTE_MS = 0.00002;
/** Bodies and answers up to this size cost no measured time: such calls only wait for the leader. */
const SMALL_BYTES = 64 * 1024;
/** Deposits for calls whose cost is known only at their end, so that few of them run at once. */
const DEPOSIT_MS: Readonly<Record<Lane, number>> = { reads: 8, writes: 0, bodies: 0, scans: 20 };
/** Calls that work long for a short answer. */
const SCANS = new Set([
  'listContexts',
  'searchMessages',
  'searchRecent',
  'findMessages',
  'forkContext',
]);

/** Covers every route registered on `api` afterwards. `waitMs`: longest wait for a share. */
export function shareTime(api: FastifyInstance, shares: Shares, waitMs: number): void {
  const starts = new WeakMap<FastifyRequest, number>();
  api.addHook('onRequest', (request, reply, done) => {
    const { grant, call, method, headers } = request;
    if (call.on === 'context') shares.touch(grant.tenant);
    if (grant.tenant === '') return done();
    const lane = laneOf(request);
    const costMs = REQUEST_MS + Number(headers['content-length'] ?? 0) * BODY_BYTE_MS;
    // Streams pay for each step of their replay.
    const isMetered = (isReading(method) && call.lasting !== 'stream') || SCANS.has(call.name);
    const start = (): void => {
      if (isMetered) starts.set(request, performance.now());
      done();
    };
    const turn = shares.enter(grant.tenant, lane, {
      costMs: costMs + (isMetered ? DEPOSIT_MS[lane] : 0),
      deadline: performance.now() + waitMs,
    });
    if (turn === null) return start();
    turn.then(start, (refusal: Error) => {
      if (lane === 'bodies') leaveUnread(request, reply);
      done(refusal);
    });
  });
  api.addHook('onSend', (request, _reply, payload, done) => {
    const { grant, headers, body } = request;
    if (grant.tenant === '') return done(null, payload);
    const start = starts.get(request);
    if (start !== undefined) {
      const lane = laneOf(request);
      const costMs = paysByTime(request, payload) ? performance.now() - start : 0;
      shares.settle(grant.tenant, lane, costMs - DEPOSIT_MS[lane]);
    } else if (Buffer.isBuffer(body) && headers['content-length'] === undefined) {
      shares.settle(grant.tenant, laneOf(request), body.length * BODY_BYTE_MS);
    }
    done(null, payload instanceof Readable ? paced(payload, request, shares) : payload);
  });
}

function paysByTime(request: FastifyRequest, payload: unknown): boolean {
  if (SCANS.has(request.call.name)) return true;
  // An export pays for its chunks.
  if (payload === undefined || lastingOf(request) === 'export') return false;
  return !Buffer.isBuffer(payload) || payload.length > SMALL_BYTES;
}

function laneOf(request: FastifyRequest): Lane {
  if (SCANS.has(request.call.name) || lastingOf(request) === 'export') return 'scans';
  if (isReading(request.method)) return 'reads';
  return Number(request.headers['content-length']) > SMALL_BYTES ? 'bodies' : 'writes';
}

/** An answer that is read from disk as it goes, such as an export or a file: each chunk in turn. */
function paced(answer: Readable, request: FastifyRequest, shares: Shares): Readable {
  const lane = laneOf(request) === 'scans' ? 'scans' : 'reads';
  const inTurn = new Transform({
    transform(chunk: Buffer, _encoding, next) {
      const turn = shares.nextStep(request.grant.tenant, lane, chunk.length * SENT_BYTE_MS);
      void Promise.resolve(turn).then(() => next(null, chunk));
    },
  });
  // An error destroys both streams, and fastify handles that of the second.
  return pipeline(answer, inTurn, () => {});
}
