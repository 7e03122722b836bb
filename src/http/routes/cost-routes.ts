/** The call that lists reported model calls with their misses of the prompt cache. */
import { MISS_CAUSES } from '../../contexts/index.ts';
import { closed } from '../../ingest/index.ts';
import { parseCostsCursor } from '../../service/index.ts';
import { operation, type Api, type ApiRouteDeps } from '../operation.ts';
import {
  CONSISTENCY,
  CONTEXT,
  count,
  CURSOR,
  instant,
  LIMIT,
  pageSize,
  READ_ERRORS,
} from './schemas.ts';

const TOKENS = {
  input_tokens: count,
  cached_tokens: count,
  missed_tokens: { ...count, description: 'input_tokens less cached_tokens.' },
  extra_tokens: { ...count, description: 'Missed tokens beyond those of new messages.' },
  output_tokens: count,
} as const;
const SUM = closed({ calls: count, ...TOKENS });
const CALL_FIELDS = {
  version: count,
  at: instant,
  ...TOKENS,
  cause: {
    type: ['string', 'null'],
    enum: [...MISS_CAUSES, null],
    description: 'Cause of the miss; null if only new messages were paid.',
  },
} as const;
const CALL = closed(
  { ...CALL_FIELDS, step: count, model: { type: 'string' }, cache_write_tokens: count },
  Object.keys(CALL_FIELDS) as (keyof typeof CALL_FIELDS)[],
);
const COSTS = closed({
  calls: { type: 'array', items: CALL },
  total: SUM,
  by_cause: closed({ first: SUM, expired: SUM, compact: SUM, cut: SUM, edit: SUM }),
  next_cursor: { type: ['string', 'null'] },
});

export function mountCostRoutes(
  api: Api,
  { store, answers, sender, clientOf }: ApiRouteDeps,
): void {
  const listCosts = operation({
    id: 'listCosts',
    summary: 'List reported model calls and their cache misses, oldest first',
    description: 'total and by_cause cover all calls, on every page.',
    params: CONTEXT,
    query: {
      from_version: { ...count, description: 'Lowest version of the first page; absent: 0.' },
      ...LIMIT,
      ...CURSOR,
      ...CONSISTENCY,
    },
    success: { 200: COSTS },
    errors: READ_ERRORS,
  });
  api.get('/contexts/:id/costs', { schema: listCosts }, async (request, reply) => {
    const { from_version: version, limit, cursor, consistency } = request.query;
    const from = cursor === null ? { version: version ?? 0, skip: 0 } : parseCostsCursor(cursor);
    const query = { ...from, limit: pageSize(limit) };
    const read = () => store.costs(request.params.id, query, consistency, () => clientOf(request));
    return sender.sendRead(reply, await answers.hold(request, reply, read));
  });
}
