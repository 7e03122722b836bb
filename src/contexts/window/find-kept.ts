/**
 * Finds the messages of a window that survive every cut, as the floor does (floor.ts): directives
 * and open calls (src/messages/must-keep.ts), and the messages that the model has yet to see.
 *
 * The search reads the whole window. So a context begins it only at `keptSince`: with its first
 * turn of the gateway, or its first directive or open call.
 */
import { textOf } from '../../base/codec.ts';
import { asObject, isObject, listIn, parseOr, type JsonObject } from '../../base/json.ts';
import { isDirectiveKind } from '../../messages/directives.ts';
import { DECIDING_FIELDS, STANDING_TOOL_PART, standingMessages } from '../../messages/must-keep.ts';
import { forEachSeq, lastOf, within } from '../../base/seq-ranges.ts';
import type { ContextHeader } from '../records/context-record.ts';
import { hasRule } from '../records/format-rules.ts';
import {
  messageOf,
  PartRole,
  RoleKind,
  rowLinks,
  rowParts,
  type MessageRow,
  type NewMessage,
  type PartInfo,
} from '../records/message.ts';
import { untagged } from '../records/part-tags.ts';
import { liveRanges, SPAN_MAX, type WindowState } from '../records/window-state.ts';
import { earlierDirectives, isEarlierDirectiveKind } from './earlier-directives.ts';
import { isOfModel } from './floor.ts';
import { excerptOf, membersAt } from './part-excerpts.ts';
import type { RowSource } from './window-items.ts';

/** Limit of each list of kept messages, because the stored window lists each seq. */
const KEPT_MAX = 512;
/** A longer part is scanned at once: to filter it first would cost nearly as much again. */
const FILTERED_BYTES_MAX = 64 * 1024;
const DECIDING = membersAt(DECIDING_FIELDS);

interface Input {
  readonly window: WindowState;
  readonly lastSeq: number;
  readonly leadingSeq: number;
  readonly keepsTasks?: boolean;
  /** Counted tokens of unanswered messages, beyond which those of earlier writes may leave. */
  readonly unansweredMax?: number;
}

/** The header of a context to which a command adds these messages. */
export function withKeptSince(
  header: ContextHeader,
  messages: readonly NewMessage[],
  format: number,
): ContextHeader {
  if (header.keptSince !== undefined || !hasRule(format, 'keptByCuts')) return header;
  const stands = (message: NewMessage) =>
    mayStand(message) && standingMessages([[0, readDeciding(message)]]).length > 0;
  return messages.some(stands) ? { ...header, keptSince: header.version + 1 } : header;
}

/** The seqs of the messages to keep, ascending. Each stays with its unit. */
export function findKept(source: RowSource, input: Input): number[] {
  const seqs = seqsIn(input);
  const texts = source.withTexts();
  function* candidates() {
    const standingIds = new Set<string>();
    for (const seq of seqs) {
      const head = source.peek(seq);
      const parts = head === null ? [] : rowParts(head);
      const row = head?.roleKind === RoleKind.system || parts.some(isRead) ? texts.peek(seq) : null;
      if (row === null) continue;
      const message = messageOf(row);
      // A later part of an open call may end it.
      if (!mayStand(message) && !parts.some(({ callId }) => standingIds.has(callId))) continue;
      for (const { callId } of parts) if (callId !== '') standingIds.add(callId);
      yield [seq, readDeciding(message)] as const;
    }
  }
  const standing = standingMessages(candidates()).slice(-KEPT_MAX);
  const kept = [...standing, ...findUnanswered(source, seqs, input)];
  // A later result of a running call is not in the unit of that call (window-items.ts).
  const calls = kept.flatMap((seq) => {
    const row = source.peek(seq);
    return row === null ? [] : rowLinks(row).map(({ target }) => target);
  });
  return [...new Set([...kept, ...calls])].toSorted((a, b) => a - b);
}

/**
 * The messages that follow the last answer. An answer that was written with the message before it
 * is a prefill. Outside the gateway only the results of the newest write count, because a write
 * need not be a request to a model.
 */
