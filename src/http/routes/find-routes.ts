/** The call that finds a text in one context. */
import { closed } from '../../base/validation.ts';
import { operation, type Api, type ApiRouteDeps } from '../operation.ts';
import { CONTEXT, FOUND_MESSAGE, FRESHNESS, freshnessOf, listOf, READ_ERRORS } from './schemas.ts';

const TEXT_BYTES_MAX = 256;
const LIMIT_DEFAULT = 10;
const LIMIT_MAX = 100;

export function mountFindRoutes(api: Api, { store, sender, answers }: ApiRouteDeps): void {
  const findMessages = operation({
    call: { name: 'findMessages', rights: ['read'], lane: 'long' },
    summary: 'Find a text in one context, newest messages first',
    description:
      'Searches texts, tool inputs and tool results, in the window or not. A match must lie within one text or value. Call ids, signatures and base64 are not searched. A snippet has 200 characters on each side of the first match.',
    params: CONTEXT,
    query: {
      q: {
        type: 'string',
        minLength: 1,
        maxLength: TEXT_BYTES_MAX,
        description: 'The text to find, literally; case and Unicode normalisation are ignored.',
      },
      limit: {
        type: 'integer',
        minimum: 1,
        default: LIMIT_DEFAULT,
        description: `Messages of the answer; a limit above ${LIMIT_MAX} counts as ${LIMIT_MAX}.`,
      },
      to_seq: { type: 'integer', minimum: 0, description: 'Ignores later messages.' },
      ...FRESHNESS,
    },
    required: ['q'],
    success: {
      200: closed({
        messages: listOf(FOUND_MESSAGE),
        next_to_seq: {
          type: ['integer', 'null'],
          description: 'to_seq for the older messages; null if all were searched.',
        },
      }),
    },
    errors: [...READ_ERRORS, 'conflict', 'archive_unavailable'],
  });
  api.get('/contexts/:id/find', { schema: findMessages }, async (request, reply) => {
    const { q, limit, to_seq: toSeq } = request.query;
    const query = { text: q, limit: Math.min(limit, LIMIT_MAX), toSeq };
    const answer = await answers.hold(request, reply, (client) =>
      store.scanner.find(request.params.id, query, freshnessOf(request.query), client),
    );
    return sender.sendRead(reply, answer);
  });
}
