/**
 * Vetoes a cut that would leave an agent its outputs without its task. Such an agent sends them in
 * the user's role, so they displace the task like any later order:
 *
 *   request   system   task   A1   output   A2   output   A3   output
 *   cut       system                             output   A3   output
 *
 * Outputs are guessed. The guess never chooses messages, so a false alarm costs at most a refusal.
 * It never overrules a budget that was set: that cut is made, and the program gets a warning.
 */
import { withoutGuessedOutputs } from '../../contexts/index.ts';
import type { ModelRequest } from '../../ingest/index.ts';
import { speakerNamed } from '../../messages/roles.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { hasResults, isCompaction, userMessages } from './cut-request.ts';

/** Minimum size of a message without text, because a linked screenshot has few bytes. */
const FILE_TOKENS = 1000;
/** Three characters, and the rest of their word. */
const OPENING = /^.{0,2}(?:\p{L}+|.)/su;

type Messages = readonly ItemMessage[];

export const LOST_TASK_WARNING =
  "The cut to your budget dropped a message that may be an agent's task. " +
  'Put the task into the system prompt, raise the budget, or turn on summaries.';

/** Whether a cut that loses the task is made. If so, notes the loss for the warning. */
export function acceptLoss(body: ModelRequest, isBudgetSet: boolean): boolean {
  body.mayLackTask ||= isBudgetSet;
  return body.mayLackTask;
}

/** Whether the request has outputs, and `kept` lacks the newest other message of the user. */
export function losesTask(request: Messages, kept: Messages): boolean {
  // The provider's compaction replaces all earlier messages, and every cut keeps it.
  const task = taskAmongOutputs(request.slice(request.findLastIndex(isCompaction) + 1));
  if (task === undefined) return false;
  const hasTask = ({ role, parts }: ItemMessage) =>
    speakerNamed(role) === 'user' && textsOf(parts).includes(task);
  return !kept.some(hasTask);
}

/** The newest task's first text. Undefined without outputs, or if all messages resemble them. */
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
  // The guess passes over short outputs, and over a template's first and short questions.
  const opening = openingOf(output.text);
  return tasks.findLast(({ text }) => text !== undefined && openingOf(text) !== opening)?.text;
}

/** Messages may be numbered. */
function openingOf(text = ''): string | undefined {
  return OPENING.exec(text.replaceAll(/\d+/g, '0'))?.[0];
}

/** A window leaves out empty texts. */
function textsOf(parts: ItemMessage['parts']): string[] {
  return parts.flatMap(({ text }) => (typeof text === 'string' && text.trim()) || []);
}
