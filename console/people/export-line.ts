/** One conversation in a person's export, with the fields of `fastpaca export`. Has no IO. */
import type { ContextInfo, Message, Share } from '../../sdk/src/client/types.ts';

interface Source {
  readonly info: ContextInfo;
  readonly share: Share;
  /** With removed messages and former contents. */
  readonly contents: readonly Message[];
}

/** The metadata and settings of a shared room are not the person's, so they are left out. */
export function exportLine(
  user: string,
  { info, share: { share, seqs }, contents }: Source,
): object {
  const own = share === 'whole' ? contents : ownContents(user, seqs, contents);
  const branches = own.filter(({ branch }) => branch === true);
  const line = own.filter(({ branch }) => branch !== true);
  const removed = line.filter(({ replaced_at_version: at }) => at !== undefined);
  return {
    id: info.id,
    ...(share === 'whole' ? labelsOf(info) : { metadata: {}, shared: true, share }),
    ...(info.status === 'tombstoned' && { deleted: true }),
    messages: line.filter(({ replaced_at_version: at }) => at === undefined),
    ...(branches.length > 0 && { branches }),
    ...(removed.length > 0 && { removed }),
  };
}

function labelsOf(info: ContextInfo): object {
  const { metadata, retained, token_budget, trigger_ratio, policy, model, dialect, ttl_seconds } =
    info;
  return { metadata, retained, token_budget, trigger_ratio, policy, model, dialect, ttl_seconds };
}

/**
 * A message that several people have edited has contents of each. One that never names the person
 * is hers as a whole: an answer to her, or a message of an account that was merged into hers.
 */
function ownContents(
  user: string,
  seqs: readonly number[],
  contents: readonly Message[],
): Message[] {
  const bySeq = Map.groupBy(contents, ({ seq }) => seq);
  return seqs.flatMap((seq) => {
    const all = bySeq.get(seq) ?? [];
    const named = all.filter(({ author }) => author === user);
    return named.length > 0 ? named : all.filter(({ author }) => author === all[0]?.author);
  });
}
