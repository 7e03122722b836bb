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
/** Agents send their project's rules as a message of the user, before the task. */
const PIN_FIRST = { pin_first_messages: true };

export interface CallSettings {
  /** For a context that does not exist. */
  readonly create: PutSettings | null;
  readonly change: PutSettings | null;
  /** Present if `change` holds only for this revision of the context's settings. */
  readonly revision?: number | undefined;
  /** The context's model afterwards. */
  readonly model: string;
  /** Of this call's window. */
  readonly budget: number;
  /** That budget is a setting, and not derived from the model's size. */
  readonly isBudgetSet: boolean;
  /** The policy shows messages as they are. */
  readonly isTransparent: boolean;
}

/** `info` null: the context does not exist. Throws ApiError invalid_request. */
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

/** The entry of the file whose settings the context takes at this URL; undefined for none. */
function coveringApp({ apps, appName }: ModelCall, info: ContextInfo | null): string | undefined {
  const name = (info && appNameIn(info)) ?? appName ?? EVERY_APP;
  return name === appName || apps?.of(name).scope === 'all' ? name : undefined;
}

function withCommonBudget(call: ModelCall): ModelCall {
  const budget = call.apps?.of(EVERY_APP).tokenBudget;
  if (typeof budget !== 'number') return call;
  return { ...call, settings: { token_budget: budget, ...call.settings } };
}

/** A window or a summary would take the text of one application to the model server of another. */
function assertSameUpstream({ apps, appName, endpoint }: ModelCall, info: ContextInfo): void {
  const name = appNameIn(info);
  if (name === undefined || name === appName) return;
  const url = apps?.of(name).upstream?.url;
  // This node's file may be older than that of the conversation's last call.
  const isUnknown = url === undefined && info.app?.follows.includes('upstream') === true;
  if (!isUnknown && url === endpoint?.url) return;
  throw new ApiError(
    'invalid_request',
    `This conversation belongs to an application with another model server. Continue it at /v1/apps/${name}.`,
  );
}

/** Without the right `write` a call chooses no setting, but its application does. */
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
  // The fit is no setting of the caller's, so it needs no right.
  const storesFit = needsFit && (hasChanges || !hasFit(info, fit));
  const change = storesFit ? { ...changes, fit } : changes;
  return {
    create: null,
    change: hasChanges || storesFit ? change : null,
    model: changes.model ?? info.model ?? '',
    budget,
    isBudgetSet: budget === given && (asked.token_budget !== undefined || !info.hasDefaultBudget),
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
    isBudgetSet: budget === given,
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

/** The context's own object if the call does not change it. */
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

/** Whether the context was made before its first call, as for a title, and nobody has sized its window. */
function lacksSize(info: ContextInfo): boolean {
  // Earlier releases did not note who chose a budget, so that of a running chat stays.
  if (!info.hasDefaultBudget || (info.model && info.last_seq > 0)) return false;
  const isUnchosen =
    info.policy.strategy === 'last_n' || info.app?.follows.includes('policy') === true;
  return isUnchosen && info.trigger_ratio === DEFAULT_CONFIG.triggerRatio;
}

/** Filters by metadata must find the call, so this needs no right. It takes no context from its owner. */
function missingOwner({ owner }: Turn, { metadata, retained, shared }: ContextInfo): PutSettings {
  const missing = Object.entries(owner).filter(([name, value]) => {
    if (name === 'user_id' && shared) return false;
    return (metadata[name] ?? '') === '' && (retained?.[name] ?? value) === value;
  });
  return missing.length === 0 ? {} : { metadataPatch: Object.fromEntries(missing) };
}

/** Undefined for a name that a context cannot have. */
function modelOf({ protocol, body }: Turn): string | undefined {
  const model = protocol.modelOf(body.fields);
  return MODEL_NAME.test(model) ? model : undefined;
}

function isTransparent({ strategy, config }: Policy): boolean {
  return strategy !== 'skip_parts' && !config?.['mask'] && !config?.['max_result_tokens'];
}
