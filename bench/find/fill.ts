/** Fills the data directories of a stopped, new cluster with contexts, through the state machine and without a log. */
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { encodeCommand, setStamp, type Command } from '../../src/contexts/index.ts';
import { groupOf } from '../../src/base/constants.ts';
import { Machine } from '../../src/replication/index.ts';
import { openDatabase, type Database } from '../../src/storage/database.ts';
import { Space } from '../../src/storage/disk-format.ts';
import { Storage } from '../../src/storage/index.ts';
import { EntryType } from '../../raft/types.ts';
import { message } from '../chats.ts';

interface FillOptions {
  readonly contexts: number;
  readonly users: number;
}

/** Folder of LevelDB in a data directory. */
const DATABASE = 'db';
/** Contexts between two writes. */
const STEP = 5000;
const START = Date.UTC(2026, 0, 1);

/** Context `i` belongs to user `i % users`; its last message is as old as chance will have it, the same on every node. */
export async function fill([directory = '', ...others]: readonly string[], { contexts, users }: FillOptions): Promise<void> {
  const storage = await Storage.open(directory);
  const machine = new Machine(storage, (_group, reason) => {
    throw new Error(reason);
  });
  const said = message('user', [{ type: 'text', text: 'Where is my order? It should have been here on Monday.' }]);
  const run = (command: Command, stampMs: number): void => {
    const data = encodeCommand(command);
    setStamp(data, stampMs);
    machine.apply(groupOf(command.context), { index: 0, term: 0, type: EntryType.normal, data });
  };
  for (let i = 0; i < contexts; i++) {
    const context = `chat-${i}`;
    const metadataText = Buffer.from(JSON.stringify({ user_id: `user-${i % users}`, channel: i % 3 === 0 ? 'mail' : 'web' }));
    run({ type: 'put', context, settings: { metadataText }, ifConfigRevision: -1, mustExist: false }, START + i);
    run({ type: 'append', context, messages: [said], ifVersion: -1, idempotency: null, model: '', rewindTo: -1, upsert: false, create: null, erase: false }, START + contexts + (Math.imul(i, 0x9e3779b1) >>> 4));
    if (i % STEP === STEP - 1) await new Promise<void>((resolve, reject) => storage.write([], (error) => (error === null ? resolve() : reject(error))));
  }
  await storage.close();
  for (const other of others) await copyState(directory, other);
}

/** Gives a node the state rows of another, which a new cluster has in the same places; its log and identity stay. */
async function copyState(from: string, to: string): Promise<void> {
  const own = await open(to);
  const rows = (await own.iterator().all()).filter(([key]) => key[0] !== Space.state);
  await own.close();
  await rm(join(to, DATABASE), { recursive: true });
  await cp(join(from, DATABASE), join(to, DATABASE), { recursive: true });
  const copied = await open(to);
  await copied.clear({ lt: Uint8Array.of(Space.state) });
  await copied.clear({ gte: Uint8Array.of(Space.state + 1) });
  await copied.batch(rows.map(([key, value]) => ({ type: 'put', key, value })));
  await copied.close();
}

function open(directory: string): Promise<Database> {
  return openDatabase(join(directory, DATABASE), { createIfMissing: false });
}
