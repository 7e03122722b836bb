/**
 * Tasks: the user's messages that a cut keeps after their answers and results have left.
 *
 * Each text of the user is a task, with one exception. Agents without tool calls send their outputs
 * in the user's role, under a label such as "Observation:". So long messages that begin alike, and
 * make up half of the long ones, are outputs. Tasks that exceed the room leave oldest first.
 */
import { tokensOf } from './shrink-results.ts';

const SHORT_TOKENS = 100;
/** The first characters of the first text in a list of parts. */
const LABEL = /"text":\s*"([^"]{1,3})/;
/** Of the budget that the system prompt and the first messages leave. */
export const TASKS_SHARE = 0.25;

/** A message with words of the user. */
export interface UserMessage {
  readonly tokens: number;
  /** It has tool results beside them. */
  readonly isRemark: boolean;
  /** Called only for long messages. */
  readonly partsJson: () => string;
}

export function tasksAmong<T extends UserMessage>(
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

/** The tokens up to which a task stays beyond the room, in place of all earlier ones. */
export function loneTaskMax(room: number): number {
  return Math.max(SHORT_TOKENS, 2 * room);
}

/** Undefined without a text. Outputs may be numbered. */
function labelOf({ partsJson }: UserMessage): string | undefined {
  return LABEL.exec(partsJson())?.[1]?.replaceAll(/\d/g, '0');
}
