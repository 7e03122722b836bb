/**
 * Bounds the requests that one turn of the event loop reads. Node.js reads every socket that has
 * data before it runs a timer, so a crowd would silence Raft before its calls reach the door.
 *
 * At the bound, all client sockets are paused, and their data waits in the kernel. The next turns
 * resume them, a batch at a time. Below the bound, no socket is touched.
 */
import type { Socket } from 'node:net';

/** Far more than the door starts, so calls wait at the door, where clients take turns. */
export const READS_PER_TURN = 256;
/** Leaves capacity for other sockets, so that a batch alone does not reach the bound. */
const RESUMES_PER_TURN = READS_PER_TURN / 2;

export class ReadLimit {
  readonly #pausable: () => Iterable<Socket>;
  /** The oldest first. A resumed socket keeps its place until a poll could read it. */
  readonly #waiting = new Set<Socket>();
  #resumed: Socket[] = [];
  #reads = 0;
  #isTurnOpen = false;

  constructor(pausable: () => Iterable<Socket>) {
    this.#pausable = pausable;
  }

  /** Counts an event that a read of `socket` has caused: a request, a late body, or the end. */
  count(socket: Socket): void {
    // It has had its turn.
    if (!socket.isPaused()) this.#waiting.delete(socket);
    this.#openTurn();
    // At each multiple, because Node.js resumes a socket whose request is being read.
    if (++this.#reads % READS_PER_TURN === 0) this.#pauseAll();
  }

  /** Whether the socket may have a request that was not read because of the bound. */
  isWaiting(socket: Socket): boolean {
    return this.#waiting.has(socket);
  }

  /** For a socket that has closed, or that no longer carries HTTP. */
  forget(socket: Socket): void {
    this.#waiting.delete(socket);
  }

  #pauseAll(): void {
    for (const socket of this.#pausable()) {
      // A socket that backpressure has paused is not ours to resume.
      if (socket.isPaused()) continue;
      socket.pause();
      this.#waiting.add(socket);
    }
  }

  #openTurn(): void {
    if (this.#isTurnOpen) return;
    this.#isTurnOpen = true;
    setImmediate(this.#nextTurn);
  }

  readonly #nextTurn = (): void => {
    if (this.#reads < READS_PER_TURN) for (const socket of this.#resumed) this.forget(socket);
    this.#isTurnOpen = false;
    this.#reads = 0;
    this.#resumed = nextBatch(this.#waiting);
    for (const socket of this.#resumed) socket.resume();
    if (this.#waiting.size > 0) this.#openTurn();
  };
}

/** The oldest socket of each address comes first, so other nodes and probes pass a crowd. */
function nextBatch(waiting: ReadonlySet<Socket>): Socket[] {
  if (waiting.size === 0) return [];
  const oldest = new Map<string | undefined, Socket>();
  for (const socket of waiting) {
    if (!oldest.has(socket.remoteAddress)) oldest.set(socket.remoteAddress, socket);
    if (oldest.size === RESUMES_PER_TURN) break;
  }
  const batch = new Set(oldest.values());
  for (const socket of waiting) {
    if (batch.size === RESUMES_PER_TURN) break;
    batch.add(socket);
  }
  return [...batch];
}
