/**
 * Reads a context's log from the local replica as frames, in chunks. Each version is exactly one message, one edit, one
 * compaction or a change of status, so a missing version is noticed. Synchronous, so a chunk matches the header it was read with. For messages
 * that only the archive has, it returns the state `miss`, and continues once they are fetched.
 */
import { decodeCompaction, editAt, hadVersion, isTrimmed, messageAt, Removals, needsCompaction, usedTokens, type ContextHeader, type MessageRow, type Rows } from '../contexts/index.ts';
import { firstWhere } from '../base/binary-search.ts';
import { ArchiveMiss, ArchivePages, joinRow, TieredRows, type ArchivedMessage, type ArchiveNeed } from '../../archiver/index.ts';
import { messageRow, renderMessage } from '../queries/index.ts';
import { withPendingErasures } from '../reads/index.ts';
import { compactionFrame, contextFrame, gapFrame, messageFrame, removedFrame, rewoundFrame, versionFrame } from './frames.ts';
import type { Frame } from './frames.ts';

/** Fetches for one version, after which the stream takes what the archive has. */
const MISSES_MAX = 5;

/** Bytes of rows after which a chunk ends, whatever its limits. */
const READ_BYTES_MAX = 1024 * 1024;

/** Bounds of one chunk, which blocks the event loop while it is read. */
interface ChunkLimits {
  readonly rows: number;
  readonly bytes: number;
}

export interface Chunk {
  readonly frames: readonly Frame[];
  /**
   * `more`: the log continues. `current`: the frames reach the newest version and end with the state of the window.
   * `ended`: the last frame is the tombstone or the purge. `gone`: the context is not here. `miss`: fetch `miss` first.
   */
  readonly state: 'more' | 'current' | 'ended' | 'gone' | 'miss';
  readonly miss?: { readonly need: ArchiveNeed; readonly fetched: ArchivePages };
}

export class LogReplay {
  private readonly stored: Rows;
  private rows: Rows;
  private readonly context: string;
  private readonly withMessages: boolean;
  /** Without an archive, trimmed messages are a gap. */
  private readonly hasArchive: boolean;
  /** Result of the last archive fetch. */
  private fetched = new ArchivePages();
  /** Every version up to here has been read. */
  private version: number;
  /** Fetches since `version` was `missedAt`. */
  private misses = 0;
  private missedAt = -1;
  /** Seq of the next message; 0 until it is known. */
  private nextSeq = 0;
  /** Of the rows that the present chunk has read. A version may read a large message and send little or nothing. */
  private bytesRead = 0;

  /** Starts after version `cursor`, which is not above the context's version. */
  constructor(rows: Rows, options: { readonly context: string; readonly cursor: number; readonly withMessages: boolean; readonly hasArchive: boolean }) {
    const get: Rows['get'] = (table, context, key) => {
      const row = rows.get(table, context, key);
      this.bytesRead += row?.length ?? 0;
      return row;
    };
    this.stored = { header: (context) => rows.header(context), config: (context) => rows.config(context), get };
    this.rows = rows;
    this.context = options.context;
    this.version = options.cursor;
    this.withMessages = options.withMessages;
    this.hasArchive = options.hasArchive;
  }

  next(limits: ChunkLimits): Chunk {
    const frames: Frame[] = [];
    try {
      this.rows = withPendingErasures(this.fetched.over(this.stored), this.context);
      return { frames, state: this.read(frames, limits) };
    } catch (error) {
      if (!(error instanceof ArchiveMiss)) throw error;
      // An edited message is fetched in addition to the next ones. For the next ones, the previous result has been read completely.
      const { need } = error;
      const isRepeated = this.version === this.missedAt;
      const isRead = need.what === 'image' ? !isRepeated : need.what === 'seqAfter' || need.from === this.nextSeq;
      // One version may need pages of an image and messages.
      if (isRead) this.fetched = new ArchivePages(need.what === 'image' ? undefined : this.fetched.image);
      this.misses = (isRepeated ? this.misses : 0) + (need.what === 'image' ? 0 : 1);
      this.missedAt = this.version;
      return { frames, state: 'miss', miss: { need: error.need, fetched: this.fetched } };
    }
  }

  /** Appends frames. Throws ArchiveMiss. */
  private read(frames: Frame[], limits: ChunkLimits): Exclude<Chunk['state'], 'miss'> {
    const header = this.rows.header(this.context);
    const config = this.rows.config(this.context);
    if (header?.status === 'purged') {
      frames.push(versionFrame('purged', header.version));
      return 'ended';
    }
    if (header === undefined || config === undefined) return 'gone';
    if (header.lost?.isImage === true) {
      if (this.version < header.version) frames.push(gapFrame(this.version + 1, header.version + 1));
      this.version = header.version;
      this.nextSeq = header.lastSeq + 1;
    }
    if (this.nextSeq === 0 && !hadVersion(this.rows, this.context, this.version)) {
      frames.push(versionFrame('reset', header.version));
      this.version = header.version;
    }
    if (this.nextSeq === 0) this.nextSeq = this.version === 0 ? 1 : this.firstSeqAfter(this.version, header);
    let bytes = 0;
    this.bytesRead = 0;
    const tombstone = header.status === 'tombstoned' ? header.version : 0;
    const last = tombstone > 0 ? tombstone - 1 : header.version;
    for (let read = 0; this.version < last; read++) {
      if (read >= limits.rows || bytes >= limits.bytes || this.bytesRead >= READ_BYTES_MAX) return 'more';
      const frame = this.frameOf(this.version + 1, header, limits);
      if (frame !== null) {
        bytes += frame.json.length;
        frames.push(frame);
      }
    }
    if (tombstone > 0) {
      frames.push(versionFrame('tombstoned', tombstone));
      return 'ended';
    }
    const { window } = header;
    frames.push(contextFrame(header.version, needsCompaction(config, window.tokens, header), usedTokens(window.tokens, header)));
    return 'current';
  }

