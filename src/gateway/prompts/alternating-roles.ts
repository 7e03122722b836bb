/**
 * Makes the roles of a prompt alternate. A cut keeps old questions without their answers, which
 * some chat templates refuse. A model's name need not reveal its template, so this is the remedy
 * after such a refusal:
 *
 *   cut    Q1   Q2   Q3   A3   Q4
 *   sent   Q1+Q2+Q3       A3   Q4
 */
import { isDeepStrictEqual } from 'node:util';
import { listIn, type JsonObject } from '../../base/json.ts';
import { splitMessages } from '../../ingest/index.ts';
import { NOTES } from '../../messages/notes.ts';
import type { ModelCall } from '../call.ts';

/** The members to send in place of the request's. Undefined if its roles alternate already. */
export function alternatingMembers({ protocol, body }: ModelCall): JsonObject | undefined {
  const textType = protocol.format === 'openai-responses' ? 'input_text' : 'text';
  const messages: JsonObject[] = [];
  let isChanged = false;
  for (const written of splitMessages(body.sentJson)) {
    const message = written.copy();
    const last = messages.at(-1);
    const merged = last && mergedQuestions(last, message, textType);
    const filler = merged ? undefined : fillerBetween(last, message);
    if (merged) messages.pop();
    if (filler) messages.push(filler);
    messages.push(merged ?? message);
    isChanged ||= (merged ?? filler) !== undefined;
  }
  return isChanged ? { [protocol.member]: messages } : undefined;
}

/**
 * Merges two messages of the user, unless they differ in another member, such as `name`. Fillers
 * between many questions would teach the model to answer with a filler.
 */
function mergedQuestions(first: JsonObject, second: JsonObject, textType: string) {
  const { content: before, ...members } = first;
  const { content: after, ...others } = second;
  if (first['role'] !== 'user' || !isDeepStrictEqual(members, others)) return undefined;
  if (typeof before === 'string' && typeof after === 'string')
    return { ...members, content: `${before}\n\n${after}` };
  const partsOf = (content: unknown) =>
    typeof content === 'string' ? [{ type: textType, text: content }] : listIn(content);
  return { ...members, content: [...partsOf(before), ...partsOf(after)] };
}

function fillerBetween(last: JsonObject | undefined, { role }: JsonObject) {
  const before = last?.['role'];
  if (role === 'user' && (before === 'user' || before === 'tool'))
    return { role: 'assistant', content: NOTES.gap };
  const lacksQuestion =
    last === undefined || before === 'system' || before === 'developer' || before === 'assistant';
  return role === 'assistant' && lacksQuestion ? { role: 'user', content: NOTES.gap } : undefined;
}
