/** A reader of a tenant's feed of changes. It keeps a copy of the listing from the feed alone. */
import assert from 'node:assert/strict';
import type { NodeProcess } from '../support/processes.ts';
import { SseClient } from '../support/stream-client.ts';
import { Client, PASSING_STATUSES } from './client.ts';

/** A page asks all groups, so the reader pauses when it has caught up. */
const PAUSE_MS = 1500;
const LIMIT = { least: 3, most: 10 };
const STREAM_MS = { least: 2000, most: 6000 };
const PRESENT_MS = { least: 15_000, most: 45_000 };
/** Long enough for a whole fault, after which a node may have the changes only on its disk. */
const AWAY_MS = { least: 8000, most: 20_000 };
/**
 * A change is lost if the reader has caught up so often without it. The first of these pages may
 * have begun before the change, and the second may pass over a conversation that changes again.
 */
const CATCH_UPS_MAX = 3;

export type Change = { id: string; version: number; last_seq: number; status: string };
type Page = { changes: Change[]; cursor: string; has_more: boolean; reset?: true; delayed?: true };
type Frame =
  | ({ type: 'changed' } & Change)
  | { type: 'cursor'; cursor: string }
  | { type: 'reset' };

const lineOf = ({ id, version, last_seq: lastSeq, status }: Change): string =>
  `${id} v${version} #${lastSeq} ${status}`;

export class FeedReader extends Client {
  /** It reads streams and pages in turn, or else only pages. */
  hasStreams = false;
  /** Each id of the tenant is one of these names with a number. */
  readonly names = new Set<string>();
  /** The last report of each conversation that is not purged. */
  readonly #copy = new Map<string, Change>();
  #cursor = '0';
  #isAway = false;
  #catchUps = 0;

  /** False until it has read a page. */
  get hasBegun(): boolean {
    return this.#cursor !== '0';
  }

  get isPresent(): boolean {
    return this.hasBegun && !this.#isAway;
  }

  /** Reads until the round has ended. After `isOver`, it no longer stays away. */
  async run(isOver: () => boolean): Promise<void> {
    const { dice, journal } = this;
    while (!this.hasBegun) await journal.sleep(PAUSE_MS).then(() => this.#catchUp());
    for (;;) {
      const leavesAt = performance.now() + dice.between(PRESENT_MS.least, PRESENT_MS.most);
      while (performance.now() < leavesAt) {
        await (this.hasStreams ? this.#stream() : journal.sleep(PAUSE_MS));
        await this.#catchUp();
      }
      const returnsAt = performance.now() + dice.between(AWAY_MS.least, AWAY_MS.most);
      this.#isAway = true;
      while (performance.now() < returnsAt && !isOver()) await journal.sleep(200);
      this.#isAway = false;
      journal.count('feed reader stays away');
    }
  }

  /** Waits until the copy has this state or a later version. Null: the conversation is purged. */
  async awaitChange(kind: string, id: string, state: Change | null): Promise<void> {
    const what = `the ${kind} of ${this.tenant}/${id}`;
    const last = this.#catchUps + CATCH_UPS_MAX;
    await this.journal.until(`the feed to report ${what}`, () => {
      const copy = this.#copy.get(id);
      const isCurrent = copy?.status === state?.status;
      if (isCurrent && (copy?.version ?? 0) >= (state?.version ?? 0)) return true;
      const [has, wanted] = [copy, state].map((one) => (one ? lineOf(one) : 'nothing'));
      assert.ok(this.#catchUps < last, `the feed has lost ${what}: ${has} in place of ${wanted}`);
      return false;
    });
  }

  /** A summary or an expiry may still change the store, so it lists again until both agree. */
  async compareWithListing(): Promise<void> {
    let differences: string[] = [];
    const isEqual = async (): Promise<boolean> => {
      const { json } = await this.send(['GET', '/v1/contexts?limit=1000'], 200);
      assert.equal(json['next_cursor'], null, `${this.tenant} has too many conversations`);
      const listed = (json['contexts'] as Change[]).map(lineOf);
      const copied = [...this.#copy.values()].map(lineOf);
      differences = [
        ...listed.filter((line) => !copied.includes(line)).map((line) => `listing: ${line}`),
        ...copied.filter((line) => !listed.includes(line)).map((line) => `feed: ${line}`),
      ];
      return differences.length === 0;
    };
    const what = `the feed of ${this.tenant} to equal its listing`;
    await this.journal.until(what, isEqual, () => differences.join('\n'));
    this.journal.count('listing equals feed');
  }

  /** Reads each page at another node, until there are no more or a node fails. */
  async #catchUp(): Promise<void> {
    while (await this.#readPage(this.dice.pick(this.site.nodes))) await this.journal.sleep(100);
  }

  /** Returns whether there is more. */
  async #readPage(node: NodeProcess): Promise<boolean> {
    const { dice, journal } = this;
    const what = `the feed of ${this.tenant} at ${node.name}`;
    const limit = dice.between(LIMIT.least, LIMIT.most);
    const path = `/v1/changes?limit=${limit}&cursor=${encodeURIComponent(this.#cursor)}`;
    const answer = await this.ask(node, ['GET', path]);
    if (typeof answer === 'boolean') return false;
    assert.ok(answer.status === 200, `${what} is answered ${answer.status}: ${answer.text}`);
    const page = answer.json as Page;
    assert.ok(!page.reset, `${what} has reset its reader`);
    assert.ok(page.changes.length <= limit, `${what} has more than ${limit} changes in a page`);
    for (const change of page.changes) this.#apply(what, change);
    journal.count('change in a page', page.changes.length);
    this.#cursor = page.cursor;
    if (!page.has_more && !page.delayed) this.#catchUps++;
    return page.has_more;
  }

  async #stream(): Promise<void> {
    const node = this.dice.pick(this.site.nodes);
    const headers = { 'fastpaca-tenant': this.tenant, 'last-event-id': this.#cursor };
    const stream = await SseClient.open(`${node.url}/v1/changes`, headers).catch(() => null);
    const what = `the streamed feed of ${this.tenant} at ${node.name}`;
    if (stream !== null) await this.#readStream(stream, what).finally(() => stream.close());
    await this.journal.sleep(200);
  }

  async #readStream(stream: SseClient, what: string): Promise<void> {
    const { dice, journal } = this;
    assert.ok([200, ...PASSING_STATUSES].includes(stream.status), `${what}: ${stream.status}`);
    const end = performance.now() + dice.between(STREAM_MS.least, STREAM_MS.most);
    while (performance.now() < end && !stream.isOver) {
      await journal.sleep(100);
      for (const { id, data } of stream.events.splice(0)) {
        const frame = JSON.parse(data) as Frame;
        assert.ok(frame.type !== 'reset', `${what} has reset its reader`);
        if (id !== null) this.#cursor = id;
        if (frame.type !== 'changed') continue;
        journal.note(`${what}: ${lineOf(frame)}`);
        this.#apply(what, frame);
        journal.count('change in a stream');
      }
    }
  }

  #apply(what: string, change: Change): void {
    const isOwn = this.names.has(change.id.replace(/_\d+$/, ''));
    assert.ok(isOwn, `tenants crossed: ${what} has ${lineOf(change)}`);
    if (change.status === 'purged') this.#copy.delete(change.id);
    else this.#copy.set(change.id, change);
  }
}
