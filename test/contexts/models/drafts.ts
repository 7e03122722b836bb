/** Generated commands for drafts, and a model that keeps them as lists. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { findDraftRow, listDrafts, readDraft, readDraftChunks, type Command, type CommandOf, type DraftEnd, type Reply } from '../../../src/contexts/index.ts';
import { type append, finishDraft, type MemoryRows, textOf, user } from '../../support/contexts-fixture.ts';
import { DRAFT_ROW_BYTES } from '../../../src/contexts/commands/drafts.ts';

const START = 1_700_000_000_000;
export const KEPT_SECONDS = 60;
const BYTES_MAX = 600;
const OPEN_MAX = 2;
export const at = (seconds: number): number => START + seconds * 1000;
const bytes = (value: string): Uint8Array => new TextEncoder().encode(value);

export const open = (draft: string, change: Partial<CommandOf<'draft_open'>> = {}): Command => ({ type: 'draft_open', context: 'c', draft, ttlSeconds: 10, metadataText: bytes('{}'), bytesMax: BYTES_MAX, openMax: OPEN_MAX, ...change });
export const add = (draft: string, offset: number, ...chunks: string[]): Command => ({ type: 'draft_add', context: 'c', draft, offset, lines: bytes(chunks.join('\n')) });
export const stop = (draft: string): Command => ({ type: 'draft_stop', context: 'c', draft });
export const end = (draft: string, reason: 'deleted' | 'expired'): Command => ({ type: 'draft_end', context: 'c', draft, reason });
export const finish = (draft: string, rest: Parameters<typeof append>[1] = {}): Command => finishDraft(draft, [user()], rest);

/** Chunks of a draft from an offset on, as a reader gets them. */
function contentOf(rows: MemoryRows, id: string, from = 0): string[] {
  const draft = readDraft(rows, 'c', id);
  if (draft === null) return [];
  const chunks: string[] = [];
  const first = findDraftRow(rows, 'c', { id, draft, offset: from });
  for (let row = first; row < draft.rowCount; row++) {
    const stored = readDraftChunks(rows, 'c', id, row) ?? assert.fail();
    chunks.push(...textOf(stored.lines).split('\n').slice(row === first ? from - stored.offset : 0));
  }
  return chunks;
}

interface ModelDraft {
  state: 'open' | DraftEnd;
  /** Chunks of each add. */
  readonly adds: string[][];
  since: number;
  isStopped: boolean;
  /** Its question is among the messages up to this seq. */
  askedSeq: number;
  seq: number;
}

/** Answers each command from lists. */
export class DraftsModel {
  readonly drafts = new Map<string, ModelDraft>();
  messages = 0;
  isPurged = false;

  reply(command: Command, now: number): Partial<Reply> {
    if (this.isPurged) return { ok: false, code: 'context_purged' };
    if (!('draft' in command)) {
      if (command.type === 'purge') this.isPurged = true;
      return { ok: true };
    }
    const draft = this.drafts.get(command.draft);
    if (command.type === 'draft_open') return this.#open(command.draft, draft, now);
    if (command.type === 'draft_end') return this.#end(command, draft, now);
    if (draft === undefined) return { ok: false, code: 'draft_not_found' };
    if (draft.state !== 'open') return { ok: false, code: 'draft_ended', reason: draft.state, seq: draft.seq };
    const offset = draft.adds.flat().length;
    switch (command.type) {
      case 'draft_add': {
        const chunks = textOf(command.lines).split('\n');
        const before = draft.adds.findIndex((_, i) => draft.adds.slice(0, i).flat().length === command.offset);
        if (before >= 0) {
          const isSame = draft.adds[before]?.join('\n') === chunks.join('\n');
          return isSame ? { ok: true, type: 'draft', offset: command.offset + chunks.length, isStopped: draft.isStopped } : { ok: false, code: 'draft_conflict', offset };
        }
        if (command.offset !== offset) return { ok: false, code: 'draft_conflict', offset };
        const size = [...draft.adds, chunks].reduce((sum, one) => sum + one.join('\n').length + DRAFT_ROW_BYTES, 0);
        if (size > BYTES_MAX) return { ok: false, code: 'draft_full', bytesMax: BYTES_MAX };
        draft.adds.push(chunks);
        draft.since = now;
        return { ok: true, type: 'draft', offset: offset + chunks.length, isStopped: draft.isStopped };
      }
      case 'draft_stop':
        draft.isStopped = true;
        return { ok: true, type: 'draft', offset, isStopped: true };
      case 'draft_finish':
        draft.seq = ++this.messages;
        this.#close(draft, 'finished', now);
        return { ok: true, type: 'append', firstSeq: draft.seq, replayed: false };
      default:
        assert.fail();
    }
  }

