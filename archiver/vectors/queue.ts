/** The messages that wait for their vectors. No transaction is open while a model works. */
import { BY_INDEX, type Queryable } from '../postgres.ts';
import type { PostgresWriters } from '../proved-client.ts';
import { isCurrent } from './schema.ts';

/** Messages that one statement lists. */
const LISTED_MESSAGES = 5000;

export interface VectorModel {
  readonly name: string;
  /** Tells apart the models of a server that ignores the name. 0: not known yet. */
  readonly dimensions: number;
}

export interface WaitingMessage {
  readonly context: string;
  readonly seq: number;
  readonly ticket: string;
  /** False if it has vectors of this model, or its context is deleted. */
  readonly isNeeded: boolean;
  /** It was archived before the model was set. */
  readonly isOld: boolean;
}

export interface EmbeddedMessage extends WaitingMessage {
  /** `hash`: of the piece's text. */
  readonly vectors: readonly { readonly hash: number; readonly vector: readonly number[] }[];
}

/** Flushes and erasures lock rows in other orders. This ends a deadlock before Postgres picks one of them. */
const GIVE_WAY = `SET LOCAL lock_timeout = '200ms'`;

/**
 * The ticket of an old message is a UUID of version 8, and the triggers make version 4. Unlike a
 * column, that mark needs no change of the tables, which only their owner could make.
 */
const OLD_TICKET = `overlay(gen_random_uuid()::text PLACING '8' FROM 15)::uuid`;
const IS_OLD = `substr(ticket::text, 15, 1) = '8'`;

const STATE = `SELECT model AS name, dimensions, context_id IS NULL AS "isListed" FROM fastpaca_embedding`;
const COUNT = 'SELECT count(*)::float8 AS count FROM fastpaca_unembedded';

/** Messages that still wait for another model are old to this one. */
const BEGIN_LISTING = `
WITH marked AS (
  UPDATE fastpaca_unembedded SET ticket = ${OLD_TICKET}
  WHERE NOT ${IS_OLD} AND EXISTS (SELECT FROM fastpaca_embedding WHERE model <> $1)
)
INSERT INTO fastpaca_embedding (model, dimensions) VALUES ($1, $2)
ON CONFLICT (only_row) DO UPDATE SET model = $1, dimensions = $2, context_id = DEFAULT, seq = DEFAULT`;

/** The lock leaves out a message that is deleted meanwhile, which would fail the foreign key. */
const LIST_MORE = `
WITH page AS (
  SELECT m.* FROM (SELECT * FROM fastpaca_embedding LIMIT 1 FOR UPDATE) AS place, LATERAL (
    SELECT context_id, seq, inserted_at, ${isCurrent('messages')} AS is_current FROM messages
    WHERE (context_id, seq) > (place.context_id, place.seq)
    ORDER BY context_id, seq LIMIT ${LISTED_MESSAGES} FOR KEY SHARE) AS m
), listed AS (
  INSERT INTO fastpaca_unembedded (context_id, seq, priority, ticket)
  SELECT context_id, seq, inserted_at, ${OLD_TICKET} FROM page WHERE is_current ON CONFLICT DO NOTHING
)
UPDATE fastpaca_embedding
SET (context_id, seq) = (SELECT context_id, seq FROM page ORDER BY context_id DESC, seq DESC LIMIT 1)
RETURNING ${BY_INDEX}`;

/** Skips a message that is being changed, so it waits for no flush or erasure. */
const LOCKED_MESSAGE = `LATERAL (
  SELECT inserted_at, ${isCurrent('messages')} AS is_current FROM messages
  WHERE context_id = u.context_id AND seq = u.seq FOR SHARE SKIP LOCKED) AS m`;

const NEXT = `
SELECT u.context_id AS context, u.seq::float8 AS seq, u.ticket, ${IS_OLD} AS "isOld",
  m.is_current AND (SELECT status = 'active' FROM contexts WHERE id = u.context_id) AND NOT EXISTS (
    SELECT FROM message_vectors WHERE (context_id, seq, model, dimensions) = (u.context_id, u.seq, $1, $2) OFFSET 0) AS "isNeeded"
FROM (SELECT * FROM fastpaca_unembedded ORDER BY priority DESC LIMIT $3) AS u, ${LOCKED_MESSAGE}`;

const TICKETS = 'unnest($1::text[], $2::int8[], $3::uuid[]) AS u(context_id, seq, ticket)';
const HAS_TICKET = '(q.context_id, q.seq, q.ticket) = (u.context_id, u.seq, u.ticket)';

const VALID = `SELECT ticket FROM ${TICKETS} WHERE EXISTS (SELECT FROM fastpaca_unembedded q WHERE ${HAS_TICKET} OFFSET 0)`;

