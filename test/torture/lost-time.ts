/**
 * Users who write just before a standby falls behind, because chance would seldom put an erasure
 * into the lost seconds. By then their conversations are mostly trimmed and cold.
 */
import { awaitErasures, checkContext, checkRead } from './checks.ts';
import type { Conversation } from './model.ts';
import { retire } from './workload.ts';
import type { Writer } from './writer.ts';

const POLL_MS = 50;
const READ_MS = 300;
const SIX_TEXTS = Array.from({ length: 6 }, () => false);

type Step = (writer: Writer, chat: Conversation) => Promise<void>;

/** By the user who takes them. */
export const LOST_TIME_STEPS: Readonly<Record<string, Step>> = {
  abe: (writer, chat) => writer.append(chat, SIX_TEXTS),
  edd: (writer, chat) => writer.edit(chat, 1),
  era: (writer, chat) => writer.eraseMessage(chat, 1),
  pam: (writer, chat) => writer.purge(chat),
};

export async function writeInLostTime(writer: Writer, step: Step, isOver: () => boolean) {
  const { journal, site } = writer;
  while (!isOver()) {
    const chat = await writer.create(false);
    await writer.append(chat, [true, ...SIX_TEXTS]);
    while (!site.phase.isFailoverNear) {
      if (isOver()) return;
      await writer.settle();
      await journal.sleep(POLL_MS);
    }
    await step(writer, chat);
    if (chat.state.status === 'purged') {
      writer.forgetPurged();
      continue;
    }
    // Readers must notice neither the rollback nor its repair.
    while (!site.phase.isCalm) {
      await checkContext(writer, chat);
      await checkRead(writer, chat, 'log');
      await journal.sleep(READ_MS);
    }
    await awaitErasures(writer, chat);
    await retire(writer, chat, false);
  }
}
