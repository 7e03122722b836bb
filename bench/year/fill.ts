/** Writes a year of one-call conversations into a data directory, which is faster than the API. */
import { hash } from 'node:crypto';
import { groupOf } from '../../src/base/context-id.ts';
import { DAY_MS } from '../../src/base/time.ts';
import * as contexts from '../../src/contexts/index.ts';
import type { ContextHeader, Rows, Write } from '../../src/contexts/index.ts';
import { packedCallsWrites } from '../../src/contexts/records/calls/packed-calls.ts';
import { Storage } from '../../src/storage/index.ts';
import { append, MemoryRows, put, user } from '../../test/support/contexts-fixture.ts';
import { awaitCompactions, writeRows } from '../measure/data-directory.ts';

const DAYS = 365;
const APPS = ['shop', 'shop', 'shop', 'desk'];
export const CONVERSATIONS_PER_USER = 50;
/** No image has it: these conversations can be listed and billed, but not read. */
const COLD = { phase: 'cold', image: 1, digest: 'x'.repeat(43), pagesBack: 0 } as const;
/** The feed's list has each conversation, but before any cursor: a log begins with this index. */
const CHANGE_INDEX = 1;

/** `released`: hot conversations as 0.1.0 wrote them. */
type Kind = 'cold' | 'released';

function conversationAt(ms: number, kind: Kind): { header: ContextHeader; rows: Write[] } {
  const state = new MemoryRows();
  if (kind === 'released') state.format = contexts.CALL_FORMAT;
  const usage = {
    version: 2,
    inputTokens: 4000,
    outputTokens: 150,
    cachedTokens: 0,
    toolTokens: 0,
  };
  const call = { type: 'model_call', context: 'c', ...usage } as const;
  const commands = [put(), append([user()]), append([user()]), put({ model: 'gpt-4o' }), call];
  const rows = commands.flatMap((command) => state.run(command, ms).writes);
  if (kind === 'released') return { header: state.head, rows };
  const header = { ...state.head, cold: COLD, changeIndex: CHANGE_INDEX };
  return { header, rows: packedCallsWrites(state, 'c') };
}

/** Leaves the directory without indexes. */
export async function fillYear(directory: string, count: number, kind: Kind): Promise<void> {
  const firstDay = Math.floor(Date.now() / DAY_MS) - DAYS;
  const days = Array.from({ length: DAYS }, (_, i) =>
    conversationAt((firstDay + i) * DAY_MS, kind),
  );
  const appOf = (n: number) => APPS[n % APPS.length];
  const idOf = (n: number): string => `${appOf(n)}-${hash('sha256', `${n}`).slice(0, 20)}`;
  const groups = Map.groupBy(Array.from({ length: count }).keys(), (n) => groupOf(idOf(n)));
  const storage = await Storage.open(directory);
  // In the order of their keys, so that LevelDB has little to compact.
  for (const [group, numbers] of [...groups].toSorted(([a], [b]) => a - b)) {
    (await storage.derived.reset(group))?.discard();
    const get: Rows['get'] = (...name) => storage.get(group, ...name);
    const stored = { get, header: () => undefined, config: () => undefined };
    for (const n of numbers) {
      const day = (n * DAYS) / count;
      const { header, rows } = days[Math.floor(day)] ?? conversationAt(0, kind);
      const context = idOf(n);
      const createdAt = Math.floor((firstDay + day) * DAY_MS);
      const times = { createdAt, updatedAt: createdAt + 2000, lastMessageAt: createdAt + 2000 };
      const metadata = { app: appOf(n), user_id: `u-${Math.floor(n / CONVERSATIONS_PER_USER)}` };
      const metadataText = Buffer.from(JSON.stringify(metadata));
      const config = contexts.encodeConfig({ ...contexts.DEFAULT_CONFIG, metadataText });
      const writes: Write[] = [
        ...rows.map((row) => ({ ...row, context })),
        {
          table: 'header',
          context,
          key: '',
          value: contexts.encodeHeader({ ...header, ...times }),
        },
        { table: 'config', context, key: '', value: config },
        ...contexts.indexWrites(stored, context, null, { metadataText }),
      ];
      for (const write of writes) storage.put(group, write);
    }
    await writeRows(storage);
  }
  await awaitCompactions();
  await storage.close();
}
