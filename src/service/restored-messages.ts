/**
 * Changes of messages that only the archive has. The state machine refuses such a change and names the messages that it lacks; they
 * are read from the archive, restored in hot storage, and the change is proposed again.
 */
import { contextLost, joinRow, type ArchiveReads } from '../../archiver/index.ts';
import { countOf } from '../base/seq-ranges.ts';
import type { CommandOf, Reply } from '../contexts/index.ts';
import { ApiError, PERMANENT_SECONDS } from '../base/errors.ts';
import { notApplied } from '../queries/index.ts';

type Restored = Omit<CommandOf<'restore_messages'>, 'type' | 'context'>;
type Needed = Extract<Reply, { readonly code: 'rows_needed' }>;

/** Proposals of one change. A rewind learns in steps which messages its window had, a refill how many fit. */
const ATTEMPTS = 16;
/** Bounds of one restore command, so that other writes of the group need not wait for it. */
const COMMAND_BYTES = 256 * 1024;
const COMMAND_MESSAGES = 1000;
/** Messages that are restored for one change at a time: about as many as a window with a policy can hold. */
const MESSAGES_MAX = 32_768;

interface RestoreOptions {
  readonly archive: ArchiveReads;
  /** In the time of performance.now(). */
  readonly deadline: number;
  /** Proposes the change again. */
  readonly repeat: () => Promise<Reply>;
  readonly restore: (restored: Restored) => Promise<Reply>;
  /** Brings all rows of a cold context back. */
  readonly thaw: (needed: Extract<Reply, { readonly code: 'image_needed' }>) => Promise<void>;
}

/** Restores what the `first` reply lacks, and repeats the change until it lacks nothing. Throws ApiError; the change is then not applied. */
export async function restoreAndRepeat(id: string, first: Reply, options: RestoreOptions): Promise<Reply> {
  const { deadline } = options;
  let hasMissed = false;
  for (let attempt = 1; ; attempt++) {
    const reply = attempt === 1 ? first : await options.repeat();
    if (reply.ok || attempt === ATTEMPTS || performance.now() > deadline) return reply;
    try {
      if (reply.code === 'image_needed') await options.thaw(reply);
      else if (reply.code !== 'rows_needed') return reply;
      else if (reply.isOptional === true) await restoreOrPostpone(id, reply, options);
      else await restoreAll(id, reply, options);
    } catch (error) {
      // A purge may have taken the rows since the reply. They are lost only if the next one needs them too.
      const isMissing = error instanceof ApiError && error.retryAfterSeconds === PERMANENT_SECONDS;
      if (hasMissed || !isMissing) throw error;
      hasMissed = true;
    }
  }
}

/** A refill must not fail its append: the archive gets half of the time that is left, and after a failure the refill waits. */
async function restoreOrPostpone(id: string, needed: Needed, options: RestoreOptions): Promise<void> {
  try {
    await restoreAll(id, needed, { ...options, deadline: (performance.now() + options.deadline) / 2 });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    await options.restore({ messages: [], erasedVersion: needed.erasedVersion }).catch((failure: unknown) => {
      throw notApplied(failure);
    });
  }
}

async function restoreAll(id: string, { ranges, erasedVersion, incarnation, isLost }: Needed, { archive, restore, deadline }: RestoreOptions): Promise<void> {
  if (isLost === true) throw contextLost(id);
  const count = countOf(ranges);
  if (count > MESSAGES_MAX) {
    throw new ApiError('payload_too_large', `This change needs ${count} archived messages in hot storage again, and at most ${MESSAGES_MAX} are restored. Nothing was applied. Choose a later message, or use a new context.`, { outcome: 'not_applied' });
  }
  let messages: Restored['messages'][number][] = [];
  let bytes = 0;
  for (let i = 0; i < ranges.length; i += 2) {
    const end = ranges[i + 1] ?? 0;
    for (let from = ranges[i] ?? 0; from < end; ) {
      const page = await archive.page({ context: id, incarnation }, { from, to: Math.min(end, from + COMMAND_MESSAGES - messages.length) - 1, bytesMax: COMMAND_BYTES - bytes }, deadline - performance.now());
      if (!page.ok) throw new ApiError(page.code, page.message, { outcome: 'not_applied' }, page.retryAfterSeconds);
      for (const message of page.value) {
        messages.push({ seq: message.seq, row: joinRow(message) });
        bytes += message.body.length;
      }
      from += page.value.length;
      if (messages.length < COMMAND_MESSAGES && bytes < COMMAND_BYTES && from === end) continue;
      await restore({ messages, erasedVersion, incarnation });
      messages = [];
      bytes = 0;
    }
  }
  if (messages.length > 0) await restore({ messages, erasedVersion, incarnation });
}
