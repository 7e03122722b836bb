/** Settings of a context: the bodies of PUT and PATCH metadata, and how a change merges with the settings in force. */
import { isDeepStrictEqual } from 'node:util';
import { METADATA_BYTES_MAX } from '../messages/message-limits.ts';
import { DEFAULT_CONFIG, DEFAULT_POLICY, DEFAULT_SKIP_KINDS, defaultLimit, NO_BUDGET, POLICY_LIMIT_MAX, settersOf, SKIP_KINDS_MAX, type AppLink, type ContextConfig, type Policy, type SetSettings, type Setter, type Setters, type Strategy } from '../contexts/index.ts';
import { DIALECTS } from '../messages/dialects.ts';
import { ApiError } from '../base/errors.ts';
import type { Right } from '../base/rights.ts';
import { escapeReferences } from './attachments.ts';
import { MASK_FIELDS, parseSavings, SAVINGS_FIELDS } from './savings.ts';
import { mergePatch, type JsonObject } from '../base/json.ts';
import { closed, invalid, shorten, validate, type Schema, type ValueOf } from '../base/validation.ts';
import { parseFields } from './scanner.ts';

/** PUT body after validation; absent fields do not change. The policy is complete, and the numbers of the metadata survive a double. */
export interface PutSettings extends Partial<Omit<ContextConfig, 'setBy' | 'app'>> {
  /** The setters that change. */
  readonly setBy?: Partial<Setters>;
  /** Links the context to this application. */
  readonly link?: Pick<AppLink, 'name' | 'hasUpstream'>;
  /** The client set policy.config.target_ratio, so mergeSettings must not lower it. */
  readonly targetRatioGiven?: boolean;
  /** The limit that somebody sets. It has a setter of its own, so `policy.limit` does not count. */
  readonly limit?: number;
  /** The policy is that of an application's entry, and so its operator's choice. */
  readonly hasAppPolicy?: boolean;
  /** In place of `metadataText`, for a change that must keep the other fields. */
  readonly metadataPatch?: JsonObject;
}

export type NewSettings = Omit<ContextConfig, 'tokenBudget'> & Partial<ContextConfig>;

/** Body limit of PUT and PATCH: metadata, a policy and white space. */
export const SETTINGS_BODY_BYTES_MAX = 256 * 1024;
const TEN_YEARS_SECONDS = 315_360_000;
/** Longer integers may change on their way through a double. */
const DIGITS_ALWAYS_EXACT = 15;

const MODEL_NAME = /^[!-~]+$/;
const METADATA = { type: 'object', additionalProperties: true } as const;
const RATIO = { type: 'number', exclusiveMinimum: 0, maximum: 1 } as const;
const TARGET_RATIO = { target_ratio: { ...RATIO, default: DEFAULT_POLICY.targetRatio, description: 'Share of token_budget that a cut leaves; at most trigger_ratio.' } } as const;
const PIN = {
  pin: { type: 'boolean', default: true, description: 'Keep leading system messages and a replacement until everything else is gone.' },
  pin_first_messages: { type: 'boolean', default: false, description: "Keep the user's messages before the first answer, up to a quarter of the budget. Of the first 64, each that still fits is kept. With budget_tokens, the quarter is of that." },
} as const;
const RECALL = { recall_tokens: { type: 'integer', minimum: 0, maximum: 50_000_000, default: 0, description: 'Tokens of the budget, at most half, for earlier messages that match the newest question. A tool call is quoted with the beginning of its result, and a result with its call. A read with full has no such passages.' } } as const;
const LIMIT = { limit: { type: 'integer', minimum: 1, maximum: POLICY_LIMIT_MAX, default: POLICY_LIMIT_MAX, description: `Most messages of a window. With last_n, the default budget and no cache, the default is ${DEFAULT_POLICY.limit}.` } } as const;
const SKIP_KINDS = { skip_kinds: { type: 'array', minItems: 1, maxItems: SKIP_KINDS_MAX, items: { type: 'string', minLength: 1, maxLength: 128 }, default: DEFAULT_SKIP_KINDS } } as const;
const SUMMARY = {
  instructions: { type: 'string', minLength: 1, maxLength: 8192, description: 'For the model that writes the summary; replaces the default.' },
  summary_tokens: { type: 'integer', minimum: 16, maximum: 100_000, description: 'Size of the summary; absent: a fifth of token_budget, at most 4000. It gets at most three quarters of the target.' },
} as const;

