/** One conversation in a person's export, with the fields of `fastpaca export`. Has no IO. */
import type { ContextInfo, Message, Share } from '../../sdk/src/client/types.ts';
import { ownContents, withoutOthers } from '../../src/messages/own-contents.ts';

interface Source {
  readonly info: ContextInfo;
  readonly share: Share;
  /** With removed messages and former contents. */
  readonly contents: readonly Message[];
}

/** The metadata and settings of a shared room are not the person's, so only its `app` stays. */
export function exportLine(
  user: string,
  { info, share: { share, seqs, others }, contents }: Source,
): object {
  const own =
    share === 'whole' ? withoutOthers(contents, others) : ownContents(user, seqs, contents);
  const branches = own.filter(({ branch }) => branch === true);
  const line = own.filter(({ branch }) => branch !== true);
  const removed = line.filter(({ replaced_at_version: at }) => at !== undefined);
  return {
    id: info.id,
    ...(share === 'whole' ? labelsOf(info) : { metadata: appOf(info), shared: true, share }),
    ...(info.status === 'tombstoned' && { deleted: true }),
    messages: line.filter(({ replaced_at_version: at }) => at === undefined),
    ...(branches.length > 0 && { branches }),
    ...(removed.length > 0 && { removed }),
  };
}

function appOf({ retained, metadata }: ContextInfo): object {
  const app = retained?.app ?? metadata['app'];
  return typeof app === 'string' ? { app } : {};
}

function labelsOf(info: ContextInfo): object {
  const { metadata, retained, token_budget, trigger_ratio, policy, model, dialect, ttl_seconds } =
    info;
  return { metadata, retained, token_budget, trigger_ratio, policy, model, dialect, ttl_seconds };
}
