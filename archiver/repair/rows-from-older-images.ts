/** Trimmed messages that the tables have lost, and that an image from before their trim still has. */
import { holds, type SeqRanges } from '../../src/base/seq-ranges.ts';
import {
  decodeMessageRow,
  erasedRow,
  erasedSeqs,
  isNewest,
  Removals,
  type MessageRow,
  type Rows,
} from '../../src/contexts/records/index.ts';
import { splitRow } from '../archived-rows.ts';
import { contextState, type ArchiveNode } from '../backlog.ts';
import type { Queryable } from '../postgres.ts';
import { writeBatch } from '../writer.ts';
import type { NamedHeader } from './archived-logs.ts';
import { findLosses, headersOf } from './losses.ts';
import { imagesOf, pagesOf } from './other-images.ts';
import { readOwn } from './own-rows.ts';

export interface Refilled {
  readonly seq: number;
  readonly row: Uint8Array;
  /** 0 if the message is current. */
  readonly removedVersion: number;
}

const WITH_IMAGES =
  'SELECT DISTINCT context_id AS context FROM fastpaca_images WHERE context_id = ANY($1)';

/** Writes them to the tables again. It must precede the erasures of a repair, which delete those images. */
export async function refillTables(
  client: Queryable,
  contexts: readonly string[],
  node: Pick<ArchiveNode, 'rowsOf' | 'renderMessage' | 'renderPolicy'>,
): Promise<void> {
  const trimmed = contexts.filter((id) => (node.rowsOf(id).header(id)?.trimmedSeq ?? 0) > 0);
  if (trimmed.length === 0) return;
  const { rows } = await client.query<{ context: string }>(WITH_IMAGES, [trimmed]);
  const withImages = headersOf(
    rows.map(({ context }) => context),
    node.rowsOf,
  );
  for (const loss of await findLosses(client, withImages, node.rowsOf)) {
    if (loss.kind !== 'messages') continue;
    const { context } = loss;
    for await (const found of refillsOf(client, loss, node)) {
      const state = contextState(node.rowsOf(context), context, node.renderPolicy);
      if (state === undefined) break;
      const messages = found.map(({ seq, row, removedVersion }) =>
        splitRow(seq, row, node.renderMessage, removedVersion),
      );
      await writeBatch(client, [
        { context, state, messages, removed: [], compactions: [], next: null },
      ]);
    }
  }
}

/** Those of `seqs` that an image has with their newest content, each once, a page at a time. Only reads. */
export async function* refillsOf(
  db: Queryable,
  { context, header, seqs }: NamedHeader & { readonly seqs: SeqRanges },
  node: Pick<ArchiveNode, 'rowsOf'>,
): AsyncGenerator<readonly Refilled[]> {
  const done = new Set<number>();
  for (const image of await imagesOf(db, { context, header })) {
    // The messages of these have other versions than the nodes know.
    if (image.version > header.version || image.version < (header.salvagedVersion ?? 0)) continue;
    for await (const page of pagesOf(db, image, 'rows')) {
      const wanted = (page ?? []).flatMap(({ table, key, value }) => {
        const seq = Number(key);
        if (table !== 'message' || !holds(seqs, seq) || done.has(seq)) return [];
        const row = decodeMessageRow(value);
        return row === null ? [] : { seq, row };
      });
      if (wanted.length === 0) continue;
      const found = await readOwn({ db, node, context }, (rows) =>
        wanted.flatMap((message) => asOfNow(rows, image, message) ?? []),
      );
      if (found === null || found.length === 0) continue;
      for (const { seq } of found) done.add(seq);
      yield found;
    }
  }
}

/** Null if the message was edited after the image. */
function asOfNow(
  rows: Rows,
  { context, version }: { readonly context: string; readonly version: number },
  { seq, row }: { readonly seq: number; readonly row: MessageRow },
): Refilled | null {
  const removedVersion = new Removals(rows, context).versionOf(seq);
  // Releases before authors kept no list of erasures.
  const mayBeUnlisted = row.author === '' && version <= (rows.header(context)?.erasedVersion ?? 0);
  if (holds(erasedSeqs(rows, context), seq) || (removedVersion > 0 && mayBeUnlisted))
    return { seq, row: erasedRow(row), removedVersion };
  return isNewest(rows, context, seq, row) ? { seq, row: row.bytes, removedVersion } : null;
}
