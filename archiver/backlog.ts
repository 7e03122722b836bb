/**
 * Contexts of the groups this node leads that the archive is behind on. Reads them from replicated state and proposes
 * what is archived. Keeps nothing, so a restart or a new leader continues from the same rows.
 */
import { setImmediate as yieldToEventLoop, setTimeout as sleep } from 'node:timers/promises';
import { ACKS_MAX, Cuts, decodeCompaction, decodeHeader, encodeCommand, FLOOR_FORMAT, isCold, isEdit, lacksCalls, Removals, trimmedBy, isVisible, type ArchiveAck, type CompactionRecord, type ContextConfig, type ContextHeader, type ContextStatus, type ForkOrigin, type MessageRow, type Policy, type Rows } from '../src/contexts/records/index.ts';
import { decoded } from '../src/base/codec.ts';
import { gaps, withRange, type SeqRanges } from '../src/base/seq-ranges.ts';
import { splitRow, type ArchiveMessage } from './archived-rows.ts';
import { callsFrom, unarchivedCalls, withPrices, type CallPrices, type CallSlice, type PricedCall } from './model-calls.ts';

const PAGE = 500;
/** Message rows read in one turn of the event loop. */
const ROWS_PER_TURN = 64;
/** Compactions in one slice; the rest follow in later ones. */
const COMPACTIONS_MAX = 1000;
/** Messages being trimmed by all commands of this node; more at once delay appends. */
export const TRIM_ROWS_AT_ONCE = 1024;
/** LevelDB soon slows down all writes at this many level-0 files. */
const LEVEL0_FILES_MAX = 6;
const DISK_POLL_MS = 20;
/** Marks wait no longer for the disk, because trimming comes second to archiving. */
const DISK_WAIT_MS = 1000;

/** The node, as far as the archive needs it. */
export interface ArchiveNode {
  /** As `storage.contexts`, but may leave out contexts without calls of earlier releases. */
  readonly withWork?: ArchiveNode['storage']['contexts'];
  readonly storage: {
    listed(group: number, table: 'unarchived', range: { after?: string; limit: number }): Promise<readonly string[]>;
    contexts(group: number, range: { after?: string; limit: number }): Promise<readonly { readonly context: string; readonly header: Uint8Array }[]>;
    rows(group: number, table: 'compaction', context: string, range: { gte: number; lt: number; limit: number }): Promise<readonly { readonly value: Uint8Array }[]>;
    stats(): { readonly level0Files: number };
  };
  readonly groupOf: (context: string) => number;
  readonly rowsOf: (context: string) => Rows;
  /** Data groups with a replica on this node. */
  readonly groups: () => readonly number[];
  readonly leads: (group: number) => boolean;
  readonly newestImage: (group: number) => number;
  readonly hosts: (group: number) => boolean;
  /** True once the replica here has applied all that was committed before the call. Never rejects. */
  readonly catchUp: (group: number) => Promise<boolean>;
  /** Whether every member writes facts, and none can go back to a release that does not. */
  readonly isUpgraded: () => boolean;
  readonly prices: () => Promise<CallPrices>;
  /** Commits a command in a group led here; true once it is applied here. Never rejects. */
  readonly propose: (group: number, command: Uint8Array) => Promise<boolean>;
  /** A message and a policy as the API returns them. */
  readonly renderMessage: (seq: number, row: MessageRow) => Uint8Array;
  readonly renderPolicy: (policy: Policy) => string;
  /** Newest messages of a context that stay in hot storage. */
  readonly tailKeep: number;
  readonly trimmed: { inc(count: number): void };
}

export interface PendingContext {
  readonly context: string;
  readonly version: number;
  readonly lastSeq: number;
  readonly archivedSeq: number;
  /** Messages in hot storage. */
  readonly tailSize: number;
  readonly windowTokens: number;
}

/** Columns of the table `contexts`, and what the facts depend on. */
export interface ArchiveContext extends ForkOrigin, Pick<ContextHeader, 'version' | 'configRevision' | 'lastSeq' | 'clearedVersion' | 'branches' | 'cold' | 'updatedAt' | 'restored'>, Pick<ContextConfig, 'tokenBudget' | 'triggerRatio' | 'model' | 'metadataText'> {
  readonly status: ContextStatus;
  readonly policyText: string;
  readonly windowTokens: number;
}

/** Messages that a version removed. */
export interface RemovedRange {
  readonly fromSeq: number;
  readonly toSeq: number;
  readonly version: number;
}

