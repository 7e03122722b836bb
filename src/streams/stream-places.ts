/**
 * Counts the connections that streams take, and refuses those beyond the node's limits. A client's
 * stream takes one place, and a second one if this node relays it. A stream that another node
 * relays takes one.
 */
import type { Duplex } from 'node:stream';
import { ApiError, disconnected } from '../base/errors.ts';

export interface StreamLimits {
  /** Streams of this node's clients. */
  readonly clients: number;
  /** Places of those streams, with their connections to other nodes. */
  readonly clientPlaces: number;
  /** Streams that other nodes relay. */
  readonly peers: number;
  /** Places of both kinds together. */
  readonly places: number;
  /** The setting or resource that bounds `clients`. */
  readonly limitedBy: string;
  /** The resource that bounds the places. */
  readonly placesLimitedBy: string;
}

/** The node's bound on all connections, which sees only incoming ones by itself. */
export interface OutgoingPlaces {
  /** Returns false if all connections are busy. */
  takeOutgoing(): boolean;
  releaseOutgoing(): void;
}

const RETRY = 'Use another node, or retry later.';

export class StreamPlaces {
  /** Sockets of clients with a stream, or that wait for one. */
  readonly clients = new Set<Duplex>();
  readonly peers = new Set<Duplex>();
  readonly #limits: StreamLimits;
  readonly #connections: OutgoingPlaces;
  /** Connections to other nodes, open or being dialed. */
  #relays = 0;

  constructor(limits: StreamLimits, connections: OutgoingPlaces) {
    this.#limits = limits;
    this.#connections = connections;
  }

  /** Throws ApiError overloaded, and for a closed socket, whose place nothing would free. */
  addClient(socket: Duplex): void {
    if (socket.destroyed) throw disconnected();
    const { clients, limitedBy } = this.#limits;
    if (this.clients.size >= clients) {
      const message = `This node has ${clients} open streams, the limit set by ${limitedBy}.`;
      throw new ApiError('overloaded', `${message} ${RETRY}`);
    }
    if (!this.#hasClientPlace) throw this.#noPlace('overloaded');
    this.clients.add(socket);
  }

  /** Takes the place of a connection to another node. Returns the refusal if there is none. */
  takeRelay(): ApiError | null {
    if (!this.#hasClientPlace) return this.#noPlace('overloaded');
    if (!this.#connections.takeOutgoing()) {
      const message = 'All connections of this node are busy, and relaying this stream needs one.';
      return new ApiError('overloaded', `${message} ${RETRY}`);
    }
    this.#relays++;
    return null;
  }

  releaseRelay(): void {
    this.#relays--;
    this.#connections.releaseOutgoing();
  }

  /** Throws ApiError raft_unavailable, so that the other node tries the next replica. */
  addPeer(socket: Duplex): void {
    const isFull = this.peers.size >= this.#limits.peers || !this.#hasPlace;
    if (isFull) throw this.#noPlace('raft_unavailable');
    this.peers.add(socket);
    socket.once('close', () => this.peers.delete(socket));
  }

  get #hasPlace(): boolean {
    return this.clients.size + this.#relays + this.peers.size < this.#limits.places;
  }

  get #hasClientPlace(): boolean {
    return this.#hasPlace && this.clients.size + this.#relays < this.#limits.clientPlaces;
  }

  #noPlace(code: 'overloaded' | 'raft_unavailable'): ApiError {
    const node = code === 'overloaded' ? 'This node' : 'A node that hosts this context';
    const message =
      `${node} has ${this.clients.size} open streams, and ${this.#relays + this.peers.size} ` +
      `connections for relayed streams, the limit set by ${this.#limits.placesLimitedBy}.`;
    return new ApiError(code, `${message} ${RETRY}`);
  }
}