/** Schema of a policy by its strategy. */
export const POLICIES = {
  last_n: policySchema('last_n', { ...LIMIT, ...TARGET_RATIO, ...PIN, ...RECALL, ...SAVINGS_FIELDS }),
  skip_parts: policySchema('skip_parts', { ...LIMIT, ...SKIP_KINDS, ...TARGET_RATIO, ...PIN, ...RECALL, ...SAVINGS_FIELDS, ...MASK_FIELDS }),
  manual: policySchema('manual', PIN),
  summary: policySchema('summary', { ...LIMIT, ...TARGET_RATIO, ...PIN, ...RECALL, ...SAVINGS_FIELDS, ...SUMMARY }),
} as const satisfies Readonly<Record<Strategy, Schema>>;

const SETTER = { type: 'string', enum: ['caller', 'app', 'default'] } as const;
/** The fields of `set_by`. */
export const SET_BY = { token_budget: { type: 'string', enum: [...SETTER.enum, 'model'] }, limit: SETTER, policy: SETTER, ttl_seconds: SETTER } as const;

export const PUT_BODY = {
  ...closed({
    token_budget: { type: 'integer', minimum: 1, maximum: 100_000_000, description: `${DEFAULT_CONFIG.tokenBudget} for a new context.` },
    trigger_ratio: { ...RATIO, description: `${DEFAULT_CONFIG.triggerRatio} for a new context, 1 if its policy has \`cache\`.` },
    policy: { type: 'object', examples: [{ strategy: 'last_n', config: { target_ratio: DEFAULT_POLICY.targetRatio, pin: true } }] },
    metadata: METADATA,
    model: { type: ['string', 'null'], maxLength: 128, pattern: MODEL_NAME.source, description: "Selects the tokenizer and the dialect; null: the server's default." },
    dialect: { type: ['string', 'null'], enum: [...DIALECTS, null], description: 'Family of models that provider formats are fitted to; null: that of model.' },
    ttl_seconds: { type: ['integer', 'null'], minimum: 1, maximum: TEN_YEARS_SECONDS, description: 'The context is erased this long after its last write; null: never.' },
    set_by: { ...closed(SET_BY, []), description: 'For a copy of another context: who had set the settings in this body. The default is caller.' },
  }, []),
  examples: [{ token_budget: 8000, metadata: { user: 'u-17' } }],
} as const;
export const PATCH_BODY = { ...closed({ metadata: METADATA }), examples: [{ metadata: { topic: 'delivery', draft: null } }] } as const;

function policySchema<const C>(strategy: Strategy, config: C) {
  return closed({ strategy: { type: 'string', enum: [strategy] }, config: closed(config, []) }, ['strategy']);
}

/**
 * Validates the body of PUT /v1/contexts/:id. An empty body changes nothing.
 * Throws ApiError: invalid_json, invalid_request (with `path`), payload_too_large (depth).
 */
export function parsePut(body: Buffer, limits: { readonly depthMax: number }): PutSettings {
  if (body.length === 0) return {};
  const { fields, texts } = parseFields(body, PUT_BODY, limits.depthMax);
  return putSettings(fields, texts);
}

/** As parsePut, for the fields of such a body as values. */
export function settingsOf(fields: JsonObject): PutSettings {
  validate(PUT_BODY, fields, '');
  return putSettings(fields, new Map([['metadata', Buffer.from(JSON.stringify(fields['metadata'] ?? {}))]]));
}

