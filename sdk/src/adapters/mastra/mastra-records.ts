/** The record of a Mastra thread, resource or run: one message without parts, changed by compare-and-set. */
import type { Context } from '../../client/context.ts';
import { ifExists, LAYOUT, layoutOf, retryRaces } from '../history.ts';
import type { ContextInfo, Message, NewMessage } from '../../client/types.ts';
import { fitsMessage, pack, unpack } from '../packing.ts';

export interface Dated {
  createdAt: Date;
  updatedAt: Date;
}

/** `version`: that of the context once the record was written. */
type Layout<T> = { readonly version: number } & ({ readonly value: T } | { readonly gzip: string });

/** Ids of other messages have no colon. */
const ID = ':record';

/** `known`: the context as it was just read or listed. */
export function readRecord<T extends Dated>(
  context: Context,
  known?: Pick<ContextInfo, 'version' | 'updated_at'>,
): Promise<T | null> {
  return ifExists(async () => {
    const [info, message] = await Promise.all([known ?? context.info(), context.get(ID)]);
    const { value, version } = await decodeRecord<T>(message);
    // Messages update their thread without a write of its record, so their writers never conflict.
    const updatedAt = new Date(info.version > version ? info.updated_at : value.updatedAt);
    return { ...value, createdAt: new Date(value.createdAt), updatedAt };
  }, null);
}

/**
 * `change` runs again after another writer came first. It returns its argument to write nothing.
 * `writerOf` gives the same context, with the person of the new value.
 */
export async function changeRecord<T extends Dated, R extends T | null>(
  context: Context,
  change: (old: T | null) => R | Promise<R>,
  writerOf: (value: T) => Promise<Context>,
): Promise<R> {
  return retryRaces(async () => {
    const info = await ifExists(() => context.info(), undefined);
    const old = info === undefined ? null : await readRecord<T>(context, info);
    const value = await change(old);
    if (value === null || value === old) return value;
    const if_version = info?.version ?? 0;
    const record = await encodeRecord(ID, value, if_version + 1);
    await (await writerOf(value)).append(record, { upsert: true, if_version });
    return value;
  });
}

export async function encodeRecord(
  id: string,
  value: unknown,
  version: number,
): Promise<NewMessage> {
  const content = fitsMessage(value) ? { value } : { gzip: await pack(value) };
  const metadata = { [LAYOUT]: { mastra_record: { version, ...content } } };
  return { id, role: 'record', parts: [], metadata };
}

export async function decodeRecord<T>(message: Message): Promise<{ value: T; version: number }> {
  const layout = layoutOf(message)['mastra_record'] as Layout<T>;
  const value = 'gzip' in layout ? await unpack<T>(layout.gzip) : layout.value;
  return { value, version: layout.version };
}
