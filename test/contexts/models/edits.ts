/** Generated commands that change earlier messages, and a list of messages to hold the log against. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { append, codeOf, compact, textOf, type MemoryRows } from '../../support/contexts-fixture.ts';
import { anyMessage, anyPut } from './windows.ts';
import { PartRole, Removals, copyCommand, decodeMessageRow, rowParts, type Command, type CommandOf, type NewMessage, type Outcome, type RowKey, type Table } from '../../../src/contexts/index.ts';
import { forEachSeq } from '../../../src/base/seq-ranges.ts';
import { show } from '../../../src/contexts/window/skip-parts.ts';
import { RowSource, readWindow, type WindowItem } from '../../../src/contexts/window/window-items.ts';
import { eraseMessages } from '../../../src/jobs/message-erasure.ts';

const encoder = new TextEncoder();

export function withId(id: string, message: NewMessage): NewMessage {
  return { ...message, idText: encoder.encode(JSON.stringify(id)) };
}

export function edit(seq: number, message: NewMessage | null, rest: { id?: string; ifVersion?: number; erase?: boolean } = {}): Command {
  return { type: 'edit', context: 'c', seq, idText: rest.id === undefined ? new Uint8Array() : encoder.encode(JSON.stringify(rest.id)), message, ifVersion: rest.ifVersion ?? -1, model: '', erase: rest.erase ?? false };
}

export function patch(seq: number, json: string): Command {
  return { type: 'patch_message', context: 'c', seq, idText: new Uint8Array(), patchText: encoder.encode(json), bytesMax: 100_000 };
}

export function rewind(rewindTo: number, messages: readonly NewMessage[] = []): Command {
  return append(messages, { rewindTo });
}

/** Seqs of the current messages. */
export function current(rows: MemoryRows): number[] {
  const removals = new Removals(rows, 'c');
  return Array.from({ length: rows.head.lastSeq }, (_, i) => i + 1).filter((seq) => removals.versionOf(seq) === 0);
}

function contentOf(message: NewMessage): string {
  return `${textOf(message.roleText)}${textOf(message.idText)}${textOf(message.partsText)}`;
}

/** Runs a command. Restores the messages that it needs from `archive`, a few at a time. */
export function runRestoring(rows: MemoryRows, archive: MemoryRows, command: Command, stampMs?: number): Outcome {
  for (let round = 0; ; round++) {
    const before = rows.header('c');
    const outcome = rows.run(command, stampMs);
    if (outcome.reply.ok || outcome.reply.code !== 'rows_needed') return outcome;
    assert.ok(round < 8, 'it has all it needs after a few rounds');
    assert.deepEqual([rows.header('c'), outcome.writes], [before, []]);
    const messages: { seq: number; row: Uint8Array }[] = [];
    forEachSeq(outcome.reply.ranges, (seq) => {
      assert.ok(!rows.stored.has(`message|c|${seq}`), `${seq} is in hot storage already`);
      messages.push({ seq, row: archive.get('message', 'c', seq) ?? assert.fail() });
    });
    for (let at = 0; at < messages.length; at += 7) assert.equal(rows.run({ type: 'restore_messages', context: 'c', messages: messages.slice(at, at + 7), erasedVersion: outcome.reply.erasedVersion }, stampMs).reply.ok, true);
  }
}

/** Copies context `c` into `rows`, in commands of `size` messages. */
export function fork(source: MemoryRows, rows: MemoryRows, { atSeq = null, size = 1000 }: { atSeq?: number | null; size?: number } = {}): void {
  const config = source.config('c') ?? assert.fail();
  const whole = copyCommand({ rows: source, id: 'c', header: source.head, config }, { to: 'c', atSeq, version: null, fromSeq: 1, metadata: null });
  if ('ok' in whole) assert.fail(whole.code);
  for (const command of slices(whole, size)) {
    const { reply } = rows.run(command);
    assert.ok(reply.ok && reply.type === 'copy' && reply.complete === command.isLast, codeOf(reply));
  }
}

