/** Fixed texts that a model gets in the place of messages. Signed thinking depends on them. */
export const NOTES = {
  opening: '[The conversation shown begins with the assistant.]',
  change: '[A system message follows.]',
  filler: '[No answer was recorded.]',
  gap: '[Messages are left out here.]',
  orphan: '[tool result without its call]',
  later: '[result of a background call]',
  running: '[The call is still running.]',
  mask: '[This older tool result is no longer shown.]',
} as const;

/** Matches the note in place of the middle of a result (src/providers/head-and-tail.ts). */
export const SHORTENING_NOTE = /\[… (?:about )?\d+ characters not shown …\]/;
/** Matches the start of each note in place of a file (src/providers/conversation.ts). */
export const FILE_NOTES = /\[\w+ (?:not shown[:\]]|in the next message\])/g;
