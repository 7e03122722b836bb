/**
 * References in the Responses API: items that a request gives only by id, because it expects the
 * server to have their content.
 */
import { isObject } from '../../base/json.ts';
import { hasValue } from '../../messages/chat-messages.ts';
import type { ItemMessage } from '../../providers/index.ts';

/**
 * Fields that do not count as an item's content. A reasoning item with only a `summary` is still a
 * reference: the summary is not the reasoning itself.
 */
const NAMING: readonly string[] = ['id', 'type', 'status', 'summary'];

/** Whether an item has an id, and no content. */
export function isAbridged(item: unknown): boolean {
  if (!isObject(item) || typeof item['id'] !== 'string') return false;
  return Object.keys(item).every((name) => NAMING.includes(name) || !hasValue(item[name]));
}

/**
 * The id of a message's item. Falls back to the id in its first part, because a message is stored
 * without its own id if that id is already taken or too long.
 */
export function itemId({ id, parts: [part] }: ItemMessage): string | undefined {
  return id ?? (typeof part?.['id'] === 'string' ? part['id'] : undefined);
}

/** The id that a message refers to, if it is only a reference. Undefined if it has content. */
export function namedId(message: ItemMessage): string | undefined {
  const [part, second] = message.parts;
  if (part === undefined || part['type'] === 'item_reference') return message.id;
  return second === undefined && isAbridged(part) ? itemId(message) : undefined;
}
