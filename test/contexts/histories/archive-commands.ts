/** Random commands of the archive: watermarks, trimming, cold copies and losses. */
import { seqsOf, type SeqRanges } from '../../../src/base/seq-ranges.ts';
import type {
  ArchiveAck,
  CommandOf,
  FoundMessage,
  StoredRow,
} from '../../../src/contexts/index.ts';
import { FILES } from './contents.ts';
import { released } from './release.ts';
import { mostly, NO_BYTES, rowAt, since, type Maker, type Scene } from './scene.ts';

function ackOf(scene: Scene, context: string): ArchiveAck {
  const { dice, rows, header: own } = scene;
  const header = rows.header(context) ?? own;
  const lag = dice.chance(0.85) ? 0 : dice.between(1, 5);
  const end = header.costKeys?.end ?? 0;
  const calls = { upto: end, end: end + (header.callMarks?.corrected ?? 0) };
  return {
    context,
    upto: Math.max(0, header.lastSeq - lag),
    version: Math.max(0, header.version - lag),
    configRevision: header.configRevision,
    ...since(scene, 5, 0.9, { calls }),
    ...(header.restored && { incarnation: mostly(scene, header.restored.incarnation, 0) }),
  };
}

function acksOf(scene: Scene) {
  const { dice, context, contexts, habits } = scene;
  const acked = [context, ...contexts.filter(() => dice.chance(0.25))];
  const acks = acked.map((each) => ackOf(scene, each));
  if (dice.chance(0.005)) acks.push(...Array(released.ACKS_MAX).fill(acks[0]));
  return { acks, tailKeep: habits.tailKeep };
}

function positionOf({ rows, dice }: Scene) {
  const { term, count } = released.archiveState(rows).acked;
  return { term: term + Number(dice.chance(0.1)), count: count + dice.between(0, 2) };
}

export function restoreMessagesOf(scene: Scene, ranges: SeqRanges): CommandOf<'restore_messages'> {
  const { context, header } = scene;
  const messages = seqsOf(ranges).flatMap((seq) => {
    const row = rowAt(scene, seq)?.bytes;
    return row === undefined ? [] : { seq, row };
  });
  const { erasedVersion } = header;
  return { type: 'restore_messages', context, messages: messages.slice(0, 1000), erasedVersion };
}

function imageRows({ rowsOf, context }: Scene): StoredRow[] {
  return rowsOf(context).filter(({ table }) => released.IMAGE_TABLES.includes(table));
}

/** The number of the context's image, and now and then that of an earlier one. */
function imageOf(scene: Scene): number {
  return mostly(scene, scene.header.cold?.image ?? 0, 1);
}

function sweepOf(scene: Scene) {
  const all = imageRows(scene);
  const rows = all.slice(0, scene.dice.pick([3, released.IMAGE_STEP_ROWS_MAX]));
  return { image: imageOf(scene), rows, bytes: rows.length, isLast: rows.length === all.length };
}

const cool: Maker = (scene) => {
  const { archive, context, header } = scene;
  if (header.cold?.phase === 'copying')
    archive.images.set(`${context} ${header.cold.image}`, imageRows(scene));
  const position = since(scene, 9, 1, { position: positionOf(scene) });
  return { type: 'cool', context, digest: 'digest', ...sweepOf(scene), ...position };
};

const thaw: Maker = (scene) => {
  const { archive, context, header } = scene;
  const image = imageOf(scene);
  const all = archive.images.get(`${context} ${image}`);
  if (all === undefined)
    return { type: 'thaw', context, image: 0, page: 0, rows: [], isLast: true };
  const size = Math.min(released.IMAGE_STEP_ROWS_MAX, Math.ceil(all.length / (1 + (image % 3))));
  const page = mostly(scene, header.cold?.pagesBack ?? 0, 0, 1);
  const rows = all.slice(page * size, (page + 1) * size);
  return { type: 'thaw', context, image, page, rows, isLast: (page + 1) * size >= all.length };
};

