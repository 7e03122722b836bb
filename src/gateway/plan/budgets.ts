/** Fits a context to the model of a request: its budget is the model's size, less the answer and the tools. */
import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { ModelFit } from '../../contexts/index.ts';
import type { ModelSizes, SizeKey } from '../../models/index.ts';
import type { ContextInfo } from '../../service/index.ts';
import type { ModelCall } from '../call.ts';
import type { Receipt } from '../end/receipt.ts';

type Request = Pick<ModelCall, 'protocol' | 'body'>;
type TenantRequest = Request & Pick<ModelCall, 'tenant' | 'headers'>;

/** The outcome of a turn's earlier attempts. */
export interface FitCause {
  /** An attempt was refused as too long, by the model or by another limit. */
  readonly wasRefused?: boolean;
  /** The limit was the model's own. */
  readonly isOfModel?: boolean;
}

const ANSWER_TOKENS_MAX = 16_384;
/** A request that names no length for its answer leaves it this share of the size. */
const ANSWER_SHARE = 1 / 6;
export const CHARS_PER_TOKEN = 4;
const MODEL_CHARS_MAX = 256;
/** A budget that differs by less than this share stays, so that instructions with a date change none. */
const SLACK = 0.02;
/** Factor on the budget if the provider shortens the history itself. */
const EDITED_FACTOR = 4;
const BUDGET_MAX = 100_000_000;
/** The size of these models includes room for an answer, which their input may never use. */
const KEEPS_ROOM = { models: /(?:^|\/)gpt-[5-9]/, fromSize: 400_000, tokens: 128_000 };

/** The size of the request's model, and the budget for it. `info` is null for a new context. */
export async function fitOf(
  request: TenantRequest,
  info: ContextInfo | null,
  sizes: ModelSizes,
  { wasRefused = false, isOfModel = false }: FitCause = {},
): Promise<ModelFit> {
  const model = sizedName(request);
  const stored = storedFit(info);
  const kept = learntIn(stored, model);
  // Another caller may reach a smaller host of the model, and a refusal costs less than a cut.
  const mayShrink = isOfModel || info === null || info.last_seq === 0;
  const { tokens, source, learntAt } = await sizes.of(sizeKeyOf(request), kept, { mayShrink });
  const size = source === 'learnt' || source === 'listed' ? tokens : 0;
  const within = budgetWithin(tokens, request, info?.fixed_tokens ?? 0);
  // A refusal shows that the provider frees too little, and the context then keeps the plain budget.
  const mayExceed =
    !wasRefused && source !== 'default' && (stored?.budget ?? BUDGET_MAX) > 2 * within;
  const isEdited = mayExceed && request.protocol.isEditedByProvider(request.body.fields);
  const budget = isEdited ? EDITED_FACTOR * within : within;
  const fit = { model, size, learntAt, budget: Math.min(BUDGET_MAX, budget) };
  if (stored === null) return fit;
  // A name that nobody knows may be mistyped, and must not cut a long conversation.
  const isTooVague = source === 'default' && fit.budget < stored.budget;
  const isNear = Math.abs(fit.budget - stored.budget) <= SLACK * fit.budget;
  return isTooVague || isNear ? { ...fit, budget: stored.budget } : fit;
}

export function hasFit(info: ContextInfo, fit: ModelFit): boolean {
  return isDeepStrictEqual(storedFit(info), fit);
}

/** The name under which the size of a request's model is known. */
export function sizedName({ protocol, body }: Request): string {
  return protocol.modelOf(body.fields).slice(0, MODEL_CHARS_MAX);
}

export function sizeKeyOf(request: TenantRequest): SizeKey {
  const { tenant, protocol, body, headers } = request;
  const route = protocol.routeOf(body.fields, headers);
  return { tenant, model: sizedName(request), route: route && hash('sha256', route) };
}

/** The size of a history that this request's model has refused, if the last receipt records one. */
export function refusedBytes(request: Request, last: Receipt | undefined): number | undefined {
  return last?.tooLongFor === sizedName(request) ? last.tooLongAt : undefined;
}

function learntIn(stored: ModelFit | null, model: string) {
  const isLearnt = stored?.model === model && stored.learntAt > 0;
  return isLearnt ? { tokens: stored.size, learntAt: stored.learntAt } : null;
}

function storedFit(info: ContextInfo | null): ModelFit | null {
  if (info?.model_fit === undefined) return null;
  const { model, size, learnt_at: at, budget } = info.model_fit;
  return { model, size: size ?? 0, learntAt: at === null ? 0 : Date.parse(at), budget };
}

/** The budget for a size. A context that has learnt its `fixedTokens` counts the tools itself. */
export function budgetWithin(
  size: number,
  { protocol, body }: Request,
  fixedTokens: number,
): number {
  const { answerTokens, fixedChars } = protocol.roomOf(body.fields);
  // Some programs ask for more than any model gives.
  const isMeant = answerTokens !== null && answerTokens < size;
  const answer = isMeant ? answerTokens : Math.min(ANSWER_TOKENS_MAX, size * ANSWER_SHARE);
  const keepsRoom =
    size >= KEEPS_ROOM.fromSize && KEEPS_ROOM.models.test(protocol.modelOf(body.fields));
  const input = keepsRoom
    ? Math.min(size - answer, size - KEEPS_ROOM.tokens - ANSWER_TOKENS_MAX)
    : size - answer;
  const tools = fixedChars / CHARS_PER_TOKEN;
  const messages = input - tools;
  // The fixed part gets half of a budget at most.
  const budget = messages + Math.min(fixedTokens, tools, Math.max(0, messages));
  return Math.ceil(Math.min(BUDGET_MAX, Math.max(size / 4, budget)));
}
