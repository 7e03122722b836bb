/** The settings of a policy that lower the model's bill: `cache`, `mask`, `max_result_tokens`. */
import { KEEP_TOOLS_MAX, type CachePrices, type Policy, type Savings } from '../contexts/index.ts';
import { closed, invalid, validate, type ValueOf } from '../base/validation.ts';

/** Sources and dates are in docs/prompt-caches.md. A context keeps the numbers that it was given. */
export const CACHE_PRESETS = {
  anthropic: { write: 1.25, read: 0.05, ttlSeconds: 300, stepTokens: 0 },
  openai: { write: 1.25, read: 0.1, ttlSeconds: 1800, stepTokens: 272_000 },
  gemini: { write: 1, read: 0.1, ttlSeconds: 300, stepTokens: 200_000 },
} as const;

const NAME = { type: 'string', enum: ['anthropic', 'openai', 'gemini'] } as const;
const PRICE = { type: 'number', exclusiveMinimum: 0, maximum: 100 } as const;
const TOKENS = { type: 'integer', minimum: 1, maximum: 100_000_000 } as const;
const PRICES = closed(
  {
    write: {
      ...PRICE,
      description: 'Price of an uncached token, as a multiple of the input price.',
    },
    read: { ...PRICE, description: 'Price of a cached token; at most `write`.' },
    ttl_seconds: { type: 'integer', minimum: 1, maximum: 31_536_000 },
    step_tokens: { ...TOKENS, description: 'Longer prompts cost more for each token.' },
  },
  ['write', 'read', 'ttl_seconds'],
);

export const SAVINGS_FIELDS = {
  cache: {
    oneOf: [NAME, PRICES],
    description: "The provider's prompt cache. The server then cuts when that costs least.",
  },
  max_result_tokens: { ...TOKENS, description: 'Longer tool results are shown by head and tail.' },
} as const;

export const MASK_FIELDS = {
  mask: {
    type: 'boolean',
    description:
      'Old calls stay, even if skip_kinds lists them, and a cut replaces their results by "[This older tool result is no longer shown.]". In a turn above the target, the newest messages stay unmasked up to half the target. So do results that the provider accepts only in their own structure.',
  },
  keep_tools: {
    type: 'array',
    maxItems: KEEP_TOOLS_MAX,
    items: { type: 'string', minLength: 1, maxLength: 128 },
    description: 'Tools whose results are not masked.',
  },
} as const;

type Given = ValueOf<{ properties: typeof SAVINGS_FIELDS & typeof MASK_FIELDS; required: [] }>;

/** Empty if none is set. Throws ApiError invalid_request. */
export function parseSavings(given: Given): Pick<Policy, 'savings'> {
  const {
    max_result_tokens: resultTokensMax = 0,
    mask = false,
    keep_tools: keepTools = [],
  } = given;
  if (!mask && keepTools.length > 0) {
    throw invalid('policy.config.keep_tools', 'policy.config.keep_tools needs "mask": true.');
  }
  const cache = given.cache == null ? null : parseCache(given.cache);
  if (cache === null && resultTokensMax === 0 && !mask) return {};
  return { savings: { cache, resultTokensMax, mask, keepTools } };
}

function parseCache(value: unknown): CachePrices {
  const path = 'policy.config.cache';
  if (typeof value !== 'object') {
    validate(NAME, value, path);
    const name = value as ValueOf<typeof NAME>;
    return { name, ...CACHE_PRESETS[name] };
  }
  validate(PRICES, value, path);
  const { write, read, ttl_seconds, step_tokens = 0 } = value as ValueOf<typeof PRICES>;
  if (read > write) {
    throw invalid(
      `${path}.read`,
      `${path}.read (${read}) must not exceed write (${write}). ` +
        'If the provider adds nothing for a cache write, write is 1.',
    );
  }
  return { name: '', write, read, ttlSeconds: ttl_seconds, stepTokens: step_tokens };
}

/** The fields of `policy.config`, as a client may send them again. */
export function savingsJson({ cache, resultTokensMax, mask, keepTools }: Savings): object {
  return {
    ...(cache === null ? {} : { cache: cache.name || pricesJson(cache) }),
    ...(resultTokensMax === 0 ? {} : { max_result_tokens: resultTokensMax }),
    ...(mask ? { mask, keep_tools: keepTools } : {}),
  };
}

function pricesJson({ write, read, ttlSeconds, stepTokens }: CachePrices): object {
  return { write, read, ttl_seconds: ttlSeconds, step_tokens: stepTokens || undefined };
}
