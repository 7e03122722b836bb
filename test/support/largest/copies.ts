/** The largest commands that copy rows: forks, restores, and the ways to and from the archive. */
import assert from 'node:assert/strict';
import {
  ACKS_MAX,
  archiveErasure,
  copyCommand,
  encodeConfig,
  encodeHeader,
  IMAGE_STEP_ROWS_MAX,
  isTrimmed,
  RESTORE_ROWS_MAX,
  type ArchiveAck,
  type RowKey,
  type Table,
} from '../../../src/contexts/index.ts';
import { MESSAGES_MAX } from '../../../src/messages/message-limits.ts';
import { CHAT, EDITED, LAST_N, OFTEN_CUT, THINNED, ROOM } from './conversations.ts';
import { SHORTENED, SKIP_PARTS, WHOLE } from './conversations.ts';
import { recordCalls } from './erasures.ts';
import { fillWindow } from './messages.ts';
import { appendOf, described, fill, LARGEST_MESSAGES, largestMetadata } from './requests.ts';
import { NO_BYTES, put, text, turnMessage, user } from './requests.ts';
import { changingAll, CONTEXT, DAY_MS, neighbours, on, times } from './stage.ts';
import type { Case, Fields, Stage } from './stage.ts';

const [OTHER = ''] = neighbours(1);
const POSITION = { term: 1, count: 1 };

interface Fork {
  readonly atSeq?: number;
  /** The step to measure. */
  readonly step: 'first' | 'last';
}

/** Returns the function that makes the next step of a fork, as its source's node does. */
function forkSteps(stage: Stage, atSeq: number | null) {
  const { rows, header } = stage;
  const source = { rows, id: CONTEXT, header, config: rows.config(CONTEXT) ?? assert.fail() };
  const query = { to: OTHER, atSeq, metadata: null, carriesAskers: true, isCounted: true };
  return () => {
    const copied = rows.header(OTHER)?.lastSeq;
    const progress = { version: copied ? header.version : null, fromSeq: (copied ?? 0) + 1 };
    const command = copyCommand(source, { ...query, ...progress, hasOwnership: true });
    return 'ok' in command ? assert.fail(command.code) : command;
  };
}

export async function forks(stage: Stage, { atSeq, step }: Fork): Promise<void> {
  const next = forkSteps(stage, atSeq ?? null);
  if (step === 'first') return stage.measure(next, { type: 'copy' });
  for (let command = next(); !command.isLast; command = next()) stage.run(command);
  await stage.measure(next, { complete: true });
}

/** Each step has up to 1,000 messages, whatever the share of the limits. */
export const COPIES: Case[] = [
  ...[CHAT, ROOM, THINNED].map((conversation) =>
    on(conversation, 'the first step', (stage) => forks(stage, { step: 'first' })),
  ),
  ...[OFTEN_CUT, EDITED].map((conversation) =>
    on(conversation, 'a fork at the first turn', (s) => forks(s, { step: 'first', atSeq: 4 })),
  ),
  ...[WHOLE, THINNED].map((conversation) =>
    on(conversation, 'the last step', (stage) => forks(stage, { step: 'last' })),
  ),
  ...[SKIP_PARTS, SHORTENED].map((conversation) =>
    on(conversation, 'the last step', (stage) => {
      fillWindow(stage);
      fill(
        stage,
        times(8, (i) => turnMessage(i, 'cutting')),
      );
      return forks(stage, { step: 'last' });
    }),
  ),
  ...['most bytes', 'most tool calls, with one id'].map((name) =>
    on(CHAT, `a replacement of ${name}`, (stage) => {
      const replacement = described(LARGEST_MESSAGES[name]?.(stage) ?? assert.fail());
      stage.run({ type: 'compact', replacement, ifVersion: -1, keepFromSeq: 0, claim: null });
      return forks(stage, { step: 'first' });
    }),
  ),
].map(changingAll);

export const CANCELLED_COPIES: Case[] = [
  on(CHAT, 'with most metadata', async (stage) => {
    stage.run(put({ metadataText: largestMetadata(stage, 'owner') }));
    stage.run({ ...forkSteps(stage, null)(), isLast: false });
    await stage.measure({ type: 'cancel_copy', context: OTHER });
    assert.equal(stage.headerOf(OTHER).status, 'purged');
  }),
];

