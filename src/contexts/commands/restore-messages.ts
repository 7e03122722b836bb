/**
 * Changes to messages that were trimmed from hot storage. Apply never reads the archive: it refuses the change and names the
 * messages that it lacks. The proposer restores them from the archive, and proposes the change again.
 */
import { isTrimmed } from '../records/archive/archive-marks.ts';
import type { CommandOf } from '../records/commands.ts';
import { incarnationOf, withRules } from '../records/context-record.ts';
import type { ContextConfig, ContextHeader } from '../records/context-record.ts';
import { erasedRow } from '../records/message.ts';
import { erasedSeqs } from '../records/erasures.ts';
import { skeletonToRestore } from './people/skeletons.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { decodeMessageRow } from '../records/message.ts';
import { answer, refuse } from '../records/outcome.ts';
import type { Outcome, Target } from '../records/outcome.ts';
import { isNewest } from '../records/past-messages.ts';
import { ARCHIVE_RETRY_MS } from '../window/refill.ts';
import { holds, minus, rangesOf, withRange } from '../../base/seq-ranges.ts';
import { listing } from '../records/tables.ts';
import type { IdIndex, RowKey, Rows, Table, Write } from '../records/tables.ts';
import { logRanges } from '../records/window-state.ts';
import type { WindowState } from '../records/window-state.ts';

/** Rows for a change of earlier messages, which record the trimmed messages that it asks for. */
export class HotRows implements Rows {
  readonly #rows: Rows;
  readonly #before: ContextHeader;
  readonly #missed = new Set<number>();

  constructor({ rows, header }: Pick<Target, 'rows' | 'header'>) {
    this.#rows = rows;
    this.#before = header;
  }

  config(context: string): ContextConfig | undefined {
    return this.#rows.config(context);
  }

  header(context: string): ContextHeader | undefined {
    return this.#rows.header(context);
  }

  ids(context: string): IdIndex | undefined {
    return this.#rows.ids?.(context);
  }

  get(table: Table, context: string, key: RowKey): Uint8Array | undefined {
    const row = this.#rows.get(table, context, key);
    if (row === undefined && table === 'message' && typeof key === 'number' && key > 0 && isTrimmed(this.#before, key)) this.#missed.add(key);
    return row;
  }

  /** Refuses a change that asked for trimmed messages, or whose window holds some; null if there are none. */
  refusal(window?: WindowState): Outcome | null {
    const { trimmedSeq, untrimmed } = this.#before;
    const ofWindow = window === undefined ? [] : minus(logRanges(window, trimmedSeq), untrimmed);
    let ranges = rangesOf([...this.#missed].sort((a, b) => a - b));
    for (let i = 0; i < ofWindow.length; i += 2) ranges = withRange(ranges, ofWindow[i] ?? 0, ofWindow[i + 1] ?? 0);
    return ranges.length === 0 ? null : answer({ ok: false, code: 'rows_needed', ranges, erasedVersion: this.#before.erasedVersion, incarnation: incarnationOf(this.#before) });
  }
}

/** Puts trimmed messages back. Skips those that are there already, and contents that an edit has replaced meanwhile. Without messages it postpones a refill. */
export function restoreMessages(target: Target, { messages, erasedVersion }: CommandOf<'restore_messages'>): Outcome {
  const { rows, context, header, stampMs } = target;
  if (messages.length > MESSAGES_MAX) return refuse('invalid_command');
  if (messages.length === 0 && header.rules !== undefined) {
    return { ...answer({ ok: true, type: 'restore_messages' }), header: withRules(header, { restoreAt: stampMs + ARCHIVE_RETRY_MS }) };
  }
  // The archive was read before these messages may have been erased: the change is refused again, and reads it again.
  if (erasedVersion !== header.erasedVersion) return answer({ ok: true, type: 'restore_messages' });
  const writes: Write[] = [];
  const erased = erasedSeqs(rows, context);
  let { untrimmed } = header;
  for (const { seq, row: value } of messages) {
    const row = decodeMessageRow(value);
    if (row === null || seq < 1 || row.version > header.version) return refuse('invalid_command');
    if (!isTrimmed({ ...header, untrimmed }, seq) || !isNewest(rows, context, seq, row)) continue;
    // It may have been read from the archive before it was erased there, or after a rollback.
    const isErased = holds(erased, seq);
    writes.push({ table: 'message', context, key: seq, value: isErased ? erasedRow(row, skeletonToRestore(target, seq, row)) : value });
    untrimmed = withRange(untrimmed, seq, seq + 1);
  }
  const outcome = answer({ ok: true, type: 'restore_messages' });
  // Listed, so that a later ack trims those that no window holds.
  return writes.length === 0 ? outcome : { ...outcome, writes: [...writes, listing('unarchived', context, true)], header: { ...header, untrimmed, restoredAt: stampMs } };
}
