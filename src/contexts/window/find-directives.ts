/** Finds the directives (src/messages/directives.ts) of a window. They stay as its floor does. */
import { textOf } from '../../base/codec.ts';
import { asObject, isObject, listIn, parseOr } from '../../base/json.ts';
import { directivesInForce, isDirectiveKind } from '../../messages/directives.ts';
import { forEachSeq, lastOf, within } from '../../base/seq-ranges.ts';
import { RoleKind, rowParts, type MessageRow } from '../records/message.ts';
import { untagged } from '../records/part-tags.ts';
import { liveRanges, SPAN_MAX, type WindowState } from '../records/window-state.ts';
import type { RowSource } from './window-items.ts';

/** The window lists each one. Older ones leave like any message. */
const DIRECTIVES_MAX = 512;

/** Seqs, ascending. */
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

/** Needs no texts. Items of the Responses API are stored as the assistant's. */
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
