/**
 * One context through any sequence of operations: appends, edits, erasures, forks, compactions, settings and drafts. After each,
 * two replicas are held against lists (contexts-edits-model.ts, contexts-drafts-model.ts); in the end also the streams and every
 * earlier window.
 */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { decodeMessageRow, inWindow, PartRole, rowLinks, rowParts, windowAt, type Command, type ContextEvent } from '../../../src/contexts/index.ts';
import { Cuts, versionOfSeq } from '../../../src/contexts/records/window-history.ts';
import { PROVIDERS, renderFor } from '../../../src/providers/provider-formats.ts';
import { renderMessage } from '../../../src/queries/render.ts';
import { LogReplay } from '../../../src/streams/replay.ts';
import { anyDraftCommand, at, DraftsModel, open } from './drafts.ts';
import { anyEdit, anyErasure, checkWindow, current, erase, fork, Log, readable } from './edits.ts';
import { codeOf, namesOf, policy, put, textOf, type MemoryRows, projected } from '../../support/contexts-fixture.ts';
import { answered, anyUsage, CachingRows, manyMessages, reference } from './windows.ts';
import { requestOf, RULES } from '../../providers/rules/index.ts';

/** `fork`: the conversation goes on in a copy of its messages up to one of them. `clean`: the leader deletes what was erased. `undo`: a tombstone and its undelete. */
export type Step = Command | { readonly type: 'fork'; readonly to: number } | { readonly type: 'clean' } | { readonly type: 'undo' };

export const conversations: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    { weight: 30, arbitrary: anyEdit.map(readable) },
    { weight: 1, arbitrary: manyMessages.map(readable) },
    { weight: 8, arbitrary: anyDraftCommand },
    { weight: 2, arbitrary: fc.constantFrom('a', 'b', 'c').map((id) => open(id)) },
    { weight: 4, arbitrary: anyErasure.map(readable) },
    { weight: 1, arbitrary: anyUsage },
    { weight: 1, arbitrary: fc.nat().map((to): Step => ({ type: 'fork', to })) },
    { weight: 2, arbitrary: fc.constant<Step>({ type: 'clean' }) },
    { weight: 2, arbitrary: fc.constant<Step>({ type: 'undo' }) },
  ),
  { maxLength: 100, size: 'max' },
);

/** Time before a `draft_end`: open drafts have expired by then. */
const EXPIRY_SECONDS = 30;

/** Takes all steps of a conversation, and adds them to `counts` by type; `refused` are those that the context must refuse. */
export async function converse(steps: readonly Step[], budget: number, counts: Map<string, number>): Promise<void> {
  const conversation = new Conversation(budget, counts);
  for (const [i, step] of steps.entries()) await conversation.take(step, `step ${i}, ${step.type}`);
  await conversation.end();
}

class Conversation {
  readonly #counts: Map<string, number>;
  readonly #budget: number;
  /** Two in every fourth conversation. */
  #replicas: readonly MemoryRows[];
  #log = new Log();
  #drafts = new DraftsModel();
  /** Contents of stored rows that were compared with the log. */
  readonly #checked = new WeakMap<Uint8Array, string>();
  #seconds = 0;
  /** Windows by version, and the versions that streams announced, since the latest fork. */
  #lived = new Map<number, readonly unknown[]>();
  #events: string[] = [];
  #since = 0;
  #hasCompacted = false;

  constructor(budget: number, counts: Map<string, number>) {
    this.#budget = budget;
    this.#counts = counts;
    this.#replicas = [new CachingRows(), ...(budget % 4 === 0 ? [new CachingRows(2200)] : [])];
    for (const rows of this.#replicas) rows.run(put({ tokenBudget: 300 + 10 * budget, policy: policy({ limit: 40 }) }));
  }

  get #rows(): MemoryRows {
    return this.#replicas[0] ?? assert.fail();
  }

