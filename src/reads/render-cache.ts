/**
 * Cache of rendered messages, by context: its newest messages, the older ones that a recall has read, and its window in each
 * format that was asked for. An append extends a cached text, so a read renders only new messages. An edit, removal or rewind
 * drops the context's entry.
 */
import { createHash, type Hash } from 'node:crypto';
import { ANSWER_BYTES_MAX, inWindow, replacementPlaces, sameSelection, summaryPlace, summarySegment, wholeElement, type ContextHeader, type ProjectionElement, type Rows, type Segment, type WindowState, type WindowView } from '../contexts/index.ts';
import { firstWhere } from '../base/binary-search.ts';
import { NO_DIALECT, type Dialect } from '../messages/dialects.ts';
import { ApiError } from '../base/errors.ts';
import { breakpointsFor, Prompts, ProviderWindow, shownRow, type BreakpointRequest, type Breakpoints, type Provider, type PlainWindow } from '../providers/index.ts';
import { messageRow, renderMessage, storedRow, type ReadResult } from '../queries/index.ts';

/** Limit of one text: a few larger ones would evict all others. */
const TEXT_BYTES_MAX = 8 * 1024 * 1024;
/** Limit of the blocks of one context. Further ones are rendered for each read. */
const BLOCKS_BYTES_MAX = 16 * 1024 * 1024;
/** Messages of a provider's format that can still change are rendered for each read. With more of them the window is not cached. */
const OPEN_BYTES_MAX = 256 * 1024;
/** Approximate heap size of a cached text without its bytes. */
const TEXT_OVERHEAD_BYTES = 1024;
/** Newest messages that are cached beyond those of the latest read: a multiple of them, and some. */
const SPARE_FACTOR = 3;
const SPARE_MESSAGES = 64;

/** Buffers are allocated with room for a quarter more, so that few are copied while a text grows. */
const SPARE_BYTES_FACTOR = 1.25;

/** JSON values with commas between them, in one buffer that grows at its end. */
class JsonList {
  private bytes = Buffer.alloc(0);
  private readonly ends: number[] = [];

  get count(): number {
    return this.ends.length;
  }

  get size(): number {
    return this.bytes.length + 8 * this.ends.length;
  }

  push(values: readonly (Uint8Array | string)[]): void {
    let at = this.ends.at(-1) ?? 0;
    const lengths = values.map((value) => (typeof value === 'string' ? Buffer.byteLength(value) : value.length));
    const end = lengths.reduce((sum, length) => sum + length + 1, at);
    if (end > this.bytes.length) {
      // A new buffer: slices that were handed out stay as they are.
      const grown = Buffer.allocUnsafeSlow(Math.ceil(end * SPARE_BYTES_FACTOR));
      grown.set(this.bytes.subarray(0, at));
      this.bytes = grown;
    }
    for (const [i, value] of values.entries()) {
      if (at > 0) this.bytes[at++] = 0x2c;
      if (typeof value === 'string') this.bytes.write(value, at);
      else this.bytes.set(value, at);
      at += lengths[i] ?? 0;
      this.ends.push(at);
    }
  }

  /** Indexes of the values that contain `text`, which has no comma. */
  containing(text: string): number[] {
    const all = this.slice(0, this.count - 1);
    const found: number[] = [];
    for (let at = all.indexOf(text); at !== -1; ) {
      const index = firstWhere(0, this.count, (i) => (this.ends[i] ?? 0) > at);
      found.push(index);
      at = all.indexOf(text, this.ends[index]);
    }
    return found;
  }

  /** Values `from` to `to`, both included, each as a view. */
  each(from: number, to: number): Buffer[] {
    return Array.from({ length: to - from + 1 }, (_, i) => this.slice(from + i, from + i));
  }

  /** Values `from` to `to`, both included, as a view. */
  slice(from: number, to: number): Buffer {
    return this.bytes.subarray(from === 0 ? 0 : (this.ends[from - 1] ?? 0) + 1, this.ends[to] ?? 0);
  }
}

/** Messages as stored, in the interface of ProviderWindow: all but the newest are settled, since prefix_hash leaves it out. */
class StoredWindow {
  readonly members = { system: 'system', messages: 'messages' };
  private messages: Buffer[] = [];

  add(element: ProjectionElement, { texts }: Prompts): void {
    const { source, seq, kept, tokens } = element;
    // The metadata may have large texts too.
    const json = texts.inline(renderMessage(source === 'message' ? seq : null, shownRow(element), kept, tokens, ''));
    this.messages.push(Buffer.from(json.buffer, json.byteOffset, json.length));
  }