export function slices(command: CommandOf<'copy'>, size: number): CommandOf<'copy'>[] {
  const parts: CommandOf<'copy'>[] = [];
  for (let at = 0; at === 0 || at < command.rows.length; at += size) {
    parts.push({ ...command, fromSeq: at + 1, plan: at === 0 ? command.plan : null, rows: command.rows.slice(at, at + size), isLast: at + size >= command.rows.length });
  }
  return parts;
}

/** Runs the leader's part over the rows in memory. */
export async function erase(rows: MemoryRows): Promise<void> {
  const keyOf = (name: string, table: Table): RowKey => (['messageId', 'openCall', 'keyed', 'draftChunk'].includes(table) ? name : Number(name));
  const storage = {
    get: (_group: number, table: Table, context: string, key: RowKey) => rows.get(table, context, key),
    keys: async (_group: number, table: Table, context: string, { after, limit }: { after: RowKey | null; limit: number }) => {
      const start = `${table}|${context}|`;
      const keys = [...rows.stored.keys()].filter((name) => name.startsWith(start)).map((name) => keyOf(name.slice(start.length), table));
      return keys.filter((key) => after === null || key > after).sort((a, b) => (a < b ? -1 : 1)).slice(0, limit);
    },
  };
  const ranges = await eraseMessages({ storage, group: 0, context: 'c', propose: async (command) => void rows.run(command) });
  const { reply } = rows.run({ type: 'erase_done', context: 'c', version: Math.max(...ranges.map(({ version }) => version)) });
  assert.equal(codeOf(reply), 'ok');
  assert.deepEqual([rows.head.erasing, rows.stored.has('purging|c|')], [false, false]);
}

interface Listed {
  readonly seq: number;
  readonly id: string;
  readonly content: string;
  readonly tokens: number;
}

/** The log as a list. */
export class Log {
  messages: readonly Listed[] = [];
  lastSeq = 0;
  version = 0;
  /** Seqs of the messages whose content was erased. */
  readonly erased = new Set<number>();
  /** Commands that erased something. */
  erasures = 0;
  #clearedVersion = 0;

  /** Returns false if the command must be refused. */
  take(command: Command): boolean {
    switch (command.type) {
      case 'append':
        return this.#append(command);
      case 'draft_finish':
        return this.#append({ type: 'append', context: command.context, ...command.append });
      case 'edit':
        return this.#edit(command);
      case 'compact':
        if (command.keepFromSeq > this.lastSeq + 1) return false;
        this.version++;
        return true;
      case 'clear':
        if (this.version === this.#clearedVersion) return true;
        this.messages = [];
        this.#clearedVersion = ++this.version;
        this.#erase(1, this.lastSeq);
        return true;
      default:
        return true;
    }
  }

  /** The command with its seqs counted back from the end, so that most of them name a current message. */
  aimed(command: Command): Command {
    const back = (pick: number, among = this.messages.length + 1): number => this.messages.at(-1 - (pick % among))?.seq ?? pick;
    if (command.type === 'usage') return { ...command, version: Math.max(0, this.version - command.version) };
    if (command.type === 'edit' && command.seq > 0) return { ...command, seq: back(command.seq) };
    if (command.type === 'append' && command.rewindTo > 0) return { ...command, rewindTo: back(command.rewindTo, 8) };
    if (command.type === 'compact' && command.keepFromSeq > 0) return { ...command, keepFromSeq: back(command.keepFromSeq) };
    return command;
  }

  /** The log of a fork: removed messages are left out. `version`: that of the copy. */
  forked(atSeq: number, version: number): Log {
    const log = new Log();
    log.messages = this.messages.filter(({ seq }) => seq <= atSeq).map((one, i) => ({ ...one, seq: i + 1 }));
    log.lastSeq = log.messages.length;
    log.version = version;
    return log;
  }

  #edit({ seq, idText, message, erase: erases }: CommandOf<'edit'>): boolean {
    const found = this.messages.find((one) => (seq === 0 ? one.id !== '' && one.id === textOf(idText) : one.seq === seq));
    const other = message === null ? undefined : this.#named(message);
    if (other !== undefined && other !== found) return false;
    if (message !== null) {
      if (found !== undefined) this.#replace(found, message);
      return found !== undefined;
    }
    // A removed message can still be erased.
    if (found === undefined && !(erases && seq > 0 && seq <= this.lastSeq)) return false;
    if (erases) this.#erase(found?.seq ?? seq, found?.seq ?? seq);
    if (found === undefined) return true;
    this.messages = this.messages.filter((one) => one !== found);
    this.version++;
    return true;
  }

