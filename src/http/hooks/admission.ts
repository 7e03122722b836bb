/** Sends the calls of the API through the node's door, and tells it what each one needs. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { GROUP_COUNT } from '../../base/constants.ts';
import { groupOf } from '../../base/context-id.ts';
import { ApiError } from '../../base/errors.ts';
import type { Metrics } from '../../telemetry/metrics.ts';
import { Door, type Arrival } from '../admission-door.ts';
import { bodyOf } from '../operation.ts';
import { clientOf } from './callers.ts';
import type { Leaders } from './leader-headers.ts';
import { callsModel, isRead, lastingOf } from './rights.ts';

/** A call for a model is two writes, and a request to the upstream. */
const MODEL_CALL_WEIGHT = 4;
/** So many bytes of a body are about the work of a small call. */
const BYTES_PER_WEIGHT = 4096;

type Way = Pick<Arrival, 'lane' | 'isHeld'>;
const READS: Way = { lane: 'reads', isHeld: () => false };
/** A crowd that reconnects must not hold up other reads. */
const STREAMS: Way = { lane: 'streams', isHeld: () => false };
const PAID: Way = { lane: 'paid', isHeld: () => false };

interface Options {
  readonly metrics: Pick<Metrics, 'door'>;
  readonly leaders: Leaders | undefined;
  /** Such a call goes on while the store fails, so no leader holds it. */
  readonly answersUnstored: (request: FastifyRequest) => boolean;
}

/** Covers every route registered on `api` afterwards. */
export function admitCalls(api: FastifyInstance, options: Options): void {
  const door = new Door();
  const { waited, refused } = options.metrics.door;
  // Made once, because a stack trace would be much of a refusal's cost.
  const refusal = new ApiError(
    'overloaded',
    'This node gets more calls than it can serve. Nothing was applied; slow down and retry.',
    { outcome: 'not_applied' },
  );
  api.addHook('preHandler', (request, reply, done) => {
    if (request.call.on === 'cluster' || request.call.rights.includes('admin')) return done();
    const { lane, isHeld } = wayOf(request, options);
    door.enter({
      lane,
      isHeld,
      client: clientOf(request),
      weight: weightOf(request),
      mayBeRefused: !request.call.followsModel,
      hasLeft: () => reply.raw.closed,
      start(waitedMs) {
        if (waitedMs > 0) waited.observe(waitedMs);
        done();
      },
      refuse() {
        refused.inc();
        done(refusal);
      },
    });
  });
}

/** Each leader has a lane, so that a slow or lost one holds up no calls for the others. */
function wayOf(request: FastifyRequest, { leaders, answersUnstored }: Options): Way {
  if (request.call.followsModel) return PAID;
  if (lastingOf(request) === 'stream') return STREAMS;
  if (leaders === undefined || !writes(request) || answersUnstored(request)) return READS;
  const { id } = request.params as { readonly id?: string };
  // A call that finds its context later could reach any leader, so such calls spread over the lanes.
  const group = id === undefined ? Math.floor(Math.random() * GROUP_COUNT) : groupOf(id);
  return { lane: `leader ${leaders.leaderOf(group)}`, isHeld: () => leaders.isBusy(group) };
}

function writes(request: FastifyRequest): boolean {
  const { rights } = request.call;
  return !isRead(request) && (rights.includes('append') || rights.includes('write'));
}

function weightOf(request: FastifyRequest): number {
  const ofBody = Math.floor(bodyOf(request).length / BYTES_PER_WEIGHT);
  return ofBody + (callsModel(request) ? MODEL_CALL_WEIGHT : 1);
}
