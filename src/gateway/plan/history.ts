/**
 * Finds what is new in a request, which may have a conversation's whole history, its last turns, or
 * only the new message. Both sides are compared as OpenAI's plain items, so the log may be in any
 * layout, and a program may drop reasoning or respell arguments.
 *
 * That is looser than "the same message" of src/messages/turns.ts, which needs equal role and
 * parts. An item's key ignores the layout, the id, the contents of files and the spaces around a
 * text. Stored marks and checksums are made of these keys, so their form must not change.
 */
import { stringFrom } from '../../base/json.ts';
import { isLink } from '../../ingest/index.ts';
import { settingChanges } from '../../messages/directives.ts';
import { FILE, itemKey } from '../../messages/item-keys.ts';
import { ATTACHMENT_CHARS_MIN } from '../../messages/message-limits.ts';
import { speakerNamed } from '../../messages/roles.ts';
import { itemsOfMessage, type ItemMessage } from '../../providers/index.ts';

/**
 * A search stops after this many comparisons per item of the log. Without a bound, many repeated
 * texts would make it quadratic.
 */
const WORK_FACTOR = 64;
/** Placeholder for the content of a file: Base64 that is long enough to count as an attachment. */
const ANY_FILE = 'A'.repeat(ATTACHMENT_CHARS_MIN);

/** One text, call or result. */
export interface Item {
  /** The item's content in a normal form. Items with equal keys count as the same. */
  readonly key: string;
  readonly isAnswer: boolean;
  /** The id that pairs a tool call with its result. */
  readonly callId: unknown;
  /** Index of its message. */
  readonly owner: number;
  /**
   * The changes of settings or tools by directives (messages/directives.ts) since the previous
   * item. They are compared separately, because `key` does not include them.
   */
  readonly settings?: string;
}

export function itemsOf(messages: readonly ItemMessage[]): Item[] {
  let settings = '';
  return messages.flatMap((message, owner) => {
    for (const change of settingChanges(message)) settings += JSON.stringify(change);
    const speaker = speakerNamed(message.role);
    const keys = keysOf(message, speaker);
    // An empty text message still counts as an item. A message with only reasoning or a hosted
    // tool, as the Responses API has them, does not.
    const isEmpty =
      keys.length === 0 && message.parts.every(({ type }) => /text/.test(stringFrom(type)));
    const isAnswer = speaker === 'assistant';
    const items = (isEmpty ? [{ key: speaker }] : keys).map(({ key, callId }: Keyed) => ({
      key,
      callId,
      isAnswer,
      owner,
      settings,
    }));
    if (items.length > 0) settings = '';
    return items;
  });
}

export function itemKeysOf(messages: readonly ItemMessage[]): string[] {
  return itemsOf(messages).map(({ key }) => key);
}

const PLAIN_TEXTS = new Set<unknown>(['text', 'input_text', 'output_text']);

type Keyed = Pick<Item, 'key'> & Partial<Item>;

function keysOf(message: ItemMessage, speaker: string): Keyed[] {
  const [part, second] = message.parts;
  // Fast path for a single plain text, which nearly all messages are. It gives the same key as the
  // general path below, without building the item.
  if (
    part !== undefined &&
    PLAIN_TEXTS.has(part['type']) &&
    second === undefined &&
    speaker !== 'tool' &&
    Object.keys(part).length === 2
  ) {
    const text = typeof part['text'] === 'string' ? part['text'].trim() : '';
    if (text !== '' && !text.startsWith('{')) return [{ key: `${speaker}: ${text}` }];
  }
  const keys = plainKeysOf(message);
  const mayHaveLinks = keys.some(({ key }) => key.includes(`":${FILE}`));
  return mayHaveLinks ? plainKeysOf(withFilesForLinks(message)) : keys;
}

/**
 * Replaces attachment links by a placeholder file, so that a stored message gets the same key as
 * the request's. The log is read with links in place of large files, and a part with a link would
 * not be recognised as a file.
 */
