/** Folds the equal hits of a search, such as one system prompt in many chats. Has no IO. */
import type { Result } from '../../cli/src/diagnostics/search.ts';

export interface Hit {
  readonly message: Result['messages'][number];
  /** The other conversations with this text, in the order of the results. */
  readonly others: { readonly context: string; readonly seq: number }[];
}

export interface Folded {
  readonly result: Result;
  readonly hits: readonly Hit[];
}

/** Leaves out a result whose hits all stand under earlier ones. */
export function withoutEqualHits(results: readonly Result[]): Folded[] {
  const seen = new Map<string, Hit>();
  return results.flatMap((result) => {
    const { context, messages, fields } = result;
    const hits = messages.flatMap((message): Hit[] => {
      const first = seen.get(keyOf(message));
      if (first === undefined) return [{ message, others: [] }];
      if (first.others.at(-1)?.context !== context)
        first.others.push({ context, seq: message.seq });
      return [];
    });
    for (const hit of hits) if (!seen.has(keyOf(hit.message))) seen.set(keyOf(hit.message), hit);
    const isRepeated = messages.length > 0 && hits.length === 0 && fields.length === 0;
    return isRepeated ? [] : [{ result, hits }];
  });
}

function keyOf({ role, snippet }: Hit['message']): string {
  return `${role}: ${snippet}`;
}
