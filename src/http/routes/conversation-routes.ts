/**
 * OpenAI's Conversations API, so that its packages work with a base URL alone. A conversation is a context and an item a message:
 * /v1/contexts/:id shows the same, with its window.
 */
import { hash, randomUUID } from 'node:crypto';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { parseExact } from '../../base/exact-json.ts';
import { plainId, quotedId, storedId } from '../../contexts/index.ts';
import { isObject, type JsonObject } from '../../base/json.ts';
import { ByteSlices } from '../../base/pause.ts';
import { ID_BYTES_MAX } from '../../messages/message-limits.ts';
import { closed, invalid } from '../../base/validation.ts';
import { EVERY_APP, parseFields, parsePut, type MessageName, withEntry, type PutSettings } from '../../ingest/index.ts';
import { asListed, itemPrefix, itemsOfMessage, messageOfItem, sharesId, type ItemMessage } from '../../providers/index.ts';
import { redactedMessage } from '../../requests/index.ts';
import { checkContextId } from '../../base/context-id.ts';
import { ApiError } from '../../base/errors.ts';
import { RIGHTS } from '../../base/rights.ts';
import { defaultsOf, type AppSettings } from '../../config/apps-file.ts';
import { seqDetails } from '../hooks/audit-details.ts';
import { prefixToCreate } from '../hooks/rights.ts';
import { appInOriginalUrl } from './app-user-and-session.ts';
import { idempotencyKey, IDEMPOTENCY_KEY } from './message-routes.ts';
import { toJson } from '../../queries/index.ts';
import { requesterOf, USER_HEADER } from '../hooks/who-is-the-user.ts';
import { bodyOf, operation, refuseBody, type Api, type ApiRouteDeps } from '../operation.ts';
import { anyObject, CONTEXT, count, listOf, READ_ERRORS, text, WRITE_ERRORS } from './schemas.ts';
import { shownContext } from './write-answers.ts';

/** As documented by OpenAI. */
const ITEMS_DEFAULT = 20;
const ITEMS_MAX = 100;
/** Id of an item without one of its own: the seq of its message and its index there. */
const POSITION = /^[a-z]+_seq([1-9]\d{0,14})(?:_(\d+))?$/;
const CONVERSATIONS_PATH = '/v1/conversations/';
const PREFIXED_ID = /(?<=^\/v1\/conversations\/)(?:(?!\/items\/)[^?])+\/conv_[0-9a-f]{32}/;
const ITEM = { item: { type: 'string', minLength: 1, description: 'Item id.' } } as const;
/** Sent by the packages; items are always complete. */
export const INCLUDE = { include: listOf(text), 'include[]': listOf(text) } as const;
const NEW_ITEM = { ...anyObject, if: { required: ['type'] }, else: { required: ['role', 'content'] } } as const;
const ITEMS = { type: 'array', items: NEW_ITEM, maxItems: 1000 } as const;
const METADATA = { type: ['object', 'null'], additionalProperties: true } as const;
const CREATE_BODY = closed({ items: { ...ITEMS, type: ['array', 'null'] }, metadata: METADATA, safety_identifier: { type: ['string', 'null'], description: 'Ignored.' } }, []);
const UPDATE_BODY = closed({ metadata: METADATA }, ['metadata']);
const ITEMS_BODY = closed({ items: { ...ITEMS, minItems: 1 } }, ['items']);
const CONVERSATION = closed({ id: text, object: { type: 'string', enum: ['conversation'] }, created_at: count, metadata: anyObject });
export const ITEM_PAGE = {
  limit: { type: 'integer', minimum: 1, maximum: ITEMS_MAX, default: ITEMS_DEFAULT, description: 'Items of a page.' },
  order: { type: 'string', enum: ['asc', 'desc'], default: 'desc', description: 'Newest first, or oldest first.' },
  after: { type: 'string', description: 'last_id of the previous page.' },
  ...INCLUDE,
} as const;
export const ITEM_LIST = closed({ object: { type: 'string', enum: ['list'] }, data: listOf(anyObject), first_id: { type: ['string', 'null'] }, last_id: { type: ['string', 'null'] }, has_more: { type: 'boolean' } });

