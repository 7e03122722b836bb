/**
 * Tasks: the user's messages that a cut keeps after their answers and results have left.
 *
 * Some agents send the output of their tools in the user's role, so the role alone does not tell a
 * task. Short messages are tasks. Longer ones are too while all of their size fit the room, or if
 * the program has tool calls for its results. Tasks that exceed the room leave oldest first.
 */
import { tokensOf } from './shrink-results.ts';

const SHORT_TOKENS = 100;
/** Of the budget that the system prompt and the first messages leave. */
export const TASKS_SHARE = 0.25;

/** A message with words of the user. */
export interface UserMessage {
  readonly tokens: number;
  /** It has tool results beside them. */
  readonly isRemark: boolean;
}

/** `results`: the number of the conversation's messages with tool results. */
export function tasksAmong<T extends UserMessage>(
  messages: readonly T[],
  { room, results }: { readonly room: number; readonly results: number },
): T[] {
  const upTo = (limit: number) => messages.filter((each) => each.isRemark || each.tokens <= limit);
  const longCount = messages.length - upTo(SHORT_TOKENS).length;
  // A screenshot may follow each result, in the user's role.
  if (results > 2 * longCount) return [...messages];
  let limit = SHORT_TOKENS;
  while (limit < room && tokensOf(upTo(2 * limit)) <= room) limit *= 2;
  return upTo(limit);
}
