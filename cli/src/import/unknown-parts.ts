/** Stores unknown parts as data, so that windows do not show them as JSON text. */
import { stringFrom } from '../../../src/base/json.ts';
import type { CallPairs } from '../../../src/messages/call-pairs.ts';
import { classifyPart, PartRole, toolNameOf } from '../../../src/messages/tool-parts.ts';
import { partType } from '../../../src/messages/part-types.ts';
import { isShownAsJson } from '../../../src/providers/index.ts';
import { LAYOUT } from '../../../sdk/src/adapters/history.ts';
import { filtered, objectIn, quoted, type ForeignMessage, type Json } from '../formats/index.ts';

const DATA = 'data-part';

interface Setting {
  readonly calls: CallPairs<true>;
  readonly isOwn: boolean;
  readonly note: (text: string) => void;
}

/** Takes the messages of one conversation in order. */
export function withoutJson(
  message: ForeignMessage,
  { calls, isOwn, note }: Setting,
): ForeignMessage {
  calls.beginMessage(message.role);
  const parts = message.parts.map((part) => {
    const { role, callId } = classifyPart(part, message);
    const partKind = stringFrom(partType(part));
    if (role === PartRole.call || role === PartRole.both)
      calls.addCall(callId, toolNameOf(partKind, objectIn(part[partKind] ?? part)), true);
    const lacksCall =
      role !== PartRole.none && role !== PartRole.call && calls.addResult(callId) === undefined;
    const isUnpaired = lacksCall && !isOwn && partKind !== 'text' && !('tool_call_id' in part);
    if (lacksCall && !isUnpaired)
      note('a tool result lacks the call before it, so windows show it as labelled text');
    if (!isUnpaired && !isShownAsJson(part)) return part;
    const type = quoted(part['type']);
    const kind = isUnpaired ? 'tool results without their call' : `parts of the type ${type}`;
    note(
      isOwn
        ? `windows show a part of the type ${type} as JSON`
        : `${kind} are stored as data, which windows leave out`,
    );
    return isOwn ? part : { type: DATA, data: part };
  });
  // The Responses API would be sent the only part of such a message as an item.
  const { metadata = {} } = message;
  const wasItem = parts[0] !== message.parts[0] && objectIn(metadata[LAYOUT])['openai'] === null;
  return wasItem
    ? { ...message, parts, metadata: filtered(metadata, (_value, key) => key !== LAYOUT) }
    : { ...message, parts };
}

/** The part as the file has it, and as earlier versions stored it. */
export function originalPart(part: Json): Json {
  const data = objectIn(part['data']);
  return part['type'] === DATA && typeof partType(data) === 'string' ? data : part;
}
