/** Calls for contexts: list, search, create, update, read, delete, undelete, erase by filter. */
import type { Grant } from '../../access/index.ts';
import { closed, invalid } from '../../base/validation.ts';
import { seqsOf } from '../../base/seq-ranges.ts';
import { FairQueue } from '../../base/fair-queue.ts';
import { scopeWithin } from '../../base/rights.ts';
import { parseMetadataPatch, parsePut, PATCH_BODY } from '../../ingest/index.ts';
import { fieldTerm, leftoversTerm, metadataTerm, PERSON_LENGTH_MAX, personTerm, TERM_LENGTH_MAX, storedId, USER_FIELD } from '../../contexts/index.ts';
import { LIST_ORDERS, withField, type IdScope, type Patterns } from '../../queries/index.ts';
import { RecentSearch } from '../../search/index.ts';
import { CONTEXT_ID_BYTES_MAX } from '../../base/context-id.ts';
import { FILTERS_MAX } from '../../base/constants.ts';
import { listedPrefix } from '../hooks/rights.ts';
import { requesterOf, USER_HEADER } from '../hooks/who-is-the-user.ts';
import { callerOf, FAMILY } from '../family-erasures.ts';
import { erasureWarning, sparedWarning } from './erasure-warning.ts';
import { bodyOf, operation, refuseBody, smallBody, type Api, type ApiRouteDeps } from '../operation.ts';
import { CONSISTENCY, CONTEXT, count, CURSOR, FRESHNESS, freshnessOf, LIMIT, LISTED_CONTEXT, listOf, pageOf, pageSize, READ_ERRORS, RECENT_PAGE, ref, SEARCH_RESULT, SHARE, WRITE_ERRORS } from './schemas.ts';
import { TIME_RANGE, timeOf, timeRangeOf } from './time-range.ts';
import { shownContext, WITHOUT_READ } from './write-answers.ts';

/** Each reads all groups, as a listing does. */
const ERASURES = { what: 'erasures', running: 8, runningPerClient: 2, waiting: 256, waitingPerClient: 64 };
/** By which a client's clock may be ahead. */
const CLOCK_SKEW_MS = 60_000;
const QUERY_BYTES_MAX = 1024;
export const FILTERS = { 'metadata.KEY': { type: 'string', description: 'Only contexts with this metadata, as in a listing.' } } as const;
const USER = { type: 'string', minLength: 1, maxLength: PERSON_LENGTH_MAX } as const;
export const PERSON = { user: { ...USER, description: 'Only contexts that this person owns or has written in.' } } as const;
export const PREFIX = { prefix: { type: 'string', default: '', description: 'Only contexts whose id starts with it.' } } as const;
export const LIST_FILTERS = {
  'metadata.KEY': { type: 'string', description: `Only contexts whose metadata has this top-level field: a string, number or boolean. All filters must hold, ${FILTERS_MAX} at most.` },
  user: { ...USER, description: 'Only contexts that this person owns or has written in. Each then has the field share.' },
} as const;

