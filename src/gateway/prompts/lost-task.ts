/**
 * Vetoes a cut that would keep an agent's tool outputs but drop its task. Some agents send outputs
 * as user messages, so a cut treats them as newer tasks, which displace the real task:
 *
 *   request   system   task   A1   output   A2   output   A3   output
 *   cut       system                             output   A3   output
 *
 * A heuristic guesses which messages are outputs. It only vetoes a cut and never chooses messages,
 * so a false alarm at worst lets the model refuse a request as too long. It does not override a
 * budget that was set explicitly: that cut is made, and the program gets a warning.
 */
import { withoutGuessedOutputs } from '../../contexts/index.ts';
import type { ModelRequest } from '../../ingest/index.ts';
import { speakerNamed } from '../../messages/roles.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { hasResults, isCompaction, userMessages } from './cut-request.ts';

/**
 * The minimum tokens assumed for a message without text. A linked screenshot has few bytes, but
 * costs many tokens.
 */
const FILE_TOKENS = 1000;
/** Matches the label that a text begins with: three characters, and the rest of their word. */
const OPENING = /^.{0,2}(?:\p{L}+|.)/su;

type Messages = readonly ItemMessage[];

export const LOST_TASK_WARNING =
  "The cut to your budget dropped a message that may be an agent's task. " +
  'Put the task into the system prompt, raise the budget, or turn on summaries.';

/**
 * Whether to make a cut although it drops the task, which is so only under an explicit budget. Sets
 * `body.mayLackTask` then, which triggers the warning.
 */
export function acceptLoss(body: ModelRequest, isBudgetSet: boolean): boolean {
  body.mayLackTask ||= isBudgetSet;
  return body.mayLackTask;
}

/**
 * Whether the request has outputs in the user's role, and `kept` lacks the task: the newest user
 * message that is not an output.
 */
export function losesTask(request: Messages, kept: Messages): boolean {
  // The provider's compaction replaces all earlier messages, and every cut keeps it.
  const task = taskAmongOutputs(request.slice(request.findLastIndex(isCompaction) + 1));
  if (task === undefined) return false;
  const hasTask = ({ role, parts }: ItemMessage) =>
    speakerNamed(role) === 'user' && textsOf(parts).includes(task);
  return !kept.some(hasTask);
}

/**
 * The first text of the newest task. Undefined if the request has no outputs in the user's role, or
 * if all user messages look like outputs.
 */
function taskAmongOutputs(request: Messages): string | undefined {
  const asked = userMessages(request).map(({ index, isRemark, tokens }) => {
    const parts = request[index]?.parts ?? [];
    const [text] = textsOf(parts);
    return {
      text,
      isRemark,
      tokens: text === undefined ? Math.max(tokens, FILE_TOKENS) : tokens,
      partsJson: () => JSON.stringify(parts),
    };
  });
  const hasTools = request.some(hasResults);
  const later = withoutGuessedOutputs(asked.slice(1), { room: 0, hasTools });
  const tasks = [...asked.slice(0, 1), ...later];
  const others = new Set(tasks);
  const output = asked.findLast((message) => !others.has(message));
  if (output === undefined) return undefined;
  // The heuristic never flags the first message or a short one, so `tasks` may still hold a short
  // output, or a question from the same template as the flagged messages. Skip every message that
  // begins with the same label as the flagged ones.
  const opening = openingOf(output.text);
  return tasks.findLast(({ text }) => text !== undefined && openingOf(text) !== opening)?.text;
}

/** The label that a text begins with. Numbers are normalised, so "1. ..." and "2. ..." match. */
function openingOf(text = ''): string | undefined {
  return OPENING.exec(text.replaceAll(/\d+/g, '0'))?.[0];
}

/**
 * The trimmed texts of the parts. Empty texts are skipped, because a window leaves them out too.
 */
function textsOf(parts: ItemMessage['parts']): string[] {
  return parts.flatMap(({ text }) => (typeof text === 'string' && text.trim()) || []);
}