  #append({ rewindTo, upsert, messages, erase: erases }: CommandOf<'append'>): boolean {
    if (rewindTo > this.lastSeq) return false;
    const kept = rewindTo === -1 ? this.messages : this.messages.filter(({ seq }) => seq <= rewindTo);
    const ids = messages.map(({ idText }) => textOf(idText)).filter((id) => id !== '');
    if (new Set(ids).size < ids.length || (!upsert && kept.some(({ id }) => ids.includes(id)))) return false;
    this.messages = kept;
    if (rewindTo !== -1) this.version++;
    if (erases && rewindTo < this.lastSeq) this.#erase(rewindTo + 1, this.lastSeq);
    for (const message of messages) {
      const found = this.#named(message);
      if (found !== undefined) {
        this.#replace(found, message);
        continue;
      }
      this.messages = [...this.messages, { seq: ++this.lastSeq, id: textOf(message.idText), content: contentOf(message), tokens: message.tokens }];
      this.version++;
    }
    return true;
  }

  #named({ idText }: NewMessage): Listed | undefined {
    return idText.length === 0 ? undefined : this.messages.find(({ id }) => id === textOf(idText));
  }

  /** Without a new id the message keeps its own. The same content again changes nothing, unless it comes with another count. */
  #replace(found: Listed, message: NewMessage): void {
    const id = textOf(message.idText) || found.id;
    const next = { seq: found.seq, id, content: contentOf({ ...message, idText: encoder.encode(id) }), tokens: message.tokens };
    if (next.content === found.content && (next.tokens === found.tokens || !message.tokensGiven)) return;
    this.messages = this.messages.map((one) => (one === found ? next : one));
    this.version++;
  }

  #erase(from: number, to: number): void {
    for (let seq = from; seq <= to; seq++) this.erased.add(seq);
    this.erasures++;
  }
}

const anyId = fc.constantFrom('m1', 'm2', 'm3', 'm4', 'm5', 'm6');
const maybeNamed = fc.tuple(anyMessage, fc.option(anyId, { freq: 2 })).map(([message, id]) => (id === null ? message : withId(id, message)));
export const anyEdit: fc.Arbitrary<Command> = fc.oneof(
  { weight: 8, arbitrary: fc.array(anyMessage, { minLength: 1, maxLength: 4 }).map((messages) => append(messages)) },
  { weight: 4, arbitrary: fc.tuple(fc.array(maybeNamed, { minLength: 1, maxLength: 3 }), fc.boolean()).map(([messages, upsert]) => append(messages, { upsert })) },
  { weight: 3, arbitrary: fc.tuple(fc.integer({ min: 1, max: 40 }), maybeNamed).map(([seq, message]) => edit(seq, message)) },
  { weight: 3, arbitrary: fc.integer({ min: 1, max: 40 }).map((seq) => edit(seq, null)) },
  { weight: 3, arbitrary: fc.tuple(fc.nat(40), fc.array(maybeNamed, { maxLength: 3 })).map(([seq, messages]) => rewind(seq, messages)) },
  { weight: 1, arbitrary: anyPut },
  { weight: 5, arbitrary: fc.tuple(fc.array(anyMessage, { maxLength: 2 }), fc.nat(40)).map(([replacement, keepFromSeq]) => compact(replacement, { keepFromSeq })) },
);
export const edits: fc.Arbitrary<Command[]> = fc.array(anyEdit, { maxLength: 40, size: 'max' }).map((given) => given.map(readable));

