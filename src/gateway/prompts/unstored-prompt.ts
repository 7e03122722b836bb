/** The prompt of a request that continues a stored conversation without being stored in it. */
import type { ModelSizes } from '../../models/index.ts';
import type { ContextInfo } from '../../service/index.ts';
import { CHARS_PER_TOKEN } from '../plan/budgets.ts';
import type { ModelCall } from '../call.ts';
import { settingsFor } from '../plan/settings.ts';
import type { StoredConversation } from '../find/stored-conversation.ts';

interface Stored {
  readonly conversation: StoredConversation;
  readonly info: ContextInfo;
}

/**
 * Puts the conversation's window before the request's messages. If the request names a previous
 * response, that is the window as of that response, and otherwise the current one. Throws ApiError.
 */
export async function prependWindow(
  turn: ModelCall,
  { conversation, info }: Stored,
  sizes: ModelSizes,
): Promise<void> {
  const { protocol, body, previous } = turn;
  const last = previous === null ? null : (await conversation.response(previous)).last;
  const atVersion = last === null || last.seq === info.last_seq ? null : last.version;
  const { budget } = await settingsFor(turn, info, sizes);
  const ownTokens = body.messageBytes / CHARS_PER_TOKEN;
  const room = Math.max(1, Math.floor(budget - ownTokens));
  const window = await conversation.window(protocol.format, room, { atVersion });
  const { fields, messages } = protocol.afterWindow?.(body, window) ?? body;
  body.replace({ fields, messages, isCut: window.fields.cut });
}
