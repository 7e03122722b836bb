/**
 * Messages that a turn stores a second time. Within a conversation, a copy is paired with its
 * original, so that erasing one erases both. A copy from another conversation is marked, so that
 * statistics count the message once.
 */
import { COPY_FIELD } from '../../contexts/index.ts';
import { speakerNamed } from '../../messages/roles.ts';
import { mayRetry, mayShareId, valueKey } from '../../messages/turns.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { StoredMessage, TurnWrite } from '../../service/index.ts';
import { choicesIn } from '../end/receipt.ts';
import { isOfOneOther, isOnlyWords } from './equal-words.ts';
import { itemKeysOf, itemsOf } from './history.ts';
import { audioId } from './spoken-answers.ts';

type Copies = TurnWrite['copies'];

/**
 * A message to append. A copy of a stored message carries the original's `seq`, for pairing the
 * two. The append does not store that seq.
 */
export type NewMessage = ItemMessage & Partial<Pick<StoredMessage, 'seq' | 'inserted_at'>>;

/** Marks the messages from index `from` to before `end` as copies from another conversation. */
export function flagCopied<T extends ItemMessage>(
  messages: readonly T[],
  from: number,
  end: number,
): T[] {
  return messages.map((message, index) => {
    if (index < from || index >= end) return message;
    return { ...message, metadata: { ...message.metadata, [COPY_FIELD]: true } };
  });
}

/** A stored message as one to append. Its files stay links, which the append resolves. */
export function copyOf({ id, role, parts, metadata, seq, inserted_at }: StoredMessage): NewMessage {
  return {
    role,
    parts,
    seq,
    inserted_at,
    ...(id !== undefined && { id }),
    ...(metadata && { metadata }),
  };
}

/**
 * Sets the timestamps of messages that are stored again: a copy keeps its original's time, and any
 * other message gets the time of the log's first message. Also strips `seq`, because an append
 * ignores the time of a message that has a seq. So call `copiesAmong`, which needs the seqs, first.
 */
export function withTimesOf(
  messages: readonly NewMessage[],
  [first]: readonly StoredMessage[],
): readonly NewMessage[] {
  if (first === undefined) return messages;
  return messages.map(({ seq: _, ...message }) => ({ inserted_at: first.inserted_at, ...message }));
}

/**
 * Pairs each message of `added` with its original: the stored message that it was copied from, or
 * else the messages of `removed` whose content it repeats.
 */
export function copiesAmong(
  removed: readonly StoredMessage[],
  added: readonly NewMessage[],
): Copies {
  const made = added.flatMap(({ seq }, index) => (seq === undefined ? [] : [{ index, seq }]));
  const copied = new Set(made.map(({ seq }) => seq));
  const others = removed.filter(({ seq }) => !copied.has(seq));
  return withMatches(made, { originals: others, added });
}

/**
 * The removed messages that may be originals of the request's messages. If the request only repeats
 * the words of one other person, it counts as the caller's own words (equal-words.ts). Other
 * people's messages are then excluded: pairing would make that person the author of the caller's
 * message.
 */
export function possibleOriginals(
  removed: readonly StoredMessage[],
  { messages, person }: { readonly messages: readonly ItemMessage[]; readonly person: string },
): readonly StoredMessage[] {
  const own = removed.filter(({ author }) => mayRetry(person, author));
  if (own.length === removed.length) return removed;
  const asked = messages.filter(({ role }) => speakerNamed(role) !== 'system');
  if (!isOnlyWords(itemsOf(asked))) return removed;
  const pairs = withMatches([], { originals: removed, added: asked });
  const hasNewWords = new Set(pairs.map(({ index }) => index)).size < asked.length;
  if (hasNewWords) return removed;
  const seqs = new Set(pairs.map(({ seq }) => seq));
  const repeated = removed.filter(({ seq }) => seqs.has(seq));
  return isOfOneOther(repeated, person) ? own : removed;
}

interface Earlier {
  /** Messages that earlier turns have removed, newest first. */
  readonly removed: readonly StoredMessage[];
  readonly current: readonly StoredMessage[];
}

/**
 * Adds pairs for messages that earlier turns removed and this request sends again, as when a
 * program goes back to an earlier branch. A removed message whose text is still in the log is
 * skipped: it may be the original of that current message, not of the new one.
 */
export function withReturning(
  copies: Copies,
  added: readonly NewMessage[],
  { removed, current }: Earlier,
): Copies {
  const taken = new Set(keysOf(current).map(({ key }) => key));
  const free = removed.filter((message) => keysOf([message]).every(({ key }) => !taken.has(key)));
  return withMatches(copies, { originals: free, added });
}

interface Candidates {
  readonly originals: readonly StoredMessage[];
  readonly added: readonly NewMessage[];
}

/**
 * Pairs the messages that `known` lacks: first those with equal ids, then those with equal texts.
 */
function withMatches(known: Copies, { originals, added }: Candidates): Copies {
  if (originals.length === 0) return known;
  const byId = new Map(originals.map((original) => [original.id, original]));
  const paired = new Set(known.map(({ index }) => index));
  const named = added.flatMap((message, index) => {
    if (message.id === undefined || paired.has(index)) return [];
    const original = byId.get(message.id);
    return original && sharesText(message, original) ? [{ index, seq: original.seq }] : [];
  });
  const taken = new Set(named.map(({ seq }) => seq));
  const others = originals.filter(({ seq }) => !taken.has(seq));
  return withEqualTexts([...known, ...named], { originals: others, added });
}

/** Equal texts are paired in their order, unless their messages have different ids. */
function withEqualTexts(known: Copies, { originals, added }: Candidates): Copies {
  const paired = new Set(known.map(({ index }) => index));
  const sources = [...originals, ...originals.flatMap(otherSpokenChoices)];
  const byKey = Map.groupBy(keysOf(sources).toReversed(), ({ key }) => key);
  const found = keysOf(added).flatMap(({ key, owner: index }) => {
    if (paired.has(index)) return [];
    const queue = byKey.get(key) ?? [];
    const original = sources[queue.at(-1)?.owner ?? -1];
    if (original === undefined) return [];
    if (!mayShareId(original.id ?? '', added[index]?.id ?? '')) return [];
    queue.pop();
    return [{ index, seq: original.seq }];
  });
  return [...known, ...found].toSorted((a, b) => a.index - b.index);
}

function sharesText(a: ItemMessage, b: ItemMessage): boolean {
  const keys = new Set(keysOf([a]).map(({ key }) => key));
  return keysOf([b]).some(({ key }) => keys.has(key));
}

/**
 * The other spoken choices of an answer, as messages with the answer's seq. Its receipt stores
 * their transcripts, so the answer counts as the original of a message that repeats any of them.
 */
function otherSpokenChoices(answer: StoredMessage): StoredMessage[] {
  return Object.entries(choicesIn(answer)?.transcripts ?? {})
    .filter(([id]) => id !== audioId(answer))
    .map(([, text]) => ({ ...answer, parts: [{ type: 'text', text }] }));
}

/**
 * The comparison keys of messages, each with its message's index. A message with only reasoning has
 * no item keys (history.ts), so it is compared by its parts.
 */
function keysOf(messages: readonly ItemMessage[]): { key: string; owner: number }[] {
  return messages.flatMap((message, owner) => {
    const keys = itemKeysOf([message]);
    if (keys.length === 0) return { key: valueKey(message.parts), owner };
    return keys.map((key) => ({ key, owner }));
  });
}
