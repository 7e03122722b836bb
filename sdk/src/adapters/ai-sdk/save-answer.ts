/** Saves an answer directly behind its question, once, and only while that question is unchanged. */
import type { ToolSet, UIMessage, UIMessageChunk } from 'ai';
import type { Context } from '../../client/context.ts';
import { retryRaces } from '../history.ts';
import { saveRest, type Report } from '../oversize.ts';
import type { Message, NewMessage } from '../../client/types.ts';
import { indexOf, readLog } from './log.ts';
import { fromUi, jsonOf, NO_WINDOW, WINDOW, type WindowName } from './messages.ts';
import { toMessage } from './response.ts';

/** All that another server needs to save an answer from its chunks. It is the draft's metadata. */
export interface Placement extends WindowName {
  /** Id of the question, or of the answer that is continued. */
  readonly anchor: string;
  /** Digest of the anchor's content. */
  readonly digest: string;
}

export async function placementOf(anchor: UIMessage, window: WindowName): Promise<Placement> {
  return { anchor: anchor.id, digest: await digestOf(anchor), ...window };
}

export async function digestOf({ id, role, parts }: UIMessage): Promise<string> {
  const bytes = new TextEncoder().encode(jsonOf({ id, role, parts }));
  return btoa(String.fromCharCode(...new Uint8Array(await crypto.subtle.digest('SHA-256', bytes))));
}

/** The answer; null if the chat has no place for it any more. An answer without content is not stored. */
export function saveAnswer(
  chat: Context,
  { anchor, digest, version, ui_steps }: Placement,
  chunks: readonly UIMessageChunk[],
  { tools, report }: { readonly tools?: ToolSet | undefined; readonly report?: Report } = {},
): Promise<UIMessage | null> {
  return retryRaces(async () => {
    const log = await readLog(chat, [anchor]);
    const at = indexOf(log, anchor);
    const entry = log.entries[at];
    if (entry === undefined || (await digestOf(entry.message)) !== digest) return null;
    const answer = await toMessage(chunks, entry.message);
    if (answer.parts.every(({ type }) => type === 'step-start')) return answer;
    const message = await fromUi(answer, {
      tools,
      window: { version, ...(ui_steps && { ui_steps }) },
    });
    const if_version = log.version;
    if (answer.id === anchor) {
      await saveRest([message], (own) => chat.append(own, { if_version, upsert: true }), report);
      return answer;
    }
    const next =
      log.entries.slice(at + 1).find((each) => each.message.role === 'user')?.seq ?? Infinity;
    // Messages without an id are notes of the application, not answers of this store.
    const between = log.stored.filter(({ seq }) => seq > entry.seq && seq < next);
    if (between.some(({ role, id }) => role === 'assistant' && id != null)) return null;
    const later = log.stored.filter(({ seq }) => seq >= next).map(moved);
    const write = (messages: readonly NewMessage[]) =>
      later.length === 0
        ? chat.append(messages, { if_version })
        : chat.rewind(next - 1, messages, { if_version });
    await saveRest([message, ...later], write, report);
    return answer;
  });
}

/** Thinking in a moved message was written without the answer that now comes before it. */
function moved({ id, role, parts, metadata }: Message): NewMessage {
  const hasThinking = parts.some(({ type }) => /reasoning|thinking/.test(type));
  const window = hasThinking ? { [WINDOW]: { version: NO_WINDOW } } : {};
  return { id: id ?? undefined, role, parts, metadata: { ...metadata, ...window } };
}
