/**
 * Checks what a cut takes from the store, such as a summary and recalled passages. If the program
 * sends its whole history, none of that may bring back what the program has changed or deleted.
 */
import { isDeepStrictEqual } from 'node:util';
import { nullIfUnreadable } from '../../base/errors.ts';
import { mayBeWide, stringFrom, type JsonObject } from '../../base/json.ts';
import type { WireMessage } from '../../ingest/index.ts';
import { readableText } from '../../messages/message-texts.ts';
import { quotedText } from '../../messages/quoted-text.ts';
import { valueKey } from '../../messages/turns.ts';
import { itemsOfMessage, type ItemMessage } from '../../providers/index.ts';
import type { ModelCall } from '../call.ts';
import type { StoredConversation } from '../find/stored-conversation.ts';
import type { Window } from '../protocols/protocol.ts';
import { historyOf } from './when-to-use-summary.ts';

/** The unindented start of a passage, up to its text (src/ranking/passage-text.ts). */
const LABEL = /^\S[^\n]*?: /;
const FILE_FIELDS = ['image_url', 'file_data', 'file_url', 'file_id'];
const NOT_OF_TEXT = /[\s…\ufffc]|\[file\]/g;

/** Whether the summary with this text was made of the request's history. Throws ApiError. */
export async function isSummaryOf(
  request: readonly ItemMessage[],
  text: string,
  { conversation, isLogged }: { conversation: StoredConversation; isLogged: boolean },
): Promise<boolean> {
  if (isLogged) return true;
  const stored = await conversation.summaries({ readsReceipts: true }).catch(nullIfUnreadable);
  // The window was read earlier, and may have had another summary.
  if (stored?.shown === undefined || !bare(text).endsWith(bare(stored.shown.text))) return false;
  return historyOf(request).startsWith(stored.shown.source);
}

/**
 * Whether the request has the text of all recalled passages. A history may count as equal to the log
 * although the program has changed the input of a tool call, or a document.
 */
export function hasPassages(request: readonly ItemMessage[], recalled: string): boolean {
  const sent = bare(request.map(({ parts }) => quotedText(readableText(parts))).join(''));
  const passages = recalled.split(/\n(?! )/).filter((passage) => LABEL.test(passage));
  const lines = passages.flatMap((passage) => passage.replace(LABEL, '').split('\n'));
  return lines.every((line) => sent.includes(bare(line)));
}

/**
 * Whether the window has a tool's input, a file or a recalled passage that the request's whole
 * history lacks. The log can be outdated in these, because its comparison with a request ignores
 * them (plan/history.ts).
 */
export function hasOutdated(window: Window, { protocol, body }: ModelCall): boolean {
  const { recalled, changed = [] } = window.fields;
  // Most windows end as the request does, and those messages need no normal form.
  const isSent = (message: WireMessage, i: number): boolean => {
    const sent = body.messages.at(i - window.messages.length);
    if (sent === undefined) return false;
    return sent.json.equals(message.json) || isDeepStrictEqual(sent.value, message.value);
  };
  const unchanged = window.messages.filter((each, i) => !changed.includes(i) && !isSent(each, i));
  const shown =
    unchanged.length === 0 ? [] : protocol.messagesOf({ fields: {}, messages: unchanged });
  const stored = uncomparedIn(shown);
  if (stored.length === 0 && !recalled?.text) return false;
  const request = protocol.messagesOf(body);
  if (recalled?.text && !hasPassages(request, recalled.text)) return true;
  return !new Set(stored).isSubsetOf(new Set(uncomparedIn(request)));
}

/** The inputs of the messages' tool calls and their files, in a form that ignores their spelling. */
function uncomparedIn(messages: readonly ItemMessage[]): string[] {
  const items = messages
    .filter(({ parts }) => parts.some(({ type }) => type !== 'text'))
    .flatMap((message) => itemsOfMessage(message, { isPlain: true }));
  return items.flatMap(({ arguments: input, content }) => {
    if (typeof input === 'string') return mayBeWide(input) ? input : valueKey(parsed(input));
    const parts: JsonObject[] = Array.isArray(content) ? content : [];
    return parts.flatMap((part) =>
      FILE_FIELDS.flatMap((name) => stringFrom(part[name] ?? '') || []),
    );
  });
}

function parsed(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch {
    return json;
  }
}

function bare(text: string): string {
  return text.replaceAll(NOT_OF_TEXT, '');
}
