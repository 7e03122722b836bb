/**
 * A program that sends a whole history stores the words of others again, after a rewind or as
 * copies. They stay their author's, or the erasure of that person would miss them.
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

/** Messages before a missing one. A few attempts restore all that a search for askers reads. */
const RESTORED_AT_ONCE = 1024;
/** Bytes of large texts that one command reads. Further ones are compared by their digests. */
const LARGE_BYTES_MAX = 16 * 1024 * 1024;

/** A turn of the gateway says which of its messages are copies. */
export function withAuthorsOfCopies(target: Target, turn: TurnChanges, hot: Rows): TurnChanges {
  const { append, copies } = turn;
  if (append === null || copies.length === 0) return turn;
  const seqs = new Map(copies.map(({ index, seq }) => [index, seq]));
  const messages = asCopies(target, append.messages, { hot, originalOf: (i) => seqs.get(i) });
  return { ...turn, append: { ...append, messages } };
}

/** A rewind may append messages that it takes back. `hot` notes the rows that only the archive has. */
export function withAuthorsOfRewound(
  target: Target,
  command: CommandOf<'append'>,
  hot: Rows,
): readonly NewMessage[] {
  const { config, commandFormat = 0 } = target;
  const { messages, erase } = command;
  if (!mayChangeAuthors(config.ownership ?? UNOWNED, messages)) return messages;
  const keepsAll = hasRule(commandFormat, 'allCopiesKeepAuthors');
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
  { rows, context, config, commandFormat = 0 }: Target,
  messages: readonly NewMessage[],
  { hot, originalOf }: Copying,
): NewMessage[] {
  const { ownership = UNOWNED } = config;
  const originals = new Originals({ rows: withTurnsRestored(rows, hot), context, ownership });
  const carriesAskers = hasRule(commandFormat, 'carriedAskers');
  return messages.map((message, index) => {
    const seq = originalOf(index);
    if (seq === undefined) return message;
    const row = decodeMessageRow(hot.get('message', context, seq));
    const author = row === null ? '' : personOf(row, ownership);
    return { ...message, author, ...(carriesAskers && { carried: originals.askersOf(seq, row) }) };
  });
}

/**
 * The search for an answer's askers stops at a message that only the archive has. So that one is
 * asked for together with those before it, and the command's next attempt has the whole turn.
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
  const { rows, context, header, commandFormat = 0 } = target;
  const isByJson = hasRule(commandFormat, 'sameAsJson');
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

/** A row has a large text by the digest of its spelling, so the text itself must be compared. */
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
