/** Assignment of conversations to workers. */

/** Turns of a short conversation before its worker moves on to the next set. */
export const TURNS_EACH = 10;

/** Conversations of each worker. Workers share one only if there are too few. */
export function partition(ids: readonly string[], workers: number): string[][] {
  return Array.from({ length: workers }, (_, worker) =>
    ids.filter((_id, i) => i % workers === worker % ids.length),
  );
}

/** Plans that go through the sets in order, so that short conversations stay short. */
export function rotation(sets: readonly (readonly string[])[], workers: number): string[][] {
  const rounds = sets.flatMap((ids) => Array<string[][]>(TURNS_EACH).fill(partition(ids, workers)));
  return Array.from({ length: workers }, (_, i) => rounds.flatMap((plans) => plans[i] ?? []));
}
