/**
 * Backups of a running cluster: streams of one group's state, with everything that was acknowledged before the request. The
 * chunks are those that rebuild replicas (storage/snapshot-chunks.ts). A node without a replica relays the stream of
 * another node.
 *
 *   stream = for each chunk: length u32, chunk; then length 0 and END
 */
import { Readable } from 'node:stream';
import type { FastifyInstance } from 'fastify';
import { Agent, request } from 'undici';
import type { GroupId } from '../../raft/types.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { ApiError, messageOf } from '../base/errors.ts';
import { FairQueue, type ClientName } from '../ingest/index.ts';
import type { Storage } from '../storage/index.ts';
import type { PeerDialer } from '../transport/index.ts';
import type { Router } from './router.ts';
import type { SnapshotSender } from './snapshots.ts';

/** Ends a complete stream. A proxy may hide that a connection broke. */
const END = 'complete';
/** Streams of this node at once; half of SnapshotSender's sessions remain for replicas. */
const RUNNING_MAX = 4;
const WAITING_MAX = 64;
const CONNECT_MS = 2000;
/** A node that reads nothing for this long is disconnected. */
const STALLED_MS = 60_000;
const PATH = '/backup';

interface GroupBackupsOptions {
  readonly storage: Pick<Storage, 'isPurgeHeldUp'>;
  readonly sender: SnapshotSender;
  readonly router: Pick<Router, 'hosts' | 'barrier'>;
  readonly appliedIndex: (group: GroupId) => number;
  /** host:port of the other nodes with a replica of the group, best first. */
  readonly addresses: (group: GroupId) => readonly string[];
  readonly dialer: Pick<PeerDialer, 'connector'>;
  readonly timeoutMs: number;
}

export class GroupBackups {
  readonly #options: GroupBackupsOptions;
  readonly #agent: Agent;
  readonly #queue = new FairQueue({ what: 'backups', running: RUNNING_MAX, runningPerClient: RUNNING_MAX, waiting: WAITING_MAX, waitingPerClient: WAITING_MAX });

  constructor(options: GroupBackupsOptions) {
    this.#options = options;
    this.#agent = new Agent({ connect: options.dialer.connector(CONNECT_MS) });
  }

  /** Throws ApiError. A stream that fails later ends without END. */
  async open(group: GroupId, client: ClientName): Promise<Readable> {
    if (group >= GROUP_COUNT) throw new ApiError('not_found', `There is no group ${group} with contexts: their numbers are 0 to ${GROUP_COUNT - 1}.`);
    return (await this.#openHere(group, client)) ?? this.#relay(group);
  }

  close(): Promise<void> {
    return this.#agent.destroy();
  }

  /** Serves the groups of this node to other nodes. */
  mount(app: FastifyInstance): void {
    app.get<{ Querystring: { group?: string } }>(PATH, async ({ query, ip }, reply) => {
      try {
        const body = await this.#openHere(Number(query.group), () => ip);
        if (body === null) throw gone();
        reply.raw.setTimeout(STALLED_MS, () => reply.raw.destroy());
        return await reply.type('application/octet-stream').send(body);
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        return reply.code(error.status).send(error.toBody());
      }
    });
  }

  /** Null if this node has no intact replica of the group. */
  async #openHere(group: GroupId, client: ClientName): Promise<Readable | null> {
    const { storage, sender, router, appliedIndex, timeoutMs } = this.#options;
    if (!router.hosts(group) || !(await router.barrier(group))) return null;
    // Before the queue: waiting for the disk holds no snapshot open.
    const index = appliedIndex(group);
    if (!(await sender.reachDurable(group, index, timeoutMs))) throw new ApiError('raft_unavailable', 'The disk of this node is too slow for a backup now. Retry.');
    const leave = await this.#queue.enterWithin(timeoutMs, client);
    try {
      // A long backup always has a snapshot open, and erasures need a moment without one.
      if (storage.isPurgeHeldUp) throw new ApiError('overloaded', 'An erasure on this node goes first. Retry.');
      const first = await sender.answer(group, '', '');
      if (first.status === 429) throw new ApiError('overloaded', 'This node sends too many snapshots now. Retry.');
      // The replica may have been replaced by a new one, which is empty.
      if (first.status !== 200 || first.index < index) throw gone();
      const body = Readable.from(this.#frames(group, first), { objectMode: false });
      // Also if nothing was ever read.
      body.once('close', () => {
        leave();
        void sender.end(first.headers['x-session'] ?? '');
      });
      return body;
    } catch (error) {
      leave();
      throw error;
    }
  }

  async *#frames(group: GroupId, first: Awaited<ReturnType<SnapshotSender['answer']>>): AsyncGenerator<Uint8Array> {
    for (let answer = first; ; ) {
      yield length(answer.body.length);
      yield answer.body;
      const next = answer.headers['x-next'];
      if (next === undefined) break;
      answer = await this.#options.sender.answer(group, first.headers['x-session'] ?? '', next);
      if (answer.status !== 200) throw new Error(`the snapshot of group ${group} was closed`);
    }
    yield length(0);
    yield Buffer.from(END);
  }

  async #relay(group: GroupId): Promise<Readable> {
    const [address] = this.#options.addresses(group);
    if (address === undefined) throw gone();
    const response = await request(`http://${address}${PATH}?group=${group}`, { dispatcher: this.#agent }).catch((error: unknown) => {
      throw new ApiError('raft_unavailable', `The node at ${address}, which has group ${group}, cannot be reached (${messageOf(error)}). Retry.`);
    });
    if (response.statusCode === 200) return response.body;
    throw ApiError.fromBody(await response.body.json().catch(() => null)) ?? gone();
  }
}

function length(bytes: number): Buffer {
  const frame = Buffer.alloc(4);
  frame.writeUInt32BE(bytes);
  return frame;
}

function gone(): ApiError {
  return new ApiError('raft_unavailable', 'No intact replica of this group can be reached now. Retry.');
}