/** State of a context with some of what the archive lacks of it. */
export interface ContextSlice {
  readonly context: string;
  readonly state: ArchiveContext;
  /** Ascending: edited messages that an earlier slice held, then new ones without gaps. */
  readonly messages: readonly ArchiveMessage[];
  /** Removed messages that an earlier slice held. The ranges do not overlap. */
  readonly removed: readonly RemovedRange[];
  readonly compactions: readonly CompactionRecord[];
  /** Only in the first slice of a flush. */
  readonly calls?: CallSlice<PricedCall> | undefined;
  /** Start of the next slice; null where this one reaches the state's end. */
  readonly next: SliceStart | null;
}

/** Earlier slices hold the messages before `fromSeq`, as of `afterVersion`. */
export interface SliceStart {
  readonly fromSeq: number;
  readonly afterVersion: number;
}

export interface SliceBounds extends SliceStart {
  readonly countMax: number;
  /** The message that reaches it is the last one. */
  readonly bytesMax: number;
}

/** Marks of contexts in one group. */
interface AckCommand {
  readonly group: number;
  readonly acks: readonly ArchiveAck[];
  /** Messages that it trims. */
  readonly rows: number;
}

/** Undefined if readers do not find the context. */
export function contextState(rows: Rows, context: string, renderPolicy: ArchiveNode['renderPolicy']): ArchiveContext | undefined {
  const header = rows.header(context);
  const config = rows.config(context);
  if (!isVisible(header) || config === undefined) return undefined;
  return { ...header, ...config, policyText: renderPolicy(config.policy), windowTokens: header.window.tokens };
}

export class Backlog {
  private readonly node: ArchiveNode;
  /** Groups without calls of earlier releases that the archive lacks. */
  private readonly backfilled = new Set<number>();

  constructor(node: ArchiveNode) {
    this.node = node;
  }

  /** One pass over all pending contexts, by group and id. */
  async *pending(): AsyncGenerator<PendingContext, void, void> {
    for (const group of this.node.groups().toSorted((a, b) => a - b)) {
      for await (const context of this.pendingIds(group)) {
        const header = this.node.rowsOf(context).header(context);
        if (!isVisible(header)) continue;
        const { version, lastSeq, archivedSeq, trimmedSeq, window } = header;
        yield { context, version, lastSeq, archivedSeq, tailSize: lastSeq - trimmedSeq, windowTokens: window.tokens };
      }
    }
  }

  /** The listed contexts, then those with calls of earlier releases, which listed none. */
  private async *pendingIds(group: number): AsyncGenerator<string, void, void> {
    const { storage, leads, rowsOf } = this.node;
    for (let from: { after?: string } = {}; leads(group); ) {
      const page = await storage.listed(group, 'unarchived', { ...from, limit: PAGE });
      yield* page;
      if (page.length < PAGE) break;
      from = { after: page.at(-1) ?? '' };
    }
    if (this.backfilled.has(group)) return;
    let isComplete = true;
    for (let from: { after?: string } = {}; leads(group); ) {
      const range = { ...from, limit: PAGE };
      const page = await (this.node.withWork?.(group, range) ?? storage.contexts(group, range));
      for (const { context, header: row } of page) {
        const header = decodeHeader(row);
        if (header === null || header.callMarks !== undefined || !lacksCalls(header)) continue;
        isComplete = false;
        if (rowsOf(context).get('unarchived', context, '') === undefined) yield context;
      }
      if (page.length < PAGE && isComplete) this.backfilled.add(group);
      if (page.length < PAGE) return;
      from = { after: page.at(-1)?.context ?? '' };
    }
  }

  /** Unarchived messages and changes from `bounds` on, with the context's state; null if it was purged or is led elsewhere. */
  async read(context: string, { fromSeq, afterVersion, countMax, bytesMax }: SliceBounds): Promise<ContextSlice | null> {
    const { rowsOf, groupOf, leads } = this.node;
    const rows = rowsOf(context);
    const header = rows.header(context);
    const current = this.stateOf(context);
    if (header === undefined || current === undefined || !leads(groupOf(context))) return null;
    const calls = fromSeq === 1 && afterVersion === 0 ? unarchivedCalls(rows, context) : undefined;
    const compactions = await this.compactions(context, header);
    let seq = Math.max(fromSeq, header.archivedSeq + 1);
    const reader = new MessageReader(this.node, context, { countMax, bytesMax });
    // Whatever changes from here on is above the version of `header`, and follows with a later flush.
    const { removed, upto } = await changes(reader, header, { fromSeq: seq, afterVersion: Math.max(afterVersion, header.archivedVersion) });
    for (; upto === header.version && seq <= header.lastSeq && !reader.isFull; seq++) {
      // Archived and trimmed by another leader meanwhile.
      if (!(await reader.add(seq))) break;
    }
    // An incomplete list of compactions only covers the state as of its last one.
    const compacted = compactions.length < COMPACTIONS_MAX ? header.version : (compactions.at(-1)?.version ?? header.version);
    const state = { ...current, version: Math.min(compacted, upto) };
    const next = reader.isFull && (upto < header.version || seq <= header.lastSeq) ? { fromSeq: seq, afterVersion: upto } : null;
    return { context, state, messages: reader.messages.sort((a, b) => a.seq - b.seq), removed, compactions, calls: calls && withPrices(calls, await this.node.prices()), next };
  }