function putSettings(fields: ValueOf<typeof PUT_BODY>, texts: ReadonlyMap<string, Buffer>): PutSettings {
  const { token_budget: tokenBudget, trigger_ratio: triggerRatio, model, dialect, ttl_seconds: ttl } = fields;
  if (model != null && !MODEL_NAME.test(model)) {
    throw invalid('model', `model ${JSON.stringify(shorten(model))} is not a model name. Use visible ASCII characters without spaces, such as gpt-5.`);
  }
  const policy = fields.policy === undefined ? undefined : parsePolicy(fields.policy, triggerRatio ?? 1);
  const { set_by: given = {} } = fields;
  const setter = (name: keyof typeof SET_BY): Setter => (given[name] as Setter | undefined) ?? 'caller';
  const setBy: Partial<Setters> = {
    ...(tokenBudget !== undefined && { tokenBudget: setter('token_budget') }),
    // A policy is replaced as a whole, so one without a limit ends the choice of a limit.
    ...(policy && { policy: setter('policy'), limit: policy.limit === undefined ? 'default' : setter('limit') }),
    ...(ttl !== undefined && { ttlSeconds: setter('ttl_seconds') }),
  };
  return withMarkedDefaults({
    ...(Object.keys(setBy).length > 0 && { setBy }),
    ...(tokenBudget === undefined ? {} : { tokenBudget }),
    ...(triggerRatio === undefined ? {} : { triggerRatio }),
    ...policy,
    // Copied: a view would keep the whole request body in memory with the context's cached settings.
    ...(fields.metadata === undefined ? {} : { metadataText: Uint8Array.from(checkMetadata(texts)) }),
    ...(model === undefined ? {} : { model: model ?? '' }),
    ...(dialect === undefined ? {} : { dialect: dialect ?? '' }),
    ...(ttl === undefined ? {} : { ttlSeconds: ttl ?? 0 }),
  });
}

/** A setting that a body marks as the default gets the default's value. The gateway's default policy has options of its own, so only the strategy counts. */
function withMarkedDefaults(settings: PutSettings): PutSettings {
  const { setBy, policy } = settings;
  return {
    ...settings,
    ...(setBy?.tokenBudget === 'default' && { tokenBudget: DEFAULT_CONFIG.tokenBudget }),
    ...(setBy?.policy === 'default' && policy?.strategy !== DEFAULT_POLICY.strategy && { policy: DEFAULT_POLICY, targetRatioGiven: false }),
    ...(setBy?.ttlSeconds === 'default' && { ttlSeconds: DEFAULT_CONFIG.ttlSeconds }),
  };
}

/**
 * Validates the body of PATCH …/metadata and returns the patch.
 * Throws ApiError: invalid_json, invalid_request (with `path`), payload_too_large (depth).
 */
export function parseMetadataPatch(body: Buffer, limits: { readonly depthMax: number }): Record<string, unknown> {
  const { fields, texts } = parseFields(body, PATCH_BODY, limits.depthMax);
  assertNumbersSurvive(String(texts.get('metadata')), 'metadata');
  return { ...fields.metadata };
}

/** The same for a message. Its patch stays text, so numbers keep all digits. */
export function parseMessagePatch(body: Buffer, limits: { readonly depthMax: number }): Buffer {
  // In a list of messages the metadata lies two levels deeper, and an export must import again.
  const { texts } = parseFields(body, PATCH_BODY, limits.depthMax - 2);
  return escapeReferences(Buffer.from(String(texts.get('metadata')).trim()));
}

/** One change after another. */
export function withChange(first: PutSettings, next: PutSettings): PutSettings {
  const both = { ...first, ...next };
  return first.setBy === undefined ? both : { ...both, setBy: { ...first.setBy, ...next.setBy } };
}

export function settersAfter(current: SetSettings | null, { setBy }: PutSettings): Setters {
  return { ...settersOf(current ?? DEFAULT_CONFIG), ...setBy };
}

/** Whether the context's default limit is not yet that of its budget and policy. Any change of its settings corrects that. */
export function hasOutdatedLimit(current: SetSettings): boolean {
  const { limit, tokenBudget } = settersOf(current);
  return limit === 'default' && current.policy.limit !== defaultLimit(current.policy, tokenBudget);
}

/**
 * Merges a change with the settings in force (null: the context is new). A target_ratio that the change does not set
 * follows trigger_ratio down. Throws ApiError invalid_request if one that it sets is above trigger_ratio.
 */
