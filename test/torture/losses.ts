/**
 * Compares the tables of two servers. A former primary shows what a failover has lost, and when the
 * new one is repaired, without a word from the nodes.
 */
import type { PostgresServer } from '../support/postgres/postgres.ts';
import type { Loss } from './journal.ts';

interface Message {
  readonly seq: number;
  readonly editedAt: number;
  readonly isRemoved: boolean;
  readonly isErased: boolean;
}

interface Call {
  readonly key: string;
  readonly lastSeq: number;
}

interface Context {
  readonly id: string;
  readonly incarnation: number;
  readonly version: number;
  readonly isPurged: boolean;
  /** An erasure has deleted the images up to this one. */
  readonly erasedImage: number;
  readonly messages: readonly Message[];
  readonly images: readonly number[];
  readonly calls: readonly Call[];
}

export type Tables = ReadonlyMap<string, Context>;
type Difference = readonly [Loss, what: string];

const CONTEXTS = `
SELECT id, incarnation::float8, coalesce(version, 0)::float8 AS version, status = 'purged' AS "isPurged",
  coalesce(erased_image, 0)::float8 AS "erasedImage",
  (SELECT coalesce(json_agg(json_build_object('seq', seq, 'editedAt', coalesce(edited_at_version, 0),
      'isRemoved', replaced_at_version IS NOT NULL, 'isErased', role = '') ORDER BY seq), '[]')
    FROM messages WHERE context_id = c.id) AS messages,
  ARRAY(SELECT image::float8 FROM fastpaca_images WHERE context_id = c.id) AS images,
  ARRAY(SELECT json_build_object('key', version || '.' || ordinal, 'lastSeq', last_seq)
    FROM model_calls WHERE context_id = c.id) AS calls
FROM contexts c`;

const ABSENT = { version: 0, isPurged: false, erasedImage: 0, messages: [], images: [], calls: [] };

/** Messages of a context that the nodes keep although they are archived. */
export const TAIL_KEEP = 2;

export async function tablesOf(server: PostgresServer): Promise<Tables> {
  return new Map((await server.query<Context>(CONTEXTS)).map((row) => [row.id, row]));
}

/** The commits that `had` shows, and that `has` neither shows nor has overtaken. */
export function lossesOf(had: Tables, has: Tables): Difference[] {
  return [...had.values()].flatMap((old) => {
    const now = has.get(old.id) ?? { ...old, ...ABSENT };
    return [...contextLosses(old, now)].map(
      ([loss, what]) => [loss, `${old.id}: ${what}`] as const,
    );
  });
}

function* contextLosses(old: Context, now: Context): Generator<Difference> {
  if (now.incarnation > old.incarnation) return;
  const hasContent = now.messages.length + now.images.length > 0;
  if (old.isPurged && old.messages.length === 0 && hasContent) yield ['purge lost', 'its purge'];
  if (old.isPurged) return;
  // A purge raises the incarnation, and so does a restore.
  if (now.incarnation < old.incarnation) return yield ['state lost', 'its restore'];
  if (now.isPurged) return;
  if (now.version < old.version) yield ['state lost', `version ${old.version}`];
  yield* messageLosses(old, now);
  yield* callLosses(old, now);
  for (const image of old.images) {
    if (!now.images.includes(image)) yield ['image lost', `image ${image}`];
  }
  for (const image of now.images) {
    if (image <= old.erasedImage) yield ['erasure lost', `the erasure of image ${image}`];
  }
}

/**
 * A purge that keeps the id erases all messages so far, and deletes their calls. Later messages may
 * reach Postgres before that erasure does.
 */
function* callLosses(old: Context, now: Context): Generator<Difference> {
  const erased = new Set(now.messages.filter(({ isErased }) => isErased).map(({ seq }) => seq));
  const present = new Set(now.calls.map(({ key }) => key));
  for (const { key, lastSeq } of old.calls) {
    const seen = old.messages.filter(({ seq }) => seq <= Math.max(1, lastSeq));
    const mayBeCleared = seen.every(({ seq }) => erased.has(seq));
    if (!present.has(key) && !mayBeCleared) yield ['call lost', `call ${key}`];
  }
}

function* messageLosses(old: Context, now: Context): Generator<Difference> {
  const present = new Map(now.messages.map((message) => [message.seq, message]));
  const lastSeq = old.messages.at(-1)?.seq ?? 0;
  for (const { seq, editedAt, isRemoved, isErased } of old.messages) {
    const message = present.get(seq);
    if (message === undefined) {
      const isTail = seq > lastSeq - TAIL_KEEP;
      yield [isTail ? 'message lost' : 'message lost that was due for a trim', `message ${seq}`];
    } else if (isErased && !message.isErased) {
      yield ['erasure lost', `the erasure of message ${seq}`];
    } else if (!message.isRemoved && (isRemoved || message.editedAt < editedAt)) {
      yield ['edit or removal lost', `a change of message ${seq}`];
    }
  }
}