  stateOf(context: string): ArchiveContext | undefined {
    return contextState(this.node.rowsOf(context), context, this.node.renderPolicy);
  }

  /** Slices with the state and every call of a context, archived or not, and no messages. */
  async *allCalls(context: string): AsyncGenerator<ContextSlice, void, void> {
    for (let key = 0, end = 1; key < end; ) {
      const state = this.stateOf(context);
      const rows = this.node.rowsOf(context);
      // It had its facts before it became cold.
      if (state === undefined || isCold(rows.header(context))) return;
      const calls = callsFrom(rows, context, key);
      key = calls.ack.upto;
      end = rows.header(context)?.costKeys?.end ?? 0;
      yield { context, state, messages: [], removed: [], compactions: [], calls: withPrices(calls, await this.node.prices()), next: null };
    }
  }

  /**
   * Returns a check of whether this node backfills a context. The check first waits for the group to catch up.
   * The leader backfills. During an upgrade every replica does, because a leader of the previous release cannot.
   */
  fillShare(): (context: string) => Promise<boolean> {
    const { groupOf, leads, hosts, catchUp, isUpgraded } = this.node;
    const caughtUp = new Map<number, Promise<boolean>>();
    return async (context) => {
      const group = groupOf(context);
      if (isUpgraded() ? !leads(group) : !hosts(group)) return false;
      const isCurrent = caughtUp.get(group) ?? catchUp(group);
      caughtUp.set(group, isCurrent);
      return isCurrent;
    };
  }

  /** By group, for those with a sound replica here. */
  newestImages(): Map<number, number> {
    const { groups, hosts, newestImage } = this.node;
    return new Map(groups().filter(hosts).map((group) => [group, newestImage(group)]));
  }

  isUpgraded(): boolean {
    return this.node.isUpgraded();
  }

  /** Proposes marks and trims what they allow. A context whose command fails stays pending, as does one with messages left to trim. */
  async ack(acks: readonly ArchiveAck[]): Promise<void> {
    let applied = await this.mark(acks);
    // One command trims a bounded number of messages, so a long context needs several.
    while (applied.size > 0 && !this.isDiskBusy) {
      applied = await this.mark(acks.filter((ack) => applied.has(ack.context) && this.trimmable([ack]) > 0));
    }
  }

  /** Returns the contexts whose marks are applied here. */
  private async mark(acks: readonly ArchiveAck[]): Promise<Set<string>> {
    const applied = new Set<string>();
    const commands: AckCommand[] = [];
    for (const [group, all] of Map.groupBy(acks, ({ context }) => this.node.groupOf(context))) {
      for (let at = 0; at < all.length; at += ACKS_MAX) {
        const some = all.slice(at, at + ACKS_MAX);
        commands.push({ group, acks: some, rows: this.trimmable(some) });
      }
    }
    // Marks that trim little do not wait for those that trim much.
    commands.sort((a, b) => a.rows - b.rows);
    while (commands.length > 0) {
      let rows = 0;
      const end = commands.findIndex((command) => (rows += command.rows) > TRIM_ROWS_AT_ONCE);
      await Promise.all(commands.splice(0, end === -1 ? commands.length : end).map((command) => this.propose(command, applied)));
    }
    return applied;
  }

  private async propose({ group, acks, rows }: AckCommand, applied: Set<string>): Promise<void> {
    const { tailKeep, propose, trimmed } = this.node;
    for (let waited = 0; rows > 0 && this.isDiskBusy && waited < DISK_WAIT_MS; waited += DISK_POLL_MS) await sleep(DISK_POLL_MS);
    const context = acks[0]?.context ?? '';
    const before = this.trimmedSeqs(acks);
    if (!(await propose(group, encodeCommand({ type: 'ack_archived', context, acks, tailKeep }, FLOOR_FORMAT)))) return;
    for (const ack of acks) applied.add(ack.context);
    trimmed.inc(Math.max(0, this.trimmedSeqs(acks) - before));
  }

