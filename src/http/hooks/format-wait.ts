/** Holds requests while the node serves no data (src/cluster/format-gate.ts). */
import type { FastifyInstance } from 'fastify';

export interface Formats {
  readonly isOpen: boolean;
  /** Rejects with ApiError by the deadline. */
  commandFormat(deadline: number): number | Promise<number>;
}

export function waitForFormat(api: FastifyInstance, formats: Formats, timeoutMs: number): void {
  api.addHook('onRequest', ({ call }, _reply, done) => {
    // An operator needs these calls to see and replace the members that hold up an upgrade.
    const isExempt = call.on === 'cluster' || call.on === 'caller';
    if (isExempt || formats.isOpen) return done();
    Promise.resolve(formats.commandFormat(performance.now() + timeoutMs)).then(() => done(), done);
  });
}