export function mountContextRoutes(api: Api, deps: ApiRouteDeps): void {
  const { store, listing, search, eraser, answers, sender, config, families } = deps;

  const listContexts = operation({
    call: { name: 'listContexts', on: 'prefix', rights: ['read'], lane: 'long' },
    summary: 'List contexts',
    description: 'Pages neither skip nor repeat a context that does not change meanwhile. A page may have fewer entries than limit, even none, and still have a next_cursor.',
    query: {
      ...LIMIT,
      ...CURSOR,
      ...PREFIX,
      status: { type: 'string', enum: ['active', 'tombstoned'], description: 'Only contexts of this status; absent: all, but only active ones by last_message_at.' },
      ...LIST_FILTERS,
      leftovers_of: { ...USER, description: 'Only contexts in which an erasure of this person may have left some of her words.' },
      order: { type: 'string', enum: LIST_ORDERS, default: 'id', description: 'Every order works with any number of contexts, in both directions.' },
      direction: { type: 'string', enum: ['asc', 'desc'], description: 'Absent: asc by id, desc by time.' },
      include: { type: 'string', enum: ['last_message', 'preview'], description: 'Adds the newest message of each context, or the beginnings of its first question and its newest message.' },
      ...CONSISTENCY,
    },
    success: { 200: pageOf('contexts', LISTED_CONTEXT) },
  });
  api.get('/contexts', { schema: listContexts }, async (request, reply) => {
    const { limit, cursor, prefix, order, direction, include, consistency } = request.query;
    const { grant } = request;
    const status = request.query.status ?? (order === 'last_message_at' ? 'active' : null);
    const terms = [...storedTerms(grant, request.query['metadata.KEY']), ...userTerms(grant, request.query.user)];
    if (request.query.leftovers_of !== null) terms.push(leftoversTerm(grant.tenant, request.query.leftovers_of));
    const descending = direction === null ? order !== 'id' : direction === 'desc';
    const query = { limit: pageSize(limit), cursor, ...narrowedScope(grant, prefix), status, terms, order, descending, lastMessage: include === 'last_message', preview: include === 'preview' };
    return sender.sendRead(reply, await answers.hold(request, reply, async (client) => ({ body: await listing.page(query, consistency, client), appliedIndex: null })));
  });

  const erasures = new FairQueue(ERASURES);
  const eraseContexts = operation({
    call: { name: 'eraseContexts', on: 'prefix', rights: ['write'], lane: 'long' },
    summary: 'Erase a person, or the contexts with some metadata, prefix or age',
    description: 'Needs at least one filter, and all must hold. Each call purges contexts for a few seconds, tombstoned ones too. Repeat it until it answers 204. If an erasure of a person may have missed something, the header Fastpaca-Warning of the 204 says what.',
    query: {
      prefix: { type: 'string', description: 'Only contexts whose id starts with it. Not empty.' },
      user: { ...USER, description: 'Erases the contexts of this person, and her messages in those that others share.' },
      'metadata.KEY': { type: 'string', description: 'Only contexts with this top-level field, also beyond the limits of a listing. Not empty. Without user, the key user_id stands for it.' },
      updated_before: { type: 'string', description: 'Only contexts whose updated_at is before this time: RFC 3339, or a day in UTC. Not in the future.' },
      purge: { type: 'boolean', const: true, description: 'Send purge=true: this call erases permanently.' },
    },
    required: ['purge'],
    success: {
      202: closed({
        status: { type: 'string', enum: ['purging'] },
        purged: { ...count, description: 'Contexts that this call purged.' },
        redacted: { ...count, description: 'With a user: shared contexts from which this call erased the last of her messages.' },
        contexts: { ...count, description: 'At least so many are not purged yet. 0: none can be read any more.' },
      }, ['status', 'purged', 'contexts']),
      204: null,
    },
    errors: ['archive_unavailable', 'conflict', 'context_lost', 'timeout'],
  });
  api.delete('/contexts', { schema: eraseContexts }, async (request, reply) => {
    const { prefix, purge, 'metadata.KEY': metadata } = request.query;
    const { grant } = request;
    refuseBody(request);
    const updatedBefore = timeOf('updated_before', request.query.updated_before);
    assertNarrowing(request.query, updatedBefore);
    if (!purge) throw invalid('purge', 'This call erases permanently, and cannot tombstone. Add purge=true.');
    const named = metadata.get(USER_FIELD) ?? null;
    // A longer id names no person, and is a field like any other.
    const user = request.query.user ?? (named !== null && named.length <= PERSON_LENGTH_MAX ? named : null);
    const others = [...metadata].filter(([key, value]) => key !== USER_FIELD || value !== user);
    const fields = checkFilters(new Map(others)).map(([key, value]) => storedId(grant.tenant, fieldTerm(key, value)));
    const terms = [...fields, ...userTerms(grant, user)];
    const filter = { prefix: storedPrefix(grant, prefix ?? ''), terms, ...(updatedBefore !== null && { updatedBefore }) };
    const { complete, purged, redacted, contexts, ...doubts } = await erasures.run(() => deps.clientOf(request), () => eraser.erase(grant.tenant, filter));
    const counts = { purged, ...(user !== null && { redacted }) };
    request.audited = counts;
    if (!complete) return sender.sendValue(reply, 202, { status: 'purging', ...counts, contexts });
    const warning = erasureWarning(doubts);
    if (warning !== '') reply.header('fastpaca-warning', warning);
    return sender.sendEmpty(reply, 204);
  });

  const getShare = operation({
    call: { name: 'getShare', rights: ['read'], lane: 'long' },
    summary: 'What an erasure or an export of a person takes of a context',
    params: CONTEXT,
    query: { user: { ...USER, description: 'The person.' } },
    required: ['user'],
    success: { 200: closed({ share: SHARE, seqs: { ...listOf(count), description: 'With part: her messages and the answers to them, removed ones too.' }, others: { ...listOf(count), description: 'Present if a listing says has_others: the messages that her export leaves out.' } }, ['share', 'seqs']) },
    errors: [...READ_ERRORS, 'archive_unavailable'],
  });
  api.get('/contexts/:id/share', { schema: getShare }, async (request, reply) => {
    const { share, seqs, others } = await store.people.shareOf(request.params.id, request.query.user, () => deps.clientOf(request));
    return sender.sendValue(reply, 200, { share, seqs: seqsOf(seqs), ...(others.length > 0 && { others: seqsOf(others) }) });
  });

  const searchMessages = operation({
    call: { name: 'searchMessages', on: 'prefix', rights: ['read'], lane: 'long' },
    summary: 'Search the text of archived messages',
    description: 'Best matches first, the newest of equal ones. Messages are found once they are archived and indexed, some seconds after the append.',
    query: {
      q: { type: 'string', minLength: 1, maxLength: QUERY_BYTES_MAX, description: 'Words, or "phrases" in quotes, all of which must occur. Each also stands for words that begin with it.' },
      ...PREFIX,
      ...FILTERS,
      ...TIME_RANGE,
      ...LIMIT,
      ...CURSOR,
    },
    required: ['q'],
    success: { 200: pageOf('results', SEARCH_RESULT) },
    errors: ['archive_off', 'archive_unavailable'],
  });
  api.get('/search', { schema: searchMessages }, async (request, reply) => {
    const { q, prefix, limit, cursor } = request.query;
    const range = timeRangeOf(request.query);
    const query = { ...(range.since === null && range.until === null ? {} : { range }), text: q, ...narrowedScope(request.grant, prefix), metadata: checkFilters(request.query['metadata.KEY']), limit: pageSize(limit), cursor };
    return sender.sendRead(reply, await answers.hold(request, reply, async (client) => ({ body: await search.page(query, client), appliedIndex: null })));
  });

  const searchRecent = operation({
    call: { name: 'searchRecent', on: 'prefix', rights: ['read'], lane: 'long' },
    summary: 'Search the contexts that changed last, without an archive',
    description: 'Searches one context after the other, newest first. A page may have no results and still have a next_cursor.',
    query: {
      q: { type: 'string', maxLength: QUERY_BYTES_MAX, default: '', description: 'Words, or "phrases" in quotes, all of which must occur, also inside a word. Case is ignored. With in=metadata it may be empty: all match.' },
      in: { type: 'string', enum: ['messages', 'metadata'], default: 'messages', description: '`metadata` searches the id and all values of the metadata. The time range then selects the contexts that were active in it.' },
      ...PREFIX,
      ...PERSON,
      ...FILTERS,
      ...TIME_RANGE,
      ...LIMIT,
      ...CURSOR,
    },
    required: ['q'],
    success: { 200: RECENT_PAGE },
    errors: ['archive_unavailable', 'timeout'],
  });
  api.get('/search/recent', { schema: searchRecent }, async (request, reply) => {
    const { q, in: target, prefix, limit, cursor } = request.query;
    const { grant } = request;
    if (q === '' && target === 'messages') throw invalid('q', 'The query parameter q is missing: the words to search for.');
    const terms = [...storedTerms(grant, request.query['metadata.KEY']), ...userTerms(grant, request.query.user)];
    const query = { text: q || null, target, ...narrowedScope(grant, prefix), terms, range: timeRangeOf(request.query), limit: pageSize(limit), cursor };
    const sources = { listing, scanner: store.scanner };
    return sender.sendRead(reply, await answers.hold(request, reply, async (client) => ({ body: await new RecentSearch(sources, query, client).page(), appliedIndex: null })));
  });

  const putContext = operation({
    call: { name: 'putContext', rights: ['append'], creates: 'this' },
    summary: 'Create or update a context',
    description: `An update changes only the fields it sends. A target_ratio that it does not send follows trigger_ratio down. ${WITHOUT_READ}`,
    params: CONTEXT,
    headers: USER_HEADER,
    body: ref('Settings'),
    isBodyOptional: true,
    success: { 200: ref('Context'), 201: ref('Context') },
    errors: WRITE_ERRORS,
  });
  api.put('/contexts/:id', { schema: putContext, ...smallBody(deps) }, async (request, reply) => {
    const { created, body } = await store.put(request.params.id, parsePut(bodyOf(request), config), request.grant.rights, requesterOf(request));
    return sender.send(reply, created ? 201 : 200, shownContext(request, body));
  });

  const getContext = operation({ call: { name: 'getContext', rights: ['read'] }, summary: 'Read a context', params: CONTEXT, query: FRESHNESS, success: { 200: ref('Context') }, errors: [...READ_ERRORS, 'conflict'] });
  api.get('/contexts/:id', { schema: getContext }, async (request, reply) => {
    const { id } = request.params;
    const freshness = freshnessOf(request.query);
    return sender.sendRead(reply, await answers.hold(request, reply, async () => {
      const answer = await store.reads.read(id, { verb: 'get' }, freshness);
      const isErasing = answer.familyErasure !== undefined && freshness !== 'stale' && (await families.isErasingElsewhere(id, answer.familyErasure, () => deps.clientOf(request)));
      return isErasing ? { ...answer, body: Buffer.concat([withField(answer.body.subarray(0, -1), 'erasing', 'true'), answer.body.subarray(-1)]) } : answer;
    }));
  });

  const deleteContext = operation({
    call: { name: 'deleteContext', rights: ['write'] },
    summary: 'Tombstone or purge a context',
    description: 'A tombstoned context can be read, but appends answer 409 until it is undeleted. Purge erases the content: 202 while that is in progress, 204 once it is complete. Both can be repeated. With keep_id, a repetition erases new messages too, unless it has if_version. The header Fastpaca-Warning names the members of its family that a purge spares.',
    params: CONTEXT,
    query: {
      purge: { type: 'boolean', default: false, description: 'Erase the content permanently.' },
      keep_id: { type: 'boolean', default: false, description: 'With purge: leave an empty context with the same settings.' },
      if_version: { type: 'integer', minimum: 0, maximum: Number.MAX_SAFE_INTEGER - 1, description: 'With keep_id: answer 409 unless the context is at this version, or was last emptied at it. Such a repetition erases nothing more.' },
      ...FAMILY,
    },
    success: { 202: { type: 'object', properties: { status: { type: 'string', enum: ['purging'] } }, required: ['status'] }, 204: null },
    errors: [...READ_ERRORS, 'context_tombstoned', 'context_purged', 'conflict', 'archive_unavailable'],
  });
  api.delete('/contexts/:id', { schema: deleteContext }, async (request, reply) => {
    const { id } = request.params;
    const { purge, keep_id: keepId, if_version: ifVersion, family } = request.query;
    refuseBody(request);
    checkDeletion(request.query);
    const caller = callerOf(request, family, deps);
    if (!purge) {
      await store.remove(id);
      return sender.sendEmpty(reply, 204);
    }
    const { complete, spared = [] } = await (keepId ? families.clear(id, ifVersion, caller) : families.purge(id, caller));
    const warning = sparedWarning(spared, caller.covers);
    if (warning !== '') reply.header('fastpaca-warning', warning);
    return complete ? sender.sendEmpty(reply, 204) : sender.sendValue(reply, 202, { status: 'purging' });
  });

  const undeleteContext = operation({
    call: { name: 'undeleteContext', rights: ['write'] },
    summary: 'Make a tombstoned context active again',
    description: `An active context stays as it is. A purged one can only be restored from a backup. ${WITHOUT_READ}`,
    params: CONTEXT,
    success: { 200: ref('Context') },
    errors: [...READ_ERRORS, 'context_purged', 'read_only'],
  });
  api.post('/contexts/:id/undelete', { schema: undeleteContext }, async (request, reply) => {
    return sender.send(reply, 200, shownContext(request, (await store.undelete(request.params.id)).body));
  });

  const patchMetadata = operation({
    call: { name: 'patchMetadata', rights: ['write'] },
    headers: USER_HEADER,
    summary: 'Change metadata by JSON merge patch (RFC 7396)',
    description: WITHOUT_READ,
    params: CONTEXT,
    body: PATCH_BODY,
    success: { 200: ref('Context') },
    errors: WRITE_ERRORS,
  });
  api.patch('/contexts/:id/metadata', { schema: patchMetadata, ...smallBody(deps) }, async (request, reply) => {
    const { body } = await store.patchMetadata(request.params.id, parseMetadataPatch(bodyOf(request), config), requesterOf(request));
    return sender.send(reply, 200, shownContext(request, body));
  });
}

