/** Calls for the LLM window: read it, explain it, compact it, calibrate its token counts. */
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { CLAIM_BODY, CLAIM_PATTERN, createSettings, parseClaim, parseFields } from '../../ingest/index.ts';
import { closed, invalid } from '../../base/validation.ts';
import { assertCompatible, cacheQueryOf, SUMMARY_BODY, WINDOW_OPTIONS } from '../../service/index.ts';
import { readReport, USAGE_BODY } from '../../prices/index.ts';
import { requesterOf, USER_HEADER } from '../hooks/who-is-the-user.ts';
import { bodyOf, operation, smallBody, type Api, type ApiRouteDeps } from '../operation.ts';
import { calibration, CONSISTENCY, CONTEXT, count, CREATE, CURSOR, ATTACHMENTS, FRESHNESS, freshnessOf, instant, LIMIT, listOf, pageOf, pageSize, PARTS, READ_ERRORS, ref, WRITE_ERRORS } from './schemas.ts';

export function mountWindowRoutes(api: Api, deps: ApiRouteDeps): void {
  const { store, answers, sender, config, clientOf } = deps;

  const getWindow = operation({
    call: { name: 'getWindow', rights: ['read'] },
    summary: 'Read the LLM window: the messages to send to the model',
    description: 'With explain=true the answer explains the window instead, and with for also what that format leaves out. at_version excludes if_version.',
    params: CONTEXT,
    query: {
      ...WINDOW_OPTIONS,
      if_version: { type: 'integer', minimum: 0, description: 'Answer 409 unless the context is at this version.' },
      at_version: { type: 'integer', minimum: 0, description: 'The window at this version, with the settings under which it was made.' },
      config_revision: { type: 'integer', minimum: 0, description: 'With at_version: a later revision of the settings at that version.' },
      turns: { type: 'boolean', default: false, description: 'Adds the seqs at which turns begin. Not with for or explain.' },
      explain: { type: 'boolean', default: false, description: 'Return the state of each message of the log, in pages.' },
      from_seq: { type: 'integer', minimum: 1, description: 'With explain=true: first seq of the page; absent: 1.' },
      fold: { type: 'boolean', default: false, description: 'With explain=true: the messages of the window, and the others as runs in left_out, without pages.' },
      ...PARTS,
      ...LIMIT,
      ...ATTACHMENTS,
      ...FRESHNESS,
    },
    headers: { 'If-None-Match': { type: 'string', description: 'ETag of an earlier answer.' } },
    success: { 200: ref('AnyWindow'), 304: null },
    errors: [...READ_ERRORS, 'conflict', 'payload_too_large', 'archive_unavailable'],
  });
  api.get('/contexts/:id/context', { schema: getWindow }, async (request, reply) => {
    const windows = deps.meaning?.windows ?? store.reads;
    const { id } = request.params;
    const { for: provider, dialect, budget_tokens: budgetTokens, full, if_version: ifVersion, at_version: atVersion, config_revision: revision, turns, explain, from_seq: fromSeq, fold, parts, limit, attachments } = request.query;
    const consistency = freshnessOf(request.query);
    const cache = cacheQueryOf(request.query);
    assertCompatible(request.query);
    const selection = { ...(dialect === null ? {} : { dialect }), ...(request.query.ui_steps ? { uiSteps: true } : {}), budgetTokens, full, ifVersion, atVersion, ...(revision === null ? {} : { revision }) };
    // An answer that ignored a parameter would be mistaken for the requested one.
    if (atVersion !== null && ifVersion !== null) throw invalid('if_version', 'if_version refers to the newest window, at_version to an older one: send one of them.');
    if (revision !== null && atVersion === null) throw invalid('config_revision', 'config_revision requires at_version.');
    if (turns && (explain || provider !== null)) throw invalid('turns', 'turns names stored messages: leave out for and explain.');
    if (parts === 'items' && (explain || provider !== null)) throw invalid('parts', 'parts=items converts stored messages: leave out for and explain.');
    if (explain) {
      if (cache.cacheTtl !== undefined) throw invalid('cache', 'explain=true returns no messages to mark: leave out cache.');
      if (fold && (fromSeq !== null || limit !== null)) throw invalid('fold', 'fold=true explains the whole log: leave out from_seq and limit.');
      const query = { ...selection, fromSeq: fromSeq ?? 1, limit: pageSize(limit), fold, ...(provider === null ? {} : { provider }) };
      return sender.sendRead(reply, await answers.hold(request, reply, (client) => windows.read(id, { verb: 'explain', query }, consistency, client)));
    }
    if (fold) throw invalid('fold', 'fold requires explain=true.');
    if (fromSeq !== null) throw invalid('from_seq', 'from_seq requires explain=true; a window has no pages.');
    if (limit !== null) throw invalid('limit', 'limit requires explain=true; a window has no pages.');
    const query = { ...selection, provider, ...cache, ...(turns ? { turns } : {}), asItems: parts === 'items', ifNoneMatch: request.headers['if-none-match'] ?? null };
    const answer = await answers.hold(request, reply, (client) => windows.read(id, { verb: 'window', query }, consistency, client));
    // Caches may keep the window but must revalidate it.
    reply.header('etag', answer.etag).header('cache-control', 'private, no-cache');
    return answer.notModified ? sender.sendEmpty(reply, 304) : sender.sendRead(reply, answer, store.attachments.render(id, answer, attachments));
  });

  const compact = operation({
    call: { name: 'compact', rights: ['write'], followsModel: true },
    summary: 'Replace the LLM window',
    description: 'The message log does not change.',
    params: CONTEXT,
    headers: USER_HEADER,
    body: {
      ...closed({
        replacement: { type: 'array', maxItems: MESSAGES_MAX, items: ref('NewMessage') },
        if_version: count,
        keep_from_seq: { type: 'integer', minimum: 1, description: 'Live messages from here on stay after the replacement. Moves back rather than split a unit.' },
        claim: { type: 'string', pattern: CLAIM_PATTERN, description: 'The claim under which the replacement was made; compact releases it.' },
      }, ['replacement']),
      examples: [{ replacement: [{ role: 'system', parts: [{ type: 'text', text: 'The customer asked about order 1042.' }] }], keep_from_seq: 41 }],
    },
    success: { 200: closed({ version: count }) },
    errors: [...WRITE_ERRORS, 'conflict', 'claim_held'],
  });
  api.post('/contexts/:id/compact', { schema: compact }, async (request, reply) => {
    const { body } = await store.compact(request.params.id, bodyOf(request), () => clientOf(request), requesterOf(request));
    return sender.send(reply, 200, body);
  });

  const claimCompaction = operation({
    call: { name: 'claimCompaction', rights: ['write'] },
    summary: 'Claim the exclusive right to compact for a limited time',
    description: 'Until the claim ends, compact answers 409 claim_held to clients that do not send it. Appends continue.',
    params: CONTEXT,
    body: CLAIM_BODY,
    success: { 200: closed({ claim: CLAIM_BODY.properties.claim, expires_at: { ...instant, type: ['string', 'null'] } }) },
    errors: [...WRITE_ERRORS, 'claim_held'],
  });
  api.post('/contexts/:id/compact/claim', { schema: claimCompaction, ...smallBody(deps) }, async (request, reply) => {
    const { body } = await store.claim(request.params.id, parseClaim(bodyOf(request), config));
    return sender.send(reply, 200, body);
  });

  const summarise = operation({
    call: { name: 'summarise', rights: ['read', 'write'] },
    summary: 'Hand in the text of a piece of a summary, and get the next piece',
    description: 'For the policies summary and manual. Repeat it until piece is null.',
    params: CONTEXT,
    body: SUMMARY_BODY,
    success: {
      200: closed({
        stored: { type: 'boolean', description: 'False without a text, or if an edit or another worker came first.' },
        piece: { type: ['string', 'null'], description: 'null: nothing is due, or another worker has the piece.' },
        messages: { type: 'array', items: ref('Message'), description: 'The summary so far, which has no seq, and the next messages. A message that exceeds a piece comes as some of its parts, or as a stretch of its text.' },
        prompt: { type: 'string', description: 'The same as one text for a model, with the length to keep to.' },
        has_files: { type: 'boolean', description: 'The messages have files in base64.' },
        instructions: { type: 'string' },
        summary_tokens: { ...count, description: 'Under the policy summary, a longer text is cut off.' },
      }),
    },
    errors: [...WRITE_ERRORS, 'archive_unavailable'],
  });
  api.post('/contexts/:id/summary', { schema: summarise }, async (request, reply) => {
    const { id } = request.params;
    const body = bodyOf(request);
    const fields = body.length === 0 ? {} : parseFields(body, SUMMARY_BODY, config.depthMax).fields;
    const answer = await answers.hold(request, reply, async (client) => ({ body: await store.summaries.exchange(id, fields, client), appliedIndex: null, mayHaveAttachments: true }));
    return sender.sendRead(reply, answer, store.attachments.render(id, answer, 'inline'));
  });

  const listCompactions = operation({
    call: { name: 'listCompactions', rights: ['read'] },
    summary: 'List compactions, oldest first',
    params: CONTEXT,
    query: { ...LIMIT, ...CURSOR, ...CONSISTENCY },
    success: { 200: pageOf('compactions', ref('Compaction'), { skipped_versions: { ...listOf(closed({ from: count, to: count })), description: 'Versions that a restore has skipped, both included. Absent if this page has none.' } }) },
    errors: READ_ERRORS,
  });
  api.get('/contexts/:id/compactions', { schema: listCompactions }, async (request, reply) => {
    const { limit, cursor, consistency } = request.query;
    const page = { fromVersion: versionOf(cursor), limit: pageSize(limit) };
    return sender.sendRead(reply, await answers.hold(request, reply, () => store.reads.read(request.params.id, { verb: 'compactions', query: page }, consistency)));
  });

  const report = { ...USAGE_BODY, properties: { ...USAGE_BODY.properties, create: CREATE } } as const;
  const reportUsage = operation({
    call: { name: 'reportUsage', rights: ['append'], creates: 'this', followsModel: true },
    summary: 'Report a model call, for the costs and to calibrate token counts',
    params: CONTEXT,
    headers: USER_HEADER,
    body: report,
    success: { 200: closed({ ...calibration, changed: { type: 'boolean' } }) },
    errors: WRITE_ERRORS,
  });
  api.post('/contexts/:id/usage', { schema: reportUsage, ...smallBody(deps) }, async (request, reply) => {
    const { fields, texts } = parseFields(bodyOf(request), report, config.depthMax);
    const create = createSettings(fields.create, texts.get('create') ?? Buffer.alloc(0), config, { appDefaults: store.appDefaults, rights: request.grant.rights });
    const { body } = await store.usage(request.params.id, await readReport(fields), create, requesterOf(request));
    return sender.send(reply, 200, body);
  });
}

/** Compactions are paged by version. */
function versionOf(cursor: string | null): number {
  const version = Number(cursor ?? '0');
  if (!/^\d+$/.test(cursor ?? '0') || !Number.isSafeInteger(version)) throw invalid('cursor', 'cursor must be the next_cursor of an earlier answer.');
  return version;
}
