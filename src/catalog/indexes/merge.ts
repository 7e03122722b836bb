/** Merge of the sorted lists of many groups. */
import { firstWhere } from '../../base/binary-search.ts';
import { inTurns } from '../../base/in-turns.ts';
import { comparePositions, type Position } from '../../queries/index.ts';

const LISTS_AT_ONCE = 64;

/** Reads a list further only when its last position was taken. */
export async function* mergeLists(
  lists: readonly AsyncIterator<Position>[],
  order: { readonly descending: boolean },
): AsyncGenerator<Position> {
  const heads: { position: Position; list: AsyncIterator<Position> }[] = [];
  const advance = async (list: AsyncIterator<Position>): Promise<void> => {
    const next = await list.next();
    if (next.done === true) return;
    const position = next.value;
    const isLater = (i: number): boolean =>
      comparePositions(heads[i]?.position ?? position, position, order) > 0;
    heads.splice(firstWhere(0, heads.length, isLater), 0, { position, list });
  };
  await inTurns(lists, LISTS_AT_ONCE, advance);
  for (let head = heads.shift(); head !== undefined; head = heads.shift()) {
    yield head.position;
    await advance(head.list);
  }
}