/** Throws ApiError invalid_request. */
function checkDeletion(query: { purge: boolean; keep_id: boolean; if_version: number | null; family: boolean | null }): void {
  const { purge, keep_id: keepId, if_version: ifVersion, family } = query;
  if (keepId && !purge) throw invalid('keep_id', 'keep_id=true needs purge=true. Add purge=true to erase all messages and keep the context.');
  if (family && !purge) throw invalid('family', 'family=true needs purge=true. Add purge=true to erase the whole family permanently.');
  if (ifVersion !== null && !keepId) throw invalid('if_version', 'if_version needs purge=true and keep_id=true. Other deletions can be repeated without it.');
}

/** An empty filter, as of an unset variable, would erase the contexts of other users. Throws ApiError invalid_request. */
function assertNarrowing({ prefix, user, 'metadata.KEY': metadata }: { prefix: string | null; user: string | null; 'metadata.KEY': ReadonlyMap<string, string> }, updatedBefore: number | null): void {
  if (updatedBefore !== null && updatedBefore > Date.now() + CLOCK_SKEW_MS) throw invalid('updated_before', 'The query parameter updated_before is in the future, so it would also match the contexts in use. Give a past time.');
  if (prefix === '') throw invalid('prefix', 'The query parameter prefix is empty. Give the start of the ids to erase, or leave it out.');
  if (prefix === null && user === null && metadata.size === 0 && updatedBefore === null) throw invalid('metadata', 'An erasure needs at least one filter: user, metadata.KEY, prefix or updated_before. To erase one context, put its id into the path.');
  for (const [key, value] of metadata) {
    if (key === '' || value === '') throw invalid(`metadata.${key}`, 'A metadata filter of an erasure needs a key and a value, such as metadata.user_id=u-17.');
  }
}

