/** A slow embedding model, and the checks of the vectors that it has made. */
import { after } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { startEmbeddings } from '../../support/model/embeddings.ts';
import { UNEMBEDDED, VECTORS, vectorsIn } from '../../support/model/stored-vectors.ts';
import type { PostgresServer } from '../../support/postgres/postgres.ts';
import { until } from '../../support/processes.ts';
import { openRoom } from './late-writes.ts';
import { erasedEverywhere } from './rules.ts';
import { markersIn, type Site } from './site.ts';
import { question } from './writes.ts';

/** Several flushes long, so that edits and removals overtake calls. */
const ANSWER_MS = 300;
const WAIT_MS = 180_000;

/** A call with a marker in `holds` also waits for that promise. */
export async function startSlowEmbeddings() {
  const model = await startEmbeddings();
  const holds = new Map<string, Promise<void>>();
  after(model.close);
  model.reply = async ({ input }) => {
    await delay(ANSWER_MS);
    for (const marker of markersIn(input.join())) await holds.get(marker);
    return undefined;
  };
  return Object.assign(model, { holds });
}

type Model = Awaited<ReturnType<typeof startSlowEmbeddings>>;

export class Vectors {
  readonly #site: Site;
  readonly #model: Model;
  readonly #postgres: PostgresServer;
  readonly #expired: string[] = [];

  constructor(site: Site, model: Model, postgres: PostgresServer) {
    this.#site = site;
    this.#model = model;
    this.#postgres = postgres;
  }

  /** Waits until every current text of the site has a vector. */
  async untilComplete(): Promise<void> {
    const open = () => this.#postgres.query(UNEMBEDDED, [this.#site.name]);
    const state = async () => JSON.stringify(await open());
    await until('all vectors', async () => (await open()).length === 0, WAIT_MS, state);
  }

  /** Lets a conversation with a vector expire. */
  async expire(): Promise<void> {
    const id = this.#site.newId();
    const marker = this.#site.marker('expired');
    const hasRow = async (table: string) =>
      (await this.#postgres.query(`SELECT FROM ${table} WHERE context_id = $1`, [id])).length > 0;
    const body = { create: true, message: question(marker) };
    await this.#site.ok(`POST /contexts/${id}/messages`, body);
    await until(`a vector of ${id}`, () => hasRow('message_vectors'), WAIT_MS);
    await this.#site.ok(`PUT /contexts/${id}`, { ttl_seconds: 1 });
    await until(`the expiry of ${id}`, async () => !(await hasRow('messages')), WAIT_MS);
    this.#expired.push(marker);
  }

  /** Waits until the model has a new text of hers. It answers when the result is called. */
  async holdCall(): Promise<() => void> {
    const site = this.#site;
    const room = await openRoom(site);
    const marker = site.marker('embedding');
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#model.holds.set(marker, promise);
    room.ask(marker, site.ada);
    const body = { message: question(marker) };
    await site.ok(`POST /contexts/${room.id}/messages`, body, await site.as(site.ada));
    await until(`a call with ${marker}`, () => this.#model.timesGot(marker) > 0, WAIT_MS);
    return resolve;
  }

  /** After her erasure: the vectors of erased, expired, edited or removed texts. */
  async faults(): Promise<string[]> {
    const { conversations, chats, ada, name } = this.#site;
    const gone = [...erasedEverywhere([...conversations, ...chats], ada), ...this.#expired];
    return vectorsIn(await this.#postgres.query(VECTORS), this.#model.calls)
      .filter(({ place, text }) => `${place} ${text}`.includes(name))
      .filter(({ text, isCurrent }) => !isCurrent || gone.some((word) => text.includes(word)))
      .map(({ place, text }) => `${place} has a vector of "${text}"`);
  }
}