/** The rows and the header that a salvage stores, from an archive that may lack messages. */
function rebuilt(scene: Scene) {
  const { dice, rows, context, header } = scene;
  const messages = new Map<number, FoundMessage>();
  const lacking = dice.pick([0, 0, 0.2]);
  for (let seq = 1; seq <= header.lastSeq; seq++) {
    const row = dice.chance(lacking) ? null : rowAt(scene, seq);
    if (row !== null) messages.set(seq, { row, isRemoved: false, asOf: header.version });
  }
  const files = new Map(FILES.slice(1).map(({ sha, content }) => [sha, [content]]));
  const { version, lastSeq } = header;
  const steps = released.rebuild(rows, context, { messages, files, calls: [], version, lastSeq });
  try {
    for (let step = steps.next(); ; step = steps.next()) if (step.done) return step.value;
  } catch {
    // Two messages that the archive takes for current may have one id.
    return null;
  }
}

const salvage: Maker = (scene) => {
  const { dice, context, header } = scene;
  const { digest = '', pagesBack = 0 } = header.cold ?? {};
  const isLost = header.lost?.isImage === true && released.isCold(header);
  const found = isLost ? rebuilt(scene) : null;
  const tombstoned = { ...(found?.header ?? header), status: 'tombstoned' } as const;
  const next =
    found &&
    released.encodeHeader(
      dice.pick([found.header, found.header, found.header, header, tombstoned]),
    );
  const gone = imageRows(scene).filter(({ table }) => released.hasLeft(header, table));
  const isLast = dice.chance(0.6);
  return {
    type: 'salvage',
    context,
    image: found === null ? 0 : imageOf(scene),
    digest,
    pagesBack,
    attempt: dice.name('attempt'),
    gone: mostly(scene, gone, Array(1001).fill({ table: 'cut', key: 1 })),
    rows: found?.rows.slice(0, isLast ? undefined : 2) ?? [],
    header: isLast ? next : null,
    incarnation: released.incarnationOf(header),
  };
};

export const ARCHIVE_COMMANDS = {
  ack_archived: (scene) => ({ type: 'ack_archived', context: scene.context, ...acksOf(scene) }),
  archive_ack: (scene) => {
    const { dice, context, nowMs } = scene;
    const erasure = released.archiveErasure(dice.pick(['context', 'messages', 'id']), { context });
    return {
      type: 'archive_ack',
      context: '',
      position: positionOf(scene),
      ...acksOf(scene),
      erasures: dice.chance(0.2) ? [erasure] : [],
      dropBefore: dice.pick([0, nowMs - 60_000, nowMs]),
    };
  },
  archive_trim: (scene) => ({
    type: 'archive_trim',
    context: '',
    position: positionOf(scene),
    ...acksOf(scene),
  }),
  archive_rewind: ({ rows, dice }) => {
    const { firstKey, endKey } = released.archiveState(rows);
    return { type: 'archive_rewind', context: '', key: dice.between(firstKey, endKey) };
  },
  restore_messages: (scene) => {
    const { dice, header } = scene;
    const from = dice.between(1, header.trimmedSeq + 1);
    const command = restoreMessagesOf(scene, [from, from + dice.between(1, 6)]);
    const damaged = { messages: Array(dice.pick([1, 1001])).fill({ seq: 1, row: NO_BYTES }) };
    return {
      ...command,
      ...mostly<object>(scene, {}, { messages: [] }, { erasedVersion: 1 }, damaged),
    };
  },
  cool_begin: (scene) => ({
    type: 'cool_begin',
    context: scene.context,
    idleBefore: mostly(scene, scene.nowMs + 1e6, 0),
  }),
  cool,
  cool_sweep: (scene) => ({ type: 'cool_sweep', context: scene.context, ...sweepOf(scene) }),
  thaw,
  mark_lost: (scene) => {
    const { dice, context, header } = scene;
    const isImage = dice.chance(released.isCold(header) ? 0.9 : 0.05);
    const from = dice.between(1, header.trimmedSeq + 1);
    const lost = { isImage, seqs: isImage || dice.chance(0.3) ? [] : [from, from + 3] };
    const incarnation = mostly(scene, released.incarnationOf(header), 1);
    return { type: 'mark_lost', context, image: imageOf(scene), lost, incarnation };
  },
  salvage,
} satisfies Record<string, Maker>;
