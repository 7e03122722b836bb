/** Worker thread of find.ts: searches the messages of a slice and cuts their snippets. */
import { serveRequests } from '../../ingest/index.ts';
import { parseExactly, textsOf, type Text } from '../../base/message-texts.ts';
import { matcherOf } from '../../base/phrases.ts';
import type { TimeRange } from '../queries.ts';

/** Characters of a snippet on each side of the match. */
const MARGIN = 200;

export interface SliceSearch {
  /** One message a line, oldest first. */
  readonly lines: Uint8Array;
  readonly text: string;
  readonly limit: number;
  /** Further texts that a message must have. */
  readonly also?: readonly string[];
  readonly range?: TimeRange;
}

export interface FoundMessage {
  readonly seq: number;
  readonly role: string;
  readonly snippet: string;
  readonly inserted_at: string;
}

type StoredMessage = Omit<FoundMessage, 'snippet'> & { readonly parts: unknown[] };

function search({ lines, text, limit, also = [], range }: SliceSearch): FoundMessage[] {
  const wanted = matcherOf(text);
  const others = also.map(matcherOf);
  const found: FoundMessage[] = [];
  for (const line of new TextDecoder().decode(lines).split('\n').slice(0, -1).toReversed()) {
    const { seq, role, parts, inserted_at } = parseExactly(line) as StoredMessage;
    const time = Date.parse(inserted_at);
    if (time < (range?.since ?? -Infinity) || time >= (range?.until ?? Infinity)) continue;
    const texts = textsOf(parts);
    if (!others.every((match) => texts.some((one) => match(one.text) !== null))) continue;
    const snippet = snippetOf(texts, wanted);
    if (snippet !== null) found.push({ seq, role, snippet, inserted_at });
    if (found.length === limit) break;
  }
  return found;
}

/** The first match among its neighbours, one text a line; null without a match. */
function snippetOf(texts: readonly Text[], wanted: ReturnType<typeof matcherOf>): string | null {
  for (const [index, { label, text }] of texts.entries()) {
    const match = wanted(text);
    if (match === null) continue;
    const { start } = match;
    const earlier = texts.slice(Math.max(0, index - MARGIN), index).map(lineOf);
    const later = texts.slice(index + 1, index + MARGIN).map(lineOf);
    const before = [...earlier, label + text.slice(0, start)].join('\n');
    const after = [text.slice(start), ...later].join('\n');
    const end = match.end - start + MARGIN;
    const head = before.length > MARGIN ? `…${before.slice(-MARGIN)}` : before;
    const tail = after.length > end ? `${after.slice(0, end)}…` : after;
    // A cut may leave half a surrogate pair, which providers refuse.
    return (head + tail).replaceAll(/\p{Surrogate}/gu, '');
  }
  return null;
}

function lineOf({ label, text }: Text): string {
  return label + text;
}

serveRequests(async (request: SliceSearch) => ({ value: search(request), transfer: [] }));
