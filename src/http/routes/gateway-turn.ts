/** Decides the kind of a model call, which is passed on, aside or a turn, and how it comes to its conversation. */
import { hash, randomUUID } from 'node:crypto';
import type { FastifyRequest } from 'fastify';
import { firstIdIn, groupsOfFamily } from '../../catalog/index.ts';
import { nullOn } from '../../base/errors.ts';
import { isObject, type JsonObject } from '../../base/json.ts';
import { placeOfResponse } from '../../base/response-ids.ts';
import { invalid, validate } from '../../base/validation.ts';
import type { AppSettings } from '../../config/apps-file.ts';
import { plainId } from '../../contexts/index.ts';
import type { Destination, Turn } from '../../gateway/index.ts';
import { POLICIES, PUT_BODY } from '../../ingest/index.ts';
import { labelsOf } from '../../requests/index.ts';
import { headerOf } from '../hooks/who-is-the-user.ts';
import { grantedId } from '../hooks/callers.ts';
import { assertRight, prefixToCreate } from '../hooks/rights.ts';
import { parseText, type ApiRouteDeps } from '../operation.ts';
import { answersUnstored, appNameOf, appOf, ownerOf, type Sent } from './app-user-and-session.ts';
import { idempotencyKey } from './message-routes.ts';
import { refusesBreakpoint } from './passed-path-and-headers.ts';

export const HEADERS = {
  'Fastpaca-Budget': {
    ...PUT_BODY.properties.token_budget,
    description:
      "token_budget of the context. At an application's URL also `none`: no request is cut.",
  },
  'Fastpaca-Policy': {
    type: 'string',
    enum: Object.keys(POLICIES),
    description: 'Strategy of its policy.',
  },
  'Fastpaca-Recall': {
    ...POLICIES.last_n.properties.config.properties.recall_tokens,
    description: 'recall_tokens of its policy.',
  },
  'Fastpaca-History': {
    type: 'string',
    enum: ['whole'],
    description: 'Every request has the whole history.',
  },
  'Fastpaca-Task': { type: 'string', description: 'Names a side request. Empty: a turn.' },
  'Fastpaca-Labels': { type: 'string', description: 'Of the call, such as `prompt=v2, arm=b`.' },
} as const;

/** Matches the id of a provider's own conversation. The store's ids have exactly 32 hex digits. */
const PROVIDERS_CONVERSATION = /^conv_(?![0-9a-f]{32}$)[\w-]{1,200}$/;

/** Whether a request goes on in a chat that the provider keeps, and names no context. */
export async function isProvidersChat(
  { params, grant }: FastifyRequest,
  fields: JsonObject,
  { store }: ApiRouteDeps,
): Promise<boolean> {
  if (Object.hasOwn(params as object, 'id')) return false;
  const { previous_response_id: previous, conversation } = fields;
  if (typeof previous === 'string') return previous !== '' && placeOfResponse(previous) === null;
  const id = isObject(conversation) ? conversation['id'] : conversation;
  if (typeof id !== 'string' || !PROVIDERS_CONVERSATION.test(id)) return false;
  const stored = store.reads.read(grantedId(grant, id), { verb: 'get' }, 'linearizable');
  return (await stored.catch(nullOn('context_not_found'))) === null;
}

/** Reads a request as a turn; null for a call that is only passed on. Throws ApiError. */
export function turnOf(request: FastifyRequest, sent: Sent, deps: ApiRouteDeps): Turn | null {
  const { grant, headers } = request;
  const { previous, conversation, isKept } = sent.protocol.stateOf(sent.body.fields);
  const destination = destinationOf(request, sent);
  if (destination === null) return null;
  if (sent.body.excess !== null) throw sent.body.excess;
  const ofApp = deps.apps.of(appNameOf(request).appName);
  const { hasWholeHistory, isAside, ...options } = optionsOf(request, destination, ofApp);
  if (destination.kind === 'stored' || destination.kind === 'new') {
    for (const right of ['read', 'append'] as const) assertRight(grant, right);
    request.auditedContext = destination.context;
  }
  const isUnkept = destination.kind === 'stored' && previous !== null && !isKept;
  const key = idempotencyKey(headers['idempotency-key']);
  const ownIds = destination.kind === 'new' ? [destination.context] : [];
  const sentMode = hasWholeHistory ? 'whole' : 'any';
  return {
    ...options,
    ...sent,
    ...ownerOf(request, sent),
    ...(deps.apps.hasFile && { apps: deps.apps }),
    destination,
    previous,
    mode: conversation === null && previous === null ? sentMode : 'new',
    isAside: isUnkept || isAside,
    refusesBreakpoint: refusesBreakpoint(request),
    answersUnstored: answersUnstored(request, deps),
    recordsRequest: ofApp.recordRequests !== false,
    labels: labelsOf(headerOf(request, 'fastpaca-labels'), sent.body.fields['metadata']),
    isRetry: key !== null || isDeclaredRetry(request, conversation),
    idempotencyKey: key,
    caller: grant.client,
    rights: grant.rights,
    ownIds,
    newContext: (root) => {
      const id = firstIdIn(groupsOfFamily(root), (i) => newId(request, ` ${previous} ${i}`));
      ownIds.push(id);
      if (destination.kind === 'new') request.auditedContext = id;
      else request.audited = { ...request.audited, to: plainId(id) };
      return id;
    },
    creating: async (id, create) => {
      const ended = await request.quota?.admit(id);
      return create().finally(ended);
    },
  };
}

