/** The HTTP server of the upstream `echo`: a stand-in for a model server, without state. */
import Fastify, { type FastifyError, type FastifyInstance } from 'fastify';
import type { JsonObject } from '../../base/json.ts';
import { BODY_BYTES_DEFAULT } from '../../messages/message-limits.ts';
import { chatCompletions } from './chat-completions.ts';
import { embed, EMBEDDINGS_SCHEMA, type EmbeddingsRequest } from './embeddings.ts';
import { messages } from './messages.ts';
import { CONTEXT_TOKENS, inputTokensOf, MODEL, replyTo, TooLongError } from './reply.ts';
import { responses } from './responses.ts';

const APIS = [chatCompletions, responses, messages];
const LISTED = {
  id: MODEL,
  object: 'model',
  created: 0,
  owned_by: 'fastpaca',
  context_window: CONTEXT_TOKENS,
};

export function createEchoServer(): FastifyInstance {
  const app = Fastify({
    bodyLimit: BODY_BYTES_DEFAULT,
    ajv: { customOptions: { coerceTypes: false, allowUnionTypes: true } },
  });
  for (const api of APIS) {
    app.post<{ Body: JsonObject }>(api.path, { schema: { body: api.schema } }, ({ body }, out) => {
      const reply = replyTo(api.promptOf(body));
      if (body['stream'] !== true) return out.send(api.whole(reply, body));
      return out.type('text/event-stream').send(`${api.events(reply, body).join('\n\n')}\n\n`);
    });
  }
  app.post<{ Body: JsonObject }>(
    '/messages/count_tokens',
    { schema: { body: messages.schema } },
    ({ body }) => ({ input_tokens: inputTokensOf(messages.promptOf(body)) }),
  );
  app.post<{ Body: EmbeddingsRequest }>(
    '/embeddings',
    { schema: { body: EMBEDDINGS_SCHEMA } },
    ({ body }) => embed(body),
  );
  app.get('/models', () => ({ object: 'list', data: [LISTED] }));
  // It answers to every name.
  app.get('/models/*', () => LISTED);

  // The hook refuses before the body is parsed, which may be of any type.
  app.addHook('onRequest', async ({ is404, method, url }, out) => {
    if (!is404) return;
    const message = `The upstream echo does not serve ${method} ${url}. Use a model server.`;
    await out.code(404).send(errorBody(message, null));
  });
  app.setErrorHandler((error: FastifyError, _request, out) => {
    const code = error instanceof TooLongError ? 'context_length_exceeded' : null;
    return out.code(error.statusCode ?? 500).send(errorBody(error.message, code));
  });
  return app;
}

/** The packages of both OpenAI and Anthropic read it. */
function errorBody(message: string, code: string | null): JsonObject {
  return { type: 'error', error: { message, type: 'invalid_request_error', param: null, code } };
}
