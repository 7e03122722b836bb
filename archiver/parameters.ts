/**
 * Statement parameters: arrays in Postgres's binary format, one per column of a batch.
 *
 * An array is: dimensions i32 = 1, has nulls i32, element type oid u32, length i32, lower bound i32 = 1; then for each
 * element its length i32 (-1: null) and bytes.
 */

const OID = { bytea: 17, int8: 20, text: 25 } as const;
const HEADER_BYTES = 20;

/** UTF-8 text or bytes; null is NULL. */
export function bytesArray(type: 'bytea' | 'text', values: readonly (Uint8Array | null)[]): Buffer {
  const out = newArray(type, values.length, values.reduce((sum, value) => sum + (value?.length ?? 0), 4 * values.length));
  let at = HEADER_BYTES;
  for (const value of values) {
    at = out.writeInt32BE(value === null ? -1 : value.length, at);
    if (value === null) continue;
    out.set(value, at);
    at += value.length;
  }
  return out;
}

/** Integers that a double holds exactly. */
export function int8Array(values: readonly number[]): Buffer {
  const out = newArray('int8', values.length, values.length * 12);
  let at = HEADER_BYTES;
  for (const value of values) at = out.writeUInt32BE(value >>> 0, out.writeInt32BE(Math.floor(value / 2 ** 32), out.writeInt32BE(8, at)));
  return out;
}

/** Parameters of one table: a column is an array over all of its rows. */
export function columnsOf<Row>(rows: readonly Row[]) {
  return {
    integers: (of: (row: Row) => number): Buffer => int8Array(rows.map(of)),
    texts: (of: (row: Row) => Uint8Array | null): Buffer => bytesArray('text', rows.map(of)),
    bytes: (of: (row: Row) => Uint8Array): Buffer => bytesArray('bytea', rows.map(of)),
  };
}

function newArray(type: keyof typeof OID, length: number, bytes: number): Buffer {
  const out = Buffer.allocUnsafe(HEADER_BYTES + bytes);
  for (const [i, field] of [1, 1, OID[type], length, 1].entries()) out.writeInt32BE(field, i * 4);
  return out;
}

/** For DO UPDATE SET: gives a list of columns the values that were to be inserted. */
export function fromExcluded(columns: string): string {
  return `(${columns}) = (${columns.replaceAll(/\w+/g, 'excluded.$&')})`;
}
