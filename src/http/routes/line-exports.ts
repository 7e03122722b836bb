/**
 * GET …/messages as application/x-ndjson: the whole range, one message per line, at the client's pace. An answer ends with
 * the last chunk or is visibly cut off, so a partial one never looks complete.
 */
import { Readable } from 'node:stream';
import { TLSSocket } from 'node:tls';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { FairQueue } from '../../base/fair-queue.ts';
import type { Consistency, MessageExport } from '../../queries/index.ts';
import type { ExportQuery } from '../../service/index.ts';
import type { ApiRouteDeps } from '../operation.ts';

const LINES_TYPE = 'application/x-ndjson';
/** Running exports. Each holds a slice of some 256 KiB. None waits, because their duration depends on clients. */
const EXPORTS_MAX = 64;
export const EXPORTS_PER_CLIENT_MAX = 4;
/** A client that reads nothing for this long is disconnected. */
const STALLED_MS = 60_000;
/** Exports that are still running this long after a stop began are cut off; clients resume at another node. */
const CLOSING_GRACE_MS = 2_000;

export class LineExports {
  private readonly deps: ApiRouteDeps;
  private readonly open = new Set<Readable>();
  private readonly queue = new FairQueue({ what: 'exports', running: EXPORTS_MAX, runningPerClient: EXPORTS_PER_CLIENT_MAX, waiting: 0, waitingPerClient: 0 });

  constructor(deps: ApiRouteDeps) {
    this.deps = deps;
  }

  /** Call when the node begins to stop. */
  close(): void {
    setTimeout(() => {
      for (const body of this.open) body.destroy(new Error('the node is stopping'));
    }, CLOSING_GRACE_MS).unref();
  }

  /** Throws ApiError before the first byte. */
  async send(request: FastifyRequest, reply: FastifyReply, { id, range, consistency }: { id: string; range: ExportQuery; consistency: Consistency }): Promise<FastifyReply> {
    const leave = await this.queue.enter(() => this.deps.clientOf(request));
    try {
      return this.stream(request, reply, { id, opened: await this.deps.store.openExport(id, range, consistency), leave });
    } catch (error) {
      leave();
      throw error;
    }
  }

  /** Calls `leave` once the export has ended. */
  private stream(request: FastifyRequest, reply: FastifyReply, { id, opened, leave }: { id: string; opened: MessageExport; leave: () => void }): FastifyReply {
    const { appliedIndex, slices } = opened;
    if (appliedIndex !== null) reply.header('x-applied-index', String(appliedIndex));
    this.deps.metrics.requestAnswered(200);
    reply.code(200).header('content-type', LINES_TYPE);
    if (request.method === 'HEAD') {
      leave();
      return reply.send(Buffer.alloc(0));
    }
    const body = Readable.from(slices, { objectMode: false });
    this.open.add(body);
    body.once('close', () => {
      this.open.delete(body);
      leave();
    });
    body.once('error', (error) => {
      this.deps.logger.warn({ type: 'export_cut_off', context_id: id, err: error }, 'export cut off');
      // HTTP/1.0 has no chunks, so only the connection shows that the answer is partial: by a reset or, as TLS sockets cannot
      // be reset, by the missing close_notify.
      const { httpVersion, socket } = request.raw;
      if (httpVersion !== '1.0') return;
      if (socket instanceof TLSSocket) socket.destroy();
      else socket.resetAndDestroy();
    });
    reply.raw.setTimeout(STALLED_MS, () => body.destroy(new Error(`the client read nothing for ${STALLED_MS} ms`)));
    return reply.send(body);
  }
}