/**
 * Whether the request counts as a retry. The retry header of the providers' packages does not say
 * which call is repeated, and at an application's URL equal calls run side by side, as samples or
 * other chats, unless they name their conversation.
 */
function isDeclaredRetry(
  { headers, params }: FastifyRequest,
  conversation: string | null,
): boolean {
  const { id, app } = params as { readonly id?: string; readonly app?: string };
  if (app !== undefined && id === undefined && conversation === null) return false;
  return Number(headers['x-stainless-retry-count']) > 0;
}

function destinationOf(request: FastifyRequest, sent: Sent): Destination | null {
  const { id, app } = request.params as { readonly id?: string; readonly app?: string };
  const { previous, conversation, isKept } = sent.protocol.stateOf(sent.body.fields);
  if (id !== undefined && conversation !== null && grantedId(request.grant, conversation) !== id) {
    throw invalid(
      'conversation',
      'conversation differs from the context that the path or Fastpaca-Context names.',
    );
  }
  if (id !== undefined) return { kind: 'named', context: id };
  const stored = conversation ?? placeOfResponse(previous)?.context;
  if (stored !== undefined) return { kind: 'stored', context: grantedId(request.grant, stored) };
  if (app !== undefined) return { kind: 'sought', app: appOf(request, sent) };
  return isKept ? { kind: 'new', context: newId(request, '') } : null;
}

/**
 * The id of a new context. With an Idempotency-Key it is fixed, so a retry finds its first attempt.
 */
function newId({ grant, headers }: FastifyRequest, purpose: string): string {
  const key = idempotencyKey(headers['idempotency-key']);
  const seed = key === null ? randomUUID() : `${grant.client} ${key}`;
  const digest = hash('sha256', seed + purpose).slice(0, 32);
  return grantedId(grant, `${prefixToCreate(grant, 'resp_')}${digest}`);
}

/**
 * A call's options: the gateway's own headers, which override the application's budget. Throws
 * ApiError invalid_request.
 */
function optionsOf({ headers, params }: FastifyRequest, { kind }: Destination, app: AppSettings) {
  const read = (name: keyof typeof HEADERS): unknown => {
    const given = headers[name.toLowerCase()];
    if (given === undefined) return undefined;
    const value = parseText(HEADERS[name], String(given));
    validate(HEADERS[name], value, name);
    return value;
  };
  const hasApp = Object.hasOwn(params as object, 'app');
  const isUncut =
    hasApp && String(headers['fastpaca-budget'] ?? app.tokenBudget).toLowerCase() === 'none';
  const budget = isUncut ? undefined : (read('Fastpaca-Budget') ?? app.tokenBudget);
  const strategy = read('Fastpaca-Policy');
  // A summary reaches the model only in a request that is cut.
  const usesSummaries = app.policy?.strategy === 'summary' && (strategy ?? 'summary') === 'summary';
  const ifCut: Turn['cuts'] =
    kind === 'sought' && budget === undefined && !usesSummaries ? 'ifTooLong' : 'aboveBudget';
  const recall = read('Fastpaca-Recall');
  const hasWholeHistory = read('Fastpaca-History') !== undefined;
  const task = read('Fastpaca-Task');
  return {
    hasWholeHistory,
    cuts: isUncut ? ('never' as const) : ifCut,
    isAside: task === undefined ? null : task !== '',
    settings: {
      ...(budget !== undefined && { token_budget: Number(budget) }),
      ...(budget !== undefined &&
        headers['fastpaca-budget'] === undefined && { isAppBudget: true }),
      ...(recall !== undefined && { recall_tokens: Number(recall) }),
      ...(strategy !== undefined && { policy: { strategy: String(strategy) } }),
    },
  };
}
