/**
 * The system prompt is the run of system messages that opens the log, up to `header.leadingSeq`.
 */
import { RoleKind, type NewMessage } from '../records/message.ts';

/** Limit of messages in the system prompt. Further system messages are ordinary messages. */
const LEADING_MAX = 64;

/**
 * Whether a message that directly follows the system prompt becomes part of it. `number`: its
 * position among the current messages, from 1.
 */
export function extendsSystemPrompt({ roleKind }: NewMessage, number: number): boolean {
  return roleKind === RoleKind.system && number <= LEADING_MAX;
}