export function mergeSettings(current: ContextConfig | null, settings: PutSettings): ContextConfig {
  const before = current ?? DEFAULT_CONFIG;
  const tokenBudget = settings.tokenBudget ?? (before.givenBudget || before.tokenBudget);
  const setBy = settersAfter(current, settings);
  const named = settings.policy ?? before.policy;
  const policy = { ...named, limit: setBy.limit === 'default' ? defaultLimit(named, setBy.tokenBudget) : (settings.limit ?? before.policy.limit) };
  const link = settings.link ?? before.app;
  // An application's policy serves conversations of any budget. Reads limit what does not fit. A body's `set_by` does not make a policy one of these.
  const isOfApp = settings.hasAppPolicy === true || (setBy.policy === 'app' && settings.setBy?.policy === undefined);
  const mustFit = tokenBudget !== NO_BUDGET && !isOfApp;
  // Errors quote no stored setting, since the caller may lack the right `read`.
  if (mustFit && (settings.policy?.summary?.tokens ?? 0) >= tokenBudget) throw invalid('policy.config.summary_tokens', `policy.config.summary_tokens (${settings.policy?.summary?.tokens}) must be below token_budget.`);
  // Only a new value is checked. If the budget is lowered later, reads limit recall to half of it.
  const isRecallChanged = policy.recallTokens !== current?.policy.recallTokens;
  if (mustFit && isRecallChanged && (policy.recallTokens ?? 0) > tokenBudget / 2) throw invalid('policy.config.recall_tokens', `policy.config.recall_tokens (${policy.recallTokens}) must not exceed half of token_budget.`);
  // With `cache` the server chooses when to cut, anywhere within the budget.
  const isFree = current === null && settings.policy?.savings?.cache != null;
  const triggerRatio = settings.triggerRatio ?? (isFree ? 1 : before.triggerRatio);
  const dialect = settings.dialect ?? before.dialect;
  return {
    ...(dialect === undefined ? {} : { dialect }),
    ...(settings.fit === undefined ? {} : { fit: settings.fit }),
    ...(link && { app: { name: link.name, followsTtl: setBy.ttlSeconds !== 'caller', followsPolicy: setBy.policy !== 'caller', hasUpstream: link.hasUpstream } }),
    setBy,
    tokenBudget,
    triggerRatio,
    policy: fitTarget(policy, triggerRatio, settings.policy !== undefined && settings.targetRatioGiven === true),
    metadataText: settings.metadataPatch === undefined ? (settings.metadataText ?? before.metadataText) : patchMetadataText(before.metadataText, settings.metadataPatch),
    model: settings.model ?? before.model,
    ttlSeconds: settings.ttlSeconds ?? before.ttlSeconds,
  };
}

/** The settings with which a write creates its context. They name no default budget: without `setBy`, that would choose it. */
export function settingsToCreate(settings: PutSettings): NewSettings {
  const { tokenBudget, ...others } = mergeSettings(null, settings);
  return others.setBy?.tokenBudget === 'default' ? others : { ...others, tokenBudget };
}

/** The settings of the `put` that makes this change. The four that have setters come with these, or not at all if none changes. */
export function settingsToStore(current: ContextConfig | null, change: PutSettings): Partial<ContextConfig> {
  if (current === null) return settingsToCreate(change);
  const merged = mergeSettings(current, change);
  const { tokenBudget, triggerRatio, model, dialect, fit } = change;
  const metadataText = change.metadataPatch === undefined ? change.metadataText : merged.metadataText;
  const { policy, ttlSeconds, app, setBy } = merged;
  const isBudgetKept = tokenBudget === undefined || tokenBudget === (current.givenBudget ?? current.tokenBudget);
  const isKept = isBudgetKept && isDeepStrictEqual([policy, ttlSeconds, app, setBy], [current.policy, current.ttlSeconds, current.app, settersOf(current)]);
  const named = { triggerRatio, metadataText, model, dialect, fit, ...(!isKept && { tokenBudget, policy, ttlSeconds, app, setBy }) };
  return Object.fromEntries(Object.entries(named).filter(([, value]) => value !== undefined));
}

/** Every write of settings passes here. Throws ApiError forbidden if the caller's `rights` do not allow them. */
export function assertStorable({ policy, hasAppPolicy }: Pick<PutSettings, 'policy' | 'hasAppPolicy'>, rights: readonly Right[]): void {
  if (policy?.strategy === 'summary' && hasAppPolicy !== true && !rights.includes('generate')) {
    throw new ApiError('forbidden', 'The policy summary calls a model, which needs the right "generate". GET /v1/access shows your rights.');
  }
}

