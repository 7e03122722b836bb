/** Saves a whole list of messages, merged with the turns that other writers have added. */
import type { ToolSet, UIMessage } from 'ai';
import type { Context } from '../../client/context.ts';
import { retryRaces } from '../history.ts';
import { saveRest } from '../oversize.ts';
import type { NewMessage } from '../../client/types.ts';
import { checkSeen, invalid, readLog, unseenConflict, type ChatLog } from './log.ts';
import { fromUi, jsonOf, NO_WINDOW, UNSEEN, withFailedCalls } from './messages.ts';

type List = readonly UIMessage[];

/** Begins the stand-in for an empty id, which `toUIMessageStream` gives without `generateMessageId`. */
const NO_ID = '\0';

export interface ListOptions {
  readonly seen?: readonly string[] | undefined;
  readonly tools?: ToolSet | undefined;
  /** Ids of messages whose metadata the caller has not changed, so the stored one is newer. */
  readonly untouched?: ReadonlySet<string>;
}

export async function saveList(
  chat: Context,
  messages: List,
  { seen, tools, untouched }: ListOptions,
): Promise<void> {
  checkSeen(seen);
  const given = messages.map((each, i) => (each.id ? each : { ...each, id: NO_ID + i }));
  if (byId(given).size < given.length) {
    throw invalid('messages', 'Two messages have the same id. Give each its own.');
  }
  let [removable, guessed]: [typeof seen, List] = [seen, []];
  await retryRaces(async () => {
    const log = await readLog(chat);
    const { list: named, stored } = identify(
      given,
      log.entries.map(({ message }) => message),
    );
    const known = byId(stored);
    const list = named.map((each) => withStoredFields(each, known.get(each.id), untouched));
    // Decided once: messages that arrive during the save are never removed.
    removable ??= idsOf((guessed = leftOutBy(list, stored, log) ?? removedBy(list, stored)));
    await write(chat, log, { list, merged: merge(list, stored, new Set(removable)), tools });
  });
  // An edited or shortened chat and a stale tab send the same list, so neither can be refused.
  const questions = idsOf(guessed.filter(isQuestion));
  if (questions.length === 0) return;
  console.warn(
    `fastpaca: saveChat removed the questions ${JSON.stringify(questions)} from ${JSON.stringify(chat.id)}. ` +
      'They stay in the log (include=all). Pass "seen" to keep the turns of other tabs.',
  );
}

/**
 * Gives a message without an id that of its counterpart: the one of the same role behind the same
 * message. A page names an answer itself if the server does not.
 */
function identify(given: List, log: List): { readonly list: List; readonly stored: List } {
  const [list, stored] = [[...given], [...log]];
  const ids = new Set(idsOf(given));
  const places = new Map(log.map(({ id }, i) => [id, i]));
  const isUnnamed = ({ id }: UIMessage): boolean => id.startsWith(NO_ID) || /^seq-\d+$/.test(id);
  let next = 0;
  for (const [i, message] of given.entries()) {
    const at = places.get(message.id) ?? next;
    const old = log[at];
    next = at + 1;
    if (old?.id === message.id) continue;
    // Another answer that ends the list before the chat's end is a regeneration.
    const mayDiffer = message.role === 'assistant' && (next === log.length || i < list.length - 1);
    if (old?.role !== message.role || ids.has(old.id)) next = log.length;
    else if (isUnnamed(message) && isSame(old, message)) list[i] = { ...message, id: old.id };
    else if (isUnnamed(old) && (mayDiffer || isSame(old, message)))
      stored[at] = { ...old, id: message.id };
    else next = log.length;
  }
  return { list, stored };
}

/**
 * Stored messages that an up-to-date list leaves out; null if it lacks the newest one.
 * A tab that wrote the newest message still lacks those that it had not seen then.
 */
function leftOutBy(list: List, stored: List, log: ChatLog): List | null {
  const given = byId(list);
  if (!given.has(stored.at(-1)?.id ?? '')) return null;
  const unseen = new Set(unseenByNewest(log));
  let isUnseen = false;
  return stored.filter(({ id, role }) => {
    // The answer to such a question may have come later, or under another id.
    isUnseen = unseen.has(id) || (isUnseen && role === 'assistant');
    return !given.has(id) && !isUnseen;
  });
}

function unseenByNewest({ stored }: ChatLog): string[] {
  const ids = stored.at(-1)?.metadata[UNSEEN];
  return Array.isArray(ids) ? ids : [];
}

