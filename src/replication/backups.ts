/**
 * Backups of a running cluster: streams of one group's state, with everything that was acknowledged before the request. The
 * chunks are those that rebuild replicas (storage/snapshot-chunks.ts). A node without a replica relays the stream of
 * another node. base/backup-stream.ts describes a stream, and archived-copy.ts its archived messages.
 */
import { Readable } from 'node:stream';
import type { FastifyInstance } from 'fastify';
import { Agent, request } from 'undici';
import type { GroupId } from '../../raft/types.ts';
import { backupHeaders, END, frame, wantsArchive, WITH_ARCHIVED, type RoundEnd } from '../base/backup-stream.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { ApiError, messageOf } from '../base/errors.ts';
import type { Rows } from '../contexts/index.ts';
import { FairQueue, type ClientName } from '../base/fair-queue.ts';
import type { Storage } from '../storage/index.ts';
import type { PeerDialer } from '../transport/index.ts';
import { ArchivedCopy, CopyError, TrimmedContexts, type CopySource } from './archived-copy.ts';
import type { Router } from './router.ts';
import type { SnapshotSender } from './snapshots.ts';

/** Streams of this node at once; half of SnapshotSender's sessions remain for replicas. */
const RUNNING_MAX = 4;
const WAITING_MAX = 64;
const CONNECT_MS = 2000;
/** A node that reads nothing for this long is disconnected. */
const STALLED_MS = 60_000;
const PATH = '/backup';
/** Snapshots of one stream. Each after the first needs only the archived messages of contexts that changed. */
const ROUNDS_MAX = 8;

type Chunk = Awaited<ReturnType<SnapshotSender['answer']>>;

interface GroupBackupsOptions extends Pick<CopySource, 'cold' | 'images'> {
  readonly storage: Pick<Storage, 'isPurgeHeldUp' | 'hasRowsAhead'>;
  readonly sender: SnapshotSender;
  readonly router: Pick<Router, 'hosts' | 'readsHere' | 'barrier'>;
  readonly appliedIndex: (group: GroupId) => number;
  /** host:port of the other nodes with a replica of the group, best first. */
  readonly addresses: (group: GroupId) => readonly string[];
  readonly dialer: Pick<PeerDialer, 'connector'>;
  readonly rowsOf: (context: string) => Rows;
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
  async open(group: GroupId, client: ClientName, withArchive: boolean): Promise<Readable> {
    if (group >= GROUP_COUNT) throw new ApiError('not_found', `There is no group ${group} with contexts: their numbers are 0 to ${GROUP_COUNT - 1}.`);
    const body = this.#options.router.readsHere(group) ? await this.#openHere(group, client, withArchive) : null;
    return body ?? this.#relay(group, withArchive);
  }

  close(): Promise<void> {
    return this.#agent.destroy();
  }

  /** Serves the groups of this node to other nodes. */
  mount(app: FastifyInstance): void {
    app.get<{ Querystring: { group?: string } }>(PATH, async ({ query, ip, headers }, reply) => {
      const body = await this.#openHere(Number(query.group), () => ip, wantsArchive(headers));
      if (body === null) throw gone();
      reply.raw.setTimeout(STALLED_MS, () => reply.raw.destroy());
      return reply.type('application/octet-stream').send(body);
    });
  }

