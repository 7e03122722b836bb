/** Share of the questions for which one of the first 10 messages of recall's answer is evidence. */
import { recall, store, type Sample } from './locomo.ts';

const FIRST = 10;

export async function measureHits(
  url: string,
  samples: readonly Sample[],
  embedded: () => Promise<void>,
): Promise<void> {
  const results: boolean[][] = [];
  for (const [index, { sessions, questions }] of samples.entries()) {
    const user = `u-${index}`;
    await store(url, user, sessions);
    await embedded();
    const hits: boolean[] = [];
    for (const { text, evidence } of questions) {
      const { passages } = await recall(url, { q: text, 'metadata.user_id': user });
      const found = passages.flatMap(({ context, messages }) =>
        messages.map(({ seq }) => sessions[Number(context.split('/')[1])]?.[seq - 1]?.id ?? ''),
      );
      hits.push(found.slice(0, FIRST).some((id) => evidence.includes(id)));
    }
    results.push(hits);
  }
  printShares(results);
}

/** `results`: for each conversation, whether each of its questions is a hit. */
export function printShares(results: readonly (readonly boolean[])[]): void {
  const half = Math.floor(results.length / 2);
  const parts = {
    'first half (for tuning)': results.slice(0, half),
    'second half (held out)': results.slice(half),
    all: results,
  };
  for (const [name, part] of Object.entries(parts)) {
    const hits = part.flat();
    const percent = (100 * hits.filter(Boolean).length) / hits.length;
    console.log(`${name.padEnd(24)} ${percent.toFixed(1)}% of ${hits.length} questions`);
  }
}