function withFilesForLinks(message: ItemMessage): ItemMessage {
  const parts = JSON.parse(JSON.stringify(message.parts), (_, value: unknown) =>
    typeof value === 'string' && isLink(value) ? ANY_FILE : value,
  ) as ItemMessage['parts'];
  return { ...message, parts };
}

function plainKeysOf(message: ItemMessage): Keyed[] {
  return itemsOfMessage(message, { isPlain: true, hasInputs: false })
    .map((item) => ({ key: itemKey(item), callId: item['call_id'] }))
    .filter(({ key }) => key !== '');
}

/** The first `known` items of the request are stored. The log keeps its first `kept` items. */
export interface Overlap {
  readonly kept: number;
  readonly known: number;
  /** The request's history is not a contiguous part of the log. */
  readonly hasGap?: boolean;
  /** Also remove the log's trailing messages that have no item, such as reasoning. */
  readonly dropsRest?: boolean;
}

/**
 * Whether a request has only new messages, although some have the assistant's role. That is so if
 * it begins with the result of a tool call that is open in the log, or if its only assistant item
 * is a prefill at its end and its first item is not in the log.
 */
export function hasOnlyNew(log: readonly Item[], sent: readonly Item[]): boolean {
  const [first] = sent;
  if (first === undefined || first.isAnswer) return false;
  if (first.callId !== undefined)
    return log.findLast(({ callId }) => callId === first.callId)?.isAnswer === true;
  const isPrefilled = sent.findIndex(({ isAnswer }) => isAnswer) === sent.length - 1;
  return isPrefilled && !log.some(({ key }) => key === first.key);
}

/**
 * Overlap of a request with only new messages. If it begins with the unanswered messages that end
 * the log, it is a retry, and those are not stored again.
 */
export function overlapOfNew(log: readonly Item[], sent: readonly Item[]): Overlap {
  const answered = log.findLastIndex(({ isAnswer }) => isAnswer) + 1;
  let from = Math.max(answered, log.length - sent.length);
  for (let work = WORK_FACTOR * log.length; from < log.length && work > 0; from++) {
    const found = matching(log, sent, from);
    if (from + found === log.length) return overlapFrom(log, sent, from);
    work -= found;
  }
  return { kept: log.length, known: 0 };
}

/**
 * Overlap of a request that replaces the log's last answer. Null unless its first `count` items are
 * those before that answer.
 */
export function overlapBeforeAnswer(
  log: readonly Item[],
  sent: readonly Item[],
  count: number,
): Overlap | null {
  const from = log.findLastIndex(({ isAnswer }) => !isAnswer) + 1 - count;
  if (from < 0 || matching(log, sent, from) < count) return null;
  return { ...overlapFrom(log, sent, from), dropsRest: true };
}

/** Overlap of a request that begins at the log's item `from`. It ends at their first difference. */
export function overlapFrom(log: readonly Item[], sent: readonly Item[], from: number): Overlap {
  return common(log, sent, { kept: from, known: 0 });
}

/**
 * Overlap of a request whose history, up to its newest answer, is an unbroken part of the log. Null
 * if it is not: `overlapOfChanged` must then search the whole log.
 */
export function overlapOfTail(log: readonly Item[], sent: readonly Item[]): Overlap | null {
  const { end, length, known } = bestMatch(log, sent);
  return length === known ? common(log, sent, { kept: end, known }) : null;
}

/** Overlap of a request whose program has edited or shortened its history. */
export function overlapOfChanged(log: readonly Item[], sent: readonly Item[]): Overlap {
  const { end, length, known } = bestMatch(log, sent);
  const start = end - known;
  if (length > 0 && (start <= 0 || log[start]?.key === sent[0]?.key)) {
    return { ...overlapFrom(log, sent, Math.max(0, start)), hasGap: start > 0 };
  }
  // The request matches the log up to its newest answer, but begins differently: the program has
  // shortened its history itself. The log keeps the messages that the request leaves out.
  if (length > 0) return { ...common(log, sent, { kept: end, known }), hasGap: true };
  let best = { from: 0, length: 0 };
  for (let from = 0, work = WORK_FACTOR * log.length; from < log.length && work > 0; from++) {
    const found = matching(log, sent, from);
    // Among equally long matches prefer the log's start, and otherwise the latest: a whole history
    // is likelier than a tail that begins with the same words.
    if (found > best.length || (found === best.length && found > 0 && best.from > 0))
      best = { from, length: found };
    work -= found;
  }
  return { ...overlapFrom(log, sent, best.from), hasGap: best.from > 0 };
}