interface StoredMessage extends ItemMessage {
  readonly seq: number;
}

interface ItemQuery {
  readonly id: string;
  readonly limit: number;
  readonly order: 'asc' | 'desc';
  readonly after: string | null;
  readonly toSeq: number | null;
}

interface MessagePage {
  readonly messages: readonly StoredMessage[];
  readonly next_seq?: number | null;
}

export function mountConversationRoutes(api: Api, deps: ApiRouteDeps): void {
  mountConversations(api, deps);
  mountItems(api, deps);
}

/** Older Python packages of OpenAI do not encode the `/` of a caller's prefix in an id. */
export function encodeConversationId({ url = '' }: { readonly url?: string | undefined }): string {
  return url.startsWith(CONVERSATIONS_PATH) ? url.replace(PREFIXED_ID, (id) => id.replaceAll('/', '%2F')) : url;
}

async function readConversation({ store }: Pick<ApiRouteDeps, 'store'>, request: FastifyRequest, id: string): Promise<Buffer> {
  return conversationOf(request, id, (await store.reads.read(id, { verb: 'get' }, 'linearizable')).body);
}

/** The conversation as answers have it. `context`: the answer of the store. A deleted context is none. */
function conversationOf(request: FastifyRequest, id: string, context: Buffer): Buffer {
  const { status, created_at: createdAt, metadata = {} } = JSON.parse(shownContext(request, context).toString()) as { status: string; created_at: string; metadata?: JsonObject };
  if (status !== 'active') throw new ApiError('context_not_found', `Conversation ${quotedId(id)} was deleted. Create another one, or bring it back with POST /v1/contexts/:id/undelete.`);
  return toJson({ id: plainId(id), object: 'conversation', created_at: Math.floor(Date.parse(createdAt) / 1000), metadata });
}

/** Of a conversation that is created at an application's URL. Null if it needs none. `isExempt`: from the retention of `*`. */
function settingsOfApp(name: string, settings: AppSettings, isExempt: boolean): PutSettings | null {
  // The first write names a retention, which is no caller's choice.
  const change = withEntry({ setBy: { ttlSeconds: 'default' } }, null, { name, entry: defaultsOf(settings), isCovered: true, write: 'call' });
  if (change.link !== undefined) return change;
  // Without a link, its next change of settings would follow `*`.
  return isExempt ? { ...change, link: { name, hasUpstream: false } } : null;
}

