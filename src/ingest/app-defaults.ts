/**
 * Completes a write with the entry of its application: each setting that no caller has set follows
 * the entry, or else the default. Entries are plain data, so that a worker thread can add them to
 * the `create` of an append, which then needs no read.
 */
import { isDeepStrictEqual } from 'node:util';
import { RIGHTS, type Right } from '../base/rights.ts';
import {
  APP_FIELD,
  DEFAULT_CONFIG,
  DEFAULT_POLICY,
  labelledFields,
  NO_BUDGET,
  withSettings,
} from '../contexts/index.ts';
import type { ContextConfig, Policy, SetSettings, Setters } from '../contexts/index.ts';
import {
  assertStorable,
  settersAfter,
  settingsToStore,
  withChange,
  type PutSettings,
} from './settings.ts';

/**
 * The name of the entry that fills the gaps of all others, and covers contexts without an
 * application.
 */
export const EVERY_APP = '*';

export interface ContextDefaults {
  /** The retention; 0 for none. */
  readonly ttlSeconds: number;
  readonly policy: Policy | undefined;
  /** The policy's `limit`, if the entry sets one. */
  readonly limit: number | undefined;
  readonly tokenBudget: number | undefined;
  readonly hasUpstream: boolean;
  /** The entry has `scope: "all"`, so it also covers writes outside its application's URL. */
  readonly coversAllUrls: boolean;
}

const EMPTY_ENTRY: ContextDefaults = {
  ttlSeconds: 0,
  policy: undefined,
  limit: undefined,
  tokenBudget: undefined,
  hasUpstream: false,
  coversAllUrls: true,
};

/** The entries by application name. `*` is always among them. */
export type AppDefaults = ReadonlyMap<string, ContextDefaults>;

/** The entry that a write uses, and how far it applies to that write. */
export interface EntryUse {
  readonly name: string;
  readonly entry: ContextDefaults;
  /**
   * The write is within the entry's scope. If not, it only drops settings that the entry has lost.
   */
  readonly isCovered: boolean;
  /** Only a gateway call or a change of settings begins or shortens an expiry. */
  readonly write: 'call' | 'settings' | 'messages';
}

export interface Creator {
  readonly appDefaults?: AppDefaults | undefined;
  readonly rights?: readonly Right[];
}

/** The settings of a context that a PUT or a `create` makes. Throws ApiError forbidden. */
export function firstSettings(
  given: PutSettings,
  { appDefaults, rights = RIGHTS }: Creator,
): PutSettings {
  assertStorable(given, rights);
  const settings = withAppDefaults(given, null, appDefaults);
  // `ttl_seconds: 0` would exempt the context from the retention that a later gateway call brings,
  // so it needs the right `write`.
  const isExempt = given.ttlSeconds === 0 && settings.link === undefined;
  if (!isExempt || rights.includes('write')) return settings;
  return withChange(settings, { setBy: { ttlSeconds: 'default' } });
}

/**
 * Adds the entry's settings to a write outside the gateway. `current` is null for a new context.
 */
export function withAppDefaults(
  change: PutSettings,
  current: ContextConfig | null,
  all: AppDefaults | undefined,
  write: EntryUse['write'] = 'settings',
): PutSettings {
  // A node without the applications file must not remove the settings that other nodes have given.
  if (all === undefined) return change;
  const link = current?.app;
  const keepsLink = write === 'messages' && link !== undefined && link.name !== EVERY_APP;
  const name = keepsLink ? link.name : appAfter(change, current);
  const use = useOutsideGateway(all, { name, write }, link);
  if (use === undefined) return change;
  return withEntry(withChange(change, budgetChange(change, current, use)), current, use);
}

/**
 * The entry for a write outside the gateway. Undefined if the context keeps its settings and its
 * link to an application, although its `app` label names another.
 */
function useOutsideGateway(
  all: AppDefaults,
  { name, write }: Pick<EntryUse, 'name' | 'write'>,
  link: ContextConfig['app'],
): EntryUse | undefined {
  const entryOf = (app: string) => all.get(app) ?? all.get(EVERY_APP);
  const entry = entryOf(name);
  if (entry === undefined) return undefined;
  const use = { name, entry, isCovered: entry.coversAllUrls, write };
  if (link === undefined || link.name === name) return use;
  // Changing the `app` label must not send one application's text to another's model server.
  if (link.hasUpstream) return undefined;
  if (use.isCovered) return use;
  if (entry.hasUpstream) return undefined;
  // With `scope: "url"`, a gateway call has linked the context, so a changed label does not unlink
  // it.
  if (entryOf(link.name)?.coversAllUrls !== true) return undefined;
  // No entry covers the context now. A link cannot be removed, but `*` lets the label decide.
  return { name: EVERY_APP, entry: EMPTY_ENTRY, isCovered: true, write };
}

function appAfter({ metadataText }: PutSettings, current: ContextConfig | null): string {
  const named = metadataText && labelledFields({ metadataText }).get(APP_FIELD);
  return named || labelledFields(current).get(APP_FIELD) || (current?.app?.name ?? EVERY_APP);
}

