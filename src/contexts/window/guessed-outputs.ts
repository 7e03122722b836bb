/**
 * Guesses an agent's outputs: long messages of the user that begin alike. Command format 8 chooses
 * its tasks by this guess. The gateway uses it only to decide whether to cut.
 * Frozen: apply needs it during an upgrade, and reads need it for versions before `taskOrderSince`.
 */
import { tokensOf } from './shrink-results.ts';

const SHORT_TOKENS = 100;
/** The first characters of the first text in a list of parts. */
const LABEL = /"text":\s*"([^"]{1,3})/;

interface UserMessage {
  readonly tokens: number;
  /** It has tool results beside its words. */
  readonly isRemark: boolean;
  /** Called only for long messages. */
  readonly partsJson: () => string;
}

export function withoutGuessedOutputs<T extends UserMessage>(
  messages: readonly T[],
  { room, hasTools }: { readonly room: number; readonly hasTools: boolean },
): T[] {
  const upTo = (limit: number) => messages.filter((each) => each.isRemark || each.tokens <= limit);
  let limit = SHORT_TOKENS;
  while (limit < room && tokensOf(upTo(2 * limit)) <= room) limit *= 2;
  const long = messages.filter((each) => !each.isRemark && each.tokens > limit);
  const byLabel = Map.groupBy(long, labelOf);
  const prevails = (alike: T[]) => alike.length > 1 && 2 * tokensOf(alike) >= tokensOf(long);
  // A screenshot may follow each result, in the user's role.
  const outputs = new Set(hasTools ? byLabel.get(undefined) : [...byLabel.values()].find(prevails));
  return messages.filter((each) => !outputs.has(each));
}

/** Undefined without a text. Outputs may be numbered. */
function labelOf({ partsJson }: UserMessage): string | undefined {
  return LABEL.exec(partsJson())?.[1]?.replaceAll(/\d/g, '0');
}
