/** Calls for drafts: answers that are stored while they are written. Their streams are in src/streams. */
import { ApiError } from '../../base/errors.ts';
import { ADDS_BODY, ADDS_BODY_BYTES_MAX, checkDraftId, CHUNKS_BODY, DRAFT_BODY, parseAdds, parseChunks, parseDraft } from '../../ingest/index.ts';
import { closed } from '../../base/validation.ts';
import { grantedId } from '../hooks/callers.ts';
import { PRICE_MS } from '../hooks/tenant-shares.ts';
import { APPEND_BODY, APPENDED, idempotencyKey, IDEMPOTENCY_KEY } from './message-routes.ts';
import { requesterOf, USER_HEADER } from '../hooks/who-is-the-user.ts';
import { bodyOf, operation, smallBody, type Api, type ApiRouteDeps } from '../operation.ts';
import { anyObject, CONSISTENCY, CONTEXT, count, instant, listOf, READ_ERRORS, ref, text, WRITE_ERRORS } from './schemas.ts';
import { sendWritten } from './write-answers.ts';

const DRAFT = { ...CONTEXT, draft: { type: 'string', minLength: 1, description: 'Draft id.' } } as const;
const ENDED = ['draft_not_found', 'draft_ended'] as const;
const CHANGE_ERRORS = [...WRITE_ERRORS, ...ENDED] as const;
const stop = { type: 'boolean', description: 'Somebody asked the writer to stop.' } as const;
const ADDED = closed({ offset: { ...count, description: 'Offset of the next chunk.' }, stop });

export function mountDraftRoutes(api: Api, deps: ApiRouteDeps): void {
  const { store, answers, sender, config, clientOf, shares } = deps;

  const openDraft = operation({
    call: { name: 'openDraft', rights: ['append'], followsModel: true },
    summary: 'Open a draft: a message that is stored while it is written',
    description: 'A repeated call with the same id and settings returns the current offset, and renews the ttl.',
    params: CONTEXT,
    headers: USER_HEADER,
    body: DRAFT_BODY,
    isBodyOptional: true,
    success: { 201: closed({ draft: text, offset: count }) },
    errors: [...WRITE_ERRORS, 'conflict', 'draft_ended'],
  });
  api.post('/contexts/:id/drafts', { schema: openDraft, ...smallBody(deps) }, async (request, reply) => {
    const { body } = await store.openDraft(request.params.id, parseDraft(bodyOf(request), config), requesterOf(request));
    return sender.send(reply, 201, body);
  });

  const listDrafts = operation({
    call: { name: 'listDrafts', rights: ['read'], followsModel: true },
    summary: 'List the open drafts of a context, oldest first',
    params: CONTEXT,
    query: CONSISTENCY,
    success: { 200: closed({ drafts: listOf(closed({ draft: text, offset: count, stop, ttl_seconds: count, updated_at: instant, metadata: anyObject })) }) },
    errors: READ_ERRORS,
  });
  api.get('/contexts/:id/drafts', { schema: listDrafts }, async (request, reply) => {
    return sender.sendRead(reply, await answers.hold(request, reply, () => store.reads.read(request.params.id, { verb: 'drafts' }, request.query.consistency)));
  });

  const addToDraft = operation({
    call: { name: 'addToDraft', rights: ['append'], audit: 'failures', followsModel: true },
    summary: 'Add chunks to a draft',
    description: 'The same chunks sent again at the same offset change nothing. Another offset answers 409 with the right one, so only one writer can go on.',
    params: DRAFT,
    body: CHUNKS_BODY,
    success: { 200: ADDED },
    errors: [...CHANGE_ERRORS, 'conflict'],
  });
  api.post('/contexts/:id/drafts/:draft', { schema: addToDraft }, async (request, reply) => {
    const { id, draft } = request.params;
    const added = await store.addToDraft(id, checkDraftId(draft, 'draft'), parseChunks(bodyOf(request), config), () => clientOf(request));
    return sender.send(reply, 200, `${JSON.stringify(added)}\n`);
  });

  const addToDrafts = operation({
    call: { name: 'addToDrafts', on: 'prefix', rights: ['append'], isInteractive: true, audit: 'failures', followsModel: true },
    summary: 'Add chunks to several drafts',
    description: 'Results are in the order of the adds. An invalid or forbidden add refuses the whole call.',
    body: ADDS_BODY,
    success: { 200: closed({ results: listOf({ oneOf: [ADDED, ref('Error')] }) }) },
    errors: ['invalid_context_id', 'invalid_json'],
  });
  api.post('/drafts', { schema: addToDrafts, bodyLimit: Math.min(ADDS_BODY_BYTES_MAX, config.bodyBytesMax) }, async (request, reply) => {
    const { grant } = request;
    const adds = parseAdds(bodyOf(request), config).map((add) => ({ id: grantedId(grant, add.context), add }));
    if (grant.tenant !== '') shares.pay(grant.tenant, 'short', adds.length * PRICE_MS.add);
    const client = (): string => clientOf(request);
    const results = await Promise.all(adds.map(({ id, add }) => store.addToDraft(id, add.draft, add, client).catch(asResult)));
    return sender.send(reply, 200, `${JSON.stringify({ results })}\n`);
  });

  const finishDraft = operation({
    call: { name: 'finishDraft', rights: ['append'], creates: 'this', followsModel: true },
    summary: 'Append the final message and end the draft, in one step',
    description: 'Body, header and answer are those of an append.',
    params: DRAFT,
    headers: { ...IDEMPOTENCY_KEY, ...USER_HEADER },
    body: APPEND_BODY,
    success: { 201: APPENDED },
    errors: [...CHANGE_ERRORS, 'conflict', 'idempotency_conflict', 'message_exists'],
  });
  api.post('/contexts/:id/drafts/:draft/finish', { schema: finishDraft }, async (request, reply) => {
    const { id, draft } = request.params;
    const key = idempotencyKey(request.headers['idempotency-key']);
    const written = await store.append(id, bodyOf(request), key, () => clientOf(request), { rights: request.grant.rights, from: requesterOf(request), draft: checkDraftId(draft, 'draft') });
    await sendWritten(deps, reply.code(201), written);
    return reply;
  });

  const stopDraft = operation({
    call: { name: 'stopDraft', rights: ['append'], followsModel: true },
    summary: 'Ask the writer of a draft to stop',
    description: 'The next answer to the writer has stop: true. The writer then finishes or deletes the draft.',
    params: DRAFT,
    success: { 202: closed({ status: { type: 'string', enum: ['stopping'] } }) },
    errors: [...READ_ERRORS, ...ENDED, 'context_tombstoned', 'context_purged'],
  });
  api.post('/contexts/:id/drafts/:draft/stop', { schema: stopDraft, ...smallBody(deps) }, async (request, reply) => {
    const { id, draft } = request.params;
    await store.stopDraft(id, checkDraftId(draft, 'draft'));
    return sender.sendValue(reply, 202, { status: 'stopping' });
  });

  const deleteDraft = operation({
    call: { name: 'deleteDraft', rights: ['append'], followsModel: true },
    summary: 'End a draft without a message',
    description: 'Can be repeated.',
    params: DRAFT,
    success: { 204: null },
    errors: [...READ_ERRORS, 'context_purged'],
  });
  api.delete('/contexts/:id/drafts/:draft', { schema: deleteDraft }, async (request, reply) => {
    const { id, draft } = request.params;
    await store.removeDraft(id, checkDraftId(draft, 'draft'));
    return sender.sendEmpty(reply, 204);
  });
}

function asResult(error: unknown): object {
  if (error instanceof ApiError) return error.toBody();
  throw error;
}