  addRendered(message: Buffer): void {
    this.messages.push(message);
  }

  take(): { readonly system: null; readonly settled: readonly Buffer[]; readonly open: readonly Buffer[]; readonly changed?: undefined } {
    const settled = this.messages;
    this.messages = settled.splice(-1);
    return { system: null, settled, open: this.messages };
  }

  overheadTokens(): null {
    return null;
  }
}

type CachedAnswer = Pick<ReadResult, 'etag' | 'body' | 'fields'>;

/** The part of a window answer that depends on the messages shown. */
export interface WindowText {
  /** `"messages":[…]`, and `"system":…` before it where the format has that. */
  readonly members: readonly Uint8Array[];
  /** SHA-256 over the system text and all messages but the newest, without cache marks. */
  readonly prefixHash: string;
  readonly overheadTokens: number | null;
  /** As in Rendering. */
  readonly changed?: readonly number[] | undefined;
}

/** A window's messages in one format. */
export class RenderedWindow {
  private readonly format: StoredWindow | ProviderWindow;
  private readonly settled = new JsonList();
  private system: string | null = null;
  private prefix: Hash = createHash('sha256');
  /** Bytes of rows that are added and not settled. */
  private openBytes = 0;

  constructor(provider: Provider | null, dialect: Dialect) {
    this.format = provider === null ? new StoredWindow() : new ProviderWindow(provider, dialect);
  }

  get size(): number {
    return TEXT_OVERHEAD_BYTES + this.settled.size + 2 * this.openBytes;
  }

  /** Throws what reading rows throws, and ApiError payload_too_large. */
  add(element: ProjectionElement, prompts: Prompts): void {
    const { texts } = prompts;
    const { bytesRead } = texts;
    const shown = { ...element, texts };
    this.format.add(shown, prompts);
    this.openBytes += element.row.bytes.length + texts.bytesRead - bytesRead;
    if (texts.bytesRead > ANSWER_BYTES_MAX) throw new ApiError('payload_too_large', `The large texts of the window take more than ${ANSWER_BYTES_MAX} bytes. Ask for fewer tokens (budget_tokens), or set max_result_tokens.`);
  }

  /** Adds message `index` of another window without rendering it. False if it is not settled, or depends on its neighbours. */
  protected copy({ settled }: RenderedWindow, index: number): boolean {
    if (!(this.format instanceof StoredWindow) || index >= settled.count) return false;
    const message = settled.slice(index, index);
    this.format.addRendered(message);
    this.openBytes += message.length;
    return true;
  }

  /**
   * Adds the exchanges of another window from the question `seq` on without rendering them, as far as `areAlike` holds for their
   * seqs and the next question's. Returns the seq that must be added next.
   */
  protected copyExchanges({ format: source, settled }: RenderedWindow, seq: number, areAlike: (seq: number) => boolean): number {
    const { format } = this;
    if (!(format instanceof ProviderWindow && source instanceof ProviderWindow && format.isPlain && source.isPlain)) return seq;
    const all = source.settledExchanges;
    const from = firstWhere(0, all.length, (i) => (all[i]?.seq ?? 0) >= seq);
    const first = all[from];
    if (first?.seq !== seq) return seq;
    const lastSeq = all.at(-1)?.seq ?? 0;
    let end = seq;
    while (end <= lastSeq && areAlike(end)) end++;
    const to = firstWhere(from, all.length, (i) => (all[i]?.seq ?? 0) >= end) - 1;
    const next = all[to];
    if (next === undefined || to <= from) return seq;
    format.copy(all.slice(from, to), settled.each(first.index, next.index - 1));
    this.openBytes += settled.slice(first.index, next.index - 1).length;
    return next.seq;
  }

  /** False if too much must be rendered for each read, or the window from its first element. */
  protected settle(): boolean {
    return this.openBytes <= OPEN_BYTES_MAX || this.format instanceof StoredWindow || (this.text() !== null && this.openBytes <= OPEN_BYTES_MAX);
  }