function rowsOf(stage: Stage, table: Table, keys: readonly RowKey[]) {
  return keys.map((key) => {
    const value = stage.rows.get(table, CONTEXT, key) ?? assert.fail(`${table} ${key} is missing`);
    return { table, key, value: Uint8Array.from(value) };
  });
}

function from(first: number, count: number): number[] {
  return times(count, (i) => first + i);
}

/** Restores the conversation under another id, and measures the last step with most rows. */
async function restores(stage: Stage, order = (seqs: number[]) => seqs): Promise<void> {
  const { header } = stage;
  const config = encodeConfig(stage.rows.config(CONTEXT) ?? assert.fail());
  const rows = [
    ...rowsOf(stage, 'cut', from(1, header.cutCount)),
    ...rowsOf(stage, 'message', order(from(1, header.lastSeq))),
  ];
  const lastRows = rows.splice(-stage.most(RESTORE_ROWS_MAX));
  const step = { type: 'restore', context: OTHER, source: 'backup', run: 1, config } as const;
  stage.run({ ...step, isFirst: true, rows: [], last: null });
  for (let at = 0; at < rows.length; at += RESTORE_ROWS_MAX)
    stage.run({ ...step, isFirst: false, rows: rows.slice(at, at + RESTORE_ROWS_MAX), last: null });
  const last = { header: encodeHeader(header), config, erasures: NO_BYTES };
  await stage.measure({ ...step, isFirst: false, rows: lastRows, last }, { status: 'restored' });
}

export const RESTORES: Case[] = [
  on(ROOM, 'the last step, with most authors', restores),
  on(CHAT, 'the last step, which fills most gaps', (stage) =>
    restores(stage, (seqs) => {
      const isLate = (seq: number) => seq % 2 === 0 && seq <= stage.most(32_000);
      return [...seqs.filter((seq) => !isLate(seq)), ...seqs.filter(isLate)];
    }),
  ),
];

export function ackOf(stage: Stage, context = CONTEXT): ArchiveAck {
  const { lastSeq: upto, version, configRevision, costKeys } = stage.headerOf(context);
  const calls = costKeys && { calls: { upto: costKeys.end, end: costKeys.end } };
  return { context, upto, version, configRevision, ...calls };
}

export function flushOf(acks: readonly ArchiveAck[], tailKeep = 0) {
  const rest = { position: POSITION, erasures: [], tailKeep, dropBefore: 0 };
  return { type: 'archive_ack', context: '', acks, ...rest } as const;
}

/** Acks for the conversation, and for as many short ones as fit into the command. */
function mostAcks(stage: Stage): ArchiveAck[] {
  const messages = described([user(text())]);
  const others = neighbours(stage.most(ACKS_MAX) - 1);
  for (const context of others)
    stage.run({ type: 'append', context, ...appendOf(messages, { create: {} }) });
  return [CONTEXT, ...others].map((context) => ackOf(stage, context));
}

export const ARCHIVE_ACKS: Case[] = [
  on(CHAT, 'most conversations and erasures', async (stage) => {
    const acks = mostAcks(stage);
    const erasures = acks.map(({ context }) => archiveErasure('messages', { context, upto: 1 }));
    // The command also drops the most entries of the journal.
    for (let i = 0; i < stage.most(32); i++) stage.run({ ...flushOf([]), erasures });
    await stage.measure({ ...flushOf(acks), erasures, dropBefore: stage.nowMs });
    assert.equal(stage.header.archivedSeq, stage.length);
  }),
];

export function trims(commandOf: (acks: readonly ArchiveAck[]) => Fields): Case[] {
  return [
    on(OFTEN_CUT, 'most conversations and messages', async (stage) => {
      const acks = mostAcks(stage);
      stage.run(flushOf(acks));
      await stage.measure(commandOf(acks));
      assert.ok(stage.header.trimmedSeq > 0);
    }),
  ];
}

