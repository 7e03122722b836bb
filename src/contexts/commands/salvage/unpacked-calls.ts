/**
 * Rebuilds the `cost` rows of a cold context whose image is lost, from the packed form of its calls
 * that the nodes keep (records/calls/packed-calls.ts).
 */
import { hasLeft } from '../../records/archive/cold.ts';
import type { CallPlace } from '../../records/archive/losses.ts';
import { CALL_ROW, NO_SUMS, SUMS_ROW } from '../../records/calls/model-calls.ts';
import { billedCalls } from '../../records/calls/packed-calls.ts';
import type { Rows, StoredRow } from '../../records/tables.ts';
import { addToSums } from '../../window/costs.ts';

/**
 * Returns no rows if the `cost` rows never left the nodes. `places`: the version and last seq under
 * which the archive has each of the first calls. The rebuilt rows reuse them, because the version
 * is part of a call's key in the archive: under another version the call would be counted twice.
 */
export function unpackedCalls(
  rows: Rows,
  context: string,
  places: readonly CallPlace[],
): StoredRow[] {
  const header = rows.header(context);
  if (!hasLeft(header, 'cost')) return [];
  const packed = billedCalls(rows, context);
  const written: StoredRow[] = [];
  let sums = NO_SUMS;
  for (let key = packed.first; key < packed.end; key++) {
    const billed = packed.at(key)?.call;
    if (billed === undefined) throw new Error('a packed call is missing');
    const { version, lastSeq } = places[key - packed.first] ?? header;
    const { calibration } = header;
    const call = { ...billed, lastSeq, calibration, usage: { ...billed.usage, version } };
    const cost = { call, miss: { cause: null, extraTokens: 0 } };
    sums = addToSums(sums, cost, 1);
    written.push({ table: 'cost', context, key, value: CALL_ROW.encode(cost) });
  }
  if (written.length === 0) return [];
  const value = SUMS_ROW.encode(sums);
  return [{ table: 'cost', context, key: packed.first - 1, value }, ...written];
}
