/** Reads a chat with its version, and changes it only at that version. */
import type { UIMessage } from 'ai';
import type { Context } from '../../client/context.ts';
import { FastpacaError } from '../../client/errors.ts';
import { ifExists, readHistory } from '../history.ts';
import type { Message } from '../../client/types.ts';
import { isOwn, toChat, type ChatEntry } from './messages.ts';

/** Messages that are read first. Most requests are about the newest ones. */
const TAIL = 8;

export interface ChatLog {
  readonly version: number;
  readonly stored: readonly Message[];
  readonly entries: readonly ChatEntry[];
}

/** All messages, or at least the newest ones back to those with `ids`. */
export async function readLog(chat: Context, ids?: readonly string[]): Promise<ChatLog> {
  // The version comes first, so that any later change fails the write.
  const version = await ifExists(async () => (await chat.info()).version, 0);
  let stored = await readHistory(chat, isOwn, ids === undefined ? undefined : TAIL);
  for (const id of stored.length < TAIL ? [] : (ids ?? [])) {
    if (stored.some((message) => message.id === id)) continue;
    if (!id.startsWith('seq-') && (await ifExists(() => chat.get(id), null)) === null) continue;
    stored = await readHistory(chat, isOwn);
    break;
  }
  return { version, stored, entries: toChat(stored) };
}

/** The entry with this id and the later ones; none if the chat lacks it. */
export async function readFrom(chat: Context, id: string): Promise<readonly ChatEntry[]> {
  const log = await readLog(chat, [id]);
  const at = indexOf(log, id);
  return at === -1 ? [] : log.entries.slice(at);
}

export function indexOf({ entries }: ChatLog, id: string | undefined): number {
  return entries.findIndex(({ message }) => message.id === id);
}

export function conflict(problem: string, details: Record<string, unknown> = {}): FastpacaError {
  const message = `${problem} Nothing was saved. Load the chat again.`;
  return new FastpacaError(message, { code: 'conflict', status: 409, details });
}

export function unseenConflict(messages: readonly UIMessage[]): FastpacaError {
  const unseen = messages.map(({ id }) => id);
  const problem = `This would remove messages whose ids are not in "seen": ${unseen.join(', ')}.`;
  return conflict(problem, { unseen });
}

export function invalid(path: string, message: string): FastpacaError {
  return new FastpacaError(message, { code: 'invalid_request', status: 400, details: { path } });
}

export function checkSeen(seen: unknown): void {
  if (seen === undefined || (Array.isArray(seen) && seen.every((id) => typeof id === 'string')))
    return;
  throw invalid('seen', 'seen must be a list of message ids.');
}
