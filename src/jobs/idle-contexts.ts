/** Finds the contexts that may become cold. */
import { groupOf } from '../base/context-id.ts';
import { idleSince, isFullyCold } from '../contexts/index.ts';
import type { Indexes } from '../catalog/index.ts';
import { headerOf, type Storage } from '../storage/index.ts';

/** Contexts of these groups that have rows on the nodes and are idle since `before`, the longest idle first. */
export type IdleContexts = (
  groups: readonly number[],
  before: number,
  isSkipped: (context: string) => boolean,
) => AsyncIterable<string>;

/** A group has none until its indexes are built. */
export function indexedIdle(storage: Pick<Storage, 'get'>, indexes: Indexes): IdleContexts {
  return async function* (groups, before, isSkipped) {
    // A write since `before` makes no context idle, so most passes need no update.
    await indexes.update(groups.filter((group) => (indexes.of(group)?.currentAt ?? 0) <= before));
    for await (const context of indexes.due('idle', groups, before)) {
      if (isSkipped(context)) continue;
      const group = groupOf(context);
      const header = indexes.of(group) && headerOf(storage, group, context);
      if (header && !isFullyCold(header) && idleSince(header) <= before) yield context;
    }
  };
}
