/** Entries of a transcript of Claude Code as messages, for the session store and for imports. */
import type { NewPart } from '../../client/types.ts';
import { PARTS_MAX } from '../packing.ts';

interface Entry {
  type: string;
  [field: string]: unknown;
}

export interface EntryLayout {
  readonly entry: Entry;
  /** The form in which the entry had the parts as its `message.content`. */
  readonly content?: 'text' | 'blocks';
}

/** Only the conversation becomes parts, so windows show nothing of titles, tags and the like. */
export function splitEntry(entry: Entry): { role: string; parts: NewPart[]; claude: EntryLayout } {
  const { type: role } = entry;
  if (role === 'user' || role === 'assistant') {
    const { content, ...message } = (entry['message'] ?? {}) as { content?: unknown };
    const rest = { ...entry, message };
    if (typeof content === 'string') {
      return {
        role,
        parts: [{ type: 'text', text: content }],
        claude: { entry: rest, content: 'text' },
      };
    }
    if (isBlocks(content))
      return { role, parts: content, claude: { entry: rest, content: 'blocks' } };
  }
  return { role: 'entry', parts: [], claude: { entry } };
}

function isBlocks(content: unknown): content is NewPart[] {
  return (
    Array.isArray(content) &&
    content.length <= PARTS_MAX &&
    content.every((block) => typeof block?.type === 'string' && /^[\w-]{1,128}$/.test(block.type))
  );
}
