/**
 * In-memory backlog, metrics and log of the archive. It follows the state machine's rules: marks only grow, and a context
 * is pending until all of it is archived.
 */
import type { ArchiveMessage } from '../../../archiver/archived-rows.ts';
import type { ArchiveContext, Backlog, ContextSlice, GroupWriters, PendingContext, SliceBounds } from '../../../archiver/backlog.ts';
import type { ArchiveOptions } from '../../../archiver/options.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import type { ArchiveAck, CompactionRecord } from '../../../src/contexts/index.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

interface Stored {
  state: ArchiveContext;
  messages: ArchiveMessage[];
  compactions: CompactionRecord[];
  archivedSeq: number;
  archivedVersion: number;
  archivedRevision: number;
}

export interface NewArchiveMessage {
  readonly role?: string;
  /** JSON texts, so that escapes are the test's. */
  readonly roleText?: string;
  readonly partsText?: string;
  readonly metadataText?: string;
  readonly idText?: string;
  readonly tokens?: number;
  readonly stampMs?: number;
  readonly rowHead?: Uint8Array;
}

export class MemoryBacklog implements Pick<Backlog, keyof ArchiveOptions['backlog']> {
  readonly contexts = new Map<string, Stored>();
  /** Of marks proposed, this share is lost, as when leadership moves: nothing is applied and nothing is known. */
  loseAcks: () => boolean = () => false;
  /** Contexts of groups led elsewhere. */
  readonly elsewhere = new Set<string>();
  messagesReadMax = 0;
  /** All messages handed out so far. */
  messagesRead = 0;
  /** Awaited before the slice is handed out. */
  onRead: () => unknown = () => undefined;

  create(context: string, over: Partial<ArchiveContext> = {}): void {
    const state: ArchiveContext = {
      status: 'active', version: 0, configRevision: 1, lastSeq: 0, clearedVersion: 0, forkedFrom: null, tokenBudget: 8000, triggerRatio: 0.7,
      policyText: '{"strategy":"last_n","config":{"limit":400}}', model: '', metadataText: bytes('{}'), windowTokens: 0, createdAt: 1_770_000_000_000, updatedAt: 1_770_000_000_000, ...over,
    };
    this.contexts.set(context, { state, messages: [], compactions: [], archivedSeq: 0, archivedVersion: 0, archivedRevision: 0 });
  }

  append(context: string, message: NewArchiveMessage = {}): ArchiveMessage {
    const stored = this.stored(context);
    const seq = stored.state.lastSeq + 1;
    const version = stored.state.version + 1;
    const stampMs = message.stampMs ?? stored.state.updatedAt + 1;
    const roleText = message.roleText ?? JSON.stringify(message.role ?? 'user');
    const partsText = message.partsText ?? `[{"type":"text","text":"message ${seq} of ${context}"}]`;
    const metadataText = message.metadataText ?? '{}';
    const tokens = message.tokens ?? 7;
    const body = `{"seq":${seq},"version":${version},"role":${roleText},"parts":${partsText},"token_count":${tokens},"metadata":${metadataText},"inserted_at":"${new Date(stampMs).toISOString()}"}`;
    const archived = { seq, version, stampMs, tokens, editedVersion: 0, editedMs: 0, removedVersion: 0, author: '', roleText: bytes(roleText), idText: bytes(message.idText ?? ''), partsText: bytes(partsText), metadataText: bytes(metadataText), body: bytes(body), rowHead: message.rowHead ?? bytes(`head of ${seq}`) };
    stored.messages.push(archived);
    stored.state = { ...stored.state, version, lastSeq: seq, updatedAt: stampMs, windowTokens: stored.state.windowTokens + tokens };
    return archived;
  }

  change(context: string, over: Partial<ArchiveContext>): void {
    const stored = this.stored(context);
    stored.state = { ...stored.state, ...over };
  }

  compact(context: string, compaction: Omit<CompactionRecord, 'version'>): void {
    const stored = this.stored(context);
    const version = stored.state.version + 1;
    stored.compactions.push({ ...compaction, version });
    stored.state = { ...stored.state, version };
  }

  stored(context: string): Stored {
    const stored = this.contexts.get(context);
    if (stored === undefined) throw new Error(`no context ${context}`);
    return stored;
  }

  /** Whether nothing is left to archive. */
  get done(): boolean {
    return [...this.contexts.values()].every(isConfirmed);
  }

  async *pending(): AsyncGenerator<PendingContext, void, void> {
    for (const context of [...this.contexts.keys()].sort()) {
      await Promise.resolve();
      const stored = this.contexts.get(context);
      if (stored === undefined || this.elsewhere.has(context) || isConfirmed(stored)) continue;
      const { state, archivedSeq } = stored;
      yield { context, version: state.version, lastSeq: state.lastSeq, archivedSeq, tailSize: state.lastSeq, windowTokens: state.windowTokens };
    }
  }

