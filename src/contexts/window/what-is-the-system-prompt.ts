/** The system prompt is the system messages that the log opens with. A header's `leadingSeq` ends it. */
import { RoleKind, type NewMessage } from '../records/message.ts';

/** Further ones are ordinary messages. */
const LEADING_MAX = 64;

/** For a message that directly follows the system prompt. `number`: among the current messages, from 1. */
export function extendsSystemPrompt({ roleKind }: NewMessage, number: number): boolean {
  return roleKind === RoleKind.system && number <= LEADING_MAX;
}
