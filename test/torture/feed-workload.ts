/**
 * Conversations that take each kind of change, and then rest until the feed has reported it. In
 * other conversations, the next write would hide that a kind is never reported.
 */
import assert from 'node:assert/strict';
import { Client, type Request } from './client.ts';
import type { Change, FeedReader } from './feed-reader.ts';

/** Between two conversations of a course. */
const REST_MS = 20_000;
const POLL_MS = 1000;
/** Longer than a reader's pause, so that it has read the new setting before the expiry. */
const TTL_SECONDS = 3;

const message = { role: 'user', parts: [{ type: 'text', text: 'hello' }] };
const edited = { role: 'user', parts: [{ type: 'text', text: 'goodbye' }] };
const imported = { created_at: '2020-01-01T00:00:00Z', updated_at: '2020-01-02T00:00:00Z' };

/** One conversation. Its `doubts` tell whether a request may have been applied twice. */
class Probe extends Client {
  readonly id: string;
  readonly path: string;
  version = -1;
  readonly #feed: FeedReader;

  constructor(feed: FeedReader) {
    super(feed.site, feed.tenant, feed.dice);
    this.#feed = feed;
    // Unlike the writers' ids, these differ between the tenants.
    this.id = feed.dice.name(feed.tenant);
    this.path = `/v1/contexts/${this.id}`;
  }

  /** Sends a write, and waits until the feed has reported it. */
  async change(kind: string, request: Request): Promise<void> {
    const { status, text } = await this.send(request);
    const what = `the ${kind} of ${this.id}`;
    assert.ok(status < 300 || this.doubts > 0, `${what} is answered ${status}: ${text}`);
    if (status >= 300) return;
    const state = await this.#read();
    const isNew = state?.version !== this.version || this.doubts > 0;
    assert.ok(isNew, `${what} has changed nothing that the feed shows`);
    await this.#feed.awaitChange(kind, this.id, state);
    this.version = state?.version ?? this.version;
  }

  /** A repetition of the request may come after the expiry, and is then refused. */
  async setTtl(): Promise<void> {
    await this.send(['PUT', this.path, { ttl_seconds: TTL_SECONDS }], 200, 404, 409);
  }

  async expire(isOver: () => boolean): Promise<void> {
    await this.setTtl();
    await this.journal.until(`the expiry of ${this.id}`, async () => {
      await this.journal.sleep(POLL_MS);
      return isOver() || (await this.#read()) === null;
    });
    if (isOver()) return;
    await this.#feed.awaitChange('expiry', this.id, null);
    this.journal.count('feed reports an expiry');
  }

  async #read(): Promise<Change | null> {
    const { status, json } = await this.send(['GET', this.path], 200, 404);
    return status === 404 ? null : (json as Change);
  }
}

/** Yields after each change, so that it ends with the round. */
type Course = (feed: FeedReader, isOver: () => boolean) => AsyncGenerator<unknown>;

const writes: Course = async function* (feed) {
  const probe = new Probe(feed);
  const { path } = probe;
  const messages = [message, message, message];
  yield probe.change('creation', ['PUT', path, {}]);
  yield probe.change('import', ['POST', `${path}/messages`, { messages, imported }, 'import']);
  yield probe.change('append', ['POST', `${path}/messages`, { message }, 'append']);
  yield probe.change('edit', ['PUT', `${path}/messages/1`, { message: edited }]);
  yield probe.change('removal', ['DELETE', `${path}/messages/2`]);
  yield probe.change('rewind', ['POST', `${path}/rewind`, { to_seq: 3 }, 'rewind']);
  const compaction = { replacement: [message], if_version: probe.version };
  yield probe.change('compaction', ['POST', `${path}/compact`, compaction]);
  feed.journal.count('feed reports each write');
  yield probe.setTtl();
};

const deletions: Course = async function* (feed) {
  const probe = new Probe(feed);
  const { path } = probe;
  yield probe.change('creation', ['PUT', path, {}]);
  yield probe.change('append', ['POST', `${path}/messages`, { message }, 'append']);
  yield probe.change('deletion', ['DELETE', path]);
  // A late attempt would delete it again.
  yield probe.settle();
  yield probe.change('undeletion', ['POST', `${path}/undelete`]);
  yield probe.change('keep_id', ['DELETE', `${path}?purge=true&keep_id=true`]);
  yield probe.change('purge', ['DELETE', `${path}?purge=true`]);
  feed.journal.count('feed reports each deletion');
};

const expiries: Course = async function* (feed, isOver) {
  const [source, fork] = [new Probe(feed), new Probe(feed)];
  const { path } = source;
  yield source.change('creation', ['PUT', path, {}]);
  yield source.send(['POST', `${path}/drafts`, { id: 'draft', ttl_seconds: 3600 }], 201);
  // A late attempt could open the draft again, which would prevent the expiry.
  yield source.settle();
  yield source.change('draft', ['POST', `${path}/drafts/draft/finish`, { message }, 'finish']);
  yield fork.change('fork', ['POST', `${path}/fork`, { id: fork.id }]);
  yield Promise.all([fork.expire(isOver), source.expire(isOver)]);
};

/** Takes the courses side by side, each again and again. */
export async function changeEveryWay(feed: FeedReader, isOver: () => boolean): Promise<void> {
  const { journal } = feed;
  feed.names.add(feed.tenant);
  const repeat = async (course: Course): Promise<void> => {
    for (let dueAt = 0; !isOver(); await journal.sleep(200)) {
      if (!feed.hasBegun || performance.now() < dueAt) continue;
      const steps = course(feed, isOver);
      while (!(await steps.next()).done) if (isOver()) return;
      dueAt = performance.now() + REST_MS;
    }
  };
  await Promise.all([writes, deletions, expiries].map(repeat));
}
