/** Marks the messages of a request that another conversation has, so that statistics count them once. */
import { COPY_MARK } from '../../contexts/index.ts';
import type { MarkHit } from '../../service/index.ts';
import { promptEdits, promptOf, type LogEnd } from './log-changes.ts';
import type { SentMessage } from '../protocols/spelling.ts';
import { overlapAfter, type AnchoredRequest } from './rewind-or-fork.ts';
import { besideMark, type Step } from '../find/fingerprints.ts';

/** Marks the history up to the newest answer that a model has given to exactly that history. */
export function markAnswered(
  messages: readonly SentMessage[],
  steps: readonly Step[],
  hits: readonly MarkHit[],
): readonly SentMessage[] {
  const marks = new Set(hits.map(({ mark }) => mark));
  const answered = steps.find((step) => marks.has(step.exact) || marks.has(besideMark(step)));
  return answered === undefined ? messages : marked(messages, 0, answered.end);
}

/** Marks what the conversation of this log has. */
export function markStored(log: LogEnd, request: AnchoredRequest): readonly SentMessage[] {
  const { messages } = request;
  const prompt = promptOf(messages);
  const hasPrompt =
    prompt.length === log.prompt.length && promptEdits(log.prompt, prompt).length === 0;
  const { added } = overlapAfter(log, request);
  return marked(messages, hasPrompt ? 0 : prompt.length, messages.length - added.length);
}

function marked(messages: readonly SentMessage[], from: number, end: number): SentMessage[] {
  return messages.map((message, index) => {
    if (index < from || index >= end) return message;
    return { ...message, metadata: { ...message.metadata, [COPY_MARK]: true } };
  });
}
