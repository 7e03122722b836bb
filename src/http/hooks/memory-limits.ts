/**
 * Bounds the memory of large request bodies and large answers, in total and per client. Bodies and answers up to
 * SMALL_BYTES are not counted: the number of connections bounds them.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest, preValidationHookHandler } from 'fastify';
import { disconnected } from '../../base/errors.ts';
import { FairQueue, type ClientName } from '../../base/fair-queue.ts';
import { BodyPlace, SMALL_BYTES } from './body-place.ts';
import { whileConnected } from './callers.ts';
import { hasKnownEncoding, isPacked, PACKING_RATIO, Unpacker } from './packed-bodies.ts';
import { UnknownLength } from './unknown-length.ts';
import { WaitingBodies } from './waiting-bodies.ts';
import { callsModel, describeCall, isReading } from './rights.ts';
import { unsupportedMediaType } from '../error-answers.ts';

declare module 'fastify' {
  interface FastifyRequest {
    /** Null if the body is not counted. */
    bodyPlace: BodyPlace | null;
  }
}

export { SMALL_BYTES };
/** All running bodies together: so many of the largest size, up to this sum. Half of it per client. A larger body runs alone. */
const BODIES_MAX = 8;
const BODIES_BYTES_MAX = 64 * 1024 * 1024;
/** Waiting bodies, which take no memory yet: so many times more. */
const BODIES_WAITING_MAX = 64;
/** Bodies without a length, while they arrive: this part of the running ones, and half of it per client. */
const BODIES_GROWING_PART = 1 / 4;
/** Bodies of calls that wait for a model: so many times the running ones. */
const BODIES_KEPT_MAX = 4;
/** A call for a model waits so many times longer for room: its program expects to wait, and may not retry. */
const MODEL_PATIENCE = 4;
/** One answer has at most 64 MiB. */
const ANSWERS_BYTES_MAX = 128 * 1024 * 1024;
/** A client that has not read a large answer by then is disconnected. */
const READ_ANSWER_MS = 60_000;
/** Time for a client to read why its body was refused. */
const READ_REFUSAL_MS = 1000;
const CONTENT_TYPE_MAX = 100;
/** No two parts match the same characters, so matching takes linear time. */
const JSON_IN_UTF_8 = /^application\/json[ \t]*(;[ \t]*(charset=("utf-8"|utf-8)[ \t]*)?)*$/i;

interface MemoryLimits {
  readonly bodyBytesMax: number;
  /** Longest wait for room. */
  readonly waitMs: number;
  readonly clientOf: (request: FastifyRequest) => string;
}

/**
 * Bounds the bodies of all routes registered on `api` afterwards. A large body is read only once there is room for it, and
 * counts until its request is answered, or waits for a model. Call it after the hook that checks keys.
 */
export function limitBodies(api: FastifyInstance, { bodyBytesMax, waitMs, clientOf }: MemoryLimits): void {
  const running = Math.min(BODIES_MAX * bodyBytesMax, BODIES_BYTES_MAX);
  const queue = new FairQueue({
    what: 'large request bodies',
    running,
    runningPerClient: running / 2,
    waiting: BODIES_WAITING_MAX * running,
    waitingPerClient: (BODIES_WAITING_MAX / 4) * running,
  });
  const pool = BODIES_GROWING_PART * running;
  const growing = new FairQueue({ what: 'bodies without a length', running: pool, runningPerClient: pool / 2, waiting: 0, waitingPerClient: 0 });
  const waiting = new WaitingBodies(BODIES_KEPT_MAX * running);
  const unpacker = new Unpacker(bodyBytesMax);
  api.decorateRequest('bodyPlace', null);
  const unpack: preValidationHookHandler = (request, _reply, done) => {
    if (isPacked(request)) unpacker.unpack(request, () => clientOf(request)).then(() => done(), done);
    else done();
  };
  api.addHook('onRoute', (route) => {
    if (callsModel({ call: describeCall(route) })) route.preValidation = [unpack, route.preValidation ?? []].flat();
  });
  api.addHook('onRequest', (request, reply, done) => {
    const announced = announcedBytes(request);
    // A small call for a model may be compressed, or get a large window.
    const isForModel = callsModel(request);
    if (announced !== null && announced <= SMALL_BYTES && !isForModel) return done();
    const bytesMax = request.routeOptions.bodyLimit ?? bodyBytesMax;
    // fastify refuses a larger body unread.
    if (announced !== null && announced > bytesMax) return done();
    const room = { queue, waiting, client: () => clientOf(request), waitMs: isForModel ? MODEL_PATIENCE * waitMs : waitMs };
    const place = new BodyPlace(room, reply.raw);
    request.bodyPlace = place;
    reply.raw.once('close', () => place.release());
    if (announced === null) return done();
    place.grow(isPacked(request) ? Math.min(bytesMax, PACKING_RATIO * announced) : announced).then(() => {
      if (!reply.raw.closed) done();
    }, (error: Error) => {
      leaveUnread(request, reply);
      done(error);
    });
  });
  api.addHook('preParsing', (request, reply, payload, done) => {
    const { bodyPlace: place } = request;
    if (place === null || announcedBytes(request) !== null) return done(null, payload);
    const body = new UnknownLength({
      place,
      growing,
      client: () => clientOf(request),
      bytesMax: request.routeOptions.bodyLimit ?? bodyBytesMax,
      waitAsLarge: () => request.waitAsLarge?.(),
    });
    body.once('error', () => leaveUnread(request, reply));
    reply.raw.once('close', () => {
      // The error ends fastify's parser, so that the call still gets its audit line.
      body.destroy(reply.raw.writableEnded ? undefined : disconnected());
      // Node.js discards the rest of a body only if nothing reads it.
      payload.unpipe(body).resume();
    });
    // Not `pipeline`, which would close the connection before the client has got its refusal.
    done(null, payload.pipe(body));
  });
}

