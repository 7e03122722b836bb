/** The budget, trigger, target and policy of a context that names none. */
import type { Policy } from './budget.ts';
import type { ContextConfig } from './context-record.ts';

/**
 * From LIFE_FORMAT on, a new context gets POLICY_LIMIT_MAX as its `limit`, so that only its token
 * budget causes cuts. It keeps the 400 only if it has both the default budget and the default
 * strategy (src/ingest/settings.ts).
 */
export const DEFAULT_POLICY: Policy = {
  strategy: 'last_n',
  limit: 400,
  skipKinds: [],
  targetRatio: 0.5,
  pin: true,
};

/** For a `skip_parts` policy without `skip_kinds`. */
export const DEFAULT_SKIP_KINDS: readonly string[] = ['tool', 'reasoning'];

export const DEFAULT_CONFIG: ContextConfig = {
  tokenBudget: 8000,
  triggerRatio: 0.7,
  policy: DEFAULT_POLICY,
  // `{}`
  metadataText: new Uint8Array([0x7b, 0x7d]),
  model: '',
  ttlSeconds: 0,
};
