/**
 * Classifies stored rows by the kinds of src/messages/turns.ts, and makes erased rows' skeletons.
 */
import { textOf } from '../../../base/codec.ts';
import { parseOr } from '../../../base/json.ts';
import { ROLES, type Speaker } from '../../../messages/roles.ts';
import { asks, kindOf, type Kind } from '../../../messages/turns.ts';
import type { Keeps } from '../erasures.ts';
import { PartRole, RoleKind, rowParts, type MessageRow, type Skeleton } from '../message.ts';

const SPEAKERS: Readonly<Record<RoleKind, Speaker | undefined>> = {
  [RoleKind.other]: undefined,
  [RoleKind.system]: 'system',
  [RoleKind.user]: 'user',
  [RoleKind.assistant]: 'assistant',
  [RoleKind.tool]: 'tool',
};

/**
 * The kind of a row that is not erased. For a head (a row decoded without its texts), the caller
 * must pass `role`, because the role's name is among the texts.
 */
export function kindOfRow(row: MessageRow, role?: string): Kind {
  const speaker = SPEAKERS[row.roleKind] ?? ROLES.get(role ?? roleOf(row));
  const hasResults = row.linkCount > 0;
  if (speaker === 'user')
    return kindOf({
      speaker,
      hasOpenCalls: row.calls,
      hasResults,
      hasOnlyResults: !row.beginsTurn,
    });
  if (!hasResults)
    return kindOf({ speaker, hasOpenCalls: row.calls, hasResults, hasOnlyResults: false });

  const parts = rowParts(row);
  const results = parts.filter((part) => part.role === PartRole.result);
  const answered = new Set(results.map(({ callId }) => callId));
  const hasOpenCalls = parts.some(
    (part) => part.role === PartRole.call && !answered.has(part.callId),
  );
  const hasOnlyResults = results.length === parts.length;
  return kindOf({ speaker, hasOpenCalls, hasResults, hasOnlyResults });
}

function roleOf({ bytes, roleStart, roleEnd }: MessageRow): string {
  return String(parseOr(textOf(bytes.subarray(roleStart, roleEnd)), ''));
}

/** Works on a head too (a row without its texts). False for an erased message. */
export function isQuestion(row: MessageRow): boolean {
  return row.roleKind === RoleKind.user && kindOfRow(row) === 'question';
}

/** The kind of any row, erased or not. Null for a row that was erased without a skeleton. */
export function knownKindOf(row: MessageRow, role?: string): Kind | null {
  return row.isErased === true ? (row.skeleton?.kind ?? null) : kindOfRow(row, role);
}

/**
 * The skeleton (kind, and perhaps author) that a row keeps after an erasure. The row may already be
 * erased. `role`: as in `kindOfRow`.
 */
export function skeletonOf(
  row: MessageRow,
  keeps: Keeps | undefined,
  role?: string,
): Skeleton | undefined {
  const kind = knownKindOf(row, role);
  if (kind === null || keeps === undefined) return undefined;
  const author = row.skeleton?.author ?? row.author;
  return { kind, author: keeps === 'author' && asks(kind, author) ? author : '' };
}

/**
 * Whether an erasure that keeps `keeps` must still rewrite the row: either the row has content, or
 * its skeleton has an author that this erasure removes.
 */
export function needsErasing(row: MessageRow, keeps: Keeps | undefined): boolean {
  if (row.isErased !== true) return true;
  return keeps !== 'author' && (row.skeleton?.author ?? '') !== '';
}