export function trimOf(acks: readonly ArchiveAck[]): Fields {
  return { type: 'archive_trim', context: '', position: POSITION, acks, tailKeep: 0 };
}

export const ARCHIVE_REWINDS: Case[] = [
  on(CHAT, 'most conversations', async (stage) => {
    stage.run(flushOf(mostAcks(stage)));
    await stage.measure({ type: 'archive_rewind', context: '', key: 0 });
    assert.equal(stage.header.archivedSeq, 0);
  }),
];

export const RESTORED_MESSAGES: Case[] = [
  on(OFTEN_CUT, 'most messages, none beside another', async (stage) => {
    const count = stage.most(MESSAGES_MAX);
    fill(
      stage,
      times(2 * count + 128, () => user(text())),
    );
    const rows = rowsOf(
      stage,
      'message',
      times(count, (i) => stage.length + 2 * i + 1),
    );
    stage.run(flushOf([ackOf(stage)]));
    while (!isTrimmed(stage.header, stage.length + 2 * count)) stage.run(trimOf([ackOf(stage)]));
    const messages = rows.map(({ key, value }) => ({ seq: Number(key), row: value }));
    await stage.measure({ type: 'restore_messages', messages, erasedVersion: 0 });
    assert.equal(stage.header.untrimmed.length, 2 * count);
  }),
];

/** Makes the conversation ready to cool, with the most calls that a node packs. */
function archiveAll(stage: Stage) {
  const count = stage.most(IMAGE_STEP_ROWS_MAX);
  fill(
    stage,
    times(count, () => user(text())),
  );
  recordCalls(stage, count - 1);
  stage.run(flushOf([ackOf(stage)], Number.MAX_SAFE_INTEGER));
  stage.nowMs += DAY_MS;
  return rowsOf(stage, 'message', from(stage.length + 1, count));
}

/** The states on the way to the archive. Each returns the fields of the steps that follow. */
function copying(stage: Stage) {
  const rows = archiveAll(stage);
  stage.run({ type: 'cool_begin', idleBefore: stage.nowMs });
  return { image: stage.header.cold?.image ?? assert.fail(), rows, bytes: 0, digest: 'digest' };
}

function cold(stage: Stage) {
  const step = copying(stage);
  stage.run({ type: 'cool', ...step, isLast: true, position: POSITION });
  return step;
}

function reaches(phase: string | undefined, commandOf: (stage: Stage) => Fields): Case[] {
  return [
    on(LAST_N, 'most rows and calls', async (stage) => {
      await stage.measure(commandOf(stage));
      assert.equal(stage.header.cold?.phase, phase);
    }),
  ];
}

export const COOL_BEGINS = reaches('copying', (stage) => {
  archiveAll(stage);
  return { type: 'cool_begin', idleBefore: stage.nowMs };
});

export const COOLS = reaches('leaving', (stage) => ({
  type: 'cool',
  ...copying(stage),
  isLast: false,
  position: POSITION,
}));

export const COOL_SWEEPS = reaches('cold', (stage) => {
  const step = copying(stage);
  stage.run({ type: 'cool', ...step, rows: [], isLast: false, position: POSITION });
  return { type: 'cool_sweep', ...step, isLast: true };
});

export const THAWS = reaches(undefined, (stage) => ({
  type: 'thaw',
  ...cold(stage),
  page: 0,
  isLast: true,
}));

export const SALVAGES = reaches(undefined, (stage) => {
  const step = cold(stage);
  const { cold: _, ...hot } = stage.header;
  const rest = { pagesBack: 0, attempt: 'attempt', gone: [], header: encodeHeader(hot) };
  return { type: 'salvage', ...step, ...rest };
});

export const LOSSES: Case[] = [
  on(OFTEN_CUT, 'every other message', async (stage) => {
    stage.run(flushOf([ackOf(stage)]));
    while (!isTrimmed(stage.header, stage.length - 64)) stage.run(trimOf([ackOf(stage)]));
    const lost = { isImage: false, seqs: from(1, stage.length - 64) };
    await stage.measure({ type: 'mark_lost', image: 0, lost });
    assert.ok(stage.header.lost);
  }),
];