function mountConversations(api: Api, deps: ApiRouteDeps): void {
  const { store, sender, config, clientOf } = deps;

  const createConversation = operation({
    call: { name: 'createConversation', on: 'prefix', rights: ['append'], creates: 'another' },
    summary: 'Create a conversation (OpenAI)',
    description: "A context whose id begins with conv_, after the caller's prefix if it has one.",
    headers: USER_HEADER,
    body: CREATE_BODY,
    success: { 200: CONVERSATION },
    errors: WRITE_ERRORS,
  });
  api.post('/conversations', { schema: createConversation }, async (request, reply) => {
    const { items: given, metadata } = (await exactFields(bodyOf(request), CREATE_BODY, config.depthMax)) as { items?: readonly unknown[] | null; metadata?: JsonObject | null };
    const id = storedId(request.grant.tenant, checkContextId(`${prefixToCreate(request.grant, 'conv_')}${randomUUID().replaceAll('-', '')}`));
    request.audited = { to: plainId(id) };
    const name = appInOriginalUrl(request);
    const common = deps.apps.of(EVERY_APP);
    // An application without a retention must not get that of `*`.
    const isExempt = name !== undefined && common.scope === 'all' && Boolean(common.ttlSeconds);
    const ofApp = name === undefined ? null : settingsOfApp(name, deps.apps.of(name), isExempt);
    // The retention is in the first write, so that it holds if the second one fails.
    const settings = { metadata: metadata ?? {}, ttl_seconds: ofApp?.ttlSeconds ?? (isExempt ? null : undefined) };
    const from = requesterOf(request);
    if (given == null || given.length === 0) await store.put(id, parsePut(toJson(settings), config), RIGHTS, from);
    else {
      const { seqs } = await store.append(id, toJson({ messages: await messagesOf(given, null), create: settings }), null, () => clientOf(request), { from });
      request.audited = { ...request.audited, ...seqDetails(seqs) };
    }
    if (ofApp !== null) await store.putPlanned(id, ofApp);
    await store.noteOwnId(id);
    return sender.send(reply, 200, await readConversation(deps, request, id));
  });

  const getConversation = operation({ call: { name: 'getConversation', rights: ['read'] }, summary: 'Read a conversation (OpenAI)', params: CONTEXT, success: { 200: CONVERSATION }, errors: READ_ERRORS });
  api.get('/conversations/:id', { schema: getConversation }, async (request, reply) => sender.send(reply, 200, await readConversation(deps, request, request.params.id)));

  const updateConversation = operation({
    call: { name: 'updateConversation', rights: ['write'] },
    summary: 'Replace the metadata of a conversation (OpenAI)',
    params: CONTEXT,
    body: UPDATE_BODY,
    success: { 200: CONVERSATION },
    errors: WRITE_ERRORS,
  });
  api.post('/conversations/:id', { schema: updateConversation }, async (request, reply) => {
    const { id } = request.params;
    const body = bodyOf(request);
    // Refuses the other settings that parsePut accepts.
    const { metadata } = parseFields(body, UPDATE_BODY, config.depthMax).fields;
    const settings = metadata === null ? toJson({ metadata: {} }) : body;
    await readConversation(deps, request, id);
    return sender.send(reply, 200, conversationOf(request, id, (await store.put(id, parsePut(settings, config), RIGHTS, requesterOf(request))).body));
  });

  const deleteConversation = operation({
    call: { name: 'deleteConversation', rights: ['write'] },
    summary: 'Delete a conversation (OpenAI)',
    description: 'Its context is tombstoned, until POST /v1/contexts/:id/undelete. To erase the content, use DELETE /v1/contexts/:id?purge=true.',
    params: CONTEXT,
    success: { 200: closed({ id: text, object: { type: 'string', enum: ['conversation.deleted'] }, deleted: { type: 'boolean' } }) },
    errors: WRITE_ERRORS,
  });
  api.delete('/conversations/:id', { schema: deleteConversation }, async (request, reply) => {
    const { id } = request.params;
    refuseBody(request);
    await readConversation(deps, request, id);
    await store.remove(id);
    return sender.sendValue(reply, 200, { id: plainId(id), object: 'conversation.deleted', deleted: true });
  });
}

/** The fields of a valid body, with all digits of the numbers in its items. */
async function exactFields(...given: Parameters<typeof parseFields>): Promise<JsonObject> {
  const { fields, texts } = parseFields(...given);
  const slices = new ByteSlices();
  await slices.spend(given[0].length);
  const items = parseExact(String(texts.get('items') ?? null));
  await slices.spend(given[0].length);
  return { ...fields, items };
}