function checkFilters(filters: ReadonlyMap<string, string>): [string, string][] {
  if (filters.size > FILTERS_MAX) throw invalid('metadata', `${filters.size} metadata filters are too many: the limit is ${FILTERS_MAX}.`);
  return [...filters];
}

/** Throws ApiError invalid_request for filters that the index cannot have. */
export function storedTerms({ tenant }: Grant, filters: ReadonlyMap<string, string>): string[] {
  return checkFilters(filters).map(([key, value]) => {
    const term = metadataTerm(key, value);
    if (term === null) throw invalid(`metadata.${key}`, `A metadata filter must have at most ${TERM_LENGTH_MAX} characters, key and value together. Longer fields are not indexed.`);
    return storedId(tenant, term);
  });
}

/** Throws ApiError invalid_request. */
export function userTerms(grant: Grant, user: string | null): string[] {
  if (user === null) return [];
  // A person's name has the limits of a filter by `user_id`.
  storedTerms(grant, new Map([[USER_FIELD, user]]));
  return [storedId(grant.tenant, personTerm(user))];
}

/** The caller's contexts that begin with `asked`. Throws ApiError forbidden if it has none. */
export function storedScope(grant: Grant, asked: string): Patterns {
  checkPrefix(asked);
  const { prefixes, ids } = scopeWithin(grant, asked);
  const own = prefixes.length + ids.length === 0 ? [asked] : prefixes;
  return {
    prefixes: own.map((prefix) => storedPrefix(grant, prefix)),
    // A credential may name such an id, which would be the stored one of another tenant.
    ids: ids.filter((id) => !/\p{Cc}/u.test(id)).map((id) => storedId(grant.tenant, id)),
  };
}

/** As `storedScope`. A single prefix needs no patterns. */
export function narrowedScope(grant: Grant, asked: string): IdScope {
  const patterns = storedScope(grant, asked);
  const [only, ...others] = patterns.prefixes;
  if (only !== undefined && others.length + patterns.ids.length === 0) return { prefix: only };
  return { prefix: storedId(grant.tenant, asked), patterns };
}

function storedPrefix(grant: Grant, prefix: string): string {
  checkPrefix(prefix);
  return storedId(grant.tenant, listedPrefix(grant, prefix));
}

function checkPrefix(prefix: string): void {
  if (/\p{Cc}/u.test(prefix) || Buffer.byteLength(prefix) > CONTEXT_ID_BYTES_MAX) {
    throw invalid('prefix', `The query parameter prefix must be the start of a context id: at most ${CONTEXT_ID_BYTES_MAX} bytes without control characters.`);
  }
}