  /** Null: an element that was added changes settled messages, so the window must be rendered from its first element. */
  text(request: BreakpointRequest | null = null): WindowText | null {
    const taken = this.format.take();
    if (taken === null) return null;
    const { system, settled, open, changed } = taken;
    if (system !== this.system) {
      this.system = system;
      this.prefix = createHash('sha256').update(system ?? '');
      for (let i = 0; i < this.settled.count; i++) this.prefix.update(this.settled.slice(i, i));
    }
    for (const message of settled) this.prefix.update(message);
    this.settled.push(settled);
    if (settled.length > 0) this.openBytes = 0;
    const prefix = this.prefix.copy();
    for (const message of open.slice(0, -1)) prefix.update(message);
    const marks = request === null ? { system, messages: UNCHANGED } : breakpointsFor(this.unmarked(open), request);
    return { members: this.membersOf(open, marks), prefixHash: prefix.digest('hex'), overheadTokens: this.format.overheadTokens(this.settled.count + open.length), changed };
  }

  private unmarked(open: readonly (Buffer | string)[]): PlainWindow {
    const { system, settled } = this;
    return {
      system,
      count: settled.count + open.length,
      message: (index) => String(index < settled.count ? settled.slice(index, index) : open[index - settled.count]),
      containing: (text) => [...settled.containing(text), ...open.flatMap((message, i) => (message.includes(text) ? settled.count + i : []))],
    };
  }

  /** Marked messages go between slices of the cached text, which never has marks. */
  private membersOf(open: readonly (Buffer | string)[], { system, messages }: Breakpoints): Uint8Array[] {
    const names = this.format.members;
    const members: Uint8Array[] = [Buffer.from(`${system === null ? '' : `"${names.system}":${system},`}"${names.messages}":[`)];
    const push = (text: Uint8Array): void => {
      if (members.length > 1) members.push(COMMA);
      members.push(text);
    };
    const count = this.settled.count;
    let next = 0;
    for (const [index, message] of [...messages].sort(([a], [b]) => a - b)) {
      if (index >= count) break;
      if (next < index) push(this.settled.slice(next, index - 1));
      push(Buffer.from(message));
      next = index + 1;
    }
    if (next < count) push(this.settled.slice(next, count - 1));
    for (const [i, message] of open.entries()) push(Buffer.from(messages.get(count + i) ?? message));
    members.push(CLOSE);
    return members;
  }
}

const UNCHANGED: Breakpoints['messages'] = new Map();
const COMMA = Buffer.from(',');
const CLOSE = Buffer.from(']');

/** A stored window of which nothing is left out. It grows with the log until the window is cut. */
class WholeWindow extends RenderedWindow {
  readonly segments: { type: Segment['type']; fromSeq: number; toSeq: number }[] = [];
  private readonly window: WindowState;
  private readonly dialect: Dialect;
  /** Replacement and pinned messages that are not added yet, then the seq that follows. */
  private readonly leading: number[];
  private next: number;
  /** Place of the summary until it is added, after the system prompt; else 0. */
  private summary: number;
  /** Places of the messages, in their order. */
  private readonly added: number[] = [];

  constructor(provider: Provider | null, window: WindowState, dialect: Dialect) {
    super(provider, dialect);
    this.dialect = dialect;
    this.window = window;
    this.summary = summaryPlace(window);
    this.leading = [...replacementPlaces(window).filter((place) => place !== this.summary), ...window.pinned];
    this.next = window.firstSeq;
  }

  isAheadOf({ lastSeq }: WindowView): boolean {
    return this.next > lastSeq + 1;
  }

  /** Whether `window` is this one, or has only grown since. */
  isBeginningOf(window: WindowState, { name, isTextOnly, keepsUiSteps }: Dialect): boolean {
    return this.dialect.name === name && this.dialect.isTextOnly === isTextOnly && this.dialect.keepsUiSteps === keepsUiSteps && this.window.replacementVersion === window.replacementVersion && sameSelection(this.window, window);
  }

  /**
   * Adds the messages of `view`; false if that is too much to cache. Those that a cut has kept are copied from the window `before` it.
   * Throws what reading rows throws: call again to go on.
   */
  extend(rows: Rows, id: string, view: WindowView, before: WholeWindow | undefined): boolean {
    const prompts = new Prompts({ rows, context: id, view, query: { budgetTokens: null, full: true } });
    for (let place = this.leading[0]; place !== undefined; place = this.leading[0]) {
      this.addPlace(prompts, place, before);
      this.leading.shift();
    }
    for (; this.next <= view.lastSeq; this.next++) {
      if (inWindow(this.window, this.next)) {
        if (this.mayCopy(before)) {
          // The summary stands before the copies.
          if (this.next > view.leadingSeq) this.addSummary(prompts);
          this.copyKeptExchanges(before);
        }
        this.addPlace(prompts, this.next, before);
      }
      if (this.size > TEXT_BYTES_MAX || !this.settle()) return false;
    }
    this.addSummary(prompts);
    return true;
  }