/** The entry's change to the budget outside the gateway, which sets budgets by the model's size. */
function budgetChange(
  change: PutSettings,
  current: SetSettings | null,
  { entry, isCovered }: EntryUse,
): PutSettings {
  const setter = settersAfter(current, change).tokenBudget;
  const fit = change.model === undefined ? current?.fit : undefined;
  if (setter === 'caller') return {};
  if (entry.tokenBudget !== undefined) {
    if (!isCovered) return {};
    return { tokenBudget: entry.tokenBudget, setBy: { tokenBudget: 'app' }, ...(fit && { fit }) };
  }
  if (setter !== 'app') return {};
  return fit === undefined
    ? { tokenBudget: DEFAULT_CONFIG.tokenBudget, setBy: { tokenBudget: 'default' } }
    : { tokenBudget: NO_BUDGET, setBy: { tokenBudget: 'model' }, fit };
}

/** Adds the retention, the policy, its limit and the link. It adds only those that change. */
export function withEntry(
  change: PutSettings,
  current: SetSettings | null,
  use: EntryUse,
): PutSettings {
  const stored = current ?? DEFAULT_CONFIG;
  const setBy = { ...settersAfter(current, change), ...takenFrom(use, stored, change) };
  const after = { ...stored, ...change, setBy };
  const limit = change.limit ?? stored.policy.limit;
  const changes = [ttlChange(after, use), policyChange(after, use), limitChange(setBy, limit, use)];
  return withLink(changes.reduce(withChange, change), current, use);
}

/**
 * Which settings count as coming from the entry, in a context that stores neither setters nor a
 * link: those that have the entry's values.
 */
function takenFrom(
  { entry, isCovered }: EntryUse,
  stored: SetSettings,
  change: PutSettings,
): Partial<Setters> {
  if (!isCovered || stored.setBy !== undefined || stored.app !== undefined) return {};
  const hasTtl = entry.ttlSeconds > 0 && stored.ttlSeconds === entry.ttlSeconds;
  const hasPolicy = isDeepStrictEqual(stored.policy, entry.policy);
  return {
    ...(hasTtl && { ttlSeconds: 'default' }),
    ...(hasPolicy && { policy: 'default', limit: 'default' }),
    ...change.setBy,
  };
}

type Settings = SetSettings & { readonly setBy: Setters };

function ttlChange({ ttlSeconds: stored, setBy }: Settings, use: EntryUse): PutSettings {
  const { ttlSeconds } = use.entry;
  const setter = ttlSeconds === 0 ? 'default' : 'app';
  if (setBy.ttlSeconds === 'caller' || (setter === 'app' && !use.isCovered)) return {};
  if (ttlSeconds === stored && setBy.ttlSeconds === setter) return {};
  const expiresSooner = ttlSeconds > 0 && (stored === 0 || ttlSeconds < stored);
  if (expiresSooner && use.write === 'messages') return {};
  return { ttlSeconds, setBy: { ttlSeconds: setter } };
}

function policyChange(settings: Settings, { entry, isCovered, write }: EntryUse): PutSettings {
  const { policy: stored, setBy, triggerRatio, fit } = settings;
  if (setBy.policy === 'caller') return {};
  if (entry.policy === undefined) {
    if (setBy.policy === 'default' && stored.strategy === DEFAULT_POLICY.strategy) return {};
    const isOfGateway = write === 'call' || fit !== undefined;
    const policy = { ...DEFAULT_POLICY, ...(isOfGateway && { pinsFirstMessages: true }) };
    return { policy, targetRatioGiven: false, setBy: { policy: 'default' } };
  }
  const { policy } = entry;
  const targetRatio = Math.min(policy.targetRatio, triggerRatio);
  const isCurrent = isDeepStrictEqual(stored, { ...policy, targetRatio, limit: stored.limit });
  if (!isCovered || (isCurrent && setBy.policy === 'app')) return {};
  return { policy, targetRatioGiven: false, hasAppPolicy: true, setBy: { policy: 'app' } };
}

function limitChange(setBy: Setters, stored: number, { entry, isCovered }: EntryUse): PutSettings {
  const { limit } = entry;
  if (setBy.limit === 'caller') return {};
  if (limit === undefined) return setBy.limit === 'app' ? { setBy: { limit: 'default' } } : {};
  if (!isCovered || (limit === stored && setBy.limit === 'app')) return {};
  return { limit, setBy: { limit: 'app' } };
}

function withLink(change: PutSettings, current: SetSettings | null, use: EntryUse): PutSettings {
  const { name, entry, isCovered } = use;
  const shapes = entry.ttlSeconds > 0 || entry.policy !== undefined || entry.hasUpstream;
  if (!isCovered || (current?.app === undefined && !shapes)) return change;
  // A call without an application goes to the node's own upstream.
  const link = { name, hasUpstream: entry.hasUpstream && name !== EVERY_APP };
  const isLinked = current?.app?.name === name && current.app.hasUpstream === link.hasUpstream;
  return isLinked ? change : { ...change, link };
}

/** The settings of a fork, which begins with those of its source. */
export function forkedWithDefaults(
  config: ContextConfig,
  all: AppDefaults | undefined,
): ContextConfig {
  return withSettings(config, settingsToStore(config, withAppDefaults({}, config, all)));
}