/** Length of the body that the node will read; null: unknown. It reads none of a GET, whatever the headers say. */
export function announcedBytes({ method, headers }: FastifyRequest): number | null {
  if (isReading(method)) return 0;
  return headers['transfer-encoding'] === undefined ? Number(headers['content-length'] ?? 0) : null;
}

/**
 * Closes the connection after its answer without reading the rest of the body. Closing a socket with unread data resets the
 * connection, so the client first gets time to read the answer.
 */
export function leaveUnread({ raw: request }: FastifyRequest, reply: FastifyReply): void {
  reply.header('connection', 'close');
  const { socket } = request;
  socket.destroySoon = () => {
    socket.end();
    // By then Node.js has resumed the request to discard its body.
    setImmediate(() => {
      request.pause();
      socket.pause();
    });
    setTimeout(() => socket.destroy(), READ_REFUSAL_MS).unref();
  };
}

/** Accepts bodies as bytes, and only JSON in UTF-8. */
export function acceptOnlyJson(app: FastifyInstance): void {
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('application/json', { parseAs: 'buffer' }, (request, body, done) => {
    const { 'content-type': type = '' } = request.headers;
    const isJson = type === 'application/json' || (type.length <= CONTENT_TYPE_MAX && JSON_IN_UTF_8.test(type));
    if (isJson && hasKnownEncoding(request)) done(null, body);
    else done(unsupportedMediaType(), undefined);
  });
}

/**
 * Bounds large answers until their clients have read them. The size is known only once an answer is made, so one without
 * room is dropped and made again when there is room.
 */
export class LargeAnswers {
  private readonly limits: Omit<MemoryLimits, 'bodyBytesMax'>;
  private readonly queue = new FairQueue({
    what: 'large answers',
    running: ANSWERS_BYTES_MAX,
    runningPerClient: ANSWERS_BYTES_MAX / 2,
    waiting: 64 * ANSWERS_BYTES_MAX,
    waitingPerClient: 16 * ANSWERS_BYTES_MAX,
  });

  constructor(limits: Omit<MemoryLimits, 'bodyBytesMax'>) {
    this.limits = limits;
  }

  /** Resolves to the result of `make` once there is room for its body. Rejects with ApiError overloaded. */
  hold<A extends { readonly body: Buffer }>(request: FastifyRequest, reply: FastifyReply, make: (client: ClientName) => Promise<A>): Promise<A> {
    const client = whileConnected(request, () => this.limits.clientOf(request));
    // Not async: the variables of an async function would keep the answer in memory while its client waits.
    return make(client).then((answer) => {
      const bytes = answer.body.length;
      if (bytes <= SMALL_BYTES) return answer;
      const leave = this.queue.tryEnter(client, bytes);
      if (leave === null) return this.remake(reply, client, { bytes, make });
      leaveOnceRead(reply, leave);
      return answer;
    });
  }

  private async remake<A>(reply: FastifyReply, client: ClientName, { bytes, make }: { bytes: number; make: (client: ClientName) => Promise<A> }): Promise<A> {
    leaveOnceRead(reply, await this.queue.enterWithin(this.limits.waitMs, client, bytes));
    // Throws if the client has disconnected.
    client();
    return make(client);
  }
}

/** Disconnects a client that stops reading an answer that is read from disk as it goes. */
export function limitStalls({ raw }: FastifyReply): void {
  raw.setTimeout(READ_ANSWER_MS, () => raw.destroy());
}

function leaveOnceRead({ raw }: FastifyReply, leave: () => void): void {
  if (raw.closed) return leave();
  const timer = setTimeout(() => raw.destroy(), READ_ANSWER_MS);
  raw.once('close', () => {
    clearTimeout(timer);
    leave();
  });
}