/** Commands that erase messages, and changes to the message with an id. */
export const anyErasure: fc.Arbitrary<Command> = fc.oneof(
  { weight: 4, arbitrary: fc.integer({ min: 1, max: 40 }).map((seq) => edit(seq, null, { erase: true })) },
  { weight: 2, arbitrary: fc.tuple(anyId, fc.option(anyMessage), fc.boolean()).map(([id, message, erases]) => edit(0, message, { id, erase: erases })) },
  { weight: 2, arbitrary: fc.tuple(fc.nat(40), fc.array(maybeNamed, { maxLength: 2 })).map(([rewindTo, messages]) => append(messages, { rewindTo, erase: true })) },
  { weight: 1, arbitrary: fc.constant({ type: 'clear', context: 'c' }) },
);

/** Makes counterexamples short. */
export function readable<T extends Command>(command: T): T {
  return Object.defineProperty(command, fc.toStringMethod, { value: () => described(command), configurable: true });
}

/** A command in a counterexample. */
function described(command: Command): string {
  const content = ({ roleText, idText, parts, tokens }: NewMessage): string => `${textOf(roleText)}${textOf(idText)}[${parts.map(({ kind, callId, tokens: each }) => `${kind}${callId === '' ? '' : ` ${callId}`} ${each}`).join(', ')}]${tokens}`;
  switch (command.type) {
    case 'append':
      return `${command.rewindTo === -1 ? '' : `${command.erase ? 'erase and ' : ''}rewind ${command.rewindTo} `}${command.upsert ? 'upsert' : 'append'} ${command.messages.map(content).join(' + ')}`;
    case 'edit':
      return `edit ${command.seq === 0 ? textOf(command.idText) : command.seq} ${command.message === null ? (command.erase ? 'erased' : 'removed') : content(command.message)}`;
    case 'compact':
      return `compact ${command.replacement.map(content).join(' + ')} keep ${command.keepFromSeq}`;
    default:
      return JSON.stringify(command, (key, value: unknown) => (key === 'metadataText' ? undefined : value));
  }
}

/** Counts the window again from its messages, and returns these. */
export function checkSums(rows: MemoryRows, why: string): WindowItem[] {
  const { window, lastSeq, leadingSeq } = rows.head;
  const items = readWindow(new RowSource(rows, 'c'), window, lastSeq);
  show(items, window, leadingSeq);
  const shown = items.filter(({ hidden }) => !hidden);
  assert.equal(window.count, shown.length, `${why}: count`);
  for (const counted of [items, shown]) assert.equal(window.tokens, counted.reduce((sum, { tokens }) => sum + tokens, 0), `${why}: tokens`);
  return items;
}

/** The sums of the header are those of the messages, and no pair is torn. */
export function checkWindow(rows: MemoryRows, why: string): void {
  const items = checkSums(rows, why);
  const shown = items.filter(({ hidden }) => !hidden);
  const log = current(rows);
  for (const { place } of items) if (place > 0) assert.ok(log.includes(place), `${why}: ${place} was removed and is in the window`);
  const calls = (item: WindowItem): string[] => rowParts(item.row).flatMap(({ role, callId }, i) => (role === PartRole.call && item.kept?.includes(i) !== false ? [callId] : []));
  for (const item of shown) {
    for (const { part, target } of item.links) {
      const id = rowParts(item.row)[part]?.callId ?? '';
      const call = log.includes(target) ? decodeMessageRow(rows.get('message', 'c', target) ?? assert.fail()) : null;
      if (call === null || item.kept?.includes(part) === false || !rowParts(call).some(({ role, callId }) => role === PartRole.call && callId === id)) continue;
      const asked = shown.find(({ place }) => place === target);
      assert.ok(asked !== undefined && calls(asked).includes(id), `${why}: result ${item.place} is in the window without its call ${target}`);
    }
  }
}
