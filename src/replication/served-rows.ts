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
/** Calls between two looks at the CPU time. Most commands make fewer. */
const CALLS_PER_LOOK = 256;
/** CPU time that counts like reading so many bytes: 12 MiB are 96 ms. */
const BYTES_PER_MS = 128 * 1024;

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
 * As `meteredRows`, with a budget of CPU time too. A command of many steps reads mostly its own
 * writes, but each step asks for the settings.
 */
export function commandRows(rows: Rows, costMax: number): Rows {
  const metered = meteredRows(rows, costMax);
  let calls = 0;
  let endMs: number | undefined;
  const count = (): void => {
    if (++calls % CALLS_PER_LOOK !== 0) return;
    const { user, system } = process.threadCpuUsage();
    const nowMs = (user + system) / 1000;
    endMs ??= nowMs + costMax / BYTES_PER_MS;
    if (nowMs > endMs) throw new TooLong();
  };
  return {
    header: (context) => rows.header(context),
    config(context) {
      count();
      return rows.config(context);
    },
    get(table, context, key) {
      count();
      return metered.get(table, context, key);
    },
    ids: (context) => rows.ids?.(context),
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
