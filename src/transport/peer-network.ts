/** Network between nodes: its interface, and typed requests over it with one codec for replies and errors. */
import { ApiError } from '../base/errors.ts';
import { hedge } from './hedge.ts';

export const RequestKind = {
  /** A command for the leader of its group; the only kind with a codec of its own (replication/proposal-codec.ts). */
  propose: 1,
  /** A read of a context, for a node that hosts no replica of its group. */
  read: 2,
  /** The topology table, for a node without a replica of it. */
  topology: 3,
  /** Status of a node: disk, leaderships, links, damaged replicas. */
  status: 4,
  /** A page of the contexts of some groups, for a listing on another node. */
  list: 5,
  /** Whether a replica has applied an erasure, and removed every trace of it. */
  erase: 6,
  /** Hashes of a replica's state, to find replicas that diverged. */
  compare: 7,
  /** Metrics of the last hour that a node has sampled. */
  history: 8,
  /** The contexts of a tenant in some groups. */
  census: 9,
  /** Sums of the model calls in some groups. */
  costs: 10,
  /** Somebody follows or stops a model call that the other node may be making. */
  attention: 11,
  /** The answers in some groups that have certain marks. */
  marks: 12,
  /** The tenants or applications in some groups, with their sums. */
  accounts: 13,
  /** A page of the changes of some groups. */
  changes: 14,
  /** The newest changes of some groups, for all streams of the feed on another node. */
  live: 15,
  /** The pieces of a context that are near the question of a turn. */
  meaning: 16,
  /** Entries of the register of erased people. */
  erasedPeople: 17,
  /** What a node's database has of the archive. */
  archive: 20,
  /** A step of a comparison with the archive, or of its detachment. */
  survey: 21,
  /** The positions in the archive that a node has acknowledged. */
  archiveAcked: 22,
} as const;
export type RequestKind = (typeof RequestKind)[keyof typeof RequestKind];

/** 'link_down': certainly not delivered. 'lost': sent, but the link broke or the time ran out before an answer. */
export type RequestFailure = 'link_down' | 'lost' | 'remote_error';
export type RequestDone = (failure: RequestFailure | null, answer: Uint8Array | null) => void;

/** Calls `reply` once, now or later, or returns a promise of the answer. A throw or rejection answers remote_error. */
export type RequestHandler = (body: Uint8Array, reply: (answer: Uint8Array) => void) => void | Promise<Uint8Array>;

export interface PeerNetwork {
  /** `done` is called exactly once. Requests made in one turn of the event loop share a frame. */
  request(node: string, kind: RequestKind, body: Uint8Array, timeoutMs: number, done: RequestDone): void;
  /** Each kind has one handler. */
  handle(kind: RequestKind, handler: RequestHandler): void;
  isUp(node: string): boolean;
  /** Names of peers with a live, authenticated link. */
  up(): readonly string[];
}

/** Share of the caller's timeout that the other node gets, so that its refusal arrives in time. */
const REMOTE_TIMEOUT_SHARE = 0.8;

/**
 * Requests of one kind. Every node serves the kind that it sends, so both sides share the types. A request is JSON. A
 * reply is the u32 length of a JSON head, the head, and the reply's `body: Buffer`, if it has one, as raw bytes.
 */
export class PeerRequests<Request extends object, Reply extends object> {
  private readonly network: Pick<PeerNetwork, 'request'>;
  private readonly kind: RequestKind;

  /** `serve` answers other nodes. Its ApiErrors reach the caller as they are; raft_unavailable sends the caller to the next host. */
  constructor(network: Pick<PeerNetwork, 'request' | 'handle'>, kind: RequestKind, serve: (request: Request, timeoutMs: number) => Reply | Promise<Reply>) {
    this.network = network;
    this.kind = kind;
    network.handle(kind, async (bytes) => {
      const { request, timeoutMs } = JSON.parse(Buffer.from(bytes).toString()) as { request: Request; timeoutMs: number };
      try {
        return encodeAnswer((await serve(request, timeoutMs)) as { body?: Buffer });
      } catch (error) {
        if (error instanceof ApiError) return encodeFrame({ error: error.toBody(), retryAfterSeconds: error.retryAfterSeconds });
        throw error;
      }
    });
  }

  /** Throws the other node's ApiError, or raft_unavailable if it gives no valid answer. */
  send(node: string, request: Request, timeoutMs: number): Promise<Reply> {
    return new Promise((resolve, reject) => {
      const bytes = Buffer.from(JSON.stringify({ request, timeoutMs: Math.floor(timeoutMs * REMOTE_TIMEOUT_SHARE) }));
      this.network.request(node, this.kind, bytes, timeoutMs, (_failure, answer) => {
        const reply = answer === null ? null : decodeAnswer(answer);
        if (reply instanceof ApiError) reject(reply);
        else if (reply === null) reject(new ApiError('raft_unavailable', `Node ${node} did not answer. Retry.`));
        else resolve(reply as Reply);
      });
    });
  }

  /**
   * The first answer of a host until `deadline` (performance.now). The next host is asked when one fails, or has used an equal
   * share of the time that is left.
   */
  async sendToAny(hosts: readonly string[], request: Request, deadline: number): Promise<Reply> {
    const [host, ...others] = hosts;
    const timeoutMs = Math.floor(deadline - performance.now());
    if (host === undefined || timeoutMs <= 0) throw new ApiError('raft_unavailable', 'No node that hosts this Raft group can be reached. Retry.');
    const answer = this.send(host, request, timeoutMs);
    if (others.length === 0) return answer;
    return hedge(answer, { afterMs: timeoutMs / hosts.length, isTransient, read: () => this.sendToAny(others, request, deadline) });
  }
}

/** Another host may reach the leader, or have less to do. */
function isTransient(error: unknown): boolean {
  return error instanceof ApiError && (error.code === 'raft_unavailable' || error.code === 'overloaded');
}

function encodeAnswer(reply: { readonly body?: Buffer }): Buffer {
  const { body, ...fields } = reply;
  return encodeFrame({ fields }, body);
}

function encodeFrame(head: object, body: Buffer = Buffer.alloc(0)): Buffer {
  const text = Buffer.from(JSON.stringify(head));
  const length = Buffer.alloc(4);
  length.writeUInt32BE(text.length);
  return Buffer.concat([length, text, body]);
}

/** The reply or the ApiError; null for an answer that this version cannot read. */
function decodeAnswer(answer: Uint8Array): object | null {
  const bytes = Buffer.from(answer.buffer, answer.byteOffset, answer.length);
  try {
    const end = 4 + bytes.readUInt32BE(0);
    const { fields, error, retryAfterSeconds } = JSON.parse(bytes.toString('utf8', 4, end)) as { fields?: object; error?: unknown; retryAfterSeconds?: number | null };
    return fields === undefined ? ApiError.fromBody(error, retryAfterSeconds ?? undefined) : { ...fields, body: bytes.subarray(end) };
  } catch {
    return null;
  }
}
