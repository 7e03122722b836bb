/** The disk that one chat takes through an application's URL, and with one append for each message. */
import { join } from 'node:path';
import { openDatabase, readRange, sizeOf } from '../../src/storage/database.ts';
import { readRowName, Space } from '../../src/storage/disk-format.ts';
import { MESSAGE_BYTES } from '../gateway/model.ts';
import { textOf } from '../load/text.ts';
import { withNode } from '../measure/data-directory.ts';
import { tableOf } from '../report/table.ts';
import type { RunningSubject } from '../subjects/types.ts';
import { contextOf, empty, NODE, nodeIn, talk, type Setup } from './setup.ts';

const FILES = 'Files, as written';
const COMPACTED = 'Files, compacted';
const [FIRST_KEY, LAST_KEY] = [Uint8Array.of(0), Uint8Array.of(0xff)];

/** By kind: the files, and the keys and values of each table. */
type Bytes = Map<string, number>;

async function append({ urls }: RunningSubject, turns: number): Promise<void> {
  const send = async (method: string, path: string, body: object): Promise<void> => {
    const init = { method, headers: { 'content-type': 'application/json' } };
    const url = `${urls[0]}/v1/contexts/0123456789abcdef01234${path}`;
    const response = await fetch(url, { ...init, body: JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${url} answered ${response.status}: ${text}`);
  };
  await send('PUT', '', {});
  for (let i = 0; i < 2 * turns; i++) {
    const parts = [{ type: 'text', text: textOf(i, MESSAGE_BYTES) }];
    await send('POST', '/messages', {
      message: { role: i % 2 === 0 ? 'user' : 'assistant', parts },
    });
  }
}

async function chat(node: RunningSubject, turns: number): Promise<void> {
  await talk(node, { user: 'user', length: 0, turns });
  await contextOf(node, { user: 'user', length: 2 * turns });
}

function kindOf(key: Uint8Array): string | null {
  if (key[0] === Space.log) return 'Raft log';
  return key[0] === Space.state ? `Table ${readRowName(key).table}` : null;
}

/** Of a new node after `work`. */
async function bytesAfter(
  setup: Setup,
  work: (node: RunningSubject) => Promise<void>,
): Promise<Bytes> {
  empty(setup.scratch);
  await withNode(nodeIn(setup.scratch, setup), work);
  const db = await openDatabase(join(setup.scratch, NODE, 'db'), { createIfMissing: false });
  // Opening has moved the write-ahead log into a table, with every version of each row.
  const bytes: Bytes = new Map([[FILES, await sizeOf(db)]]);
  // The deletions force a rewrite of the one table.
  await db.batch([FIRST_KEY, LAST_KEY].map((key) => ({ type: 'del', key })));
  await db.compactRange(FIRST_KEY, LAST_KEY);
  bytes.set(COMPACTED, await sizeOf(db));
  for await (const rows of readRange(db, FIRST_KEY, LAST_KEY)) {
    for (const [key, value] of rows) {
      const kind = kindOf(key);
      if (kind !== null) bytes.set(kind, (bytes.get(kind) ?? 0) + key.length + value.length);
    }
  }
  await db.close();
  return bytes;
}

/** A table in markdown, less the bytes of an empty node. */
export async function compareDisk(setup: Setup & { readonly turns: number }): Promise<string> {
  const none = await bytesAfter(setup, async () => undefined);
  const rest = await bytesAfter(setup, (node) => append(node, setup.turns));
  const app = await bytesAfter(setup, (node) => chat(node, setup.turns));
  const lines = [...new Set([...app.keys(), ...rest.keys()])].flatMap((kind) => {
    const added = (bytes: Bytes): number => (bytes.get(kind) ?? 0) - (none.get(kind) ?? 0);
    if (added(rest) === 0 && added(app) === 0) return [];
    return [[kind, String(added(rest)), String(added(app)), added(app) / added(rest)]];
  });
  return tableOf(
    [`Bytes of ${setup.turns} turns`, 'Appended', "Application's URL", 'Ratio'],
    lines,
  );
}
