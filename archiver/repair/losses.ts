/** Finds the contexts of which the archive lacks something that has left the nodes, and settles them. */
import { countOf, minus, union, within, type SeqRanges } from '../../src/base/seq-ranges.ts';
import {
  isCold,
  isLost,
  isVisible,
  trimmedRanges,
  type ColdHeader,
  type ContextHeader,
} from '../../src/contexts/records/index.ts';
import type { ArchiveNode } from '../backlog.ts';
import type { Queryable } from '../postgres.ts';
import {
  archivedLogs,
  emptyLog,
  staleMessages,
  type ArchivedLog,
  type NamedHeader,
} from './archived-logs.ts';
import { lostImages } from './lost-images.ts';
import type { LossKeeper } from './loss-keeper.ts';
import { readRemains } from './remains.ts';

/** A salvage has all messages of a context in memory, twice. */
const SALVAGED_BYTES_MAX = 256 * 1024 * 1024;
const NO_LOSS = { isImage: false, seqs: [] };

export interface Loss {
  readonly context: string;
  /** `image`: of a cold context. `messages`: trimmed ones, or their newest edits. */
  readonly kind: 'image' | 'messages';
  /** It becomes a working conversation again, without the messages of `seqs`. */
  readonly isRecoverable: boolean;
  /** Messages that neither the nodes nor the archive's tables have. */
  readonly seqs: SeqRanges;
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
    ...(await imageLosses(client, imageless)),
    ...(await messageLosses(client, trimmed, rowsOf)),
  ];
}

async function imageLosses(
  client: Queryable | null,
  contexts: readonly NamedHeader[],
): Promise<Loss[]> {
  const logs = client && (await archivedLogs(client, contexts));
  return contexts.map(({ context, header }) => {
    const log = logs?.get(context) ?? emptyLog(header);
    return { context, kind: 'image', isRecoverable: isSalvageable(header, log), seqs: log.missing };
  });
}

/** Only the image told which messages were edited, removed or erased after the tables' state. */
function isSalvageable(header: ContextHeader, log: ArchivedLog): boolean {
  if (header.removedCount === header.lastSeq) return true;
  if (log.version < header.editedVersion || log.bytes > SALVAGED_BYTES_MAX) return false;
  const goneCount = log.removedCount + countOf(log.missing);
  return goneCount >= header.removedCount && goneCount < header.lastSeq;
}

async function messageLosses(
  client: Queryable | null,
  contexts: readonly NamedHeader[],
  rowsOf: ArchiveNode['rowsOf'],
): Promise<Loss[]> {
  const logs = client && (await archivedLogs(client, contexts));
  const ids = contexts.map(({ context }) => context);
  const stale = client && (await staleMessages(client, ids, rowsOf));
  return contexts.flatMap(({ context, header }): Loss[] => {
    const { missing } = logs?.get(context) ?? emptyLog(header);
    const trimmed = trimmedRanges(header);
    const edited = stale?.get(context) ?? [];
    const lacking = union(minus(trimmed, minus(trimmed, missing)), edited);
    const seqs = within(lacking, (header.lost?.clearedSeq ?? 0) + 1, header.lastSeq + 1);
    return seqs.length === 0 ? [] : [{ context, kind: 'messages', isRecoverable: false, seqs }];
  });
}

/**
 * For the leader of the contexts' group, once an operator has accepted the loss. Salvages what it
 * can, marks the rest as lost, and unmarks what is there again. It writes only to Raft, and may be
 * repeated after any failure.
 */
export async function settleLosses(
  client: Queryable | null,
  contexts: readonly string[],
  { rowsOf, losses: keeper }: Pick<ArchiveNode, 'rowsOf' | 'losses'>,
): Promise<void> {
  if (keeper === undefined) return;
  const headers = contexts.flatMap((context) => {
    const header = rowsOf(context).header(context);
    return header === undefined ? [] : [{ context, header }];
  });
  const found = await findLosses(client, headers, rowsOf);
  const losses = new Map(found.map((loss) => [loss.context, loss]));
  for (const { context, header } of headers) {
    const loss = losses.get(context);
    if (loss === undefined) {
      if (isLost(header)) await keeper.mark(context, header, NO_LOSS);
      continue;
    }
    const maySalvage = loss.isRecoverable && isCold(header);
    if (maySalvage && (await salvage(client, { context, header }, keeper))) continue;
    await keeper.mark(context, header, { isImage: loss.kind === 'image', seqs: loss.seqs });
  }
}

async function salvage(
  client: Queryable | null,
  { context, header }: NamedHeader & { readonly header: ColdHeader },
  keeper: LossKeeper,
): Promise<boolean> {
  const log = client && (await archivedLogs(client, [{ context, header }])).get(context);
  const none = { messages: new Map(), calls: [] };
  const { messages, calls } = client && log ? await readRemains(client, context, header) : none;
  // The tables may be from before all messages were removed.
  const isEmpty = header.removedCount === header.lastSeq;
  if (!isEmpty && messages.size === 0) return false;
  const remains = { messages: isEmpty ? none.messages : messages, calls };
  return keeper.salvage(context, header, { ...remains, version: log?.version ?? 0 });
}
