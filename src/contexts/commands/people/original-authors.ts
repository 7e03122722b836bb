/**
 * Preserves the authors of copied messages. A client that sends a whole history may store other
 * people's messages again, after a rewind or as copies in a gateway turn. Each copy keeps the
 * author of its original. Otherwise the erasure of that author would miss the copy.
 */
import { seqsOf } from '../../../base/seq-ranges.ts';
import { MESSAGES_MAX } from '../../../messages/message-limits.ts';
import { contentKey, idKey, mayShareId } from '../../../messages/turns.ts';
import type { CommandOf, TurnChanges } from '../../records/commands.ts';
import { hasRule } from '../../records/format-rules.ts';
import { LargeTexts } from '../../records/large-texts.ts';
import { decodeMessageRow, messageOf, type NewMessage } from '../../records/message.ts';
import type { Target } from '../../records/outcome.ts';
import { personOf, UNOWNED, type Ownership } from '../../records/people/ownership.ts';
import { Removals } from '../../records/past-messages.ts';
import type { Rows } from '../../records/tables.ts';
import { bytesKey } from './earlier-rules.ts';
import { Originals } from './moved-answers.ts';

/**
 * How many earlier messages are requested from the archive together with a missing one. With this
 * batch size, a few attempts fetch everything that a search for askers can read.
 */
const RESTORED_AT_ONCE = 1024;
/**
 * Limit on the bytes of large texts that one command reads. Further texts are compared by digest.
 */
const LARGE_BYTES_MAX = 16 * 1024 * 1024;

/** Gives the copies in a gateway turn their original authors. `turn.copies` lists the copies. */
export function withAuthorsOfCopies(target: Target, turn: TurnChanges, hot: Rows): TurnChanges {
  const { append, copies } = turn;
  if (append === null || copies.length === 0) return turn;
  const seqs = new Map(copies.map(({ index, seq }) => [index, seq]));
  const messages = asCopies(target, append.messages, { hot, originalOf: (i) => seqs.get(i) });
  return { ...turn, append: { ...append, messages } };
}

/**
 * Gives a rewind's new messages their original authors, where they repeat messages that the rewind
 * removes. `hot` records the rows that were needed but are only in the archive.
 */
export function withAuthorsOfRewound(
  target: Target,
  command: CommandOf<'append'>,
  hot: Rows,
): readonly NewMessage[] {
  const { config, format } = target;
  const { messages, erase } = command;
  if (!mayChangeAuthors(config.ownership ?? UNOWNED, messages)) return messages;
  const keepsAll = hasRule(format, 'allCopiesKeepAuthors');
  if (erase && !keepsAll) return messages;
  const rows = keepsAll ? hot : target.rows;
  const seqs = originalsOf({ ...target, rows }, command);
  return asCopies(target, messages, { hot: rows, originalOf: (i) => seqs[i] });
}

interface Copying {
  readonly hot: Rows;
  /** The seq of the message that the one at this index repeats. */
  readonly originalOf: (index: number) => number | undefined;
}

/** Gives each copy the author of its original, and a nameless answer its askers. */
function asCopies(
  { rows, context, config, format }: Target,
  messages: readonly NewMessage[],
  { hot, originalOf }: Copying,
): NewMessage[] {
  const { ownership = UNOWNED } = config;
  const originals = new Originals({ rows: withTurnsRestored(rows, hot), context, ownership });
  const carriesAskers = hasRule(format, 'carriedAskers');
  return messages.map((message, index) => {
    const seq = originalOf(index);
    if (seq === undefined) return message;
    const row = decodeMessageRow(hot.get('message', context, seq));
    const author = row === null ? '' : personOf(row, ownership);
    return { ...message, author, ...(carriesAskers && { carried: originals.askersOf(seq, row) }) };
  });
}

/**
 * Wraps `rows` so that a message which is only in the archive is requested through `hot` together
 * with the messages before it. The search for an answer's askers stops at the first missing
 * message, so each retry of the command would otherwise fetch only one more message of the turn.
 */
function withTurnsRestored(rows: Rows, hot: Rows): Pick<Rows, 'get'> {
  const asked = new Set<number>();
  return {
    get(table, context, key) {
      const row = rows.get(table, context, key);
      if (row !== undefined || table !== 'message' || asked.has(Number(key))) return row;
      const oldest = Math.max(1, Number(key) - RESTORED_AT_ONCE);
      for (let seq = Number(key); seq >= oldest && !asked.has(seq); seq--) {
        asked.add(seq);
        hot.get(table, context, seq);
      }
      return undefined;
    },
  };
}

/**
 * For each message of a rewind, the seq of the same message among those that the rewind takes back.
 * Equal messages are paired by their ids, and else in their order.
 */
function originalsOf(target: Target, { messages, rewindTo }: CommandOf<'append'>) {
  const { rows, context, header, format } = target;
  const isByJson = hasRule(format, 'sameAsJson');
  const keyOf = isByJson ? jsonKeys(target) : bytesKey;
  const idOf = ({ idText }: NewMessage): string => (isByJson ? idKey(idText) : '');
  const removals = new Removals(rows, context);
  const taken = removals.firstCurrent(rewindTo + 1, header.lastSeq + 1, MESSAGES_MAX);
  const byKey = new Map<string, { seq: number; id: string }[]>();
  for (const seq of seqsOf(taken)) {
    const row = decodeMessageRow(rows.get('message', context, seq));
    if (row === null) continue;
    const message = messageOf(row);
    const key = keyOf(message);
    if (!byKey.has(key)) byKey.set(key, []);
    byKey.get(key)?.push({ seq, id: idOf(message) });
  }

  const sought = messages.map((each) => ({ id: idOf(each), among: byKey.get(keyOf(each)) ?? [] }));
  const byId = sought.map(({ id, among }) => takeFirst(among, (one) => id !== '' && one.id === id));
  return sought.map(({ id, among }, index) => {
    const original = byId[index] ?? takeFirst(among, (one) => mayShareId(one.id, id));
    return original?.seq;
  });
}

function mayChangeAuthors({ owner, hasAuthors }: Ownership, messages: readonly NewMessage[]) {
  if (hasAuthors) return messages.length > 0;
  return owner !== '' && messages.some(({ author = '' }) => author !== owner);
}

/**
 * Returns the function that computes a message's comparison key. A row refers to a large text by
 * the digest of its bytes, which differs between JSON encodings of the same text. So the text
 * itself is loaded and compared.
 */
function jsonKeys({ rows, context }: Target): (message: NewMessage) => string {
  const texts = new LargeTexts(rows, context);
  return ({ roleText, partsText }) => {
    const parts = texts.bytesRead < LARGE_BYTES_MAX ? texts.inline(partsText) : partsText;
    return contentKey(roleText, parts);
  };
}

function takeFirst<T>(list: T[], matches: (item: T) => boolean): T | undefined {
  const index = list.findIndex(matches);
  return index === -1 ? undefined : list.splice(index, 1)[0];
}
