/** Tells the messages that can answer a person from a backend's own posts, such as announcements. */
import { textOf } from '../../../base/codec.ts';
import { parseOr } from '../../../base/json.ts';
import { ROLES } from '../../../messages/roles.ts';
import { RoleKind, type MessageRow } from '../message.ts';

export function isOfModelOrTool(row: MessageRow): boolean {
  const { roleKind, beginsTurn, calls, linkCount } = row;
  if (roleKind !== RoleKind.other) return !beginsTurn && roleKind !== RoleKind.system;
  if (calls || linkCount > 0) return true;
  const role = parseOr(textOf(row.bytes.subarray(row.roleStart, row.roleEnd)), '');
  return ROLES.has(String(role));
}