  /** An add that goes on where the draft is. */
  atEnd(command: Command): Command {
    return command.type === 'draft_add' && command.offset < 0 ? { ...command, offset: this.drafts.get(command.draft)?.adds.flat().length ?? 0 } : command;
  }

  /** The command for an open draft, if there is one. */
  aimed(command: Command): Command {
    if (command.type !== 'draft_add' && command.type !== 'draft_finish') return command;
    const [open = command.draft] = [...this.drafts].filter(([, { state }]) => state === 'open').map(([id]) => id);
    return this.atEnd({ ...command, draft: open });
  }

  /** Holds the stored drafts against these. */
  check(rows: MemoryRows): void {
    for (const id of ['a', 'b', 'c']) {
      const chunks = this.drafts.get(id)?.adds.flat() ?? [];
      assert.deepEqual(contentOf(rows, id), chunks);
      for (let from = 1; from < chunks.length; from++) assert.deepEqual(contentOf(rows, id, from), chunks.slice(from));
    }
    const open = [...this.drafts].filter(([, { state }]) => state === 'open').map(([id]) => id);
    assert.deepEqual(listDrafts(rows, 'c').open, open);
  }

  /** Only a change of a message from before a draft may stop it. withdrawals.test.ts checks which changes must. */
  followChange(rows: MemoryRows, firstSeq: number, now: number): void {
    for (const [id, draft] of this.drafts) {
      if (draft.state !== 'open' || firstSeq > draft.askedSeq) continue;
      const stored = readDraft(rows, 'c', id);
      if (stored?.state === 'stopped') this.#close(draft, 'stopped', now);
      else draft.askedSeq = stored?.asked?.lastSeq ?? 0;
    }
  }

  /** An erasure deletes the ended drafts, and that of all messages the open ones too. */
  discard({ withOpen }: { withOpen: boolean }): void {
    for (const [id, { state }] of this.drafts) if (withOpen || state !== 'open') this.drafts.delete(id);
  }

  #open(id: string, draft: ModelDraft | undefined, now: number): Partial<Reply> {
    if (draft?.state === 'open') return { ok: true, type: 'draft', offset: draft.adds.flat().length, isStopped: draft.isStopped };
    if (draft !== undefined) return { ok: false, code: 'draft_ended', reason: draft.state, seq: draft.seq };
    const count = [...this.drafts.values()].filter(({ state }) => state === 'open').length;
    if (count === OPEN_MAX) return { ok: false, code: 'too_many_drafts', open: OPEN_MAX };
    this.drafts.set(id, { state: 'open', adds: [], since: now, isStopped: false, askedSeq: this.messages, seq: 0 });
    return { ok: true, type: 'draft', offset: 0, isStopped: false };
  }

  #end({ draft: id, reason }: CommandOf<'draft_end'>, draft: ModelDraft | undefined, now: number): Partial<Reply> {
    const isDue = draft !== undefined && now >= draft.since + (draft.state === 'open' ? 10_000 : KEPT_SECONDS * 1000);
    if (draft?.state === 'open' && (reason === 'deleted' || isDue)) this.#close(draft, draft.isStopped ? 'stopped' : reason, now);
    else if (reason === 'expired' && isDue) this.drafts.delete(id);
    return { ok: true, type: 'draft_end', isLeft: false };
  }

  #close(draft: ModelDraft, state: DraftEnd, now: number): void {
    draft.state = state;
    draft.since = now;
  }
}

const name = fc.constantFrom('a', 'b', 'c');
const chunk = fc.constantFrom('1', '"two"', '{"three":3}', `"${'x'.repeat(90)}"`);
/** -1: where the draft ends. The others are often repetitions, because most adds have this one chunk. */
const offset = fc.oneof({ weight: 3, arbitrary: fc.constant(-1) }, fc.nat(8));
const chunks = fc.oneof({ weight: 2, arbitrary: fc.constant(['1']) }, fc.array(chunk, { minLength: 1, maxLength: 3 }));
export const anyDraftCommand: fc.Arbitrary<Command> = fc.oneof(
  { weight: 4, arbitrary: name.map((id) => open(id)) },
  { weight: 12, arbitrary: fc.tuple(name, offset, chunks).map(([id, first, list]) => ({ ...add(id, 0, ...list), offset: first }) as Command) },
  { weight: 1, arbitrary: name.map(stop) },
  { weight: 3, arbitrary: name.map((id) => finish(id)) },
  { weight: 4, arbitrary: fc.tuple(name, fc.constantFrom('deleted', 'expired', 'expired', 'expired')).map(([id, reason]) => end(id, reason)) },
);
