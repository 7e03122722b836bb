/** Prices requests in a node's time, and makes them wait for their tenant's share of it. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Lane, Shares } from '../access/index.ts';
import { isReading, lastingOf } from './calls.ts';

/** About the CPU time of a small call, and of counting and storing a byte. */
const REQUEST_MS = 0.2;
const BODY_BYTE_MS = 0.0001;
/** Bodies up to this size are calls. Reads up to it cost REQUEST_MS: they only wait for the leader. */
const SMALL_BYTES = 64 * 1024;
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
  api.addHook('onRequest', (request, _reply, done) => {
    const { grant, call, method, headers } = request;
    if (call.on === 'context') shares.touch(grant.tenant);
    if (grant.tenant === '') return done();
    const costMs = REQUEST_MS + Number(headers['content-length'] ?? 0) * BODY_BYTE_MS;
    // Streams pay for each step of their replay.
    const isMetered = (isReading(method) && call.lasting !== 'stream') || SCANS.has(call.name);
    const start = (): void => {
      if (isMetered) starts.set(request, performance.now());
      done();
    };
    const turn = shares.enter(grant.tenant, laneOf(request), {
      costMs,
      isMetered,
      deadline: performance.now() + waitMs,
    });
    if (turn === null) start();
    else turn.then(start, done);
  });
  api.addHook('onSend', (request, _reply, payload, done) => {
    const { grant, call, headers, body } = request;
    if (grant.tenant === '') return done(null, payload);
    const start = starts.get(request);
    if (start !== undefined) {
      const isSmall = Buffer.isBuffer(payload) && payload.length <= SMALL_BYTES;
      const isCheap = (isSmall || payload === undefined) && !SCANS.has(call.name);
      shares.leave(grant.tenant, laneOf(request), isCheap ? 0 : performance.now() - start);
    } else if (Buffer.isBuffer(body) && headers['content-length'] === undefined) {
      shares.leave(grant.tenant, laneOf(request), body.length * BODY_BYTE_MS);
    }
    done(null, payload);
  });
}

function laneOf(request: FastifyRequest): Lane {
  if (SCANS.has(request.call.name) || lastingOf(request) === 'export') return 'scans';
  return Number(request.headers['content-length']) > SMALL_BYTES ? 'bodies' : 'calls';
}

/** The slices of an export, each in its tenant's turn. */
export async function* inTurn<T>(
  slices: AsyncIterable<T>,
  shares: Shares,
  tenant: string,
): AsyncGenerator<T> {
  let start = performance.now();
  for await (const slice of slices) {
    shares.leave(tenant, 'scans', performance.now() - start);
    yield slice;
    await shares.nextStep(tenant);
    start = performance.now();
  }
  shares.leave(tenant, 'scans', 0);
}
