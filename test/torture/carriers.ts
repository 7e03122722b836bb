/** Sends half of the appends, windows and tails over the JavaScript client's call sockets. */
import { sendBySocket } from '../../sdk/src/client/call-socket.ts';
import { Deadline } from '../../sdk/src/client/transport.ts';
import type { Dice } from '../providers/simulation/dice.ts';
import { call, parse, type Answer, type NodeProcess } from '../support/processes.ts';
import { PATIENCE_MS, type Journal } from './journal.ts';

const SOCKET_SHARE = 0.5;
const KINDS = new Map<string, 'append' | 'window' | 'tail'>([
  ['POST messages', 'append'],
  ['GET context', 'window'],
  ['GET tail', 'tail'],
]);
const ROUTE = /^\/v1\/contexts\/[^/]+\/([^/]+)$/;

type Request = { method: string; body: unknown; headers: Record<string, string> };

export class Carriers {
  readonly #journal: Journal;
  readonly #dice: Dice;
  /**
   * Running nodes that take sockets, by URL. After a refused handshake the client uses HTTP for a
   * minute, which would hide several faults. So a socket is tried only once its node has answered.
   */
  readonly #nodes = new Map<string, { hasAnswered: boolean }>();

  constructor(journal: Journal, dice: Dice) {
    this.#journal = journal;
    this.#dice = dice;
  }

  add({ url }: NodeProcess): void {
    this.#nodes.set(url, { hasAnswered: false });
  }

  /** Calls that are under way stay on the node's socket. */
  remove({ url }: NodeProcess): void {
    this.#nodes.delete(url);
  }

  /** One attempt, like `call`, by either carrier. */
  readonly call = async (address: string, method = 'GET', body?: unknown, headers = {}) => {
    const url = new URL(address);
    const node = this.#nodes.get(url.origin);
    const kind = KINDS.get(`${method} ${ROUTE.exec(url.pathname)?.[1]}`);
    const triesSocket = kind !== undefined && node?.hasAnswered && this.#dice.chance(SOCKET_SHARE);
    const bySocket = triesSocket ? await this.#bySocket(url, { method, body, headers }) : null;
    const answer = bySocket ?? (await call(address, method, body, headers));
    const carrier = bySocket === null ? 'HTTP' : 'socket';
    if (node !== undefined) node.hasAnswered = true;
    if (kind !== undefined) this.#journal.count(`${kind} by ${carrier}`);
    return { ...answer, carrier };
  };

  /** Null if the client has sent nothing, and leaves the call to HTTP. */
  async #bySocket(url: URL, { method, body, headers }: Request): Promise<Answer | null> {
    const deadline = new Deadline(PATIENCE_MS, undefined);
    try {
      const answer = await sendBySocket(url, {
        method,
        headers: body === undefined ? headers : { 'content-type': 'application/json', ...headers },
        body: body === undefined ? null : JSON.stringify(body),
        deadline,
        mayShareConnection: true,
      });
      if (answer === null) return null;
      const text = await answer.text();
      // The client's headers cannot be listed, and the model reads only this one.
      const known = new Headers({ 'fastpaca-node': answer.headers.get('fastpaca-node') ?? '' });
      return { status: answer.status, headers: known, text, json: parse(text) };
    } catch (error) {
      if (deadline.signal.aborted) this.#journal.fail(`no answer on a socket to ${method} ${url}`);
      this.#journal.count('call broken on a socket');
      throw error;
    } finally {
      deadline.end();
    }
  }
}
