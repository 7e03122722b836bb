/**
 * The largest commands that a node with default limits puts into its log. `npm run bench -- stalls`
 * measures their CPU time, and test/contexts/largest-commands.long.ts counts the rows that they
 * read. A new command does not compile until it has a case here.
 */
import assert from 'node:assert/strict';
import type { Command, ContextHeader } from '../../../src/contexts/index.ts';
import * as calls from './calls.ts';
import { CHAT, ROOM, SUMMARY } from './conversations.ts';
import * as copies from './copies.ts';
import * as erasures from './erasures.ts';
import * as messages from './messages.ts';
import { largestMetadata, originOf, policyOf, put } from './requests.ts';
import { on, Stage, type Case, type Conversation, type Fields } from './stage.ts';
import type { Size, Store } from './stage.ts';
import { STORED } from './stored.ts';

export { CONTEXT, GROUP, Stage } from './stage.ts';
export type { Case, Conversation, Size, Store } from './stage.ts';

/** The case of a command without a size, which changes only the header. */
function setsHeader(command: Fields, expected: Partial<ContextHeader>, before?: Fields): Case[] {
  return [
    on(SUMMARY, 'its only size', async (stage) => {
      if (before !== undefined) stage.run(before);
      await stage.measure(command);
      assert.partialDeepStrictEqual(stage.header, expected);
    }),
  ];
}

const LARGEST: Readonly<Record<Command['type'], readonly Case[]>> = {
  put: [ROOM, SUMMARY].map((conversation) =>
    on(conversation, 'most metadata, and another policy', async (stage) => {
      stage.run(put({ metadataText: largestMetadata(stage, 'old') }));
      const { configRevision } = stage.header;
      const policy = policyOf({ strategy: 'summary', limit: 1 });
      const settings = { metadataText: largestMetadata(stage, 'new'), policy };
      await stage.measure({ ...put(settings), origin: originOf(stage, 'guest') });
      assert.equal(stage.header.configRevision, configRevision + 1);
    }),
  ),
  append: messages.APPENDS,
  edit: messages.EDITS,
  patch_message: messages.PATCHES,
  compact: messages.COMPACTIONS,
  summarise: messages.SUMMARIES,
  attach: messages.ATTACHMENTS,
  tombstone: setsHeader({ type: 'tombstone' }, { status: 'tombstoned' }),
  undelete: setsHeader({ type: 'undelete' }, { status: 'active' }, { type: 'tombstone' }),
  own_id: setsHeader({ type: 'own_id' }, { hasOwnId: true }),
  claim: [
    on(CHAT, 'its only size', async (stage) => {
      await stage.measure({ type: 'claim', ttlSeconds: 3600, token: new Uint8Array(16) });
      assert.ok(stage.header.claim);
    }),
  ],
  cache_marks: [
    on(CHAT, 'its only size', async (stage) => {
      await stage.measure({ type: 'cache_marks', isHour: true });
      assert.ok(stage.header.rules?.hasHourMarks);
    }),
  ],
  repeat_history: [
    on(CHAT, 'its only size', async (stage) => {
      const origin = originOf(stage, 'guest');
      await stage.measure({ type: 'repeat_history', origin, lastSeq: stage.length });
      assert.equal(stage.rows.config('c')?.ownership?.owner, 'guest');
    }),
  ],

  call_begin: calls.BEGINS,
  call_end: calls.ENDS,
  call_import: calls.IMPORTS,
  usage: calls.reports('usage'),
  model_call: calls.reports('model_call'),
  ledger_add: calls.LEDGER_ADDITIONS,
  draft_open: calls.DRAFT_OPENINGS,
  draft_add: calls.DRAFT_ADDITIONS,
  draft_stop: calls.DRAFT_STOPS,
  draft_end: calls.DRAFT_ENDS,
  draft_finish: calls.DRAFT_FINISHES,

  clear: erasures.CLEARS,
  erase_rows: erasures.ERASED_ROWS,
  erase_done: erasures.COMPLETE_ERASURES,
  erase_copied: erasures.ERASED_COPIES,
  mark: erasures.MARKS,
  erase_author: erasures.ERASED_AUTHORS,
  erase_contributions: erasures.ERASED_CONTRIBUTIONS,
  fence: erasures.FENCES,
  note_erasure: erasures.NOTED_ERASURES,
  undo_erasure: erasures.UNDONE_ERASURES,
  purge: erasures.purges(() => ({ type: 'purge' })),
  expire: erasures.purges(() => ({ type: 'expire' }), { hasDrafts: false }),
  purge_idle: erasures.purges(({ nowMs }) => ({ type: 'purge_idle', updatedBefore: nowMs }), {
    hasDrafts: false,
  }),
  purge_owned: erasures.purges(() => ({
    type: 'purge_owned',
    person: 'owner',
    updatedBefore: null,
  })),
  purge_step: erasures.PURGE_STEPS,
  purge_defer: erasures.unlists('expired', [{ type: 'expire' }], { type: 'purge_defer' }),
  purge_done: erasures.unlists('purging', [{ type: 'purge' }], { type: 'purge_done' }),
  forget: erasures.unlists('reserved', [{ type: 'purge' }, { type: 'purge_done' }], {
    type: 'forget',
  }),
  forget_departures: erasures.FORGOTTEN_DEPARTURES,

  copy: copies.COPIES,
  cancel_copy: copies.CANCELLED_COPIES,
  restore: copies.RESTORES,
  restore_messages: copies.RESTORED_MESSAGES,
  ack_archived: copies.trims((acks) => ({ type: 'ack_archived', acks, tailKeep: 0 })),
  archive_ack: copies.ARCHIVE_ACKS,
  archive_trim: copies.trims(copies.trimOf),
  archive_rewind: copies.ARCHIVE_REWINDS,
  cool_begin: copies.COOL_BEGINS,
  cool: copies.COOLS,
  cool_sweep: copies.COOL_SWEEPS,
  thaw: copies.THAWS,
  mark_lost: copies.LOSSES,
  salvage: copies.SALVAGES,
};

export interface NamedCase extends Case {
  readonly type: string;
  /** Unique. */
  readonly title: string;
}

export const CASES: readonly NamedCase[] = Object.entries(LARGEST).flatMap(([type, cases]) => {
  assert.ok(cases.length > 0, `${type} has no case`);
  return [...cases, ...(STORED[type as Command['type']] ?? [])].map((one) => ({
    ...one,
    type,
    title: `${type}: ${one.name}; ${one.conversation.name}`,
  }));
});

/** The baseline of all stalls: a plain append of the largest size. */
export const LARGEST_APPEND: NamedCase =
  CASES.find(({ title }) => title === `append: most bytes; ${CHAT.name}`) ?? assert.fail();

export function build(conversation: Conversation, store: Store, size: Size): void {
  const stage = new Stage(store, size);
  conversation.build(stage);
  assert.ok(stage.header.lastSeq >= size.length);
}

/** `store` has the case's conversation, as `build` left it. */
export async function play(one: NamedCase, store: Store, size: Size): Promise<void> {
  const stage = new Stage(store, size);
  await one.play(stage);
  assert.deepEqual(stage.measured, [one.type]);
}
