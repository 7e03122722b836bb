/** The settings that a call gives its context. */
import { ApiError } from '../../base/errors.ts';
import {
  DEFAULT_CONFIG,
  fittedBudget,
  NO_BUDGET,
  POLICY_LIMIT_MAX,
  type ModelFit,
} from '../../contexts/index.ts';
import { EVERY_APP, settingsOf, type PutSettings } from '../../ingest/index.ts';
import type { ModelSizes } from '../../models/index.ts';
import { appNameIn, withAppSettings, type ContextInfo } from '../../service/index.ts';
import { fitOf, hasFit, type FitCause } from './budgets.ts';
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
  const name = coveringApp(call, info);
  const turn = info === null && name === EVERY_APP ? withCommonBudget(call) : call;
  const fit = await fitOf(turn, info, sizes, after);
  const own = info === null ? firstSettings(turn, fit) : laterSettings(turn, info, fit);
  const { apps } = turn;
  if (apps === undefined || name === undefined) return own;
  const settings = apps.of(name);
  const asked = info === null ? turn.settings : askedBy(turn);
  const put = withAppSettings(own.create ?? own.change, info, { name, settings, asked });
  const hasNewPolicy = put?.app?.followsPolicy === true && put.policy !== undefined;
  return {
    ...own,
    ...(info === null
      ? { create: put }
      : { change: put, revision: put?.app && info.config_revision }),
    ...(hasNewPolicy && { isTransparent: !settings.policy || isTransparent(settings.policy) }),
  };
}

/**
 * The name of the entry in the applications file whose settings apply to this call's context. An
 * entry applies at its own URL, or at any URL with `scope: "all"`. Undefined if none applies.
 */
function coveringApp({ apps, appName }: ModelCall, info: ContextInfo | null): string | undefined {
  const name = (info && appNameIn(info)) ?? appName ?? EVERY_APP;
  return name === appName || apps?.of(name).scope === 'all' ? name : undefined;
}

function withCommonBudget(call: ModelCall): ModelCall {
  const budget = call.apps?.of(EVERY_APP).tokenBudget;
  if (typeof budget !== 'number') return call;
  return { ...call, settings: { token_budget: budget, ...call.settings } };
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
  return typeof budget === 'number' ? { token_budget: budget } : {};
}

function laterSettings(turn: ModelCall, info: ContextInfo, fit: ModelFit): CallSettings {
  const mayWrite = turn.rights.includes('write');
  const asked = askedBy(turn);
  const policy = policyAfter(asked, info);
  const model = mayWrite ? modelOf(turn) : undefined;
  const changes = { ...changesOf(info, { ...asked, policy, model }), ...missingOwner(turn, info) };
  const given = changes.tokenBudget ?? givenBudgetOf(info);
  const budget = fittedBudget(given, fit);
  const hasChanges = Object.keys(changes).length > 0;
  const needsFit = budget !== given || info.model_fit !== undefined;
  // The fit (the model's size and the derived budget) is computed by the gateway, not chosen by the
  // caller, so storing it does not need the right `write`.
  const storesFit = needsFit && (hasChanges || !hasFit(info, fit));
  const change = storesFit ? { ...changes, fit } : changes;
  return {
    create: null,
    change: hasChanges || storesFit ? change : null,
    model: changes.model ?? info.model ?? '',
    budget,
    isTransparent: isTransparent(policy),
  };
}

function firstSettings(turn: Turn, fit: ModelFit): CallSettings {
  const { settings, owner: metadata } = turn;
  const { token_budget: given = NO_BUDGET } = settings;
  const policy = {
    strategy: settings.policy?.strategy ?? 'last_n',
    config: { ...PIN_FIRST, ...recallOf(turn) },
  };
  const model = modelOf(turn);
  const budget = fittedBudget(given, fit);
  const others = settingsOf({ trigger_ratio: 1, model, metadata, policy });
  return {
    create: { ...others, tokenBudget: given, ...(budget !== given && { fit }) },
    change: null,
    model: model ?? '',
    budget,
    isTransparent: isTransparent(policy),
  };
}

type Policy = { readonly strategy: string } & Pick<ContextInfo['policy'], 'config'>;

type Asked = Turn['settings'];

function changesOf(
  info: ContextInfo,
  asked: Asked & { policy: Policy; model: string | undefined },
): PutSettings {
  const { model, policy } = asked;
  const isUnsized = lacksSize(info);
  const named = {
    ...(isUnsized && { trigger_ratio: 1 }),
    ...(model !== undefined && model !== info.model && { model }),
    ...(policy !== info.policy && { policy }),
  };
  const changes = Object.keys(named).length === 0 ? {} : settingsOf(named);
  const { token_budget: budget = isUnsized ? NO_BUDGET : givenBudgetOf(info) } = asked;
  return budget === givenBudgetOf(info) ? changes : { ...changes, tokenBudget: budget };
}

/**
 * The context's policy after this call. Returns `info.policy` itself if nothing changes, because
 * `changesOf` compares by identity.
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
  const isUnsized = lacksSize(info);
  if (policy !== undefined && policy.strategy !== strategy) {
    const pinsFirst = isUnsized || config?.['pin_first_messages'] === true;
    return pinsFirst ? { ...policy, config: PIN_FIRST } : policy;
  }
  if (!isUnsized) return info.policy;
  const hasDefaultLimit = config?.['limit'] === DEFAULT_CONFIG.policy.limit;
  return {
    strategy,
    config: { ...config, ...PIN_FIRST, ...(hasDefaultLimit && { limit: POLICY_LIMIT_MAX }) },
  };
}

function givenBudgetOf({ token_budget, model_fit }: ContextInfo): number {
  return model_fit?.is_budget_set === false ? NO_BUDGET : token_budget;
}

/**
 * Whether the context still has the default window settings because it was created before its first
 * model call, for example to give it a title. The first call then replaces those defaults.
 */
function lacksSize(info: ContextInfo): boolean {
  // A context with a model and messages keeps its budget, even if that is the default: earlier
  // releases did not record whether somebody chose it.
  if (!info.hasDefaultBudget || (info.model && info.last_seq > 0)) return false;
  const isUnchosen =
    info.policy.strategy === 'last_n' || info.app?.follows.includes('policy') === true;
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

function isTransparent({ strategy, config }: Policy): boolean {
  return strategy !== 'skip_parts' && !config?.['mask'] && !config?.['max_result_tokens'];
}