/** Applies a JSON merge patch (RFC 7396) to metadata text. Throws ApiError payload_too_large if the result is too large. */
export function patchMetadataText(current: Uint8Array, patch: JsonObject): Buffer {
  const text = Buffer.from(mergePatch(Buffer.from(current).toString(), JSON.stringify(patch)));
  assertMetadataFits(text.length);
  return text;
}

function parsePolicy(given: JsonObject, triggerRatio: number): { policy: Policy; targetRatioGiven: boolean; limit?: number } {
  const { config: givenConfig, ...others } = given;
  // Clients may send an unset object as null.
  const value = givenConfig === null ? others : given;
  const { strategy } = value;
  validate({ type: 'string', enum: Object.keys(POLICIES) }, strategy, 'policy.strategy');
  const schema = POLICIES[strategy as Strategy];
  validate(schema, value, 'policy');
  const { config = {} } = value as ValueOf<typeof POLICIES.skip_parts> & ValueOf<typeof POLICIES.summary>;
  const policy = {
    strategy: strategy as Strategy,
    limit: config.limit ?? POLICY_LIMIT_MAX,
    skipKinds: strategy === 'skip_parts' ? (config.skip_kinds ?? DEFAULT_SKIP_KINDS) : [],
    targetRatio: config.target_ratio ?? DEFAULT_POLICY.targetRatio,
    pin: config.pin ?? true,
    ...(config.pin_first_messages === true && { pinsFirstMessages: true }),
    ...((config.recall_tokens ?? 0) > 0 && { recallTokens: config.recall_tokens ?? 0 }),
    ...parseSavings(config),
    ...(strategy === 'summary' && { summary: { instructions: config.instructions ?? '', tokens: config.summary_tokens ?? 0 } }),
  };
  const targetRatioGiven = config.target_ratio !== undefined;
  return { policy: fitTarget(policy, triggerRatio, targetRatioGiven), targetRatioGiven, ...(config.limit !== undefined && { limit: config.limit }) };
}

function fitTarget(policy: Policy, triggerRatio: number, isGiven: boolean): Policy {
  if (policy.targetRatio <= triggerRatio) return policy;
  if (isGiven) throw invalid('policy.config.target_ratio', `policy.config.target_ratio (${policy.targetRatio}) must not exceed trigger_ratio.`);
  return { ...policy, targetRatio: triggerRatio };
}

/** The text of the field `metadata`. Throws ApiError invalid_request, payload_too_large. */
export function checkMetadata(texts: ReadonlyMap<string, Buffer>): Buffer {
  const text = texts.get('metadata') ?? Buffer.alloc(0);
  assertMetadataFits(text.length);
  assertNumbersSurvive(text.toString(), 'metadata');
  return text;
}

function assertMetadataFits(bytes: number): void {
  if (bytes > METADATA_BYTES_MAX) throw new ApiError('payload_too_large', `metadata would have ${bytes} bytes; the limit is ${METADATA_BYTES_MAX}.`, { path: 'metadata' });
}

/**
 * Throws ApiError invalid_request for a number in `json` that would come back with other digits. Merge patches parse a
 * context's metadata, unlike a message's, which stays text.
 */
export function assertNumbersSurvive(json: string, rootPath: string): void {
  const lost = { literal: '', path: '', parent: undefined as unknown };
  // Called for children before their parents, so the path is completed on the way up. The root has the key ''.
  JSON.parse(json, function (this: unknown, key: string, value: unknown, { source = '' }) {
    const step = Array.isArray(this) ? `[${key}]` : `.${key}`;
    if (lost.literal === '' && typeof value === 'number' && !survives(value, source)) Object.assign(lost, { literal: source, path: step, parent: this });
    else if (lost.literal !== '' && lost.parent === value) Object.assign(lost, { path: step + lost.path, parent: this });
    return value;
  });
  const path = rootPath + lost.path.slice(1);
  if (lost.literal !== '') throw invalid(path, `The number ${shorten(lost.literal)} at ${shorten(path)} would lose digits. Send it as a string.`);
}

/** Compares text, not values: 2^60 fits a double exactly, but prints as 1152921504606847000. */
function survives(value: number, literal: string): boolean {
  if (!/^-?\d+$/.test(literal)) return Number.isFinite(value);
  return literal.length <= DIGITS_ALWAYS_EXACT || String(value) === literal;
}