/**
 * Corrects an overlap with a log whose middle is unread. The log's items from `unreadAt` on are its
 * newest. If the request goes on into the unread part, that part stays. The plan then continues
 * after the newest answer that both have, or else appends the rest of the request.
 */
export function sparingUnread(
  log: readonly Item[],
  sent: readonly Item[],
  { unreadAt, ...overlap }: Overlap & { readonly unreadAt: number },
): Overlap {
  const { kept, known } = overlap;
  if (kept > unreadAt) return kept - known < unreadAt ? { ...overlap, hasGap: true } : overlap;
  if (!sent.slice(known).some(({ isAnswer }) => isAnswer)) return overlap;
  const newest = new Set(log.slice(unreadAt).map(({ key }) => key));
  const found = sent.findLastIndex(({ isAnswer, key }) => isAnswer && newest.has(key)) + 1;
  if (found > known) {
    const { end } = bestMatch(log.slice(unreadAt), sent.slice(0, found));
    return { ...common(log, sent, { kept: unreadAt + end, known: found }), hasGap: true };
  }
  return known > 0 && kept === unreadAt ? { kept: log.length, known, hasGap: true } : overlap;
}

/** Whether the request, up to and including its newest answer, is a prefix of the log. */
export function opensLog(log: readonly Item[], sent: readonly Item[]): boolean {
  return matching(log, sent, 0) > sent.findLastIndex(({ isAnswer }) => isAnswer);
}

/**
 * Matches the request against the log backwards, starting from the request's newest answer. Returns
 * the longest match, and the latest among equals: it has `length` items and ends before the log's
 * item `end`. `known` is the number of the request's items through that answer.
 */
function bestMatch(log: readonly Item[], sent: readonly Item[]) {
  const known = sent.findLastIndex(({ isAnswer }) => isAnswer) + 1;
  let best = { end: 0, length: 0, known };
  let work = WORK_FACTOR * log.length;
  for (let end = log.length; end > 0 && best.length < known && work > 0; end--) {
    let length = 0;
    while (
      length < Math.min(known, end) &&
      log[end - 1 - length]?.key === sent[known - 1 - length]?.key
    )
      length++;
    if (length > best.length) best = { end, length, known };
    work -= length;
  }
  return best;
}

function matching(log: readonly Item[], sent: readonly Item[], from: number, known = 0): number {
  let length = 0;
  while (known + length < sent.length && log[from + length]?.key === sent[known + length]?.key)
    length++;
  return length;
}

/** Extends an overlap by the whole messages that both sides have next. */
function common(log: readonly Item[], sent: readonly Item[], { kept, known }: Overlap): Overlap {
  let more = matching(log, sent, kept, known);
  // A new question with a file is always stored again. Keys ignore the contents of files, so an
  // equal key may hide a different file.
  const answered = sent.findLastIndex(({ isAnswer }) => isAnswer) + 1;
  const withFile = sent.findIndex(({ key }, i) => i >= answered && key.includes(FILE));
  if (withFile !== -1) more = Math.min(more, withFile - known);
  // A new question whose directives differ from the stored ones is also stored again.
  const reset = sent.findIndex(
    ({ settings }, i) => i >= answered && settings && settings !== log[kept + i - known]?.settings,
  );
  if (reset !== -1) more = Math.min(more, reset - known);
  const splits = (items: readonly Item[], at: number): boolean =>
    at > 0 && items[at]?.owner === items[at - 1]?.owner;
  while (known + more > 0 && (splits(log, kept + more) || splits(sent, known + more))) more--;
  return { kept: kept + more, known: known + more };
}
