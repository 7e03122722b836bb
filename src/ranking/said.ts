/** A message as the passages of a window search and show it. */
import { isObject, type JsonObject } from '../base/json.ts';
import { readableText } from '../messages/message-texts.ts';
import { CHAT_FIELDS } from '../messages/part-types.ts';
import { quotedText } from '../messages/quoted-text.ts';
import { classifyPart, PartRole } from '../messages/tool-parts.ts';
import { speakerNamed } from '../messages/roles.ts';
import { withoutThinking } from '../messages/thinking.ts';
import { isThinking, outcomeOf } from '../providers/index.ts';
import { messageOf } from './lines.ts';
import { textMessageOf, type MessageReader, type TextMessage } from './texts.ts';

const NAME_CHARS_MAX = 64;

/** Its `role` has the speaker's name too. */
export interface Said extends TextMessage {
  /** Ids of the calls that it makes, and of those that it answers. */
  readonly calls: readonly string[];
  readonly answers: readonly string[];
  /** A null outcome: the call has worked. */
  readonly results: readonly { callId: string; outcome: string | null }[];
}

/** Without thinking, which nobody has said. */
export const saidIn: MessageReader = (line, isEnough): Said => {
  const { role, parts: all, ...stored } = messageOf(line);
  const speaker = speakerNamed(role);
  const parts = all.filter(isObject).filter((part) => !isThinking(part));
  const tools = parts.map((part) => classifyPart(part));
  const idsOf = (wanted: PartRole) =>
    tools.flatMap((tool) => (tool.role === wanted ? tool.callId : []));
  const answers = idsOf(PartRole.result);
  const results = tools.flatMap(({ role: toolRole, callId }, i) =>
    toolRole === PartRole.result || toolRole === PartRole.both
      ? { callId, outcome: outcomeOf(parts[i] ?? {}) }
      : [],
  );
  const label = `${answers.length > 0 ? 'tool' : speaker}${nameIn(parts)}`;
  const mayThink = speaker === 'assistant' && line.includes('think');
  const said = mayThink ? parts.map(saidPart) : parts;
  const message = textMessageOf(line, isEnough, {
    ...stored,
    role: quotedText(label),
    parts: said,
  });
  return { ...message, calls: idsOf(PartRole.call), answers, results };
};

/** Each step of an answer can begin with thinking. In a tool's data, the tags are content. */
function saidPart(part: JsonObject): JsonObject {
  if (classifyPart(part).role !== PartRole.none) return part;
  const whole = readableText([part]);
  const text = withoutThinking(whole);
  return text === whole ? part : { type: 'text', text };
}

function nameIn(parts: readonly JsonObject[]): string {
  const name = parts.map((part) => part[CHAT_FIELDS]).find(isObject)?.['name'];
  return typeof name === 'string' ? ` ${JSON.stringify(name.slice(0, NAME_CHARS_MAX))}` : '';
}

/** Tells how its results went, and which of several `calls` above it they answer. */
export function labelOf({ role, results }: Said, calls: readonly string[]): string {
  const notes = results.map(({ callId, outcome }) => {
    const isNumbered = calls.length > 1 && calls.includes(callId);
    const call = isNumbered ? `call ${calls.indexOf(callId) + 1} ` : '';
    return `${call}${outcome ?? 'worked'}`;
  });
  return notes.every((note) => note === 'worked') ? role : `${role} (${notes.join('; ')})`;
}