  async read(context: string, options: SliceBounds): Promise<ContextSlice | null> {
    await Promise.resolve();
    if (this.elsewhere.has(context) || !this.contexts.has(context)) return null;
    const stored = this.stored(context);
    const messages: ArchiveMessage[] = [];
    let size = 0;
    let seq = Math.max(options.fromSeq, stored.archivedSeq + 1);
    for (; seq <= stored.state.lastSeq && messages.length < options.countMax && size < options.bytesMax; seq++) {
      const message = stored.messages[seq - 1];
      if (message === undefined) throw new Error(`message ${seq} was trimmed before it was archived`);
      messages.push(message);
      size += message.body.length;
    }
    this.messagesRead += messages.length;
    await this.onRead();
    this.messagesReadMax = Math.max(this.messagesReadMax, messages.length);
    const next = seq <= stored.state.lastSeq ? { fromSeq: seq, afterVersion: stored.state.version } : null;
    return { context, state: stored.state, messages, removed: [], compactions: stored.compactions.filter(({ version }) => version > stored.archivedVersion), next };
  }

  fillShare = () => async (context: string) => !this.elsewhere.has(context);
  /** It keeps all messages. */
  trim = async (): Promise<void> => undefined;

  stateOf(context: string): ArchiveContext | undefined {
    return this.contexts.get(context)?.state;
  }

  async *allCalls(context: string): AsyncGenerator<ContextSlice, void, void> {
    const state = this.stateOf(context);
    if (state !== undefined) yield { context, state, messages: [], removed: [], compactions: [], next: null };
  }

  async ack(acks: readonly ArchiveAck[], writers: GroupWriters): Promise<void> {
    for (const ack of acks) {
      const { context, upto, version, configRevision } = ack;
      if (this.loseAcks() || this.elsewhere.has(context)) continue;
      if (!(await writers.get(groupOf(context))?.acknowledge({ acks: [ack] })) || !this.contexts.has(context)) continue;
      const stored = this.stored(context);
      stored.archivedSeq = Math.max(stored.archivedSeq, Math.min(upto, stored.state.lastSeq));
      stored.archivedVersion = Math.max(stored.archivedVersion, Math.min(version, stored.state.version));
      stored.archivedRevision = Math.max(stored.archivedRevision, Math.min(configRevision, stored.state.configRevision));
    }
  }
}

function isConfirmed({ state, archivedSeq, archivedVersion, archivedRevision }: Stored): boolean {
  return archivedSeq === state.lastSeq && archivedVersion === state.version && archivedRevision === state.configRevision;
}

/** Counts what the archiver reports. */
export class CountingMetrics implements Record<keyof ArchiveOptions['metrics'], unknown> {
  readonly values: Record<string, number> = {};
  readonly lags = new Map<string, number>();
  readonly pendingRows = this.gauge('pendingRows');
  readonly pendingContexts = this.gauge('pendingContexts');
  readonly flushDuration = { observe: (): void => this.add('flushes', 1) };
  readonly attempted = this.counter('attempted');
  readonly inserted = this.counter('inserted');
  readonly bytesAttempted = this.counter('bytesAttempted');
  readonly bytesInserted = this.counter('bytesInserted');
  readonly jsonRefused = this.counter('jsonRefused');
  readonly rollbacks = this.counter('rollbacks');
  readonly lag = { reset: (): void => this.lags.clear(), set: ({ context_id: id }: { context_id: string }, value: number): void => void this.lags.set(id, value) };
  readonly tailSize = { reset: (): void => undefined, set: (): void => undefined };
  readonly llmTokenCount = { reset: (): void => undefined, set: (): void => undefined };

  of(name: string): number {
    return this.values[name] ?? 0;
  }

  private add(name: string, count: number): void {
    this.values[name] = this.of(name) + count;
  }

  private counter(name: string): { inc(count: number): void } {
    return { inc: (count) => this.add(name, count) };
  }

  private gauge(name: string): { set(value: number): void } {
    return { set: (value) => void (this.values[name] = value) };
  }
}

/** Keeps log lines. */
export class KeptLog implements Record<keyof ArchiveOptions['log'], unknown> {
  readonly lines: Record<string, unknown>[] = [];

  info = (fields: Readonly<Record<string, unknown>>): void => void this.lines.push(fields);
  warn = this.info;
  error = this.info;

  has(type: string): boolean {
    return this.lines.some((line) => line['type'] === type);
  }
}
