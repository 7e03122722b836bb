/** The settings that a call gives its context. */
import { ApiError } from '../../base/errors.ts';
import type { JsonObject } from '../../base/json.ts';
import { defaultsOf, type AppSettings } from '../../config/apps-file.ts';
import {
  DEFAULT_CONFIG,
  fittedBudget,
  NO_BUDGET,
  settersOf,
  type ModelFit,
  type Policy as StoredPolicy,
  type Setter,
} from '../../contexts/index.ts';
import {
  EVERY_APP,
  hasOutdatedLimit,
  settersAfter,
  settingsOf,
  withChange,
  withEntry,
  type EntryUse,
  type PutSettings,
} from '../../ingest/index.ts';
import type { ModelSizes } from '../../models/index.ts';
import { appNameIn, type ContextInfo } from '../../service/index.ts';
import { fitOf, hasFit, trialOf, type FitCause, type TrialFit } from './budgets.ts';
import type { ModelCall, Turn } from '../call.ts';

const MODEL_NAME = /^[!-~]{1,128}$/;
/**
 * Keeps the first user messages in the window when it is cut. Agents send their project's rules as
 * a user message before the task.
 */
const PIN_FIRST = { pin_first_messages: true };

export interface CallSettings {
  /** The settings with which to create the context. Null if it exists. */
  readonly create: PutSettings | null;
  readonly change: PutSettings | null;
  /** If set, `change` is valid only while the context's settings have this revision. */
  readonly revision?: number | undefined;
  /** The context's model once these settings are applied. */
  readonly model: string;
  /** The token budget of this call's window. */
  readonly budget: number;
  readonly trial?: TrialFit | undefined;
  /** True if the policy does not alter messages: it skips, masks and shortens no parts. */
  readonly isTransparent: boolean;
}

/**
 * Computes the settings that a call creates or changes. `info` is null if the context does not
 * exist. Throws ApiError invalid_request.
 */
export async function settingsFor(
  call: ModelCall,
  info: ContextInfo | null,
  sizes: ModelSizes,
  after: FitCause = {},
): Promise<CallSettings> {
  if (info !== null) assertSameUpstream(call, info);
  const { isSizeUnknown, ...fit } = await fitOf(call, info, sizes, after);
  const asked = info === null ? call.settings : askedBy(call);
  const use = entryUseOf(call, info, asked);
  const given = givenBudgetOf(call, info, { asked, use });
  const own = info === null ? firstSettings(call) : laterSettings(call, info, asked);
  const settings = withPolicyOf(withChange(own, budgetChange(given, info)), info, { asked, use });
  const budget = fittedBudget(given.tokens, fit);
  const planned = {
    model: settings.model ?? info?.model ?? '',
    budget,
    trial: isSizeUnknown ? trialOf(fit, info) : undefined,
    isTransparent: isTransparent(settings.policy ?? info?.settings.policy),
  };
  // Store the fit under an entry's budget too: if the entry later drops its budget, a write outside
  // the gateway falls back on the fit.
  const needsFit = budget !== given.tokens || given.setter === 'app';
  if (info === null) {
    return { ...planned, create: { ...settings, ...(needsFit && { fit }) }, change: null };
  }
  return { ...planned, create: null, ...changeOf(settings, info, { fit, needsFit }) };
}

function changeOf(
  settings: PutSettings,
  info: ContextInfo,
  { fit, needsFit }: { readonly fit: ModelFit; readonly needsFit: boolean },
): Pick<CallSettings, 'change' | 'revision'> {
  const hasChanges = Object.keys(settings).length > 0 || hasOutdatedLimit(info.settings);
  // The fit (the model's size and the derived budget) is computed by the gateway, not chosen by the
  // caller, so storing it does not need the right `write`.
  const keepsFit = needsFit || info.model_fit !== undefined;
  const storesFit = keepsFit && (hasChanges || !hasFit(info, fit));
  if (!hasChanges && !storesFit) return { change: null };
  // Make the change conditional, so that it cannot overwrite what a caller has set since the read.
  const revision = (settings.setBy ?? settings.link) && info.config_revision;
  return { change: storesFit ? { ...settings, fit } : settings, revision };
}

/**
 * The entry of the context's application. It covers a call at its own URL, or at any URL with
 * `scope: "all"`. Undefined on a node without the file.
 */