function mountItems(api: Api, deps: ApiRouteDeps): void {
  const { store, sender, config, clientOf } = deps;

  const createItems = operation({
    call: { name: 'createItems', rights: ['append'] },
    summary: 'Append items to a conversation (OpenAI)',
    description: 'Items of unknown types are kept. An item gets a new id if it has none, or one like fc_seq17_1, which only names a position. The ids of item references must be unique too.',
    params: CONTEXT,
    query: INCLUDE,
    headers: { ...IDEMPOTENCY_KEY, ...USER_HEADER },
    body: ITEMS_BODY,
    success: { 200: ITEM_LIST },
    errors: [...WRITE_ERRORS, 'idempotency_conflict', 'message_exists'],
  });
  api.post('/conversations/:id/items', { schema: createItems }, async (request, reply) => {
    const { id } = request.params;
    const { items: given } = (await exactFields(bodyOf(request), ITEMS_BODY, config.depthMax)) as { items: readonly unknown[] };
    const key = idempotencyKey(request.headers['idempotency-key']);
    const messages = await messagesOf(given, key);
    const { seqs } = await store.append(id, toJson({ messages }), key, () => clientOf(request), { from: requesterOf(request) });
    request.audited = seqDetails(seqs);
    return sender.sendValue(reply, 200, listOfItems(messages.flatMap((message, i) => itemsOf({ ...message, seq: seqs[i] ?? 0 })), false));
  });

  const listItems = operation({
    call: { name: 'listItems', rights: ['read'] },
    summary: 'List the items of a conversation (OpenAI)',
    params: CONTEXT,
    query: ITEM_PAGE,
    success: { 200: ITEM_LIST },
    errors: [...READ_ERRORS, 'message_not_found', 'payload_too_large'],
  });
  api.get('/conversations/:id/items', { schema: listItems }, async (request, reply) => {
    const { id } = request.params;
    await readConversation(deps, request, id);
    return sendItems(request, reply, deps, { id, ...request.query, toSeq: null });
  });

  const getItem = operation({ call: { name: 'getItem', rights: ['read'] }, summary: 'Read an item (OpenAI)', params: { ...CONTEXT, ...ITEM }, query: INCLUDE, success: { 200: anyObject }, errors: [...READ_ERRORS, 'message_not_found'] });
  api.get('/conversations/:id/items/:item', { schema: getItem }, async (request, reply) => {
    const { id, item } = request.params;
    const found = findItem(await readMessage(deps, id, item), item);
    if (found === undefined) throw new ApiError('message_not_found', `This conversation has no item ${JSON.stringify(item)}. List its items.`);
    return send(deps, reply, id, found);
  });

  const deleteItem = operation({
    call: { name: 'deleteItem', rights: ['write'] },
    summary: 'Delete an item (OpenAI)',
    description: 'Removes the message that holds it.',
    params: { ...CONTEXT, ...ITEM },
    success: { 200: CONVERSATION },
    errors: [...WRITE_ERRORS, 'message_not_found'],
  });
  api.delete('/conversations/:id/items/:item', { schema: deleteItem }, async (request, reply) => {
    const { id, item } = request.params;
    refuseBody(request);
    await store.removeMessage(id, nameOf(item), { ifVersion: -1, erase: false });
    return sender.send(reply, 200, await readConversation(deps, request, id));
  });
}

/** Answers with a page of items. `toSeq`: the last message to list. */
export async function sendItems(request: FastifyRequest, reply: FastifyReply, deps: ApiRouteDeps, { id, limit, order, after, toSeq }: ItemQuery): Promise<FastifyReply> {
  const { store, answers } = deps;
  // The first item may be that of `after`, and the last tells whether there are more.
  const count = limit + 2;
  const items: Item[] = [];
  let start = 0;
  const cursor = after === null ? null : await readMessage(deps, id, after);
  const afterId = after === null || cursor === null ? undefined : findItem(cursor, after)?.id;
  let next = cursor?.seq ?? (order === 'desc' ? toSeq : null);
  // Few messages have no item.
  do {
    const seq = next;
    const { body } = await answers.hold(request, reply, (client) =>
      order === 'desc'
        ? store.reads.read(id, { verb: 'tail', offset: 0, limit: count, toSeq: seq }, 'linearizable', client)
        : store.reads.read(id, { verb: 'messages', query: { fromSeq: seq ?? 1, toSeq, afterVersion: null, limit: count } }, 'linearizable', client),
    );
    const { messages, next_seq: following = null } = parseExact(body.toString()) as MessagePage;
    const found = messages.flatMap(itemsOf);
    for (const item of order === 'desc' ? found.reverse() : found) items.push(item);
    start = after === null ? 0 : items.findIndex((item) => item.id === afterId) + 1;
    next = order === 'asc' ? following : messages.length === count ? (messages[0]?.seq ?? 1) - 1 || null : null;
  } while (next !== null && items.length <= start);
  return send(deps, reply, id, listOfItems(items.slice(start, start + limit), items.length > start + limit || next !== null));
}

