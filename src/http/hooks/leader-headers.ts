/** Headers that let a client send its next call about a context to the leader of its group. */
import type { FastifyInstance } from 'fastify';
import { groupOf } from '../../base/context-id.ts';

export interface Leaders {
  /** Name of this node. */
  readonly self: string;
  readonly leaderOf: (group: number) => string | null;
  /** Whether new writes should wait for the group's leader. */
  readonly isBusy: (group: number) => boolean;
}

/** Covers every route with a context id that is registered on `api` afterwards. */
export function nameLeaders(api: FastifyInstance, { self, leaderOf }: Leaders): void {
  api.addHook<{ Params: { id?: string } }>('onRequest', ({ params: { id } }, reply, done) => {
    if (id !== undefined) {
      const leader = leaderOf(groupOf(id));
      reply.header('fastpaca-node', self);
      if (leader !== null) reply.header('fastpaca-leader', leader);
    }
    done();
  });
}
