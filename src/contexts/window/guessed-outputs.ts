/**
 * Guesses which user messages are really an agent's tool outputs: long messages that begin alike.
 * Command format 8 excludes them from the tasks. Today's guess is src/messages/agent-outputs.ts.
 *
 * Do not change this logic: apply needs the same results for format 8 during an upgrade, and so do
 * reads of versions before `taskOrderSince`.
 */
import { tokensOf } from './shrink-results.ts';

const SHORT_TOKENS = 100;
/** The first characters of the first text in a list of parts. */
const LABEL = /"text":\s*"([^"]{1,3})/;

interface UserMessage {
  readonly tokens: number;
  /** The message has tool results as well as the user's text. */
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
  // An agent with real tool calls gets its outputs as tool results. Only long messages without text
  // are then outputs: screenshots, which follow a result in the user's role.
  const outputs = new Set(hasTools ? byLabel.get(undefined) : [...byLabel.values()].find(prevails));
  return messages.filter((each) => !outputs.has(each));
}

/**
 * The first characters of the message's text; undefined if it has no text. All digits become 0, so
 * that numbered outputs get the same label.
 */
function labelOf({ partsJson }: UserMessage): string | undefined {
  return LABEL.exec(partsJson())?.[1]?.replaceAll(/\d/g, '0');
}
