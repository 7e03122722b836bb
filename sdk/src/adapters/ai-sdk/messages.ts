/** Converts between stored messages and UI messages of the AI SDK. */
import type { DynamicToolUIPart, ToolSet, UIMessage } from 'ai';
import { LAYOUT, sortedJson, textOf } from '../history.ts';
import type { HistoryMessage, Item, ItemPart } from '../history.ts';
import type { Message, NewMessage } from '../../client/types.ts';
import { joinOutputs, OUTPUTS, splitOutputs } from './model-outputs.ts';

/** Metadata field that names the window under which an answer was written. Pages never see it. */
export const WINDOW = 'fastpaca_window';
/** As the version of a window: no window of this chat was the request. */
export const NO_WINDOW = 0;
/** Metadata field with the ids of earlier messages that its writer did not have. Pages never see it. */
export const UNSEEN = 'fastpaca_unseen';
/** Metadata field of an answer that was saved in the middle of its tool loop. Pages never see it. */
export const CHECKPOINT = 'fastpaca_checkpoint';

/** The value of the field CHECKPOINT. */
export interface Checkpoint {
  /** Version of the writer's first window. */
  readonly version: number;
  /** Number of parts that the answer had before this writer. */
  readonly parts: number;
}

/** The value of the field WINDOW. */
export interface WindowName {
  readonly version: number;
  readonly ui_steps?: true | undefined;
}

/** String field that parts of the AI SDK have, by type. Other frameworks have parts of the same types. */
const FIELDS: Readonly<Record<string, string>> = {
  text: 'text',
  reasoning: 'text',
  file: 'url',
  'reasoning-file': 'url',
  custom: 'kind',
  'source-url': 'url',
  'source-document': 'title',
  'step-start': 'type',
  'steering-message': 'id',
};

export function isOwn({ role, parts, metadata }: Message): boolean {
  const isPart = (part: Message['parts'][number]): boolean =>
    part.type !== undefined &&
    typeof part[FIELDS[part.type] ?? (part.type.startsWith('data-') ? 'type' : 'state')] ===
      'string';
  return (
    ['system', 'user', 'assistant'].includes(role) &&
    metadata[LAYOUT] === undefined &&
    parts.every(isPart)
  );
}

export interface ChatEntry {
  readonly message: UIMessage;
  /** The first stored message that it stands for. */
  readonly seq: number;
  /** It stands for several. */
  isJoined: boolean;
  readonly checkpoint: Checkpoint | undefined;
}

/** The messages for a page. `pendingCalls`: calls of the last message stay open. */
export function toShown(stored: readonly HistoryMessage[], pendingCalls: boolean): UIMessage[] {
  return toChat(stored).map(({ message }, i, all) =>
    pendingCalls && i === all.length - 1 ? message : withFailedCalls(message),
  );
}

/** Stored messages as those of a chat. Answers, calls and results in other layouts are one message, as the AI SDK has them. */
export function toChat(stored: readonly HistoryMessage[]): readonly ChatEntry[] {
  const entries: ChatEntry[] = [];
  const calls = new Map<string, { readonly entry: ChatEntry; readonly part: DynamicToolUIPart }>();
  /** The last entry, if more can join it. */
  let answer: ChatEntry | null = null;
  let isAnswered = false;

  function begin({ id, seq, metadata }: Message, content: Omit<UIMessage, 'id'>): ChatEntry {
    const message = { id: id ?? `seq-${seq}`, ...content };
    const checkpoint = metadata[CHECKPOINT] as Checkpoint | undefined;
    const entry = { message, seq, isJoined: false, checkpoint };
    entries.push(entry);
    for (const part of callsOf(message)) calls.set(part.toolCallId, { entry, part });
    [answer, isAnswered] = [null, false];
    return entry;
  }

  function addAnswer(message: Message, parts: UIMessage['parts']): ChatEntry {
    answer ??= begin(message, { role: 'assistant', parts: [] });
    // A result ends its step.
    if (isAnswered) answer.message.parts.push({ type: 'step-start' });
    answer.message.parts.push(...parts);
    answer.isJoined ||= answer.seq !== message.seq;
    isAnswered = false;
    return answer;
  }

  function addItem(message: Message, item: Item): void {
    if (item.type === 'function_call') {
      const call = {
        toolName: item.name,
        toolCallId: item.call_id,
        input: JSON.parse(item.arguments),
      };
      const part: DynamicToolUIPart = { type: 'dynamic-tool', state: 'input-available', ...call };
      calls.set(item.call_id, { entry: addAnswer(message, [part]), part });
    } else if (item.type === 'function_call_output') {
      const { part, entry } = calls.get(item.call_id) ?? {};
      if (entry === undefined || part?.state !== 'input-available') return;
      const text = textOf(item.output);
      if (item.status === 'completed')
        Object.assign(part, { state: 'output-available', output: text });
      else Object.assign(part, { state: 'output-error', errorText: text });
      entry.isJoined ||= entry.seq !== message.seq;
      isAnswered = entry === answer;
    } else if (item.role === 'assistant') addAnswer(message, item.content.map(toPart));
    else begin(message, { role: item.role, parts: item.content.map(toPart) });
  }

  for (const message of stored) {
    if (message.items === undefined) begin(message, toUi(message));
    for (const item of message.items ?? []) addItem(message, item);
  }
  return entries;
}

