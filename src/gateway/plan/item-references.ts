/** Items of the Responses API that a request only names, because it expects the server to have them. */
import { isObject } from '../../base/json.ts';
import { hasValue } from '../../messages/chat-messages.ts';
import type { ItemMessage } from '../../providers/index.ts';

/** A summary does not stand for its reasoning. */
const NAMING: readonly string[] = ['id', 'type', 'status', 'summary'];

/** Whether an item has an id, and no content. */
export function isAbridged(item: unknown): boolean {
  if (!isObject(item) || typeof item['id'] !== 'string') return false;
  return Object.keys(item).every((name) => NAMING.includes(name) || !hasValue(item[name]));
}

/** The id of a message's item. A message is stored without an id that is taken or too long. */
export function itemId({ id, parts: [part] }: ItemMessage): string | undefined {
  return id ?? (typeof part?.['id'] === 'string' ? part['id'] : undefined);
}

/** The id by which a message names an item; undefined if it has content. */
export function namedId(message: ItemMessage): string | undefined {
  const [part, second] = message.parts;
  if (part === undefined || part['type'] === 'item_reference') return message.id;
  return second === undefined && isAbridged(part) ? itemId(message) : undefined;
}
