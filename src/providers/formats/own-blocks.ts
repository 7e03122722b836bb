/**
 * Finds the blocks that no reader translates, and the format that they return to unchanged. A block
 * belongs to the format of the result or the message that holds it. Other formats get its JSON as text.
 */
import { PartRole, type MessageRow } from '../../contexts/index.ts';
import { FILE_BLOCK } from '../../messages/part-types.ts';
import { roleOfType } from '../../messages/tool-parts.ts';
import { readContent } from '../content.ts';
import type { ProviderFormat } from '../conversation.ts';
import { isItem } from '../items.ts';
import { isObject, partOf, stringOf, type JsonObject, type StoredPart } from '../json.ts';
import { speltMessageOf } from '../spelling/outline.ts';
import { metadataOf, partsOf } from '../stored-parts.ts';

/** Types with rules of their own, and those of MCP and the frameworks, which no provider takes. */
const KNOWN =
  /^(?:|(?:\w+_)?text|refusal|(?:steering-)?message|compaction|fallback|search_result|tool[_-]result|tool_reference|browser_state|container_upload|mcp_\w+|resource(?:_link)?|json|text-plain|non_standard|\w+_(?:delta|chunk))$/;

/** A malformed block of a known type is not of a new one: its provider would refuse it. */
export function hasNewType(block: JsonObject): boolean {
  const kind = stringOf(block, 'type');
  if (KNOWN.test(kind) || FILE_BLOCK.test(kind) || isItem(block)) return false;
  if (roleOfType(kind) === PartRole.call) return false;
  return readContent(partOf({ type: kind })).length > 0 && isUnread(partOf(block));
}

function isUnread(part: StoredPart): boolean {
  return readContent(part).some((item) => item.type === 'text' && item.text === part.text);
}

/** The blocks of a result's list for which `isNew` holds. None if the list is data, and not content. */
export function newBlocksIn(list: unknown, isNew = hasNewType): JsonObject[] {
  if (!Array.isArray(list) || !list.every(isObject)) return [];
  const found = list.filter(isNew);
  const isData = (block: JsonObject): boolean => {
    const kind = stringOf(block, 'type');
    const mustBeRead = kind === '' || kind === 'text' || FILE_BLOCK.test(kind);
    return mustBeRead && !isNew(block) && isUnread(partOf(block));
  };
  return found.length === 0 || list.some(isData) ? [] : found;
}

/** Returns a test for the parts of a message, other than calls and results, that return unchanged. */
export function ownPartsOf(row: MessageRow, format: ProviderFormat): (part: StoredPart) => boolean {
  let isOwnMessage: boolean | undefined;
  return (part) => {
    if (format.isOwnBlock?.(part.value) === true) return true;
    if (format.speller === undefined || !hasNewType(part.value)) return false;
    isOwnMessage ??= cameIn(format, row);
    return isOwnMessage;
  };
}

function cameIn(format: ProviderFormat, row: MessageRow): boolean {
  const parts = partsOf(row);
  const values = parts.map(({ value }) => value);
  const spelt = speltMessageOf(metadataOf(row), values);
  if (spelt !== null) return spelt.for === format.speller?.name;
  return format.isOwnMessage?.(parts) === true;
}
