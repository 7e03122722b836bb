/** The answers of writes. Only a caller with the right `read` gets a window, settings or metadata. */
import { Readable } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { WINDOW_REQUEST, type Written } from '../../service/index.ts';
import { ApiError } from '../../base/errors.ts';
import { hasRight } from '../../base/rights.ts';
import { seqDetails } from '../hooks/audit-details.ts';
import { assertRight } from '../hooks/rights.ts';
import type { ApiRouteDeps } from '../operation.ts';
import { ref } from './schemas.ts';

export const WINDOW_FIELD = {
  window: {
    oneOf: [{ type: 'boolean' }, WINDOW_REQUEST],
    description: 'Answer with the window as it is right after this write.',
  },
} as const;

export const WINDOW_ANSWER = {
  window: ref('AnyWindow'),
  window_error: ref('Error'),
} as const;

const END = Buffer.from('}\n');
/** The fields of a context that a caller without `read` gets. */
const STATE = [
  'id',
  'status',
  'version',
  'config_revision',
  'last_seq',
  'created_at',
  'updated_at',
];
export const WITHOUT_READ = `Without the right read, the answer has only ${STATE.join(', ')}.`;

/** The JSON of a changed context, as far as the caller may see it. */
export function shownContext({ grant }: FastifyRequest, context: Buffer): Buffer {
  if (hasRight(grant, 'read')) return context;
  return Buffer.from(`${JSON.stringify(JSON.parse(context.toString()), STATE)}\n`);
}

/** Sends the answer of an append, a rewind or the end of a draft, with the window if it was asked for. */
export async function sendWritten(
  { store, answers, sender, meaning }: ApiRouteDeps,
  reply: FastifyReply,
  { body, seqs, replayed, window }: Written,
): Promise<void> {
  reply.request.audited = seqDetails(seqs);
  if (replayed) reply.header('idempotent-replayed', 'true');
  const status = reply.statusCode;
  if (window === undefined) return void sender.send(reply, status, body);
  const request = reply.request as FastifyRequest<{ Params: { id: string } }>;
  const { id } = request.params;
  const members = body.slice(0, -END.length);
  try {
    assertRight(request.grant, 'read');
    const answer = await answers.hold(request, reply, (client) =>
      store.windowAfter(id, window, client, meaning?.windows),
    );
    // Without its line break.
    const line = { ...answer, body: answer.body.subarray(0, -1) };
    const text = store.attachments.render(id, line, window.request.attachments ?? 'inline');
    sender.send(reply, status, enclose(Buffer.from(`${members},"window":`), text));
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    // The write is applied, so its status must not invite a second one.
    sender.send(reply, status, `${members},"window_error":${JSON.stringify(error.toBody())}}\n`);
  }
}

function enclose(head: Buffer, text: Buffer | Readable): Buffer | Readable {
  if (!(text instanceof Readable)) return Buffer.concat([head, text, END]);
  async function* pieces(): AsyncGenerator<Buffer> {
    yield head;
    yield* text as Readable;
    yield END;
  }
  return Readable.from(pieces(), { objectMode: false });
}