  private addSummary(prompts: Prompts): void {
    if (this.summary !== 0) this.addPlace(prompts, this.summary, undefined);
    this.summary = 0;
  }

  private mayCopy(before: WholeWindow | undefined): before is WholeWindow {
    return before !== undefined && before !== this && !shortensMessages(before.window) && !shortensMessages(this.window);
  }

  private copyKeptExchanges(before: WholeWindow): void {
    const end = this.copyExchanges(before, this.next, (seq) => inWindow(this.window, seq) === inWindow(before.window, seq));
    for (; this.next < end; this.next++) if (inWindow(this.window, this.next)) this.noteLive(this.next);
  }

  private copyKept(before: WholeWindow | undefined, seq: number): boolean {
    if (!this.mayCopy(before)) return false;
    const index = firstWhere(0, before.added.length, (i) => (before.added[i] ?? 0) >= seq);
    return before.added[index] === seq && this.copy(before, index);
  }

  private addPlace(prompts: Prompts, place: number, before: WholeWindow | undefined): void {
    const { rows, context: id, view } = prompts.read;
    if (place > view.leadingSeq) this.addSummary(prompts);
    if (place > 0) {
      if (!this.copyKept(before, place)) this.add(wholeElement(view, place, messageRow(storedRow(rows, id, 'message', place))), prompts);
      this.noteLive(place);
    } else {
      const row = messageRow(storedRow(rows, id, 'replacement', -place));
      if (this.segments[0]?.type !== 'summary') this.segments.unshift({ ...summarySegment(rows, id, this.window) });
      this.add(wholeElement(view, place, row), prompts);
      this.added.push(place);
    }
  }

  private noteLive(seq: number): void {
    const last = this.segments.at(-1);
    if (last?.type === 'live' && last.toSeq === seq - 1) last.toSeq = seq;
    else this.segments.push({ type: 'live', fromSeq: seq, toSeq: seq });
    this.added.push(seq);
  }
}

function shortensMessages({ shrink, reduced }: WindowState): boolean {
  return shrink !== undefined || reduced !== undefined;
}

/** The newest messages of a log as stored, from message `first` on. */
class NewestMessages {
  readonly first: number;
  readonly list = new JsonList();

  constructor(first: number) {
    this.first = first;
  }

  get last(): number {
    return this.first + this.list.count - 1;
  }
}

/** Cached texts of one context. */
class RenderedContext {
  newest: NewestMessages | null = null;
  /** Answers to slices that are whole blocks of the log, by their first seq. Unlike `newest`, they are filled in any order. */
  blocks: Map<number, Buffer> | null = null;
  blockBytes = 0;
  readonly windows = new Map<string | null, WholeWindow>();
  /** Latest answer that is not made of `windows`. */
  answer: CachedAnswer | null = null;
  /** The messages that the recall of its window searches. */
  log: { readonly size: number } | null = null;

  get size(): number {
    let size = TEXT_OVERHEAD_BYTES + (this.newest?.list.size ?? 0) + this.blockBytes + (this.answer?.body.length ?? 0) + (this.log?.size ?? 0);
    for (const window of this.windows.values()) size += window.size;
    return size;
  }
}

/** Part of a context's cache entry. */
interface RenderedSlot {
  rendered: { readonly size: number } | null;
}

/** Cache of contexts that has space for their texts and evicts them (ContextCache in the replication module). */
interface ContextEntries {
  entry(context: string): RenderedSlot;
  /** The entry has changed its size. */
  set(context: string, entry: RenderedSlot | undefined): void;
}

export class RenderCache {
  private readonly contexts: ContextEntries;

  /** Without `contexts` nothing is cached. */
  constructor(contexts: ContextEntries = { entry: () => ({ rendered: null }), set: () => undefined }) {
    this.contexts = contexts;
  }