function findUnanswered(source: RowSource, seqs: readonly number[], input: Input) {
  const { keepsTasks, leadingSeq, unansweredMax = Infinity } = input;
  const found: number[] = [];
  let writtenMs: number | undefined;
  let isPrefill = true;
  let tokens = 0;
  for (const seq of seqs.slice(-KEPT_MAX).toReversed()) {
    const row = source.peek(seq);
    if (row === null) break;
    const isOfEarlierWrite = row.writtenMs !== (writtenMs ??= row.writtenMs);
    tokens += row.tokens;
    if (isOfEarlierWrite && (isPrefill || keepsTasks !== true || tokens > unansweredMax)) break;
    if (isAnswer(row) && !isPrefill) break;
    if (isAnswer(row)) continue;
    isPrefill = false;
    if (seq <= leadingSeq) break;
    if (keepsTasks === true || row.linkCount > 0) found.push(seq);
  }
  return found;
}

/** Directives of the Responses API are stored with the assistant's role. */
function isAnswer(row: MessageRow): boolean {
  return isOfModel(row) && !rowParts(row).some(({ kind }) => isDirectiveKind(untagged(kind)));
}

/** The seqs of the directives in force before `keptSince`, ascending. */
export function findEarlierDirectives(source: RowSource, input: Input): number[] {
  const mayBeDirective = (row: MessageRow): boolean =>
    row.roleKind === RoleKind.assistant
      ? rowParts(row).some(({ kind }) => isEarlierDirectiveKind(untagged(kind)))
      : row.roleKind === RoleKind.system;
  function* candidates() {
    for (const seq of seqsIn(input)) {
      const head = source.peek(seq);
      const row = head !== null && mayBeDirective(head) ? source.withTexts().peek(seq) : null;
      if (row !== null) yield [seq, parseMessage(messageOf(row))] as const;
    }
  }
  return earlierDirectives(candidates()).slice(-KEPT_MAX);
}

function seqsIn({ window, lastSeq }: Input): number[] {
  const seqs = [...window.pinned];
  const live = liveRanges(window, lastSeq);
  forEachSeq(within(live, lastOf(live, 2 * SPAN_MAX), lastSeq + 1), (seq) => seqs.push(seq));
  return seqs;
}

/** Whether only the text of the part tells if its message must stay. */
function isRead({ kind, role }: PartInfo): boolean {
  if (role === PartRole.call || role === PartRole.result) return true;
  return isDirectiveKind(untagged(kind)) || untagged(kind) === 'compaction';
}

/** Cheap filter that parses nothing. */
function mayStand({ roleKind, parts, partsText }: NewMessage): boolean {
  const mayPartStand = ({ kind, start, end }: PartInfo): boolean =>
    isDirectiveKind(untagged(kind)) ||
    end - start > FILTERED_BYTES_MAX ||
    STANDING_TOOL_PART.test(textOf(partsText.subarray(start, end)));
  return roleKind === RoleKind.system || parts.filter(isRead).some(mayPartStand);
}

/** As `parseMessage`, but only directives are parsed whole. */
function readDeciding({ roleKind, parts, partsText, metadataText }: NewMessage) {
  const deciding = parts.filter((part) => isRead(part) || part.role === PartRole.both);
  const read = ({ kind, start, end }: PartInfo): JsonObject => {
    const part = partsText.subarray(start, end);
    if (!isDirectiveKind(untagged(kind))) return excerptOf(part, DECIDING);
    return asObject(parseOr(textOf(part), null));
  };
  if (roleKind !== RoleKind.system) return { role: 'assistant', parts: deciding.map(read) };
  const metadata = asObject(parseOr(textOf(metadataText), null));
  return { role: 'system', parts: deciding.map(read), metadata };
}

function parseMessage({ roleKind, partsText, metadataText }: NewMessage) {
  const parts: JsonObject[] = listIn(parseOr(textOf(partsText), null)).filter(isObject);
  const metadata = asObject(parseOr(textOf(metadataText), null));
  return { role: roleKind === RoleKind.system ? 'system' : 'assistant', parts, metadata };
}
