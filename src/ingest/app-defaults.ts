/**
 * The settings that entries with `"scope": "all"` add to a client's write. They are plain data, so
 * that a worker thread can add them to the `create` of an append, which then needs no read.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  APP_FIELD,
  DEFAULT_CONFIG,
  DEFAULT_POLICY,
  labelledFields,
  POLICY_LIMIT_MAX,
} from '../contexts/index.ts';
import type { ContextConfig, Policy } from '../contexts/index.ts';
import { mergeSettings, type PutSettings } from './settings.ts';

/** The entry that completes all others, and the link of a context without an application. */
export const EVERY_APP = '*';

export interface ContextDefaults {
  /** 0: none. */
  readonly ttlSeconds: number;
  readonly policy: Policy | undefined;
  readonly tokenBudget: number | undefined;
  readonly hasUpstream: boolean;
}

/** By the name of the entry. Null for one that holds only at its URL. */
export type AppDefaults = ReadonlyMap<string, ContextDefaults | null>;

/** `current` null: the context is new. A setting that the client names, now or earlier, stays. */
export function withAppDefaults(
  change: PutSettings,
  current: ContextConfig | null,
  all: AppDefaults | undefined,
): PutSettings {
  if (all === undefined || change.app !== undefined) return change;
  const name = appAfter(change, current);
  const entry = all.get(all.has(name) ? name : EVERY_APP);
  if (entry == null) return change;
  const link = current?.app;
  // A label must not take the text of one application to the model server of another.
  if (link?.hasUpstream === true && link.name !== name) return change;
  const { tokenBudget } = entry;
  const sized = current === null && tokenBudget !== undefined ? { tokenBudget, ...change } : change;
  const shapes = entry.ttlSeconds > 0 || entry.policy !== undefined || entry.hasUpstream;
  if (link === undefined && !shapes) return sized;
  return withLink(sized, current ?? DEFAULT_CONFIG, { name, ...entry });
}

function withLink(
  change: PutSettings,
  { app: link, ttlSeconds: ttl, policy: stored }: ContextConfig,
  { name, ttlSeconds, policy, hasUpstream }: ContextDefaults & { readonly name: string },
): PutSettings {
  const followedTtl = link?.followsTtl ?? (ttl === 0 || ttl === ttlSeconds);
  const followsTtl = followedTtl && change.ttlSeconds === undefined;
  const followsPolicy = (link?.followsPolicy ?? isPlain(stored)) && change.policy === undefined;
  // The headers of a turn may have added to the policy, so only a turn renews it.
  const takesPolicy = followsPolicy && (isPlain(stored) || link?.name !== name);
  return {
    ...change,
    ...(followsTtl && { ttlSeconds }),
    ...(takesPolicy && policy !== undefined && { policy }),
    app: { name, followsTtl, followsPolicy, hasUpstream: hasUpstream && name !== EVERY_APP },
  };
}

function appAfter({ metadataText }: PutSettings, current: ContextConfig | null): string {
  const named = metadataText && labelledFields({ metadataText }).get(APP_FIELD);
  return named || labelledFields(current).get(APP_FIELD) || (current?.app?.name ?? EVERY_APP);
}

/** Whether it is the default of the gateway or of a PUT. */
export function isPlain({ pinsFirstMessages: _pins, ...policy }: Policy): boolean {
  const limits = [DEFAULT_POLICY.limit, POLICY_LIMIT_MAX];
  return limits.some((limit) => isDeepStrictEqual(policy, { ...DEFAULT_POLICY, limit }));
}

/** The settings of a fork, which begins with those of its source. */
export function forkedWithDefaults(
  config: ContextConfig,
  all: AppDefaults | undefined,
): ContextConfig {
  const change = withAppDefaults({}, config, all);
  if (change.app === undefined) return config;
  const { ttlSeconds, policy } = mergeSettings(config, change);
  return { ...config, ttlSeconds, policy, app: change.app };
}
