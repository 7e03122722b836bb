/** A client of one tenant. It records every attempt, and searches every answer for markers. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type { Dice } from '../providers/simulation/dice.ts';
import { call, type Answer, type NodeProcess } from '../support/processes.ts';
import { PATIENCE_MS, type Journal } from './journal.ts';
import type { Site } from './site.ts';

/** A silent node is left after this time. It may still apply the request, much later. */
const HEDGE_MS = 1500;
/** An erasure of a person or a family writes to every group. Repeated sooner, it never gets to end. */
const ERASURE_HEDGE_MS = 15_000;

/** A node answers 408 if it froze for 10 s between accepting a connection and reading it. */
export const PASSING_STATUSES = [408, 429, 503];

export type Request = readonly [method: string, path: string, body?: object, key?: string];

export class Client {
  readonly site: Site;
  readonly journal: Journal;
  readonly tenant: string;
  readonly dice: Dice;
  /** Attempts to write that may have been applied without an answer that says so. */
  doubts = 0;
  /** The user in whose name it writes. */
  person: string | null = null;
  #settledDoubts = 0;
  #underWay = 0;

  constructor(site: Site, tenant: string, dice: Dice) {
    [this.site, this.journal, this.tenant, this.dice] = [site, site.journal, tenant, dice];
  }

  /** Judges any answer to a request that began at `since`. */
  search(what: string, text: string, since: number): void {
    for (const { word, marker } of this.site.markers.find(text)) {
      assert.ok(marker.tenant === this.tenant, `tenants crossed: ${what} has ${word}`);
      assert.ok(!marker.isErased(since), `erased content in an answer: ${what} has ${word}`);
      this.journal.count('marker in an answer');
    }
  }

  /** One attempt. Without a final answer, it returns whether the request may have arrived. */
  async ask(node: NodeProcess, [method, path, body, key]: Request): Promise<Answer | boolean> {
    const headers = {
      'fastpaca-tenant': this.tenant,
      ...(this.person && { 'fastpaca-user': this.person }),
      ...(key && { 'idempotency-key': key }),
    };
    const what = `${method} ${path} of ${this.tenant} at ${node.name}`;
    const since = performance.now();
    const asked = this.journal.track(what, call(node.url + path, method, body, headers));
    const answer = await asked.catch((error: Error) => String(error.cause ?? error));
    const result = typeof answer === 'string' ? answer : `${answer.status} ${answer.text}`;
    const sent = `${what} ${JSON.stringify(body ?? '').slice(0, 200)}`;
    const ms = Math.round(performance.now() - since);
    this.journal.note(`${sent} took ${ms} ms: ${result.slice(0, 400).replace(/[^ -~]/g, '')}`);
    if (typeof answer === 'string') return !answer.includes('ECONNREFUSED');
    assert.ok(answer.status !== 500, `internal error: ${what}: ${answer.text}`);
    this.search(what, answer.text, since);
    return PASSING_STATUSES.includes(answer.status) || answer;
  }

  /** Repeats the request at one node after the other. `statuses`: those that are right, if any. */
  async send(request: Request, ...statuses: number[]): Promise<Answer> {
    const [[method, path], began, { cluster }] = [request, performance.now(), this.site];
    const what = `${method} ${path} of ${this.tenant}`;
    const hedgeMs = /[?&](purge|erase)=true/.test(path) ? ERASURE_HEDGE_MS : HEDGE_MS;
    for (let i = this.dice.between(0, cluster.nodes.length - 1); ; i++) {
      const attempt = this.ask(cluster.node(i % cluster.nodes.length), request);
      this.#underWay++;
      void this.journal.watch(attempt).then(() => this.#underWay--);
      const answer = await Promise.race([attempt, delay(hedgeMs * (1 + (i >> 3)), true)]);
      if (typeof answer !== 'boolean') {
        this.journal.measure(/^POST \S+messages /.test(what) ? 'append' : 'call', began);
        if (statuses.length === 0 || statuses.includes(answer.status)) return answer;
        assert.fail(`${what} is answered ${answer.status}, not ${statuses}: ${answer.text}`);
      }
      if (answer && method !== 'GET') this.doubts++;
      assert.ok(performance.now() - began < PATIENCE_MS, `no final answer to ${what}`);
      await this.journal.sleep(100);
    }
  }

  /** Repeats an erasure until it is complete. */
  erase(path: string): Promise<void> {
    return this.journal.until(`DELETE ${path} of ${this.tenant} to be complete`, async () => {
      const { status } = await this.send(['DELETE', path], 202, 204);
      if (status === 202) await this.journal.sleep(500);
      return status === 204;
    });
  }

  /**
   * Waits until no earlier attempt can arrive any more. A late delete or purge is rightly applied
   * again, as is a late append whose key was erased, and the model would not know when.
   */
  async settle(): Promise<void> {
    if (this.#settledDoubts === this.doubts) return;
    const isQuiet = (): boolean => this.site.phase.isCalm && this.#underWay === 0;
    await this.journal.until('earlier attempts to end', isQuiet);
    this.#settledDoubts = this.doubts;
  }
}
