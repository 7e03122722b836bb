/** Recognises the passages that a window recalls for its question. They are no message of the log. */
import type { WindowMessage } from './types.ts';

const OPENING = '<earlier_messages>';

/** The seqs that the message quotes; null for any other message of a window. */
export function recalledSeqs({ seq, metadata }: Partial<WindowMessage>): readonly number[] | null {
  const seqs = metadata?.['fastpaca_recalled'];
  return seq === undefined && Array.isArray(seqs) ? seqs : null;
}

/** For a message in a provider's format, which has no metadata. A dialect may add the question. */
export function recalledText(message: object): string | null {
  const { role, content } = message as { readonly role?: string; readonly content?: unknown };
  const text: unknown = Array.isArray(content) ? content[0]?.text : content;
  return role === 'user' && typeof text === 'string' && text.startsWith(OPENING) ? text : null;
}
