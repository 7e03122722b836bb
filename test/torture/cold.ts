/**
 * Steps that leave a conversation alone until it cools. No answer tells its phase, so they watch
 * the statements that reach Postgres.
 */
import { storedId } from '../../src/contexts/index.ts';
import { awaitErasures, checkRead } from './checks.ts';
import type { Conversation } from './model.ts';
import { GRACE_MS } from './site.ts';
import type { Writer } from './writer.ts';

/** Nothing cools before the upgrade, soon after a draft, or during some faults. */
const REST_MS = 15_000;
const POLL_MS = 200;

const READ_PAGES = 'SELECT manifest FROM fastpaca_images';
const ADD_PAGES = 'INSERT INTO fastpaca_image_pages';

/** The id as a parameter of a statement: after its length, so that no longer id matches. */
function parameterOf({ tenant }: Writer, chat: Conversation): string {
  const id = storedId(tenant, chat.id);
  return String.fromCharCode(id.length) + id;
}

/** Reads until the statement arrives. False if it does not. */
async function rest(writer: Writer, chat: Conversation, statement: { hasArrived(): boolean }) {
  const end = performance.now() + REST_MS;
  while (!statement.hasArrived() && performance.now() < end) {
    await checkRead(writer, chat, 'log');
    await writer.journal.sleep(POLL_MS);
  }
  return statement.hasArrived();
}

/** Appends a file. Returns whether a node has then read the conversation from its image. */
export async function becomesCold(writer: Writer, chat: Conversation): Promise<boolean> {
  await writer.append(chat, [true]);
  const read = writer.site.archive.watch([READ_PAGES, parameterOf(writer, chat)]);
  const isCold = await rest(writer, chat, read).finally(read.end);
  if (isCold) writer.journal.count('cold conversation read');
  return isCold;
}

/**
 * Appends a message, and runs `write` after a node has read the rows for an image: before the pages
 * reach Postgres, or within their grace.
 */
async function overtakeImage(writer: Writer, chat: Conversation, write: () => Promise<void>) {
  await writer.append(chat, [false]);
  const holds = writer.dice.chance(0.5);
  const pages = writer.site.archive.watch([ADD_PAGES, parameterOf(writer, chat)], { holds });
  if (await rest(writer, chat, pages)) await write();
  pages.end();
  // The next write would end the cooling too, and hide that this one has not.
  await writer.journal.sleep(GRACE_MS + 5 * POLL_MS);
  await checkRead(writer, chat, 'log');
}

export function editWhileCooling(writer: Writer, chat: Conversation): Promise<void> {
  return overtakeImage(writer, chat, async () => {
    await writer.edit(chat, chat.state.lastSeq);
    writer.journal.count('write overtakes an image');
  });
}

/** The pages have the message. The archive's erasure waits for their transaction. */
export async function eraseWhileCooling(writer: Writer, chat: Conversation): Promise<void> {
  await overtakeImage(writer, chat, async () => {
    await writer.eraseMessage(chat, chat.state.lastSeq);
    writer.journal.count('erasure overtakes an image');
  });
  await awaitErasures(writer, chat);
}

export async function eraseInCold(writer: Writer, chat: Conversation): Promise<void> {
  if (!(await becomesCold(writer, chat))) return;
  await writer.eraseMessage(chat, chat.state.lastSeq);
  writer.journal.count('cold conversation returns');
  await awaitErasures(writer, chat);
  writer.journal.count('erasure in a cold conversation');
}