/** Stored messages that the list takes back, judged by its shape. Throws if that is in doubt. */
function removedBy(list: List, stored: List): List {
  const [given, known] = [byId(list), byId(stored)];
  const missing = stored.filter(({ id }) => !given.has(id));
  if (missing.length === 0) return [];
  const tail = stored.slice(stored.findLastIndex(({ id }) => given.has(id)) + 1);
  const added = list.filter(({ id }) => !known.has(id));
  const changed = list.filter((each) => known.has(each.id) && !isSame(known.get(each.id), each));
  const edited = changed.find(isQuestion);
  if (edited !== undefined) {
    // Otherwise the list has an older text of a question that another writer has edited.
    if (edited === list.findLast(isQuestion)) return tail;
    throw unseenConflict(missing);
  }
  if (added.some(isQuestion)) return [];
  // Another answer to the same question is a regeneration.
  if (added.length > 0) return tail[0]?.role === 'assistant' ? tail : [];
  const isContinued = changed.some((each) => each === list.at(-1));
  if (isContinued) return [];
  const between = missing.slice(0, missing.length - tail.length);
  if (between.some(isQuestion)) throw unseenConflict(between);
  return missing;
}

/** The list with the stored messages that stay. New answers stay directly behind their questions. */
function merge(list: List, stored: List, removable: ReadonlySet<string>): List {
  const [given, known] = [byId(list), byId(stored)];
  const keptBehind = new Map<string, UIMessage[]>();
  let waiting: UIMessage[] = [];
  let run = waiting;
  for (const message of stored) {
    if (given.has(message.id)) keptBehind.set(message.id, (run = []));
    else if (!removable.has(message.id)) run.push(message);
  }
  const merged: UIMessage[] = [];
  for (const message of list) {
    const old = known.get(message.id);
    if (old !== undefined || message.role !== 'assistant') merged.push(...waiting.splice(0));
    merged.push(old !== undefined && isSame(old, message) ? old : message);
    waiting = keptBehind.get(message.id) ?? waiting;
  }
  return [...merged, ...waiting];
}

async function write(
  chat: Context,
  log: ChatLog,
  { list, merged, tools }: { readonly list: List; readonly merged: List } & ListOptions,
): Promise<void> {
  const { entries, version } = log;
  // A message that stands for several is replaced with all that follow.
  const differs = entries.findIndex(
    ({ message, isJoined }, i) =>
      message.id !== merged[i]?.id || (isJoined && message !== merged[i]),
  );
  const kept = differs === -1 ? entries.length : differs;
  const known = byId(entries.map(({ message }) => message));
  const given = byId(list);
  const last = merged.at(-1);
  const unseen = given.has(last?.id ?? '')
    ? idsOf(merged).filter((id) => !given.has(id))
    : [...unseenByNewest(log), ...idsOf(list).filter((id) => !known.has(id))];
  const toStored = (message: UIMessage, isMoved: boolean): Promise<NewMessage> =>
    fromUi(message.id.startsWith(NO_ID) ? { ...message, id: '' } : message, {
      tools,
      // The model that wrote it did not see the messages that now come before it.
      window: isMoved ? { version: NO_WINDOW } : undefined,
      unseen: message === last ? unseen.filter((id) => !id.startsWith(NO_ID)) : [],
    });
  const rest = await Promise.all(
    merged
      .slice(kept)
      .map((each, i) => toStored(each, known.has(each.id) || each.id !== list[kept + i]?.id)),
  );
  let if_version = version;
  for (const [i, { seq, message: old }] of entries.slice(0, kept).entries()) {
    const message = merged[i];
    if (message === undefined || message === old) continue;
    const edited = await toStored(message, false);
    const replace = ([by = edited]: readonly NewMessage[]) => chat.replace(seq, by, { if_version });
    if_version = (await saveRest([edited], replace)).version;
  }
  const first = entries[kept];
  if (first === undefined && rest.length === 0) return;
  await saveRest(rest, (messages) =>
    first === undefined
      ? chat.append(messages, { if_version })
      : chat.rewind(kept === 0 ? 0 : first.seq - 1, messages, { if_version }),
  );
}

/** A page's copy lacks the metadata that was patched since it loaded the message, such as a vote. */
export function withStoredFields(
  given: UIMessage,
  stored: UIMessage | undefined,
  untouched?: ReadonlySet<string>,
): UIMessage {
  if (!stored || !isSame(stored, { ...given, metadata: stored.metadata })) return given;
  if (untouched?.has(given.id)) return stored;
  if (!stored.metadata) return given;
  return { ...stored, metadata: { ...stored.metadata, ...(given.metadata as object) } };
}

/** Whether `given` is the stored message, as it is or as `loadChat` shows it. */
function isSame(stored: UIMessage | undefined, given: UIMessage): boolean {
  const json = jsonOf(given);
  return (
    stored !== undefined && (jsonOf(stored) === json || jsonOf(withFailedCalls(stored)) === json)
  );
}

function isQuestion({ role }: UIMessage): boolean {
  return role === 'user';
}

function idsOf(list: List): string[] {
  return list.map(({ id }) => id);
}

function byId(list: List): ReadonlyMap<string, UIMessage> {
  return new Map(list.map((message) => [message.id, message]));
}
