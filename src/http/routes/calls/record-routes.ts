/** The routes that read and import the records of model calls. */
import { parseExact } from '../../../base/exact-json.ts';
import { ByteSlices } from '../../../base/pause.ts';
import { closed, invalid, type ValueOf } from '../../../base/validation.ts';
import type { Grant } from '../../../access/index.ts';
import { CALL_APIS } from '../../../contexts/index.ts';
import { parseFields } from '../../../ingest/index.ts';
import { toJson } from '../../../queries/index.ts';
import { DIFFERENCE, importCall, IMPORTED_CALL } from '../../../requests/index.ts';
import { forbidden, mayReadRecords } from '../../hooks/rights.ts';
import { bodyOf, operation, type Api, type ApiRouteDeps } from '../../operation.ts';
import { RESULT } from '../call-schemas.ts';
import { CALL_FIELDS, REPORTED } from '../cost-routes.ts';
import { CONSISTENCY, CONTEXT, count, CURSOR, LIMIT, listOf, pageSize } from '../schemas.ts';
import { READ_ERRORS, text, withOptional, WRITE_ERRORS } from '../schemas.ts';

/**
 * JSON depth limit of an import: a little above the gateway's, because tool schemas nest deeply.
 */
const DEPTH_MAX = 520;
const IMPORTED_MAX = 1000;
const FIRST = { fromKey: 0, limit: 1 };

const { usd: _usd, ...UNPRICED } = REPORTED;
const RECORD_FIELDS = {
  ...CALL_FIELDS,
  api: {
    type: ['string', 'null'],
    enum: [...CALL_APIS, null],
    description: 'null for a call that the gateway did not make, or made in an earlier release.',
  },
  answer_seqs: { ...listOf(count), description: 'The messages that the answer became.' },
  prompt: {
    type: ['string', 'null'],
    description: 'A digest of the system prompt and the tools, equal across contexts.',
  },
} as const;
const OPTIONAL = {
  ...UNPRICED,
  ...RESULT,
  request_missing: { type: 'string', enum: ['erased', 'not_recorded'] },
} as const;
const RECORD = withOptional(
  { ...RECORD_FIELDS, labels: { type: 'object', additionalProperties: { type: 'string' } } },
  {
    ...OPTIONAL,
    request: {
      type: 'object',
      additionalProperties: true,
      description: 'The body as the upstream got it, without credentials. Else `request_missing`.',
    },
  },
);
const LISTED = withOptional(
  {
    ...RECORD_FIELDS,
    saved: { type: 'string', description: 'What importCalls needs of these fields.' },
  },
  { ...OPTIONAL, difference: DIFFERENCE },
);
const IMPORT_BODY = {
  ...closed({ calls: { type: 'array', maxItems: IMPORTED_MAX, items: IMPORTED_CALL } }),
  examples: [{ calls: [] }],
} as const;

export function mountRecordRoutes(api: Api, deps: ApiRouteDeps): void {
  const { store, answers, sender } = deps;
  const admit = (grant: Grant): void => {
    if (!mayReadRecords(grant))
      throw forbidden(grant, 'is no key, and only keys reach the records of calls');
  };

  const getCall = operation({
    call: { name: 'getCall', rights: ['read'] },
    summary: 'Read a model call with the request that the model got',
    description: "It needs a key. Tokens and people's JWTs get 403.",
    params: {
      ...CONTEXT,
      call: { ...text, description: "The answer's id as the program got it, or the call's `id`." },
    },
    query: CONSISTENCY,
    success: { 200: RECORD },
    errors: [...READ_ERRORS, 'not_found', 'archive_unavailable'],
  });
  api.get('/contexts/:id/calls/:call', { schema: getCall }, async (request, reply) => {
    admit(request.grant);
    const { id, call } = request.params;
    const answer = await answers.hold(request, reply, (client) =>
      store.reads.read(id, { verb: 'call', id: call }, request.query.consistency, client),
    );
    return sender.sendRead(reply, answer);
  });

  const listCalls = operation({
    call: { name: 'listCalls', rights: ['read'] },
    summary: 'List the calls that the gateway has answered, oldest first',
    description: 'Each request is the difference to an earlier one. It needs a key.',
    params: CONTEXT,
    query: { ...LIMIT, ...CURSOR, ...CONSISTENCY },
    success: { 200: closed({ calls: listOf(LISTED), next_cursor: { type: ['string', 'null'] } }) },
    errors: [...READ_ERRORS, 'archive_unavailable'],
  });
  api.get('/contexts/:id/calls', { schema: listCalls }, async (request, reply) => {
    admit(request.grant);
    const { limit, cursor, consistency } = request.query;
    if (cursor !== null && !/^\d{1,15}$/.test(cursor))
      throw invalid('cursor', 'cursor must be the next_cursor of an earlier answer.');
    const query = { fromKey: Number(cursor), limit: pageSize(limit) };
    const answer = await answers.hold(request, reply, (client) =>
      store.reads.read(request.params.id, { verb: 'calls', query }, consistency, client),
    );
    return sender.sendRead(reply, answer);
  });

  const importCalls = operation({
    call: { name: 'importCalls', rights: ['write'] },
    summary: 'Store listed calls, after the messages of their context',
    description:
      'They are stored one by one, and billed. A call that the context has is skipped, so it is safe to repeat. It needs a key.',
    params: CONTEXT,
    body: IMPORT_BODY,
    success: { 200: closed({ added: count }) },
    errors: [...WRITE_ERRORS, 'conflict', 'archive_unavailable'],
  });
  api.post('/contexts/:id/calls', { schema: importCalls }, async (request, reply) => {
    admit(request.grant);
    parseFields(bodyOf(request), IMPORT_BODY, DEPTH_MAX);
    await new ByteSlices().spend(bodyOf(request).length);
    const { calls } = parseExact<ValueOf<typeof IMPORT_BODY>>(bodyOf(request).toString());
    // A call's import refuses a missing context. Without calls, this read does.
    if (calls.length === 0)
      await store.reads.read(request.params.id, { verb: 'calls', query: FIRST }, 'linearizable');
    let added = 0;
    for (const [i, call] of calls.entries())
      if (await importCall(store.records, request.params.id, { ...call, path: `calls[${i}]` }))
        added++;
    return sender.send(reply, 200, toJson({ added }));
  });
}
