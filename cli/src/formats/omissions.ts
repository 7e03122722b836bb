/** Notes that name the fields of a file which reach no window and no bill. */
import { hasValue } from '../../../src/messages/chat-messages.ts';
import { isScalar, isText, plainName, quoted, type Json } from './fields.ts';
import type { Reading } from './format.ts';

/** Plain names of the fields that identify, date or count a message. */
const LABELS = new Set(
  [
    'schemaversion ts seq turn position created updated createdat updatedat insertedat sentat datetime',
    'chat conversation thread session parent title name user username useremail author uid',
    'role type object model modelname provider servicetier usage usagemetadata tokenusage metrics',
  ].flatMap((names) => names.split(' ')),
);
/** Last words of such fields. */
const LABEL_END = /(^|[^a-z])(ids?|uuid|date|time|timestamp|tokens)$/i;

/** For fields that become metadata. Numbers and flags are no content. */
export function noteMetadata(fields: Json, { note }: Reading): void {
  for (const key of keysWithContent(fields)) {
    note('fields that are stored as metadata, which windows leave out', key);
  }
}

/** For fields that are not stored at all. */
export function noteDropped(fields: Json, { note }: Reading): void {
  for (const key of keysWithContent(fields)) note(`the field ${quoted(key)} is not stored`);
}

function keysWithContent(fields: Json): string[] {
  return Object.keys(fields).filter((key) => {
    const value = fields[key];
    const words = key.trim().replace(/([a-z])([A-Z])/g, '$1 $2');
    if (LABELS.has(plainName(key)) || LABEL_END.test(words)) return false;
    if (!isScalar(value)) return hasValue(value);
    return isText(value) && /\p{L}/u.test(value) && !/^(true|false|null|\\N)$/i.test(value);
  });
}
