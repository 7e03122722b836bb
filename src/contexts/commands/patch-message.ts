/** `patch_message` merges here, and not at the edge, so that concurrent patches keep each other's keys. */
import { encodeUtf8, textOf } from '../../base/codec.ts';
import { isObject, mergePatch, parseOr, valueEnd } from '../../base/json.ts';
import type { CommandOf } from '../records/commands.ts';
import { messageOf } from '../records/message.ts';
import { seqOfId } from '../records/message-ids.ts';
import { answer, refuse, type Outcome, type Target } from '../records/outcome.ts';
import { currentMessage } from '../records/past-messages.ts';
import { edit } from './append.ts';
import { HotRows } from './restore-messages.ts';

/** The highest FASTPACA_MAX_DEPTH. The merge is recursive. */
const DEPTH_MAX = 512;

export function patchMessage(target: Target, command: CommandOf<'patch_message'>): Outcome {
  const { context, header, config } = target;
  const { idText, bytesMax } = command;
  const patch = textOf(command.patchText);
  const isWhole = valueEnd(patch, 0, DEPTH_MAX) === patch.length;
  if (!isWhole || !isObject(parseOr(patch, null))) return refuse('invalid_command');
  const hot = new HotRows(target);
  const seq = command.seq === 0 ? seqOfId(hot, context, idText) : command.seq;
  const row = currentMessage(hot, context, seq)?.row;
  const missing = { ok: false, code: 'message_not_found', lastSeq: header.lastSeq } as const;
  if (row === undefined) return hot.refusal(header.window) ?? answer(missing);
  const message = messageOf(row);
  const metadataText = Uint8Array.from(encodeUtf8(mergePatch(textOf(message.metadataText), patch)));
  const growth = metadataText.length - message.metadataText.length;
  if (growth > 0 && row.metadataEnd - row.roleStart + growth > bytesMax)
    return answer({ ok: false, code: 'message_full', bytesMax });
  const fields = { seq, idText, ifVersion: -1, model: config.model, erase: false };
  return edit(target, { type: 'edit', context, ...fields, message: { ...message, metadataText } });
}