  /** The window of `view`, which leaves nothing out; null if it is too large to cache, or older than the cached one. Throws what reading rows throws. */
  window(rows: Rows, id: string, view: WindowView, provider: Provider | null, marks: BreakpointRequest | null = null, dialect = NO_DIALECT): (WindowText & { readonly segments: readonly Segment[] }) | null {
    const context = this.contextOf(id);
    const shape = dialect.keepsSpelling === true ? `${provider} as spelt` : provider;
    try {
      for (;;) {
        const before = context.windows.get(shape);
        if (before?.isAheadOf(view) === true) return null;
        const whole = before?.isBeginningOf(view.window, dialect) === true ? before : new WholeWindow(provider, view.window, dialect);
        context.windows.set(shape, whole);
        const isSmall = whole.extend(rows, id, view, before);
        const text = isSmall ? whole.text(marks) : null;
        if (text !== null) return { ...text, segments: whole.segments };
        context.windows.delete(shape);
        if (!isSmall) return null;
      }
    } finally {
      this.keep(id, context);
    }
  }

  /** Messages `from` to `to` with commas between them; null if they are too large to cache, or neither cached nor the newest. */
  messages(rows: Rows, id: string, header: ContextHeader, { from, to, bytesMax = TEXT_BYTES_MAX }: { readonly from: number; readonly to: number; readonly bytesMax?: number | undefined }): Buffer | null {
    const context = this.contextOf(id);
    let { newest } = context;
    if (newest === null || from < newest.first || to > newest.last) {
      if (to !== header.lastSeq) return null;
      const isNear = newest !== null && from >= newest.first && from <= newest.last + 1 && from - newest.first <= SPARE_FACTOR * (to - from) + SPARE_MESSAGES;
      if (newest === null || !isNear) newest = context.newest = new NewestMessages(from);
      const added: Buffer[] = [];
      let size = newest.list.size;
      const sizeMax = Math.min(TEXT_BYTES_MAX, size + bytesMax);
      for (let seq = newest.last + 1; seq <= to && size <= sizeMax; seq++) {
        const message = renderMessage(seq, messageRow(storedRow(rows, id, 'message', seq)));
        added.push(message);
        size += message.length;
      }
      if (size > sizeMax) context.newest = null;
      else newest.list.push(added);
      this.keep(id, context);
      if (context.newest === null) return null;
    }
    return newest.list.slice(from - newest.first, to - newest.first);
  }

  /** Messages `from` to `to`, if they are cached. */
  cachedMessages(id: string, from: number, to: number): Buffer[] | null {
    const { newest } = this.contextOf(id);
    return newest === null || from < newest.first || to > newest.last ? null : newest.list.each(from - newest.first, to - newest.first);
  }

  /** Caches the messages from `from` to the newest, in place of those before. */
  keepMessages(id: string, from: number, messages: readonly Uint8Array[]): void {
    const context = this.contextOf(id);
    context.newest = new NewestMessages(from);
    context.newest.list.push(messages);
    this.keep(id, context);
  }

  /** The answer that `keepBlock` cached for the block that begins at `from`. */
  block(id: string, from: number): Buffer | undefined {
    return this.contextOf(id).blocks?.get(from);
  }

  /** Caches the answer for a block that is not cached yet. */
  keepBlock(id: string, from: number, body: Buffer): void {
    const context = this.contextOf(id);
    if (context.blockBytes + body.length > BLOCKS_BYTES_MAX) return;
    (context.blocks ??= new Map()).set(from, body);
    context.blockBytes += body.length;
    this.keep(id, context);
  }

  /** The latest answer that `keepAnswer` cached, if it has this tag. */
  answer(id: string, etag: string): CachedAnswer | null {
    const { rendered } = this.contexts.entry(id);
    return rendered instanceof RenderedContext && rendered.answer?.etag === etag ? rendered.answer : null;
  }

  /** Caches an answer in place of the one before. */
  keepAnswer(id: string, answer: CachedAnswer): void {
    if (answer.body.length > TEXT_BYTES_MAX) return;
    const context = this.contextOf(id);
    context.answer = answer;
    this.keep(id, context);
  }

  log(id: string): object | null {
    return this.contextOf(id).log;
  }

  keepLog(id: string, log: { readonly size: number }): void {
    const context = this.contextOf(id);
    context.log = log;
    this.keep(id, context);
  }

  private contextOf(id: string): RenderedContext {
    const { rendered } = this.contexts.entry(id);
    return rendered instanceof RenderedContext ? rendered : new RenderedContext();
  }

  private keep(id: string, context: RenderedContext): void {
    const entry = this.contexts.entry(id);
    entry.rendered = context;
    this.contexts.set(id, entry);
  }
}
