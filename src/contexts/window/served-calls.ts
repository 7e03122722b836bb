/**
 * Recognises answers for which the provider ran tools itself. Their usage is the sum of several
 * passes over the prompt, and says nothing about the size of the window.
 */
import { readUtf8 } from '../../base/codec.ts';
import { isOfModel, stepStarts } from './floor.ts';
import { membersOf } from '../../base/json.ts';
import { SERVED_CALLS } from '../../messages/tool-parts.ts';
import { PartRole, rowParts, type MessageRow, type PartInfo } from '../records/message.ts';
import { untagged } from '../records/part-tags.ts';
import type { Rows } from '../records/tables.ts';
import type { WindowView } from '../records/window-history.ts';
import { RowSource } from './window-items.ts';

/** Limit of messages read per answer. Each of OpenAI's items is stored as a message of its own. */
const MESSAGES_MAX = 8;

/**
 * Whether the provider ran a tool itself in the first step of the answer that follows the window.
 * False if that answer is not stored yet.
 */
export function hasServedCalls(rows: Rows, context: string, { lastSeq }: WindowView): boolean {
  const source = new RowSource(rows, context);
  const last = Math.min(rows.header(context)?.lastSeq ?? 0, lastSeq + MESSAGES_MAX);
  for (let seq = lastSeq + 1; seq <= last; seq++) {
    const row = source.message(seq);
    if (row === null || !isOfModel(row)) break;
    const step = rowParts(row).slice(0, stepStarts(row)[0]);
    if (step.some((part) => isServed(row, part))) return true;
  }
  return false;
}

function isServed(row: MessageRow, part: PartInfo): boolean {
  if (SERVED_CALLS.has(untagged(part.kind))) return true;
  if (part.role === PartRole.none) return false;
  // The AI SDK flags a tool that the provider ran with `providerExecuted: true`.
  const text = row.bytes.subarray(row.partsStart, row.partsEnd);
  const flag = membersOf(text, part).get('providerExecuted');
  return flag !== undefined && readUtf8(text, flag.start, flag.end)?.trim() === 'true';
}