function entryUseOf(
  { apps, appName }: ModelCall,
  info: ContextInfo | null,
  { recall_tokens }: Asked,
): EntryUse | undefined {
  if (apps === undefined) return undefined;
  const name = (info && appNameIn(info)) ?? appName ?? EVERY_APP;
  const entry = defaultsOf(withRecall(apps.of(name), recall_tokens));
  return { name, entry, isCovered: name === appName || entry.coversAllUrls, write: 'call' };
}

/** The header `Fastpaca-Recall` adds to the entry's policy for one call. */
function withRecall(settings: AppSettings, recall_tokens: number | undefined): AppSettings {
  const { policy } = settings;
  if (recall_tokens === undefined || policy === undefined || policy.strategy === 'manual') {
    return settings;
  }
  return { ...settings, policy: { ...policy, config: { ...policy.config, recall_tokens } } };
}

interface Sources {
  readonly asked: Asked;
  readonly use: EntryUse | undefined;
}

/** The budget that was asked for, before it is capped at the model's size. */
interface GivenBudget {
  readonly tokens: number;
  readonly setter: Setter;
}

const MODEL_BUDGET: GivenBudget = { tokens: NO_BUDGET, setter: 'model' };

function givenBudgetOf(call: ModelCall, info: ContextInfo | null, sources: Sources): GivenBudget {
  const { asked, use } = sources;
  if (asked.token_budget !== undefined) {
    return { tokens: asked.token_budget, setter: asked.isAppBudget ? 'app' : 'caller' };
  }
  const stored = info && storedBudgetOf(info);
  // Only a budget that somebody chose holds against the model's size.
  const kept = stored?.setter === 'caller' || stored?.setter === 'app' ? stored : MODEL_BUDGET;
  if (kept.setter === 'caller' || use === undefined) return kept;
  const tokens = use.entry.tokenBudget;
  if (tokens === undefined) return kept.setter === 'app' ? MODEL_BUDGET : kept;
  return use.isCovered && call.cuts !== 'never' ? { tokens, setter: 'app' } : kept;
}

function storedBudgetOf({ settings }: ContextInfo): GivenBudget {
  const tokens = settings.givenBudget ?? settings.tokenBudget;
  return { tokens, setter: settersOf(settings).tokenBudget };
}

function budgetChange({ tokens, setter }: GivenBudget, info: ContextInfo | null): PutSettings {
  const stored = info && storedBudgetOf(info);
  if (stored?.tokens === tokens && stored.setter === setter) return {};
  return { tokenBudget: tokens, setBy: { tokenBudget: setter } };
}

/** Adds the entry's settings to those of the call, and the choice of a policy by its headers. */
function withPolicyOf(
  own: PutSettings,
  info: ContextInfo | null,
  { asked, use }: Sources,
): PutSettings {
  const current = info?.settings ?? null;
  const strategy = use?.isCovered ? use.entry.policy?.strategy : undefined;
  const addsRecall = (asked.recall_tokens ?? 0) > 0;
  const isChosen =
    asked.policy !== undefined || (addsRecall && (strategy ?? 'manual') === 'manual');
  const choice: PutSettings =
    isChosen && settersAfter(current, {}).policy !== 'caller'
      ? { setBy: { policy: 'caller' } }
      : {};
  if (use === undefined) return withChange(own, choice);
  // A header that names the entry's strategy chooses the entry's whole policy.
  return strategy !== undefined && asked.policy?.strategy === strategy
    ? withChange(withEntry(own, current, use), choice)
    : withEntry(withChange(own, choice), current, use);
}

/**
 * Rejects a call that would use a different model server than the conversation's application has.
 * The window or a summary would send that application's text to the wrong server.
 */
function assertSameUpstream({ apps, appName, endpoint }: ModelCall, info: ContextInfo): void {
  const name = appNameIn(info);
  if (name === undefined || name === appName) return;
  const url = apps?.of(name).upstream?.url;
  // The context records that its application has its own server, but this node's applications file
  // has none. The file may be outdated, so the call is rejected.
  const isUnknown = url === undefined && info.app?.follows.includes('upstream') === true;
  if (!isUnknown && url === endpoint?.url) return;
  throw new ApiError(
    'invalid_request',
    `This conversation belongs to an application with another model server. Continue it at /v1/apps/${name}.`,
  );
}

/**
 * The settings that the call asks for. Those of a caller without the right `write` are ignored, but
 * the budget configured for its application still applies.
 */
function askedBy({ rights, settings, apps, appName }: ModelCall): Asked {
  if (rights.includes('write')) return settings;
  const budget = apps?.of(appName).tokenBudget;
  return typeof budget === 'number' ? { token_budget: budget, isAppBudget: true } : {};
}

