/**
 * The surplus among the archived messages of one context. Of a trimmed message the archive has the
 * only copy. If that was edited or erased later, it keeps the later content, since the former is
 * gone, and gets the versions that the nodes know.
 */
import { hash } from 'node:crypto';
import { pages } from '../../src/base/pages.ts';
import {
  Cuts,
  decodeMessageRow,
  encodeMessageRow,
  formerKey,
  messageOf,
  Removals,
  rowLinks,
  type Edit,
  type Rows,
} from '../../src/contexts/records/index.ts';
import { joinRow, splitRow, type ArchivedMessage } from '../archived-rows.ts';
import { BY_INDEX, type Queryable } from '../postgres.ts';
import { readOwn } from './own-rows.ts';
import { statement, type Change, type Compared } from './surplus-rows.ts';

/** The messages of a page are hashed in one turn of the event loop, and each may have a MiB. */
const PAGE = 32;

const STAMP = `
SELECT round(extract(epoch FROM inserted_at) * 1000)::float8 AS "stampMs" FROM messages WHERE context_id = $1 AND seq = $2`;

/** An import can set the time of creation back, so the newest archived message decides a doubt. */
export async function isOtherLife(
  compared: Omit<Compared, 'isForeign'>,
  createdAt: number | null,
): Promise<boolean> {
  const { db, context, header, seq } = compared;
  if (createdAt === null || createdAt === header.createdAt) return false;
  const [archived] = (await db.query<{ stampMs: number }>(STAMP, [context, seq])).rows;
  // An archive that is behind may lack the import too.
  if (archived === undefined) return header.imported === undefined || createdAt < header.createdAt;
  const own = await readOwn(compared, (rows) => rows.get('message', context, seq));
  const stampMs = decodeMessageRow(own ?? undefined)?.stampMs ?? header.lastMessageAt;
  return archived.stampMs !== stampMs;
}

interface Found {
  readonly seq: number;
  readonly version: number;
  readonly editedVersion: number;
  readonly removedVersion: number;
  /** Of head and body. Null above the nodes' mark. */
  readonly digest: string | null;
}

const MESSAGES = `
SELECT seq::float8, version::float8, coalesce(edited_at_version, 0)::float8 AS "editedVersion",
  coalesce(replaced_at_version, 0)::float8 AS "removedVersion", CASE WHEN seq <= $3 THEN encode(sha256(row_head || body), 'hex') END AS digest
FROM messages m WHERE context_id = $1 AND seq > $2 ORDER BY m.seq LIMIT ${PAGE}`;

const DELETE = `DELETE FROM messages WHERE context_id = $1 AND seq = ANY($2) RETURNING ${BY_INDEX}`;

const SET_REMOVALS = `
UPDATE messages m SET replaced_at_version = nullif(n.version, 0)
FROM unnest($2::int8[], $3::int8[]) AS n(seq, version) WHERE m.context_id = $1 AND m.seq = n.seq`;

/** The changes of one page. */
interface Plan {
  readonly deleted: number[];
  /** Version 0: the message is current. */
  readonly removals: { readonly seq: number; readonly version: number }[];
  readonly edits: OwnEdit[];
}

/** The last edit of a message that the nodes know. */
interface OwnEdit extends Pick<Edit, 'version' | 'count'> {
  readonly seq: number;
}

export async function* messageChanges(compared: Compared): AsyncGenerator<Change> {
  const { db, context, isForeign } = compared;
  const upto = isForeign ? 0 : compared.seq;
  const readAfter = async (last?: Found) =>
    (await db.query<Found>(MESSAGES, [context, last?.seq ?? 0, upto])).rows;
  for await (const page of pages(PAGE, readAfter)) {
    const { deleted, removals, edits } =
      (await readOwn(compared, (rows) => planOf(page, compared, rows))) ??
      planOf(page, compared, null);
    if (deleted.length > 0)
      yield statement(DELETE, [context, deleted], { messages: deleted.length });
    const columns = [removals.map(({ seq }) => seq), removals.map(({ version }) => version)];
    if (removals.length > 0) yield statement(SET_REMOVALS, [context, ...columns]);
    for (const edit of edits)
      yield { deletes: {}, apply: (client) => setEdit(client, compared, edit) };
  }
}

/** `rows`: null if the image is lost. */
function planOf(page: readonly Found[], compared: Compared, rows: Rows | null): Plan {
  const { context, header, version } = compared;
  const plan: Plan = { deleted: [], removals: [], edits: [] };
  const removals = rows && new Removals(rows, context);
  for (const found of page) {
    const { seq, removedVersion } = found;
    if (found.digest === null || found.version > header.version) {
      plan.deleted.push(seq);
      continue;
    }
    const ownRemoval = removals?.versionOf(seq) ?? (removedVersion > version ? 0 : removedVersion);
    const hasOtherRemoval = removedVersion > 0 && removedVersion !== ownRemoval;
    const own = rows?.get('message', context, seq);
    if (own !== undefined) {
      if (hasOtherRemoval || digestOf(seq, own, compared) !== found.digest) plan.deleted.push(seq);
      continue;
    }
    if (hasOtherRemoval) plan.removals.push({ seq, version: ownRemoval });
    if (found.editedVersion > version) plan.edits.push(ownEdit(found, context, rows));
  }
  return plan;
}

function digestOf(seq: number, row: Uint8Array, { node }: Compared): string {
  const { rowHead, body } = splitRow(seq, row, node.renderMessage);
  return hash('sha256', Buffer.concat([rowHead, body]));
}

/** Without an edit, the content counts as edited when it was written, as in a fork. */
function ownEdit({ seq, version }: Found, context: string, rows: Rows | null): OwnEdit {
  if (rows === null) return { seq, version, count: 0 };
  let count = 0;
  while (rows.get('former', context, formerKey(seq, count)) !== undefined) count++;
  const cuts = new Cuts(rows, context);
  for (let number = cuts.count; count > 0 && number > 0; number--) {
    const cut = cuts.at(number);
    if (cut?.kind === 'replaced' && cut.fromSeq === seq)
      return { seq, version: cut.version, count };
  }
  return { seq, version, count };
}

const MESSAGE = `SELECT seq::float8, version::float8, body, row_head AS "rowHead" FROM messages WHERE context_id = $1 AND seq = $2`;

/** A new head drops the message's facts. Listing the message makes the backfill add them again. */
const SET_EDIT = `
WITH listed AS (INSERT INTO fastpaca_unindexed (context_id, from_seq, to_seq) VALUES ($1, $2, $2))
UPDATE messages SET edited_at_version = $3, body = $4, row_head = $5 WHERE context_id = $1 AND seq = $2`;

/** Reads reject a message with an edit that the nodes have not applied. */
async function setEdit(
  client: Queryable,
  { context, node }: Compared,
  { seq, version, count }: OwnEdit,
): Promise<void> {
  const [archived] = (await client.query<ArchivedMessage>(MESSAGE, [context, seq])).rows;
  const row = archived && decodeMessageRow(joinRow(archived));
  if (row?.edit === undefined) return;
  const edit = { version, stampMs: row.edit.stampMs, count };
  const changed = encodeMessageRow(messageOf(row), { ...row, links: rowLinks(row), edit });
  const { body, rowHead } = splitRow(seq, changed, node.renderMessage);
  await client.query(SET_EDIT, [context, seq, version, body, rowHead]);
}
