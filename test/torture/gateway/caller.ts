/**
 * The attempts of one turn. OpenAI's package retries by itself. When it gives up, or a stream
 * breaks, the program repeats the call, and marks that as a retry too.
 */
import assert from 'node:assert/strict';
import OpenAI, { APIError } from 'openai';
import { messageOf } from '../../../src/base/errors.ts';
import type { NodeProcess } from '../../support/processes.ts';
import { PASSING_STATUSES, type Client } from '../client.ts';
import { PATIENCE_MS } from '../journal.ts';
import { TIMEOUT_MS } from './assistant.ts';
import type { Turn } from './chat.ts';
import { request, type Reply } from './requests.ts';

/** Statuses that a fault, an erasure or the stand-in can cause. */
const EXPECTED_STATUSES = [...PASSING_STATUSES, 409, 502, 504];

export class Caller {
  readonly #client: Client;
  readonly #turn: Turn;
  readonly #openai: OpenAI;
  /** The node of each attempt. */
  readonly #nodes: NodeProcess[] = [];
  /** Ends the package's call, with its retries. */
  #abort = new AbortController();
  /** The error of the last call that the gateway has refused, or ended with an error event. */
  refusal: APIError | null = null;

  constructor(client: Client, turn: Turn) {
    this.#client = client;
    this.#turn = turn;
    this.#openai = new OpenAI({
      baseURL: client.site.cluster.node(0).url + turn.chat.baseUrl,
      apiKey: 'none',
      defaultHeaders: {
        'fastpaca-tenant': client.tenant,
        'fastpaca-user': turn.chat.user,
        'idempotency-key': turn.key,
      },
      fetch: (url, init) => this.#attempt(new URL(String(url)).pathname, init),
    });
  }

  /** Null if the turn is sent only once, and that attempt has failed. */
  async answer(): Promise<Reply | null> {
    const { journal } = this.#client;
    const began = performance.now();
    for (let repeats = 0; ; repeats++) {
      const reply = await this.call(repeats);
      if (reply !== null) journal.measure('turn', began);
      if (reply !== null || this.#turn.isSentOnce) return reply;
      const problem = `no answer to ${this.#name}, last refused with: ${this.refusal?.message}`;
      assert.ok(performance.now() - began < PATIENCE_MS, problem);
      await journal.sleep(300);
      journal.count('retry by the program');
    }
  }

  /** One call of the package. The timeout grows with `repeats`, for a slow machine. */
  async call(repeats: number): Promise<Reply | null> {
    const { journal } = this.#client;
    const timeout = TIMEOUT_MS * (1 + repeats);
    const abort = new AbortController();
    this.#abort = abort;
    const headers = repeats > 0 ? { 'x-stainless-retry-count': String(repeats) } : {};
    const options = { timeout, headers, signal: abort.signal };
    // The package's timeout ends when a stream begins.
    let silence: NodeJS.Timeout | undefined;
    const onProgress = (): void => {
      clearTimeout(silence);
      silence = setTimeout(() => abort.abort(), timeout);
    };
    const since = performance.now();
    const reply = await request(this.#turn, { openai: this.#openai, options, onProgress })
      .catch((error: unknown) => this.#failed(error))
      .finally(() => clearTimeout(silence));
    journal.note(`${this.#name} ends with ${reply?.text ?? 'no answer'}`);
    if (reply === null) {
      this.#turn.hasLeft ||= abort.signal.aborted;
      return null;
    }
    this.#client.search(this.#name, reply.text, since);
    this.#announceAnswer();
    return reply;
  }

  get #name(): string {
    return `${this.#turn.id} of ${this.#turn.chat.name}`;
  }

  async #attempt(path: string, init: RequestInit | undefined): Promise<Response> {
    const { site, journal, dice } = this.#client;
    const turn = this.#turn;
    if (journal.ended.signal.aborted || (turn.isSentOnce && turn.attempts > 0)) {
      this.#abort.abort();
      throw new Error('the program sends no further attempt');
    }
    const node = site.balancer.next(this.#nodes.at(-1), dice);
    this.#nodes.push(node);
    const what = `${this.#name}, attempt ${++turn.attempts} at ${node.name}`;
    journal.note(`${what}, key ${turn.key}: ${path} ${init?.body}`);
    if (turn.attempts > 1) journal.count('attempt repeated');
    try {
      const response = await fetch(node.url + path, init);
      const isReplayed = response.headers.has('idempotent-replayed');
      if (isReplayed) journal.count('answer replayed');
      const text = response.ok ? '' : await response.clone().text();
      journal.note(`${what}: ${response.status} ${isReplayed ? 'replayed' : text.trim()}`);
      // The package would hide a wrong status behind its retry.
      const isExpected = response.ok || EXPECTED_STATUSES.includes(response.status);
      const isPurged = turn.chat.isPurged && response.status === 404;
      if (!isExpected && !isPurged) journal.fail(`${what} is answered ${response.status}: ${text}`);
      if (!response.ok || !turn.losesAnswer) return response;
      turn.losesAnswer = false;
      await response.text();
      throw new Error('the balancer has dropped the answer');
    } catch (error) {
      turn.hasLeft ||= init?.signal?.aborted === true;
      journal.note(`${what}: ${messageOf(error)}`);
      throw error;
    }
  }

  #failed(error: unknown): null {
    this.#client.journal.note(`${this.#name} fails: ${messageOf(error)}`);
    // Errors of the connection have no headers.
    if (error instanceof APIError && error.headers !== undefined) this.refusal = error;
    return null;
  }

  #announceAnswer(): void {
    const { site, journal } = this.#client;
    const { balancer } = site;
    const node = this.#nodes.at(-1) ?? assert.fail();
    if (this.#nodes.some((one) => one === balancer.frozen && one !== node)) {
      journal.count('answer before a node woke');
    }
    balancer.emit('answer');
  }
}