function laterSettings(turn: ModelCall, info: ContextInfo, asked: Asked): PutSettings {
  const policy = policyAfter(asked, info);
  const model = turn.rights.includes('write') ? modelOf(turn) : undefined;
  const named = {
    ...(hasDefaultWindow(info) && { trigger_ratio: 1 }),
    ...(model !== undefined && model !== info.model && { model }),
    ...(policy !== info.policy && { policy }),
  };
  const changes = Object.keys(named).length === 0 ? {} : unchosen(named);
  // A limit that a caller chose survives a change of strategy, except to `manual`, which has none.
  const keepsLimit = settersOf(info.settings).limit === 'caller' && policy.strategy !== 'manual';
  const dropsLimit = policy.strategy !== info.policy.strategy && !keepsLimit;
  return {
    ...changes,
    ...(policy !== info.policy && { setBy: dropsLimit ? { limit: 'default' } : {} }),
    ...missingOwner(turn, info),
  };
}

function firstSettings(turn: Turn): PutSettings {
  const policy = {
    strategy: turn.settings.policy?.strategy ?? 'last_n',
    config: { ...PIN_FIRST, ...recallOf(turn) },
  };
  return unchosen({ trigger_ratio: 1, model: modelOf(turn), metadata: turn.owner, policy });
}

/**
 * Parses these fields of a PUT without marking them as chosen by the caller, because the gateway
 * also changes a policy that nobody chose.
 */
function unchosen(fields: JsonObject): PutSettings {
  const { setBy: _setters, ...settings } = settingsOf(fields);
  return settings;
}

type Policy = { readonly strategy: string } & Pick<ContextInfo['policy'], 'config'>;

type Asked = Turn['settings'];

/**
 * The context's policy after this call. Returns `info.policy` itself if nothing changes, because
 * `laterSettings` compares by identity.
 */
function policyAfter(asked: Asked, info: ContextInfo): Policy {
  const policy = strategyAfter(asked, info);
  const stored = info.policy.config?.['recall_tokens'];
  const { recall_tokens: tokens = policy.strategy === 'manual' ? 0 : stored } = asked;
  if ((tokens ?? 0) === (policy.config?.['recall_tokens'] ?? 0)) return policy;
  return { ...policy, config: { ...policy.config, recall_tokens: tokens } };
}

function recallOf({ settings: { recall_tokens } }: Turn) {
  return recall_tokens ? { recall_tokens } : {};
}

function strategyAfter(asked: Asked, info: ContextInfo): Policy {
  const { policy } = asked;
  const { strategy, config } = info.policy;
  const addsPin = hasDefaultWindow(info) && settersOf(info.settings).policy !== 'caller';
  if (policy !== undefined && policy.strategy !== strategy) {
    const pinsFirst = addsPin || config?.['pin_first_messages'] === true;
    return pinsFirst ? { ...policy, config: PIN_FIRST } : policy;
  }
  return addsPin ? { strategy, config: { ...config, ...PIN_FIRST } } : info.policy;
}

/**
 * Whether the context still has the default window settings because it was created before its first
 * model call, for example to give it a title. The first call then replaces those defaults.
 */
function hasDefaultWindow(info: ContextInfo): boolean {
  const setBy = settersOf(info.settings);
  if (setBy.tokenBudget !== 'default') return false;
  const isUnchosen = info.policy.strategy === 'last_n' || setBy.policy !== 'caller';
  return isUnchosen && info.trigger_ratio === DEFAULT_CONFIG.triggerRatio;
}

/**
 * Adds the call's application, user and session to the context's metadata where they are missing.
 * This does not need the right `write`, because metadata filters must find every call. It never
 * changes the context's owner: existing values stay, and a shared context gets no `user_id`.
 */
function missingOwner({ owner }: Turn, { metadata, retained, shared }: ContextInfo): PutSettings {
  const missing = Object.entries(owner).filter(([name, value]) => {
    if (name === 'user_id' && shared) return false;
    return (metadata[name] ?? '') === '' && (retained?.[name] ?? value) === value;
  });
  return missing.length === 0 ? {} : { metadataPatch: Object.fromEntries(missing) };
}

/** The request's model. Undefined if its name is not valid as a context's `model` setting. */
function modelOf({ protocol, body }: Turn): string | undefined {
  const model = protocol.modelOf(body.fields);
  return MODEL_NAME.test(model) ? model : undefined;
}

function isTransparent(policy: StoredPolicy | undefined): boolean {
  if (policy?.strategy === 'skip_parts') return false;
  return !policy?.savings?.mask && !policy?.savings?.resultTokensMax;
}