/** Reverses `fromUi`. */
function toUi({ role, parts, metadata: stored }: Message): Omit<UIMessage, 'id'> {
  const { [WINDOW]: _, [UNSEEN]: __, [CHECKPOINT]: ___, [OUTPUTS]: outputs, ...metadata } = stored;
  const content = { role, parts: joinOutputs(parts as UIMessage['parts'], outputs) } as UIMessage;
  return Object.keys(metadata).length === 0 ? content : { ...content, metadata };
}

function toPart(part: ItemPart): UIMessage['parts'][number] {
  if ('text' in part) return { type: 'text', text: part.text };
  const fields: Readonly<Record<string, string | undefined>> = part;
  const { image_url, file_data, file_url, filename, file_id } = fields;
  const url = image_url ?? file_data ?? file_url ?? '';
  const mediaType =
    /^data:([^;,]+)/.exec(url)?.[1] ??
    (part.type === 'input_image' ? 'image/*' : 'application/pdf');
  return {
    type: 'file',
    mediaType,
    url,
    ...(filename === undefined ? {} : { filename }),
    ...(file_id === undefined ? {} : { providerReference: { openai: file_id } }),
  };
}

export interface Origin {
  readonly tools?: ToolSet | undefined;
  /** The window that the model was sent. Only reasoning depends on it. */
  readonly window?: WindowName | undefined;
  readonly unseen?: readonly string[] | undefined;
  readonly checkpoint?: Checkpoint | undefined;
}

export async function fromUi(
  message: UIMessage,
  { tools, window, unseen = [], checkpoint }: Origin = {},
): Promise<NewMessage> {
  const { id, role, metadata } = message;
  const { parts, outputs } = await splitOutputs(message.parts, tools);
  const own = {
    ...(window && parts.some(({ type }) => type === 'reasoning') && { [WINDOW]: window }),
    ...(outputs && { [OUTPUTS]: outputs }),
    ...(unseen.length > 0 && { [UNSEEN]: unseen }),
    ...(checkpoint && { [CHECKPOINT]: checkpoint }),
  };
  const stored = Object.keys(own).length > 0 ? { ...(metadata as object), ...own } : metadata;
  return { id, role, parts, metadata: stored ?? {} };
}

/** The content as JSON with sorted keys: validation on the way from a page reorders them. */
export function jsonOf({ role, parts, metadata }: UIMessage): string {
  return sortedJson([role, parts, metadata ?? {}]);
}

export function callsOf({ parts }: UIMessage): DynamicToolUIPart[] {
  return parts.filter((part) => 'toolCallId' in part) as DynamicToolUIPart[];
}

/** Calls without a result become failed ones, as the AI SDK refuses to send them to a model. */
export function withFailedCalls(message: UIMessage): UIMessage {
  const failed = { state: 'output-error', errorText: 'No result was recorded for this call.' };
  const parts = message.parts.map((part) => {
    const isOpen = 'toolCallId' in part && part.state === 'input-available';
    return isOpen && part.providerExecuted !== true ? { ...part, ...failed } : part;
  });
  return { ...message, parts } as UIMessage;
}
