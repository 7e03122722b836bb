/**
 * Keeps refused and repeated writes out of the log where no later erasure would remove them. An
 * entry puts its content on the disk of every replica, even if it changes nothing. So the leader
 * tries such a command on its applied state first.
 */
import {
  apply,
  commandHead,
  decodeCommand,
  formatOf,
  hasContent,
  isFenced,
  newestFence,
  stampOf,
  typeOf,
  type Command,
  type ContextHeader,
  type Fence,
  type Reply,
  type Rows,
} from '../contexts/index.ts';
import { unpackCommand } from '../ingest/index.ts';
import { commandRows, TooLong } from './served-rows.ts';

interface Screening {
  /** The fences in the log that are not applied yet. */
  readonly proposed?: readonly Fence[];
  readonly costMax?: number;
}

/** The fence that a stamped command will set; else null. */
export function fenceIn(data: Uint8Array): Fence | null {
  const command = typeOf(data) === 'fence' ? decodeCommand(data) : null;
  if (command?.type !== 'fence') return null;
  return { hashes: command.hashes, atMs: stampOf(data), isFinal: command.isFinal };
}

/**
 * The reply to a command that may have erased content and would write nothing; else null.
 * Throws TooLong if the trial costs more than `costMax`.
 */
export function screen(
  stored: Rows,
  data: Uint8Array,
  { proposed = [], costMax = Number.MAX_SAFE_INTEGER }: Screening = {},
): Reply | null {
  const plain = unpackCommand(data);
  if (plain === null) return null;
  const { type, context, origin } = commandHead(plain);
  const isLate = origin !== undefined && origin.beganAt < newestFence(stored, proposed);
  const late = isLate ? decodeCommand(plain) : null;
  if (late !== null && isFenced(stored, { command: late, format: formatOf(plain) }, proposed))
    return { ok: false, code: 'write_fenced' };
  if (type === undefined || !hasContent(type)) return null;
  // A copy or a restore has another context's content, whose erasure does not clean this group.
  const isCopy = type === 'copy' || type === 'restore';
  const header = stored.header(context);
  const isSuspect = isCopy ? header?.status !== 'copying' : mayHaveHadErasure(header);
  const command = isSuspect ? decodeCommand(plain) : null;
  if (command === null || (header === undefined && creates(command))) return null;
  if (plain.length > costMax) throw new TooLong();
  // The trial gets no cache of heads, because that would keep the command's messages.
  const rows = commandRows(stored, costMax - plain.length);
  return replyToTrial(type, apply(rows, stampOf(data), command, formatOf(data)));
}

/** Null if the command belongs into the log. */
export function replyToTrial(
  type: Command['type'] | undefined,
  { reply, writes }: { readonly reply: Reply; readonly writes: readonly unknown[] },
): Reply | null {
  // A `draft_open` that writes nothing must still be logged, because its entry renews the draft.
  return writes.length > 0 || (type === 'draft_open' && reply.ok) ? null : reply;
}

/** Whether the command may create its context, whose own erasure would then remove the entry. */
function creates(command: Command): boolean {
  if (command.type === 'put') return !command.mustExist;
  return 'create' in command && command.create !== null;
}

function mayHaveHadErasure(header: ContextHeader | undefined): boolean {
  // The id may be a forgotten one (contexts/records/retention.ts).
  if (header === undefined) return true;
  return header.status === 'purged' || header.erasedVersion > 0 || header.restored !== undefined;
}
