/** Finds the contexts that may become cold. */
import { decoded } from '../base/codec.ts';
import { decodeHeader, idleSince, isVisible } from '../contexts/index.ts';
import type { Storage } from '../storage/index.ts';

const PAGE = 500;

/** Contexts of these groups that have rows on the nodes and are idle since `before`, the longest idle first. */
export type IdleContexts = (groups: readonly number[], before: number) => AsyncIterable<string>;

export function scanIdle(storage: Pick<Storage, 'contexts'>): IdleContexts {
  return async function* (groups, before) {
    const found: { context: string; since: number }[] = [];
    for (const group of groups) {
      for (let from: { after?: string } = {}; ;) {
        const page = await storage.contexts(group, { ...from, limit: PAGE });
        for (const { context, header: row } of page) {
          const header = decoded(decodeHeader(row));
          const since = idleSince(header);
          if (isVisible(header) && header.cold?.phase !== 'cold' && since <= before)
            found.push({ context, since });
        }
        if (page.length < PAGE) break;
        from = { after: page.at(-1)?.context ?? '' };
      }
    }
    yield* found.toSorted((a, b) => a.since - b.since).map(({ context }) => context);
  };
}
