/** The validator of mistral-common as a judge of windows in the dialect `mistral`. */
import * as fc from 'fast-check';
import { dialectOf } from '../../../src/messages/dialects.ts';
import { append, MemoryRows, user } from '../../support/contexts-fixture.ts';
import { anyHistory } from '../histories.ts';
import { messagesOf, sampleWindows } from './chats.ts';
import { python } from './python.ts';

/** Judges `count` windows: half of orderly chats, half of histories with every kind of damage. */
export async function refusalsOfMistral(
  count: number,
  seed: number,
  dialect = 'mistral',
): Promise<string[]> {
  const damaged = (await fc.sample(anyHistory, { numRuns: count >> 1, seed })).map((history) => {
    const rows = new MemoryRows();
    for (const command of [...history, append([user()])]) rows.run(command);
    return rows.window().elements;
  });
  const windows = [...damaged, ...(await sampleWindows(count - damaged.length, seed))];
  const requests = windows.map((window) => messagesOf(window, dialectOf('', dialect)));
  const reasons = await python<(string | null)[]>(['judge_mistral.py'], requests);
  return reasons.flatMap((reason, i) =>
    reason === null ? [] : [`${reason} in ${JSON.stringify(requests[i])}`],
  );
}
