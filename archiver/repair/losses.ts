/** Finds the contexts of which the archive lacks something that has left the nodes, and settles them. */
import { gaps, minus, union, within, type SeqRanges } from '../../src/base/seq-ranges.ts';
import {
  erasedSeqs,
  isCold,
  isLost,
  isVisible,
  planSalvage,
  trimmedRanges,
  type Remains,
  type SalvageLoss,
} from '../../src/contexts/records/index.ts';
import type { ArchiveNode } from '../backlog.ts';
import type { Queryable } from '../postgres.ts';
import { missingMessages, staleMessages, type NamedHeader } from './archived-logs.ts';
import { lostImages } from './lost-images.ts';
import { readRemains } from './remains.ts';

const NO_LOSS = { isImage: false, seqs: [] };

export interface Loss extends NamedHeader {
  /** `image`: of a cold context. `messages`: trimmed ones, or their newest edits. */
  readonly kind: 'image' | 'messages';
  /** Those messages. None for an image. */
  readonly seqs: SeqRanges;
}

/** Leaves out the contexts that the nodes do not know. */
export function headersOf(
  contexts: readonly string[],
  rowsOf: ArchiveNode['rowsOf'],
): NamedHeader[] {
  return contexts.flatMap((context) => {
    const header = rowsOf(context).header(context);
    return header === undefined ? [] : [{ context, header }];
  });
}

/** Only reads. `client` is null where there is no archive. */
export async function findLosses(
  client: Queryable | null,
  contexts: readonly NamedHeader[],
  rowsOf: ArchiveNode['rowsOf'],
): Promise<Loss[]> {
  const visible = contexts.filter(({ header }) => isVisible(header));
  const names = visible.flatMap(({ context, header }) =>
    isCold(header) ? [{ context, ...header.cold }] : [],
  );
  const lost = client ? await lostImages(client, names) : new Set(names.map((n) => n.context));
  const imageless = visible.filter(({ context }) => lost.has(context));
  const trimmed = visible.filter(
    ({ context, header }) => !lost.has(context) && trimmedRanges(header).length > 0,
  );
  return [
    ...imageless.map((named): Loss => ({ ...named, kind: 'image', seqs: [] })),
    ...(await messageLosses(client, trimmed, rowsOf)),
  ];
}

/** The remains of a context without its image, and what they lack. Null if it stays lost. Only reads. */
export async function findSalvage(
  client: Queryable | null,
  { context, header }: NamedHeader,
  rowsOf: ArchiveNode['rowsOf'],
): Promise<{ readonly remains: Remains; readonly loss: SalvageLoss } | null> {
  const remains = await readRemains(client, { context, header });
  if (remains === null) return null;
  const { loss, isWorthwhile } = planSalvage(header, erasedSeqs(rowsOf(context), context), remains);
  return isWorthwhile ? { remains, loss } : null;
}

async function messageLosses(
  client: Queryable | null,
  contexts: readonly NamedHeader[],
  rowsOf: ArchiveNode['rowsOf'],
): Promise<Loss[]> {
  const absent = client && (await missingMessages(client, contexts));
  const ids = contexts.map(({ context }) => context);
  const stale = client && (await staleMessages(client, ids, rowsOf));
  return contexts.flatMap(({ context, header }): Loss[] => {
    const missing = absent?.get(context) ?? gaps([], 1, header.lastSeq + 1);
    const trimmed = trimmedRanges(header);
    const edited = stale?.get(context) ?? [];
    const lacking = union(minus(trimmed, minus(trimmed, missing)), edited);
    const seqs = within(lacking, (header.lost?.clearedSeq ?? 0) + 1, header.lastSeq + 1);
    return seqs.length === 0 ? [] : [{ context, header, kind: 'messages', seqs }];
  });
}

/**
 * For the leader of the contexts' group, once an operator has accepted the loss. Salvages what it
 * can, marks the rest as lost, and unmarks what is there again. It may be repeated after any failure.
 * It must precede the erasures of a repair, which delete former images with all their files.
 */
export async function settleLosses(
  client: Queryable | null,
  contexts: readonly string[],
  { rowsOf, losses: keeper }: Pick<ArchiveNode, 'rowsOf' | 'losses'>,
): Promise<void> {
  if (keeper === undefined) return;
  const headers = headersOf(contexts, rowsOf);
  const found = await findLosses(client, headers, rowsOf);
  const losses = new Map(found.map((loss) => [loss.context, loss]));
  for (const { context, header } of headers) {
    const loss = losses.get(context);
    if (loss === undefined) {
      if (isLost(header)) await keeper.mark(context, header, NO_LOSS);
      continue;
    }
    const isImage = loss.kind === 'image';
    if (isImage && isCold(header)) {
      const salvage = await findSalvage(client, loss, rowsOf);
      if (salvage !== null && (await keeper.salvage(context, header, salvage.remains))) continue;
    }
    await keeper.mark(context, header, { isImage, seqs: loss.seqs });
  }
}
