/** The header Fastpaca-Warning of a complete erasure: where words of its person may be left. */
import { plainId } from '../../contexts/index.ts';

/** Of the ids. Proxies refuse an answer whose headers exceed a few kilobytes. */
const IDS_LENGTH_MAX = 1024;
const UNATTRIBUTED =
  'Some conversations are older than the authors of messages. They were erased only if their user_id names this user.';

interface Doubts {
  readonly hasUnattributed: boolean;
  /** Stored ids. */
  readonly leftovers: readonly string[];
}

/** '' if there is no doubt. */
export function erasureWarning({ hasUnattributed, leftovers }: Doubts): string {
  const sentences = leftovers.length > 0 ? [leftoversSentence(leftovers)] : [];
  if (hasUnattributed) sentences.push(UNATTRIBUTED);
  return sentences.join(' ');
}

function leftoversSentence(leftovers: readonly string[]): string {
  const ids = leftovers.map((id) => headerText(plainId(id))).toSorted();
  let length = 0;
  const shown = ids.filter((id) => (length += id.length + 2) <= IDS_LENGTH_MAX);
  const more = shown.length < ids.length ? ' and more' : '';
  return `Metadata or others' messages may still have the user's words in: ${shown.join(', ')}${more}. GET /v1/contexts?leftovers_of=USER lists them all.`;
}

/** Percent-encodes what a header cannot carry, and what would hide the end of an id. */
function headerText(id: string): string {
  return id.replaceAll(/[^!-~]|[%,]/gu, encodeURIComponent);
}