  /** Reads the next version. Returns null for a message if the stream has none. Throws ArchiveMiss. */
  private frameOf(version: number, header: ContextHeader, limits: ChunkLimits): Frame | null {
    const seq = this.nextSeq;
    const isHere = seq <= header.lastSeq && (this.hasArchive ? !isTrimmed(header, seq) : seq > header.trimmedSeq);
    const archived = this.hasArchive && isTrimmed(header, seq) ? this.archived(seq, Math.min(header.trimmedSeq, seq + limits.rows - 1), limits.bytes) : null;
    const message = isHere ? messageAt(this.rows, this.context, seq, version) : null;
    if ((archived ?? message)?.version === version) {
      const then = this.withMessages && archived !== null && header.editedVersion > version ? this.archivedAt(archived, version) : message;
      const at = { rows: this.rows, context: this.context, seq, version };
      // Before the position moves, because it may throw.
      const frame = this.withMessages ? messageFrame('message', at, then === null && archived !== null ? archived.body : renderMessage(seq, then as MessageRow)) : null;
      this.nextSeq++;
      this.version = version;
      return frame;
    }
    const record = decodeCompaction(this.rows.get('compaction', this.context, version));
    const change = record === null ? this.editOf(version, header, limits) : compactionFrame(version, record.fromSeq, record.toSeq);
    if (change === undefined) return this.gap(version, header);
    this.version = Math.max(this.version, version);
    return change;
  }

  /** The edit that made `version`: null if the stream has no messages; undefined if there is none. Throws ArchiveMiss. */
  private editOf(version: number, header: ContextHeader, { bytes }: ChunkLimits): Frame | null | undefined {
    const { rows, context } = this;
    const edit = editAt(rows, context, version);
    switch (edit?.kind) {
      case undefined:
        return undefined;
      // A tombstone that was taken back has no frame: clients would end their streams at it. Nor do skipped versions.
      case 'status':
        this.version = edit.version;
        return null;
      case 'removed':
        return removedFrame(edit.fromSeq, version);
      case 'rewound':
        return rewoundFrame(edit.fromSeq - 1, version);
      case 'replaced': {
        const seq = edit.fromSeq;
        // A person's erasure also edits removed messages, which a client must not show again.
        if (!this.withMessages || !new Removals(rows, context).isCurrentAt(seq, version)) return null;
        if (isTrimmed(header, seq) && !this.hasArchive) return gapFrame(version, version + 1);
        const message = isTrimmed(header, seq) ? this.archivedAt(this.archived(seq, seq, bytes), version) : messageAt(rows, context, seq, version);
        return message === null ? null : messageFrame('message_replaced', { rows, context, seq, version }, renderMessage(seq, message));
      }
    }
  }

  /** An archived message as it was at `version`; null if the archive has an edit that this replica has not applied yet. */
  private archivedAt(message: ArchivedMessage, version: number): MessageRow | null {
    const get: Rows['get'] = (table, context, key) => (table === 'message' ? joinRow(message) : this.rows.get(table, context, key));
    return messageAt({ get }, this.context, message.seq, version);
  }

  /** Throws ArchiveMiss. */
  private archived(seq: number, to: number, bytesMax: number): ArchivedMessage {
    const tiered = new TieredRows(this.rows, this.fetched);
    // Any content tells what the message was at first. An edit needs the newest, unless an older archive was restored.
    const isAnyValid = seq === this.nextSeq || this.misses > MISSES_MAX;
    const message = isAnyValid ? tiered.archived(this.context, seq, { to, bytesMax }, () => true) : tiered.archived(this.context, seq, { to, bytesMax });
    if (message === null) throw new ArchiveMiss({ what: 'messages', from: seq, to, bytesMax });
    return message;
  }

  /** Missing versions are the oldest of the log. Continues with the oldest message that exists. */
  private gap(expected: number, header: ContextHeader): Frame {
    const seq = this.firstSeq(Math.max(this.nextSeq, header.trimmedSeq + 1), header, () => true);
    this.nextSeq = seq;
    const actual = this.message(seq)?.version ?? header.version + 1;
    this.version = actual - 1;
    return gapFrame(expected, actual);
  }

  private message(seq: number): MessageRow | null {
    const row = this.rows.get('message', this.context, seq);
    return row === undefined ? null : messageRow(row);
  }

  /** Throws ArchiveMiss. */
  private firstSeqAfter(version: number, header: ContextHeader): number {
    const hot = header.trimmedSeq + 1;
    const hotVersion = this.message(hot)?.version ?? header.version + 1;
    if (this.hasArchive && hot > 1 && version < hotVersion - 1) {
      const seq = this.fetched.seqAfter(version, header.trimmedSeq);
      if (seq < hot) return seq;
    }
    return this.firstSeq(hot, header, (message) => message.version > version);
  }

  /** The first message from `low` on that exists and matches. Missing messages are the oldest. */
  private firstSeq(low: number, header: ContextHeader, matches: (message: MessageRow) => boolean): number {
    return firstWhere(low, header.lastSeq + 1, (seq) => {
      const message = this.message(seq);
      return message !== null && matches(message);
    });
  }
}
