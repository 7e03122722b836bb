/** The settings of a context that names none, and who has set those of a stored context. */
import { POLICY_LIMIT_MAX, type Policy } from './budget.ts';
import { NO_BUDGET } from './calls/model-fit.ts';
import type { ContextConfig, Setter, Setters } from './context-record.ts';

/** The default policy. Its `limit` is that of a plain conversation: see `defaultLimit`. */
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

/**
 * The `limit` that nobody has set. It is so high that only the budget causes cuts, except in a
 * plain conversation, which keeps the limit that the API documents.
 */
export function defaultLimit({ strategy, savings }: Policy, budgetSetter: Setter): number {
  const isPlain = budgetSetter === 'default' && strategy === DEFAULT_POLICY.strategy;
  return isPlain && savings?.cache == null ? DEFAULT_POLICY.limit : POLICY_LIMIT_MAX;
}

/** Whether it is the default policy of a PUT or of the gateway, apart from its `limit`. */
function isDefaultPolicy(policy: Policy): boolean {
  const { strategy, targetRatio, pin, recallTokens, savings } = policy;
  if (recallTokens !== undefined || savings !== undefined) return false;
  return strategy === DEFAULT_POLICY.strategy && targetRatio === DEFAULT_POLICY.targetRatio && pin;
}

/** The part of a context's settings that has setters, or decides them. */
export type SetSettings = Omit<ContextConfig, 'metadataText' | 'model' | 'dialect' | 'ownership'>;

/**
 * Who has set each setting. Settings from before CHOICE_FORMAT do not store that, so it is inferred
 * from their values.
 */
export function settersOf(config: SetSettings): Setters {
  if (config.setBy !== undefined) return config.setBy;
  const { app, ttlSeconds, policy } = config;
  const tokenBudget = readBudgetSetter(config);
  const isUsualLimit = [DEFAULT_POLICY.limit, POLICY_LIMIT_MAX].includes(policy.limit);
  const policySetter = readSetter(isDefaultPolicy(policy) && isUsualLimit, app?.followsPolicy);
  const isDefaultLimit = [DEFAULT_POLICY.limit, defaultLimit(policy, tokenBudget)].includes(
    policy.limit,
  );
  return {
    tokenBudget,
    limit: isDefaultLimit ? 'default' : readSetter(false, app?.followsPolicy),
    policy: policySetter,
    ttlSeconds: readSetter(ttlSeconds === 0, app?.followsTtl),
  };
}

function readBudgetSetter({ tokenBudget, givenBudget }: SetSettings): Setter {
  if (givenBudget === NO_BUDGET) return 'model';
  const isDefault = givenBudget === undefined && tokenBudget === DEFAULT_CONFIG.tokenBudget;
  return isDefault ? 'default' : 'caller';
}

/** Infers a setter. `follows`: whether the link to an application, if any, covers the setting. */
function readSetter(isDefault: boolean, follows: boolean | undefined): Setter {
  if (follows === false) return 'caller';
  if (isDefault) return 'default';
  return follows === true ? 'app' : 'caller';
}
