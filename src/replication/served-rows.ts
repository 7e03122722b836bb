/**
 * Rows for work that may be too long for the event loop. Such work begins on the main thread with a
 * budget. Once that is spent, it starts over on a worker thread, which gets its rows in batches.
 */
import type { Rows } from '../contexts/index.ts';

/** Cost of a row in addition to its bytes. */
const ROW_COST = 2048;
/** Bounds of one batch: about a millisecond of work. */
const BATCH_BYTES_MAX = 256 * 1024;
const BATCH_ROWS_MAX = 128;

/** The work has spent its budget on the main thread. */
export class TooLong extends Error {}

/** The rows without their caches. `get` throws TooLong once it has read more than `costMax` bytes. */
export function meteredRows(rows: Rows, costMax: number): Rows {
  let left = costMax;
  return {
    header: (context) => rows.header(context),
    config: (context) => rows.config(context),
    get(table, context, key) {
      if (left < 0) throw new TooLong();
      const row = rows.get(table, context, key);
      left -= ROW_COST + (row?.length ?? 0);
      return row;
    },
  };
}

/**
 * A row, and those that `ahead` gives for the distances 1, 2 and so on, up to the first gap. They
 * are copies, because a view would take its whole buffer to the other thread.
 */
export function batchOf(
  first: Uint8Array | undefined,
  ahead: (distance: number) => Uint8Array | undefined,
): Uint8Array<ArrayBuffer>[] {
  const batch: Uint8Array<ArrayBuffer>[] = [];
  let bytes = 0;
  for (let row = first; row !== undefined; row = ahead(batch.length)) {
    batch.push(new Uint8Array(row));
    bytes += row.length;
    if (bytes >= BATCH_BYTES_MAX || batch.length === BATCH_ROWS_MAX) break;
  }
  return batch;
}