  /** Null if this node has no intact replica of the group. */
  async #openHere(group: GroupId, client: ClientName, withArchive: boolean): Promise<Readable | null> {
    const { storage, sender, timeoutMs } = this.#options;
    // Before the queue: waiting for the disk holds no snapshot open.
    const index = await this.#durableIndex(group);
    if (index === null) return null;
    const leave = await this.#queue.enterWithin(timeoutMs, client);
    try {
      // A long backup always has a snapshot open, and erasures need a moment without one.
      if (storage.isPurgeHeldUp) throw new ApiError('overloaded', 'An erasure on this node goes first. Retry.');
      const first = await this.#firstChunk(group, index);
      const body = Readable.from(withArchive ? this.#rounds(group, first) : this.#snapshot(group, first, null), { objectMode: false });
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

  /** An index on this disk that covers all acknowledged writes; null without an intact replica. */
  async #durableIndex(group: GroupId): Promise<number | null> {
    const { sender, router, appliedIndex, timeoutMs } = this.#options;
    if (!router.hosts(group) || !(await router.barrier(group))) return null;
    const index = appliedIndex(group);
    if (!(await sender.reachDurable(group, index, timeoutMs))) throw new ApiError('raft_unavailable', 'The disk of this node is too slow for a backup now. Retry.');
    return index;
  }

  async #firstChunk(group: GroupId, index: number | null): Promise<Chunk> {
    if (index === null) throw gone();
    // The snapshot opens in this turn.
    if (this.#options.storage.hasRowsAhead(group)) throw new ApiError('overloaded', 'A large write in this group goes first. Retry.');
    const first = await this.#options.sender.answer(group, '', '');
    if (first.status === 429) throw new ApiError('overloaded', 'This node sends too many snapshots now. Retry.');
    // The replica may have been replaced by a new one, which is empty.
    if (first.status !== 200 || first.index < index) throw gone();
    return first;
  }

  /** Closes the snapshot at its end, so that reading the archive holds up no erasure. */
  async *#snapshot(group: GroupId, first: Chunk, trimmed: TrimmedContexts | null): AsyncGenerator<Uint8Array> {
    const { sender } = this.#options;
    const session = first.headers['x-session'] ?? '';
    try {
      for (let answer = first; ; ) {
        trimmed?.addChunk(answer.body, group);
        yield frame(answer.body);
        const next = answer.headers['x-next'];
        if (next === undefined) break;
        answer = await sender.answer(group, session, next);
        if (answer.status !== 200) throw new Error(`the snapshot of group ${group} was closed`);
      }
    } finally {
      await sender.end(session);
    }
    yield frame();
    yield Buffer.from(END);
  }

  async *#rounds(group: GroupId, first: Chunk): AsyncGenerator<Uint8Array> {
    const { sender, router, cold, images, rowsOf } = this.#options;
    const currentRows = async (context: string): Promise<Rows> => {
      if (!router.hosts(group) || !(await router.barrier(group))) throw gone();
      return rowsOf(context);
    };
    const copy = new ArchivedCopy({ cold, images, currentRows });
    yield frame(Buffer.from(WITH_ARCHIVED));
    for (let round = 1, chunk = first; ; round++) {
      const trimmed = new TrimmedContexts();
      yield* this.#snapshot(group, chunk, trimmed);
      let end: RoundEnd = { next: 'end' };
      try {
        for await (const block of copy.blocks(trimmed)) {
          await sender.pace(block.length);
          yield frame(block);
        }
        const lost = copy.lost(trimmed);
        if (lost.length > 0) end = { next: 'end', lost };
        if (!copy.covers(trimmed)) end = { next: 'round' };
        if (end.next === 'round' && round === ROUNDS_MAX) throw new CopyError('its archived messages are erased faster than they are copied', false);
      } catch (error) {
        end = { next: 'failure', message: messageOf(error), isPermanent: error instanceof CopyError && error.isPermanent };
      }
      yield frame();
      yield frame(Buffer.from(JSON.stringify(end)));
      if (end.next !== 'round') return;
      chunk = await this.#firstChunk(group, await this.#durableIndex(group));
    }
  }

  async #relay(group: GroupId, withArchive: boolean): Promise<Readable> {
    const [address] = this.#options.addresses(group);
    if (address === undefined) throw gone();
    const response = await request(`http://${address}${PATH}?group=${group}`, { dispatcher: this.#agent, headers: backupHeaders(withArchive) }).catch((error: unknown) => {
      throw new ApiError('raft_unavailable', `The node at ${address}, which has group ${group}, cannot be reached (${messageOf(error)}). Retry.`);
    });
    if (response.statusCode === 200) return response.body;
    throw ApiError.fromBody(await response.body.json().catch(() => null)) ?? gone();
  }
}

function gone(): ApiError {
  return new ApiError('raft_unavailable', 'No intact replica of this group can be reached now. Retry.');
}