  async take(step: Step, why: string): Promise<void> {
    this.#seconds += step.type === 'draft_end' ? EXPIRY_SECONDS : 1;
    if (step.type === 'fork') this.#fork(step.to);
    else if (step.type === 'clean') await this.#clean();
    else if (step.type === 'undo') this.#undo(why);
    else if (!this.#run(step, why)) return;
    this.#check(why);
  }

  /** Holds what streams replay and every earlier window against what was seen live. */
  async end(): Promise<void> {
    await this.#clean();
    const [first, ...others] = this.#replicas;
    for (const other of others) assert.deepEqual(other.stored, first?.stored, 'replicas are the same');
    this.#checkReplay();
    for (const { seq } of this.#log.messages) assert.equal(versionOfSeq(this.#rows, 'c', seq), decodeMessageRow(this.#rows.get('message', 'c', seq) ?? assert.fail())?.version);
    for (const [version, then] of this.#lived) this.#checkPast(version, then);
  }

  async #clean(): Promise<void> {
    if (!this.#rows.head.erasing) return;
    for (const rows of this.#replicas) await erase(rows);
    this.#count('clean');
  }

  /** Returns false if no row but those of drafts changed. */
  #run(given: Command, why: string): boolean {
    const command = this.#log.aimed(this.#drafts.aimed(given));
    const before = this.#rows.head;
    const [outcome, ...others] = this.#replicas.map((rows) => rows.run(command, at(this.#seconds)));
    if (outcome === undefined) assert.fail();
    for (const other of others) assert.deepEqual(other, outcome, `${why}: replicas answer the same`);
    const { reply, events } = outcome;
    const { erasures, messages } = this.#log;
    let isDone = true;
    if ('draft' in command) {
      this.#drafts.messages = this.#log.lastSeq;
      const expected = this.#drafts.reply(command, at(this.#seconds));
      assert.partialDeepStrictEqual(reply, expected, why);
      isDone = expected.ok === true;
    }
    if (isDone) isDone = this.#log.take(command);
    assert.equal(reply.ok, isDone, `${why}: ${codeOf(reply)}`);
    if (!reply.ok) assert.deepEqual(this.#rows.head, before, `${why}: refused`);
    if (this.#log.erasures > erasures) this.#drafts.discard({ withOpen: command.type === 'clear' });
    const changed = messages.find((each, i) => each !== this.#log.messages[i]);
    if (changed !== undefined) this.#drafts.followChange(this.#rows, changed.seq, at(this.#seconds));
    // An erasure or an edit withdraws a replacement that may quote the message, by a compaction of its own.
    const cuts = new Cuts(this.#rows, 'c');
    const made = Array.from({ length: cuts.count - before.cutCount }, (_, i) => cuts.at(cuts.count - i));
    const mayWithdraw = (this.#log.erasures > erasures || changed !== undefined) && this.#hasCompacted;
    if (mayWithdraw && made.some((cut) => cut?.kind === 'compact')) this.#log.version++;
    this.#hasCompacted ||= command.type === 'compact';
    for (const event of events) if (event.type === 'message_removed' || event.type === 'message_replaced') this.#checkResults(event.seq, why);
    this.#events.push(...events.flatMap(announced));
    this.#count(reply.ok ? command.type : 'refused');
    this.#drafts.check(this.#rows);
    return outcome.writes.some(({ table }) => table !== 'draft' && table !== 'draftChunk');
  }

  #undo(why: string): void {
    for (const type of ['tombstone', 'undelete'] as const) {
      for (const rows of this.#replicas) assert.ok(rows.run({ type, context: 'c' }, at(this.#seconds)).reply.ok);
      this.#log.version++;
      this.#check(why);
    }
    this.#count('undo');
  }

  #fork(to: number): void {
    const atSeq = Math.max(0, this.#log.lastSeq - (to % 12));
    this.#replicas = this.#replicas.map((source) => {
      const copy = new CachingRows();
      fork(source, copy, { atSeq, size: 1 + (to % 9) });
      return copy;
    });
    this.#since = this.#rows.head.version;
    this.#log = this.#log.forked(atSeq, this.#since);
    this.#drafts = new DraftsModel();
    this.#lived = new Map();
    this.#events = [];
    this.#count('fork');
  }

  #count(type: string): void {
    this.#counts.set(type, (this.#counts.get(type) ?? 0) + 1);
  }

  #check(why: string): void {
    const rows = this.#rows;
    const { version, lastSeq } = rows.head;
    assert.deepEqual([version, lastSeq], [this.#log.version, this.#log.lastSeq], `${why}: version and last seq`);
    assert.deepEqual(current(rows), this.#log.messages.map(({ seq }) => seq), `${why}: current messages`);
    for (const listed of this.#log.messages) {
      const value = rows.get('message', 'c', listed.seq) ?? assert.fail(`${why}: ${listed.seq} is missing`);
      if (this.#checked.get(value) === listed.content) continue;
      const row = decodeMessageRow(value) ?? assert.fail();
      assert.deepEqual([textOf(row.bytes, row.roleStart, row.partsEnd), row.tokens], [listed.content, listed.tokens], why);
      this.#checked.set(value, listed.content);
    }
    checkWindow(rows, why);
    const windows = this.#queries.map(({ budgetTokens, full }) => rows.window(budgetTokens, full));
    const fitted = windows[1] ?? assert.fail();
    assert.ok(fitted.usedTokens <= this.#budget || fitted.overBudget, `${why}: ${fitted.usedTokens} tokens within ${this.#budget}`);
    assert.deepEqual({ shown: namesOf(fitted), tokens: fitted.countedTokens }, reference(rows, this.#budget), `${why}: the window within ${this.#budget}`);
    for (const provider of PROVIDERS) RULES[provider](requestOf(renderFor(provider, fitted.elements)));
    this.#lived.set(version, windows.map(answered));
  }

  /** Messages that only answered calls of a changed message have left the window with the last of these calls. */
  #checkResults(changed: number, why: string): void {
    const row = this.#log.messages.some(({ seq }) => seq === changed) ? decodeMessageRow(this.#rows.get('message', 'c', changed) ?? assert.fail()) : null;
    const calls = row === null ? [] : rowParts(row).flatMap(({ role, callId }) => (role === PartRole.call ? [callId] : []));
    for (const { seq, row: shown } of this.#rows.window(null, true).elements) {
      const parts = rowParts(shown);
      const links = rowLinks(shown);
      const isAnswer = seq !== changed && links.length > 0 && links.length === parts.length && links.every(({ target }) => target === changed);
      assert.ok(!isAnswer || links.some(({ part }) => calls.includes(parts[part]?.callId ?? '')), `${why}: message ${seq} only answers calls that ${changed} no longer has`);
    }
  }

  get #queries(): { readonly budgetTokens: number | null; readonly full: boolean }[] {
    return [{ budgetTokens: null, full: false }, { budgetTokens: this.#budget, full: false }, { budgetTokens: null, full: true }];
  }

  #checkPast(version: number, then: readonly unknown[]): void {
    const rows = this.#rows;
    const view = windowAt(rows, 'c', version);
    assert.ok(view !== null && !('code' in view), `version ${version} has no window`);
    // Also where skip_parts had left nothing of the message.
    const heldErased = [...this.#log.erased].some((seq) => seq <= view.lastSeq && inWindow(view.window, seq));
    const heldSummary = this.#log.erasures > 0 && view.window.replacementVersion > 0;
    for (const [i, query] of this.#queries.entries()) {
      const now = projected(rows, 'c', view, query);
      if (now.missing === 0) assert.deepEqual(answered(now), then[i], `version ${version}, query ${i}`);
      else assert.ok(heldErased || heldSummary, `version ${version}, query ${i}: it held nothing that was erased`);
      if (query.full && heldErased) assert.ok(now.missing > 0, `version ${version} shows an erased message`);
    }
  }

  /** A client that begins with nothing has the current messages in the end, and gets every change that was announced. */
  #checkReplay(): void {
    const rows = this.#rows;
    const replay = new LogReplay(rows, { context: 'c', cursor: 0, withMessages: true, hasArchive: false });
    const { frames, state } = replay.next({ rows: Number.MAX_SAFE_INTEGER, bytes: Number.MAX_SAFE_INTEGER });
    assert.equal(state, 'current');
    const messages = new Map<number, string>();
    const replayed: string[] = [];
    for (const { kind, version, json } of frames) {
      const text = json.toString();
      const { seq = 0, to_seq: toSeq = 0 } = JSON.parse(text) as { seq?: number; to_seq?: number };
      if (kind === 'message' || kind === 'message_replaced') messages.set(seq, text.slice(text.indexOf('"message":') + 10, -1));
      else if (kind === 'message_removed') messages.delete(seq);
      else if (kind === 'rewound') for (const one of messages.keys()) if (one > toSeq) messages.delete(one);
      if (version > this.#since && kind !== 'context') replayed.push(`${version} ${kind} ${seq + toSeq}`);
    }
    assert.deepEqual(replayed, this.#events, 'the stream from its beginning');
    const wanted = this.#log.messages.map(({ seq }) => [seq, renderMessage(seq, decodeMessageRow(rows.get('message', 'c', seq) ?? assert.fail()) ?? assert.fail()).toString()]);
    assert.deepEqual([...messages].sort(([a], [b]) => a - b), wanted, 'messages of a client that applied the stream');
  }
}

/** The frame of an event: version, type and message. */
function announced(event: ContextEvent): string[] {
  switch (event.type) {
    case 'message':
    case 'message_replaced':
    case 'message_removed':
      return [`${event.version} ${event.type} ${event.seq}`];
    case 'rewound':
      return [`${event.version} rewound ${event.toSeq}`];
    case 'compaction':
      return [`${event.version} compaction 0`];
    default:
      return [];
  }
}
