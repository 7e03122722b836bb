/**
 * The retention and the policy that a context takes from its application. Its link tells which of
 * them follow the file. Without a link, those do that have the default or the file's value.
 */
import { isDeepStrictEqual } from 'node:util';
import { isTenantName } from '../base/tenant-names.ts';
import type { AppSettings } from '../config/apps-file.ts';
import type { Apps } from '../config/apps.ts';
import {
  APP_FIELD,
  labelledFields,
  type ContextConfig,
  DEFAULT_POLICY,
  type AppLink,
  type Policy,
} from '../contexts/index.ts';
import { EVERY_APP, isPlain, settingsOf, type PutSettings } from '../ingest/index.ts';
import type { ContextInfo } from '../queries/index.ts';

type GivenPolicy = NonNullable<AppSettings['policy']>;

const PLAIN: GivenPolicy = { strategy: DEFAULT_POLICY.strategy };

interface AppCall {
  readonly name: string;
  readonly settings: AppSettings;
  /** By the call's headers. */
  readonly asked?: { readonly policy?: GivenPolicy; readonly recall_tokens?: number };
}

function shapesContexts({ ttlSeconds, policy, upstream }: AppSettings): boolean {
  return (ttlSeconds ?? policy ?? upstream) !== undefined;
}

type Labelled = Pick<ContextInfo, 'metadata' | 'retained'>;

/** The application whose bill has the context; undefined if it has none. */
export function labelledApp({ metadata, retained }: Labelled): string | undefined {
  const name = retained?.['app'] ?? metadata['app'];
  return typeof name === 'string' && name !== '' ? name : undefined;
}

/** The application whose settings the context takes; undefined if it has none. */
export function appNameIn(
  context: Labelled & { readonly app?: { readonly name: string } | undefined },
): string | undefined {
  const linked = context.app?.name ?? EVERY_APP;
  return linked === EVERY_APP ? labelledApp(context) : linked;
}

/** Completes the `change` that a call makes by itself. `info` null: the context is new. */
export function withAppSettings(
  change: PutSettings | null,
  info: ContextInfo | null,
  call: AppCall,
): PutSettings | null {
  const { name, settings } = call;
  const link = linkOf(info);
  if (link === undefined && !shapesContexts(settings)) return change;
  if (info !== null && (appNameIn(info) ?? name) !== name) return change;

  const { followsTtl, ...ttl } = ttlChange(info, settings);
  const { followsPolicy, ...policy } = policyChange(change ?? {}, info, call);
  // A call without an application goes to the node's own upstream.
  const hasUpstream = settings.upstream !== undefined && name !== EVERY_APP;
  const app = { name, followsTtl, followsPolicy, hasUpstream };
  const changes = { ...change, ...ttl, ...policy };
  const isUnchanged = Object.keys(changes).length === 0 && isDeepStrictEqual(app, link);
  return isUnchanged ? null : { ...changes, app };
}

function ttlChange(info: ContextInfo | null, { ttlSeconds = 0 }: AppSettings) {
  const stored = info?.ttl_seconds ?? 0;
  const followsTtl = linkOf(info)?.followsTtl ?? (stored === 0 || stored === ttlSeconds);
  return { followsTtl, ...(followsTtl && stored !== ttlSeconds && { ttlSeconds }) };
}

function policyChange(
  change: PutSettings,
  info: ContextInfo | null,
  call: AppCall,
): PutSettings & Pick<AppLink, 'followsPolicy'> {
  const policy = wantedPolicy(call, change.triggerRatio ?? info?.trigger_ratio ?? 1);
  if (policy === null) return { followsPolicy: false };
  const stored = parse(info?.policy ?? PLAIN);
  const isCurrent = call.settings.policy ? isDeepStrictEqual(stored, policy) : isPlain(stored);
  const followsPolicy = linkOf(info)?.followsPolicy ?? (isCurrent || isPlain(stored));
  if (!followsPolicy || (isCurrent && change.policy === undefined)) return { followsPolicy };
  return { followsPolicy, policy, hasDefaultLimit: false, targetRatioGiven: false };
}

interface Put {
  /** Null: the PUT creates the context. */
  readonly current: ContextConfig | null;
  /** The settings after the change. */
  readonly merged: ContextConfig;
  readonly apps: Pick<Apps, 'of'> | undefined;
}

/**
 * Links a context of an application when a client turns its expiry off. Without a link, that choice
 * looks like the default, which follows the file.
 */
export function withOwnTtl(change: PutSettings, { current, merged, apps }: Put): PutSettings {
  if (change.ttlSeconds !== 0) return change;
  const label =
    labelledFields(merged).get(APP_FIELD) || labelledFields(current).get(APP_FIELD) || '';
  const isCovered = label === '' ? apps?.of(EVERY_APP).ttlSeconds : isTenantName(label);
  if (!isCovered) return change;
  const name = label || EVERY_APP;
  // An import creates a context with all its settings, also those that it took from the file.
  const followsPolicy = (current === null || change.policy === undefined) && isPlain(merged.policy);
  return { ...change, app: { name, followsTtl: false, followsPolicy, hasUpstream: false } };
}

/** Null if the call's headers choose a policy of their own. */
function wantedPolicy({ settings, asked = {} }: AppCall, triggerRatio: number): Policy | null {
  const { policy: named, recall_tokens } = asked;
  if (named !== undefined && named.strategy !== settings.policy?.strategy) return null;
  if (recall_tokens !== undefined && (settings.policy?.strategy ?? 'manual') === 'manual')
    return null;
  const { strategy, config } = settings.policy ?? PLAIN;
  const recall = recall_tokens !== undefined && { recall_tokens };
  const policy = parse({ strategy, config: { pin_first_messages: true, ...config, ...recall } });
  return { ...policy, targetRatio: Math.min(policy.targetRatio, triggerRatio) };
}

function linkOf(info: ContextInfo | null): AppLink | undefined {
  if (info?.app === undefined) return undefined;
  const { name, follows } = info.app;
  return {
    name,
    followsTtl: follows.includes('ttl_seconds'),
    followsPolicy: follows.includes('policy'),
    hasUpstream: follows.includes('upstream'),
  };
}

function parse(policy: GivenPolicy): Policy {
  return settingsOf({ policy }).policy ?? DEFAULT_POLICY;
}
