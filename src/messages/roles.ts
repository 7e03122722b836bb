/** The speakers that the roles of messages name. */

/** `tool`: text of a tool message that answers no call. It is shown as the user's, with a label. */
export type Speaker = 'system' | 'user' | 'assistant' | 'tool';

/** Rows store these as their RoleKind, so windows are cut by them. */
export const STORED_ROLES: ReadonlyMap<string, Speaker> = new Map([
  ['system', 'system'],
  ['developer', 'system'],
  ['user', 'user'],
  ['human', 'user'],
  ['assistant', 'assistant'],
  ['tool', 'tool'],
]);
export const ROLES: ReadonlyMap<string, Speaker> = new Map([
  ...STORED_ROLES,
  ['model', 'assistant'],
  ['ai', 'assistant'],
  ['bot', 'assistant'],
  ['function', 'tool'],
]);

/** An unknown role is the user's. */
export function speakerNamed(role: string): Speaker {
  return ROLES.get(role) ?? 'user';
}
