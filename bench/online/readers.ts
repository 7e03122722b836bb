/** Child process with the readers of some people. It answers the requests of crowd.ts. */
import { inTurns, pathsOf, type Kind } from './people.ts';
import { Reader } from './reader.ts';

export type Request =
  | { type: 'open'; kind: Kind; urls: readonly string[]; people: readonly number[] }
  | { type: 'count'; stoppedNode: number | null; lastSeqs: ReadonlyMap<number, number> };

export interface Counts {
  /** Readers without a connection, or with one to the stopped node. */
  away: number;
  /** Frames that were skipped, and readers that lack their last message. */
  lost: number;
  repeated: number;
  /** The last failures of the readers that are away. */
  reasons: Set<string>;
}

const readers = new Map<string, Reader>();

function open({ kind, urls, people }: Request & { type: 'open' }): Promise<void> {
  return inTurns(people, async (person) => {
    const key = `${kind} ${person}`;
    const path = (await pathsOf(person))[kind];
    const reader = readers.get(key) ?? new Reader({ urls, person, path });
    readers.set(key, reader);
    if (reader.node !== person % urls.length) await reader.open(person % urls.length);
  });
}

function count({ stoppedNode, lastSeqs }: Request & { type: 'count' }): Counts {
  const counts: Counts = { away: 0, lost: 0, repeated: 0, reasons: new Set() };
  for (const { node, target, lastSeq, lost, repeated, lastFailure } of readers.values()) {
    if (node === null || node === stoppedNode) counts.away++;
    if (node === null) counts.reasons.add(lastFailure);
    if (lastSeq < (lastSeqs.get(target.person) ?? 0)) counts.lost++;
    counts.lost += lost;
    counts.repeated += repeated;
  }
  return counts;
}

process.on('disconnect', () => process.exit());
process.on('message', async ({ id, request }: { id: number; request: Request }) => {
  process.send?.({ id, answer: request.type === 'open' ? await open(request) : count(request) });
});
