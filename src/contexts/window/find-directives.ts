/**
 * Finds a window's directives: messages that change the model's settings or tools
 * (src/messages/directives.ts). Like the floor (floor.ts), they survive every cut.
 */
import { textOf } from '../../base/codec.ts';
import { asObject, isObject, listIn, parseOr } from '../../base/json.ts';
import { directivesInForce, isDirectiveKind } from '../../messages/directives.ts';
import { forEachSeq, lastOf, within } from '../../base/seq-ranges.ts';
import { RoleKind, rowParts, type MessageRow } from '../records/message.ts';
import { untagged } from '../records/part-tags.ts';
import { liveRanges, SPAN_MAX, type WindowState } from '../records/window-state.ts';
import type { RowSource } from './window-items.ts';

/** Limit of kept directives, because the stored window lists each seq. Older ones can be cut. */
const DIRECTIVES_MAX = 512;

/** The seqs of the directives in force, ascending. */
export function findDirectives(source: RowSource, window: WindowState, lastSeq: number): number[] {
  const seqs = [...window.pinned];
  const live = liveRanges(window, lastSeq);
  forEachSeq(within(live, lastOf(live, 2 * SPAN_MAX), lastSeq + 1), (seq) => seqs.push(seq));
  function* candidates() {
    for (const seq of seqs) {
      const head = source.peek(seq);
      const row = head !== null && mayBeDirective(head) ? source.withTexts().peek(seq) : null;
      if (row !== null) yield [seq, parseMessage(row)] as const;
    }
  }
  return directivesInForce(candidates()).slice(-DIRECTIVES_MAX);
}

/**
 * Cheap filter that reads no texts. Assistant messages are candidates too, because items of
 * OpenAI's Responses API are stored with that role.
 */
function mayBeDirective(row: MessageRow): boolean {
  if (row.roleKind !== RoleKind.assistant) return row.roleKind === RoleKind.system;
  return rowParts(row).some(({ kind }) => isDirectiveKind(untagged(kind)));
}

function parseMessage(row: MessageRow) {
  const parse = (start: number, end: number) =>
    parseOr(textOf(row.bytes.subarray(start, end)), null);
  return {
    role: row.roleKind === RoleKind.system ? 'system' : 'assistant',
    parts: listIn(parse(row.partsStart, row.partsEnd)).filter(isObject),
    metadata: asObject(parse(row.metadataStart, row.metadataEnd)),
  };
}