/** Returns the valid tickets. Their messages stay locked, so a later erasure sees their vectors. */
const REDEEM = `
WITH redeemed AS (
  DELETE FROM fastpaca_unembedded q USING ${TICKETS}, ${LOCKED_MESSAGE}
  WHERE ${HAS_TICKET} AND EXISTS (SELECT FROM fastpaca_embedding WHERE (model, dimensions) = ($4, $5))
  RETURNING q.*
), outdated AS (
  DELETE FROM message_vectors v USING redeemed r
  WHERE (v.context_id, v.seq) = (r.context_id, r.seq) AND (v.model, v.dimensions) <> ($4, $5)
)
SELECT ticket, ${BY_INDEX} FROM redeemed`;

const INSERT = `
INSERT INTO message_vectors (context_id, seq, inserted_at, hash, model, dimensions, embedding)
SELECT context_id, seq, m.inserted_at, v.hash, $2, cardinality(v.vector), v.vector
FROM json_to_recordset($1) AS v(context_id text, seq bigint, hash bigint, vector real[]) JOIN messages m USING (context_id, seq)
ON CONFLICT DO NOTHING`;

const POSTPONE = `UPDATE fastpaca_unembedded q SET priority = '-infinity' FROM ${TICKETS}, ${LOCKED_MESSAGE} WHERE ${HAS_TICKET}`;

/** All methods throw errors of Postgres, and those that write StaleProof. */
export class VectorQueue {
  readonly #reads: Queryable;
  readonly #writers: PostgresWriters;

  constructor(reads: Queryable, writers: PostgresWriters) {
    this.#reads = reads;
    this.#writers = writers;
  }

  /** The model for which messages are listed. `isListed`: all of them are. */
  async state() {
    return (await this.#reads.query<VectorModel & { isListed: boolean }>(STATE)).rows[0];
  }

  async count(): Promise<number> {
    return (await this.#reads.query<{ count: number }>(COUNT)).rows[0]?.count ?? 0;
  }

  async countOld(): Promise<number> {
    const { rows } = await this.#reads.query<{ count: number }>(`${COUNT} WHERE ${IS_OLD}`);
    return rows[0]?.count ?? 0;
  }

  async beginListing({ name, dimensions }: VectorModel): Promise<void> {
    await this.#transact((client) => client.query(BEGIN_LISTING, [name, dimensions]));
  }

  async listMore(): Promise<void> {
    await this.#transact((client) => client.query(LIST_MORE));
  }

  /** The newest first. */
  async next({ name, dimensions }: VectorModel, limit: number): Promise<WaitingMessage[]> {
    const values = [name, dimensions, limit];
    return (await this.#transact((client) => client.query<WaitingMessage>(NEXT, values))).rows;
  }

  /** The messages that have not changed since `next`. */
  async unchanged<T extends WaitingMessage>(messages: readonly T[]): Promise<T[]> {
    const { rows } = await this.#reads.query<{ ticket: string }>(VALID, ticketsOf(messages));
    const valid = new Set(rows.map(({ ticket }) => ticket));
    return messages.filter(({ ticket }) => valid.has(ticket));
  }

  /** Takes the messages off the queue, and stores their vectors. It ignores those that have changed since `next`. */
  finish({ name, dimensions }: VectorModel, messages: readonly EmbeddedMessage[]): Promise<void> {
    return this.#transact(async (client) => {
      const values = [...ticketsOf(messages), name, dimensions];
      const { rows } = await client.query<{ ticket: string }>(REDEEM, values);
      const valid = new Set(rows.map(({ ticket }) => ticket));
      const pieces = messages
        .filter(({ ticket }) => valid.has(ticket))
        .flatMap(({ context, seq, vectors }) =>
          vectors.map((piece) => ({ context_id: context, seq, ...piece })),
        );
      if (pieces.length > 0) await client.query(INSERT, [JSON.stringify(pieces), name]);
    });
  }

  /** Lets all other messages go first. */
  async postpone(messages: readonly WaitingMessage[]): Promise<void> {
    await this.#transact((client) => client.query(POSTPONE, ticketsOf(messages)));
  }

  #transact<T>(work: (client: Queryable) => Promise<T>): Promise<T> {
    return this.#writers.transact([], async (client) => {
      await client.query(GIVE_WAY);
      return work(client);
    });
  }
}

function ticketsOf(messages: readonly WaitingMessage[]): unknown[] {
  return [
    messages.map(({ context }) => context),
    messages.map(({ seq }) => seq),
    messages.map(({ ticket }) => ticket),
  ];
}
