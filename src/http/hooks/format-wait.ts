/** Holds requests while the node serves no data (src/cluster/format-gate.ts). */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { CallNeeds } from '../../base/rights.ts';

export interface Formats {
  readonly isOpen: boolean;
  /** Rejects with ApiError by the deadline. */
  commandFormat(deadline: number): number | Promise<number>;
}

interface Options {
  readonly timeoutMs: number;
  /** The gateway bounds the wait of such a call itself. */
  readonly skipsWait: (request: FastifyRequest) => boolean;
}

export function waitForFormat(
  api: FastifyInstance,
  formats: Formats,
  { timeoutMs, skipsWait }: Options,
): void {
  api.addHook('preHandler', (request, _reply, done) => {
    if (formats.isOpen || !needsData(request.call) || skipsWait(request)) return done();
    Promise.resolve(formats.commandFormat(performance.now() + timeoutMs)).then(() => done(), done);
  });
}

function needsData({ on, rights }: CallNeeds): boolean {
  // An operator needs these calls to see and replace the members that hold up an upgrade.
  if (on === 'cluster' || on === 'caller') return false;
  // If the body of such a call names a conversation, the gateway waits for the format itself.
  const isPassedOn = rights.length === 1 && rights[0] === 'generate';
  return !isPassedOn;
}
