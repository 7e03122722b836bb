/** The settings that a call gives its context. */
import { DEFAULT_CONFIG, POLICY_LIMIT_MAX } from '../../contexts/index.ts';
import { parsePut, type PutSettings } from '../../ingest/index.ts';
import type { ContextInfo } from '../../service/index.ts';
import type { Budgets } from './budgets.ts';
import type { Turn } from './call.ts';

const MODEL_NAME = /^[!-~]{1,128}$/;
/** The settings here are of our own making. */
const LIMITS = { depthMax: 16 };

export interface CallSettings {
  /** For a context that does not exist. */
  readonly create: PutSettings | null;
  readonly change: PutSettings | null;
  /** These hold afterwards. */
  readonly model: string;
  readonly budget: number;
  /** The policy shows messages as they are. */
  readonly isTransparent: boolean;
}

/** `info` null: the context does not exist. Throws ApiError invalid_request. */
export async function settingsFor(
  turn: Turn,
  info: ContextInfo | null,
  budgets: Budgets,
): Promise<CallSettings> {
  if (info === null) return firstSettings(turn, budgets);
  const changes = turn.rights.includes('write') ? await changesOf(turn, info, budgets) : {};
  return {
    create: null,
    change: Object.keys(changes).length === 0 ? null : parse(changes),
    model: changes.model ?? info.model ?? '',
    budget: changes.token_budget ?? info.token_budget,
    isTransparent: isTransparent(changes.policy ?? info.policy),
  };
}

async function firstSettings(turn: Turn, budgets: Budgets): Promise<CallSettings> {
  const { protocol, body, settings } = turn;
  const user = protocol.userOf(body.fields);
  const model = modelOf(turn);
  const budget = settings.token_budget ?? (await budgets.of(turn));
  const metadata = user === null ? {} : { user_id: user };
  return {
    create: parse({ trigger_ratio: 1, model, metadata, ...settings, token_budget: budget }),
    change: null,
    model: model ?? '',
    budget,
    isTransparent: settings.policy === undefined || isTransparent(settings.policy),
  };
}

type Policy = { readonly strategy: string } & Pick<ContextInfo['policy'], 'config'>;

interface Changes {
  model?: string;
  token_budget?: number;
  trigger_ratio?: number;
  policy?: Policy;
}

async function changesOf(turn: Turn, info: ContextInfo, budgets: Budgets): Promise<Changes> {
  const { token_budget: budget, policy } = turn.settings;
  const model = modelOf(turn);
  const changes: Changes = {};
  if (lacksSize(turn, info)) {
    changes.token_budget = await budgets.of(turn);
    changes.trigger_ratio = 1;
    changes.policy = {
      strategy: 'last_n',
      config: { ...info.policy.config, limit: POLICY_LIMIT_MAX },
    };
  }
  if (model !== undefined && model !== info.model) changes.model = model;
  if (budget !== undefined && budget !== info.token_budget) changes.token_budget = budget;
  if (policy !== undefined && policy.strategy !== info.policy.strategy) changes.policy = policy;
  return changes;
}

/** The Conversations API creates a context before its model is known. */
function lacksSize(
  { protocol, body }: Turn,
  { model, token_budget, policy }: ContextInfo,
): boolean {
  if (model || token_budget !== DEFAULT_CONFIG.tokenBudget || policy.strategy !== 'last_n')
    return false;
  return protocol.stateOf(body.fields).conversation !== null;
}

/** Undefined for a name that a context cannot have. */
function modelOf({ protocol, body }: Turn): string | undefined {
  const model = protocol.modelOf(body.fields);
  return MODEL_NAME.test(model) ? model : undefined;
}

function isTransparent({ strategy, config }: Policy): boolean {
  return strategy !== 'skip_parts' && !config?.['mask'] && !config?.['max_result_tokens'];
}

function parse(settings: object): PutSettings {
  return parsePut(Buffer.from(JSON.stringify(settings)), LIMITS);
}
