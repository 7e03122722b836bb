/** The messages of a conversation that a person's export has. */

interface Content {
  readonly seq?: number;
  readonly author?: string;
}

/** Of a conversation that is hers. `others`: as in its share. */
export function withoutOthers<T extends Content>(
  contents: readonly T[],
  others: readonly number[] = [],
): T[] {
  const excluded = new Set<number | undefined>(others);
  return contents.filter(({ seq }) => !excluded.has(seq));
}

/**
 * An erasure takes all contents of the messages `seqs`, but an export leaves out those of others.
 * A message with one author is hers whatever its name: that account was merged into hers.
 */
export function ownContents<T extends Content>(
  user: string,
  seqs: readonly number[],
  contents: readonly T[],
): T[] {
  const bySeq = new Map(seqs.map((seq): [number | undefined, T[]] => [seq, []]));
  for (const content of contents) bySeq.get(content.seq)?.push(content);
  return [...bySeq.values()].flatMap((all) => {
    if (all.every(({ author }) => author === all[0]?.author)) return all;
    const own = all.filter(({ author }) => author === user);
    return own.length > 0 ? own : all.filter(({ author }) => author === undefined);
  });
}
