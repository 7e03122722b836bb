/** Votes, which programs patch into a message's `metadata.vote`. Has no IO. */
import type { Message } from '../../sdk/src/client/types.ts';

type Content = Pick<Message, 'metadata' | 'edited_at' | 'parts'>;

/** Characters shown of a vote that is neither up nor down. */
const SHOWN_MAX = 40;

/** Null without a vote. `level`: the class of its colour. */
export function voteOf({ metadata }: Content): { text: string; level: string | null } | null {
  const vote = metadata?.['vote'] ?? null;
  if (vote === null) return null;
  if (vote === 'up') return { text: 'voted up', level: 'good' };
  if (vote === 'down') return { text: 'voted down', level: 'bad' };
  const value = typeof vote === 'string' ? vote : JSON.stringify(vote);
  return { text: `vote: ${[...value].slice(0, SHOWN_MAX).join('')}`, level: null };
}

/** The former contents that something other than a vote has replaced. */
export function changesOf<T extends Content>(former: readonly T[], current: T): T[] {
  return former.filter(
    (content, i) => apartFromVote(content) !== apartFromVote(former[i + 1] ?? current),
  );
}

function apartFromVote({ metadata, edited_at: editedAt, parts }: Content): string {
  return JSON.stringify([editedAt, parts, { ...metadata, vote: undefined }]);
}
