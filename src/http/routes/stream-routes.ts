/** The streams of a context and of a draft. src/streams parses their queries, and serves them. */
import { keepEventSource } from '../../streams/index.ts';
import { unknownCall } from '../error-answers.ts';
import { operation, type Api, type ApiRouteDeps } from '../operation.ts';
import { CONTEXT, count, READ_ERRORS, text } from './schemas.ts';

const CALL = { rights: ['read'], lasting: 'stream', takesQueryToken: true } as const;
const STREAM = {
  isQueryOpen: true,
  mediaTypes: ['text/event-stream'],
  headers: {
    'Last-Event-ID': { ...text, description: 'The id of the last event. It overrides the query.' },
  },
} as const;
const ROUTE = { exposeHeadRoute: false, onSend: keepEventSource };
export const ACCESS_TOKEN = {
  access_token: { ...text, description: 'A token or JWT, for pages that cannot send a header.' },
} as const;

export function mountStreamRoutes(api: Api, { streams }: ApiRouteDeps): void {
  const streamContext = operation({
    ...STREAM,
    call: { name: 'streamContext', ...CALL },
    summary: 'Follow the changes of a context',
    description:
      'Needs Accept: text/event-stream, or the upgrade to a WebSocket. Each event is a JSON frame with a `type`, as in docs/streams.md#frames. To resume at any node, set cursor to the version of the last frame that was no `context` frame.',
    params: CONTEXT,
    query: {
      cursor: { ...count, description: 'The last version that you have. Absent: from now on.' },
      include_messages: { type: 'boolean', default: true, description: 'Send messages.' },
      drafts: { type: 'boolean', default: false, description: 'Also send the chunks of drafts.' },
      ...ACCESS_TOKEN,
    },
    success: { 200: text },
    errors: [...READ_ERRORS, 'archive_unavailable'],
  });
  api.get('/contexts/:id/stream', { schema: streamContext, ...ROUTE }, (request, reply) => {
    if (streams === undefined) throw unknownCall(request);
    return streams.openContext(reply, request.params);
  });

  const streamDraft = operation({
    ...STREAM,
    call: { name: 'streamDraft', ...CALL },
    summary: 'Follow the chunks of a draft',
    description:
      'Each event is a chunk, with its offset as id. Resume a stream that ends without `data: [DONE]`. The draft `latest` is the newest open one. A new reader of an ended or unknown draft gets 204.',
    params: { ...CONTEXT, draft: { ...text, description: 'Id of the draft, or `latest`.' } },
    query: {
      offset: {
        ...text,
        pattern: '^([0-9]{1,15}|latest)$',
        description: 'Of the first chunk; absent: 0. `latest` skips the stored chunks.',
      },
      ...ACCESS_TOKEN,
    },
    success: { 200: text, 204: null },
    errors: [...READ_ERRORS, 'draft_not_found'],
  });
  const draftOptions = { schema: streamDraft, ...ROUTE };
  api.get('/contexts/:id/drafts/:draft/stream', draftOptions, (request, reply) => {
    if (streams === undefined) throw unknownCall(request);
    return streams.openDraft(reply, request.params);
  });
}
