/** The parameter `family` of the calls that erase by id, and the caller's reach in that family. */
import type { FastifyRequest } from 'fastify';
import { coversContext } from '../base/rights.ts';
import { forbidden } from './hooks/rights.ts';
import type { ApiRouteDeps } from './operation.ts';

export const FAMILY = {
  family: {
    type: 'boolean',
    description:
      "Which of the gateway's copies an erasure covers. Absent: the contexts of the family that have the same owner. true: all of them. false: none. 403 if the caller may not erase one of them.",
  },
} as const;

export function callerOf(request: FastifyRequest, family: boolean | null, deps: ApiRouteDeps) {
  const { grant } = request;
  return {
    family,
    covers: (id: string) => coversContext(grant, id),
    forbidden: (remark: string) => forbidden(grant, remark),
    client: () => deps.clientOf(request),
  };
}