async function readMessage({ store }: ApiRouteDeps, id: string, item: string): Promise<StoredMessage> {
  return parseExact((await store.reads.read(id, { verb: 'message', ...nameOf(item) }, 'linearizable')).body.toString()) as StoredMessage;
}

/** Sends JSON with files in place. */
function send({ store, sender }: ApiRouteDeps, reply: FastifyReply, id: string, value: JsonObject): FastifyReply {
  const answer = { body: toJson(value), appliedIndex: null, mayHaveAttachments: true };
  return sender.sendRead(reply, answer, store.attachments.render(id, answer, 'inline'));
}

/** Repeated calls with a key must have the same ids. Throws ApiError invalid_request. */
async function messagesOf(given: readonly unknown[], key: string | null): Promise<ItemMessage[]> {
  const slices = new ByteSlices();
  const items: unknown[] = [];
  for (const value of given) {
    const json = toJson(value ?? null);
    await slices.spend(json.length);
    items.push(isObject(value) ? redactedMessage({ value, json }) : value);
    await slices.spend(json.length);
  }
  return items.map((item, i) => {
    const given = messageOfItem(item);
    // A position that was copied from another conversation would name another item here.
    const message = POSITION.test(given?.id ?? '') ? messageOfItem({ ...(item as JsonObject), id: null }) : given;
    if (message === null) throw invalid(`items[${i}]`, 'An item must be a message with role and content, or an object with another string "type".');
    const id = key === null ? randomUUID().replaceAll('-', '') : hash('sha256', `${i} ${key}`).slice(0, 32);
    return { id: `${itemPrefix(item as JsonObject)}${id}`, ...message };
  });
}

type Item = JsonObject & { readonly id: string };

function listOfItems(data: readonly Item[], hasMore: boolean): JsonObject {
  return { object: 'list', data, first_id: data[0]?.id ?? null, last_id: data.at(-1)?.id ?? null, has_more: hasMore };
}

/**
 * Items of a message; one that another API wrote may be several. The first has the id of the message if it is an item's id.
 * Others are named by the seq, such as msg_seq17, and from the second on by their number too: msg_seq17_1.
 */
function itemsOf(message: StoredMessage): Item[] {
  return itemsOfMessage(message).map((item, i) => {
    const prefix = itemPrefix(item);
    const isOwn = i === 0 && sharesId(message, item) && !POSITION.test(message.id ?? '');
    return { ...asListed(item), id: isOwn ? String(message.id) : `${prefix}seq${message.seq}${i === 0 ? '' : `_${i}`}` };
  });
}

/** An item of the message that `id` names. Its position finds it even if it has an id of its own. */
function findItem(message: StoredMessage, id: string): Item | undefined {
  return itemsOf(message)[Number(POSITION.exec(id)?.[2] ?? 0)];
}

/** The message that holds an item. */
function nameOf(item: string): MessageName {
  if (Buffer.byteLength(item) > ID_BYTES_MAX) throw invalid('item', `An item id has at most ${ID_BYTES_MAX} bytes.`);
  const seq = Number(POSITION.exec(item)?.[1] ?? 0);
  return seq > 0 ? { seq, id: '' } : { seq: 0, id: item };
}
