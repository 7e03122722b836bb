/** Schemas of model calls and their sums, for the costs and for listings. */
import { closed } from '../../base/validation.ts';

const count = { type: 'integer', minimum: 0 } as const;
const MILLISECONDS = { type: ['integer', 'null'], minimum: 0 } as const;

export const RESULT = {
  status: {
    type: 'string',
    enum: ['completed', 'stopped', 'failed', 'lost'],
    description: 'Only of a call that the store made. lost: its node died, or its time ran out.',
  },
  error: {
    ...closed({ status: { type: ['integer', 'null'] }, code: { type: ['string', 'null'] } }),
    description: "The upstream's HTTP status and error code; null where unknown.",
  },
  first_token_ms: { ...MILLISECONDS, description: 'With status; null if it was not measured.' },
  duration_ms: { ...MILLISECONDS, description: 'With status; null if it was not measured.' },
} as const;

export const PRICED_SUM = {
  calls: count,
  input_tokens: { ...count, description: 'With cached_tokens and cache_write_tokens.' },
  cached_tokens: count,
  cache_write_tokens: count,
  output_tokens: count,
  usd: { type: ['number', 'null'], description: 'null if a call is unpriced or unmeasured.' },
  priced_usd: { type: 'number', description: 'Of the calls that have a price.' },
  unpriced_calls: count,
  unmeasured_calls: { ...count, description: 'Calls of unknown size. calls includes them.' },
} as const;

export const CONTEXT_CALLS = {
  ...closed({
    total: closed(PRICED_SUM),
    last: closed({ model: { type: 'string' }, ...RESULT }, []),
  }),
  description:
    'The sum of the model calls, and the last one. Absent if there is none. `last` skips calls for a summary or title, unless the newest 16 are all such.',
} as const;
