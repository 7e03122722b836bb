/** One page of a person's share in a context, for her erasure and her export. */
import { holds } from '../base/seq-ranges.ts';
import { authoredPage, isJoinedByOthers, othersPage, ownershipOf } from '../contexts/index.ts';
import { readAuthor, shareOf, tracesOf, type AuthoredQuery } from '../contexts/index.ts';
import { erasedSeqs, type ForkSource } from '../contexts/index.ts';
import type { AuthoredAnswer } from '../queries/index.ts';

/** Throws ArchiveMiss. */
export function authoredAnswer(
  { rows, id: context, header, config }: ForkSource,
  query: AuthoredQuery,
): AuthoredAnswer {
  const ownership = ownershipOf(config);
  const source = { rows, context, lastSeq: header.lastSeq, ownership };
  const share = shareOf(rows, { context, config }, query.person);
  const answer = { share, version: header.version, seqs: [], next: null };
  if (share === 'whole' && isJoinedByOthers(ownership)) {
    const { seqs: others, next } = othersPage(source, query);
    return { ...answer, others, next };
  }
  const isFirstSpeaker = share === 'whole' && ownership.basis === 'first' && !header.lost;
  if (share !== 'part' && !isFirstSpeaker) return answer;
  const { hasNameless, hasPosts, ...page } = authoredPage(source, query);
  const isOpener = isFirstSpeaker || tracesOf(readAuthor(rows, context, query.person)).isOpener;
  const hasLeftovers = page.unsure.length > 0 || (isOpener && hasNameless);
  // The rows of a message keep their content for a moment after its erasure.
  const erased = erasedSeqs(rows, context);
  const contributed = page.contributed.filter(({ seq }) => !holds(erased, seq));
  return { ...answer, ...page, contributed, hasLeftovers, hasPosts: isFirstSpeaker && hasPosts };
}