  private get isDiskBusy(): boolean {
    return this.node.storage.stats().level0Files >= LEVEL0_FILES_MAX;
  }

  /** Messages that one command with these marks would trim. */
  private trimmable(acks: readonly ArchiveAck[]): number {
    return trimmedBy((context) => this.node.rowsOf(context).header(context), acks, this.node.tailKeep);
  }

  private trimmedSeqs(acks: readonly ArchiveAck[]): number {
    return acks.reduce((sum, { context }) => sum + (this.node.rowsOf(context).header(context)?.trimmedSeq ?? 0), 0);
  }

  private async compactions(context: string, header: ContextHeader): Promise<CompactionRecord[]> {
    // Every compaction starts a new stable prefix, so most contexts need no lookup.
    if (header.window.stableSinceVersion <= header.archivedVersion) return [];
    const range = { gte: header.archivedVersion + 1, lt: header.version + 1, limit: COMPACTIONS_MAX };
    const rows = await this.node.storage.rows(this.node.groupOf(context), 'compaction', context, range);
    return rows.map(({ value }) => decoded(decodeCompaction(value), 'a compaction row'));
  }
}

/** Reads messages of one context up to a number and a size. */
class MessageReader {
  readonly rows: Rows;
  readonly context: string;
  readonly messages: ArchiveMessage[] = [];
  private readonly renderMessage: ArchiveNode['renderMessage'];
  private readonly removals: Removals;
  private countLeft: number;
  private bytesLeft: number;
  private reads = 0;

  constructor({ rowsOf, renderMessage }: ArchiveNode, context: string, { countMax, bytesMax }: Pick<SliceBounds, 'countMax' | 'bytesMax'>) {
    this.rows = rowsOf(context);
    this.context = context;
    this.renderMessage = renderMessage;
    this.removals = new Removals(this.rows, context);
    this.countLeft = countMax;
    this.bytesLeft = bytesMax;
  }

  get isFull(): boolean {
    return this.countLeft <= 0 || this.bytesLeft <= 0;
  }

  /** Counts something else than a message. */
  count(entries: number): void {
    this.countLeft -= entries;
  }

  /** False if hot storage does not have the message. */
  async add(seq: number): Promise<boolean> {
    await this.turn();
    // Cached removals may be older than the row. That is safe: a removed message is never edited again.
    const removedVersion = this.removals.versionOf(seq);
    const row = this.rows.get('message', this.context, seq);
    if (row === undefined) return false;
    const message = splitRow(seq, row, this.renderMessage, removedVersion);
    this.countLeft--;
    this.bytesLeft -= message.body.length;
    this.messages.push(message);
    return true;
  }

  /** Call before each read. */
  async turn(): Promise<void> {
    if (++this.reads % ROWS_PER_TURN === 0) await yieldToEventLoop();
  }
}

/** Adds the messages before `fromSeq` that were edited after `afterVersion`. Returns those that were removed, and the version that all this reaches. */
async function changes(reader: MessageReader, header: ContextHeader, { fromSeq, afterVersion }: SliceStart): Promise<{ removed: RemovedRange[]; upto: number }> {
  const removed: RemovedRange[] = [];
  if (header.editedVersion <= afterVersion) return { removed, upto: header.version };
  const cuts = new Cuts(reader.rows, reader.context);
  const edited = new Set<number>();
  let taken: SeqRanges = [];
  for (let number = cuts.first(({ version }) => version > afterVersion); number <= header.cutCount; number++) {
    await reader.turn();
    const cut = cuts.at(number);
    if (cut === null || !isEdit(cut.kind)) continue;
    if (reader.isFull) return { removed, upto: cut.version - 1 };
    if (cut.kind === 'replaced') {
      if (cut.fromSeq < fromSeq && !edited.has(cut.fromSeq)) await reader.add(cut.fromSeq);
      edited.add(cut.fromSeq);
      continue;
    }
    const end = Math.min(cut.toSeq + 1, fromSeq);
    const ranges = gaps(taken, cut.fromSeq, end);
    for (let i = 0; i < ranges.length; i += 2) removed.push({ fromSeq: ranges[i] ?? 0, toSeq: (ranges[i + 1] ?? 0) - 1, version: cut.version });
    reader.count(ranges.length / 2);
    taken = withRange(taken, cut.fromSeq, end);
  }
  return { removed, upto: header.version };
}
