/** Events that logs write between their messages, such as the end of a turn. */
import { knownRole, TIME_FIELDS } from './chat-messages.ts';
import { isScalar, isText, plainName, quoted, type Json } from './fields.ts';

const EVENT_FIELD =
  /^((sub)?type|status|error|(stop|finish)?reason|model|version|seq|duration(ms)?|uuid|(session|chat|conversation|thread|turn|run|request|event)?id)$/;

/** Whether a record has a type, and no field that could hold what somebody said. */
export function isEvent(record: Json): boolean {
  if (!isText(record['type']) || knownRole(record['type']) !== undefined) return false;
  return Object.entries(record).every(([key, value]) => {
    const name = plainName(key);
    return isScalar(value ?? '') && (EVENT_FIELD.test(name) || TIME_FIELDS.includes(name));
  });
}

export function eventNote({ type }: Json): string {
  return `records of the type ${quoted(type)} are not stored`;
}
