/** Saves a whole list of messages, merged with the turns that other writers have added. */
import type { UIMessage } from 'ai';
import type { Context } from '../../client/context.ts';
import { saveRest } from '../oversize.ts';
import type { NewMessage } from '../../client/types.ts';
import { checkSeen, invalid, readLog, retryRaces, unseenConflict, type ChatLog } from './log.ts';
import { fromUi, jsonOf, NO_WINDOW, withFailedCalls } from './messages.ts';

type List = readonly UIMessage[];

export async function saveList(chat: Context, list: List, seen?: readonly string[]): Promise<void> {
  checkSeen(seen);
  if (byId(list).size < list.length) {
    throw invalid('messages', 'Two messages have the same id. Give each its own.');
  }
  let guessed: List | undefined;
  await retryRaces(async () => {
    const log = await readLog(chat);
    const stored = log.entries.map(({ message }) => message);
    // Decided once: messages that arrive during the save are never removed.
    const removable = seen ?? (guessed ??= removedBy(list, stored)).map(({ id }) => id);
    await write(chat, log, { list, merged: merge(list, stored, new Set(removable)) });
  });
  // An edit of an earlier turn and a stale tab send the same list, so neither can be refused.
  const questions = guessed?.filter(isQuestion).map(({ id }) => id) ?? [];
  if (questions.length === 0) return;
  console.warn(
    `fastpaca: saveChat removed the questions ${JSON.stringify(questions)} from ${JSON.stringify(chat.id)}. ` +
      'They stay in the log (include=all). Pass "seen" to keep the turns of other tabs.',
  );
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
  { entries, version }: ChatLog,
  { list, merged }: { readonly list: List; readonly merged: List },
): Promise<void> {
  // A message that stands for several is replaced with all that follow.
  const differs = entries.findIndex(
    ({ message, isJoined }, i) =>
      message.id !== merged[i]?.id || (isJoined && message !== merged[i]),
  );
  const kept = differs === -1 ? entries.length : differs;
  const known = byId(entries.map(({ message }) => message));
  // The model that wrote these did not see the messages that now come before them.
  const rest = merged.slice(kept).map((message, i): NewMessage => {
    const isMoved = known.has(message.id) || message.id !== list[kept + i]?.id;
    return fromUi(message, isMoved ? NO_WINDOW : undefined);
  });
  let if_version = version;
  for (const [i, { seq, message: old }] of entries.slice(0, kept).entries()) {
    const message = merged[i];
    if (message === undefined || message === old) continue;
    const edited = fromUi(message);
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

function byId(list: List): ReadonlyMap<string, UIMessage> {
  return new Map(list.map((message) => [message.id, message]));
}
