/** Saves a request of `useChat`: a question, an edit, a regeneration, or results and approvals. */
import type { DynamicToolUIPart, ToolSet, UIMessage } from 'ai';
import type { Context } from '../../client/context.ts';
import { FastpacaError } from '../../client/errors.ts';
import type { NewMessage, ProviderWindow, WindowOptions } from '../../client/types.ts';
import {
  checkSeen,
  conflict,
  indexOf,
  invalid,
  readLog,
  unseenConflict,
  type ChatLog,
} from './log.ts';
import { retryRaces } from '../history.ts';
import { callsOf, fromUi, jsonOf, type ChatEntry } from './messages.ts';
import { withStoredFields } from './save-list.ts';
import { formatOf } from './window.ts';

/** Messages before the last one that a request can add. Older ones are ignored. */
const EARLIER_MAX = 16;

/** The body of a request of `useChat`, beside its messages. */
export interface ChatRequest {
  readonly trigger?: 'submit-message' | 'regenerate-message' | undefined;
  /** The message that is edited or regenerated. */
  readonly messageId?: string | undefined;
  /** Ids of the messages that the page showed. An edit or a regeneration removes no other question. */
  readonly seen?: readonly string[] | undefined;
}

export interface Turn {
  /** The question to answer, or the answer to continue, as it is stored. */
  readonly anchor: UIMessage;
  /** Version at which the anchor was the newest message. */
  readonly version: number;
  /** `repeated`: the request was saved before. `rewound`: messages were taken back. */
  readonly kind: 'new' | 'repeated' | 'rewound';
  /** The stored answer to a repeated request. Its writer may still be at work. */
  readonly answer?: UIMessage | undefined;
  /** Ids of the questions whose unfinished answers are no longer wanted. */
  readonly outdated?: readonly string[];
  /** The window of `version`, if the write returned it. */
  readonly window?: ProviderWindow;
}

type RequestFields = ChatRequest &
  Pick<WindowOptions, 'cache'> & { readonly tools?: ToolSet | undefined };

interface Request extends RequestFields {
  readonly message: UIMessage;
  readonly earlier: readonly UIMessage[];
}

/** Throws FastpacaError: invalid_request, conflict. */
export async function saveRequest(
  chat: Context,
  messages: readonly (UIMessage | undefined)[],
  fields: RequestFields,
): Promise<Turn> {
  const request = await checkRequest(messages, fields);
  const { message, earlier, messageId } = request;
  const ids = [...earlier, message].map(({ id }) => id).concat(messageId ?? []);
  return retryRaces(async () => {
    const log = await readLog(chat, ids);
    const turn = await (message.role === 'user' ? saveQuestion : saveResults)(chat, log, request);
    if (turn.kind !== 'repeated') return turn;
    // No write has proved that the messages were those of this version.
    const { version: found } = await chat.info();
    if (found !== log.version)
      throw conflict('The chat keeps changing.', { expected: log.version, found });
    return turn;
  });
}

async function checkRequest(
  all: readonly (UIMessage | undefined)[],
  fields: RequestFields,
): Promise<Request> {
  const { trigger, messageId, seen, cache, tools } = fields;
  checkSeen(seen);
  if (![undefined, 'submit-message', 'regenerate-message'].includes(trigger)) {
    throw invalid('trigger', `trigger is ${trigger}. Pass submit-message or regenerate-message.`);
  }
  if (![undefined, 'auto', '5m', '1h', 'none', 'off'].includes(cache)) {
    throw invalid('cache', `cache is ${cache}. Pass auto, 5m, 1h or none.`);
  }
  if (messageId != null && typeof messageId !== 'string') {
    throw invalid('messageId', 'messageId must be the id of a message.');
  }
  const message = Array.isArray(all) ? (all.at(-1) as UIMessage | undefined) : undefined;
  if (!message?.id || !['user', 'assistant'].includes(message.role)) {
    throw invalid(
      'message',
      'Pass message or messages. The last needs an id, and the role user or assistant.',
    );
  }
  const { safeValidateUIMessages } = await import('ai');
  const isValid = async (each: unknown) =>
    (await safeValidateUIMessages({ messages: [each] })).success;
  if (!(await isValid(message))) {
    throw invalid(
      'message',
      'The message is no UIMessage of the AI SDK: it needs one or more valid parts.',
    );
  }
  // Only the last answer and the questions behind it can hold something new.
  const from = Math.max(
    0,
    all.length - 1 - EARLIER_MAX,
    all.findLastIndex((each) => each?.role !== 'user'),
  );
  const earlier: UIMessage[] = [];
  // A page keeps a refused message in its list, which must not fail its later requests.
  for (const each of all.slice(from, -1)) if (await isValid(each)) earlier.push(each as UIMessage);
  return { trigger, messageId: messageId ?? undefined, seen, cache, tools, message, earlier };
}

async function saveQuestion(chat: Context, log: ChatLog, request: Request): Promise<Turn> {
  const { message, trigger, messageId } = request;
  const at = indexOf(log, message.id);
  const entry = log.entries[at];
  const isRegenerated = trigger === 'regenerate-message';
  if (entry === undefined) {
    if (isRegenerated && messageId !== undefined && messageId !== message.id) {
      throw conflict(`The question ${message.id} is no longer in the chat.`);
    }
    // An edit may come with a new id. If another edit was faster, it is a new question.
    const edited = log.entries[indexOf(log, messageId)];
    if (edited === undefined) return append(chat, log, request);
    return rewind(chat, log, { ...request, entry: edited, isEdit: true });
  }
  const isEdit =
    !isRegenerated && jsonOf(entry.message) !== jsonOf(withStoredFields(message, entry.message));
  const isRepeated = !isEdit && trigger === 'submit-message' && messageId !== message.id;
  if (!isRepeated) return rewind(chat, log, { ...request, entry, isEdit });
  const next = log.entries[at + 1]?.message;
  const stored = next === undefined ? log : log.stored.find(({ seq }) => seq === entry.seq);
  const answer = next?.role === 'assistant' ? next : undefined;
  return { kind: 'repeated', anchor: entry.message, version: (stored ?? log).version, answer };
}

/** Appends the question, with results and questions whose own requests never arrived. */
async function append(
  chat: Context,
  log: ChatLog,
  { message, earlier, cache, tools }: Request,
): Promise<Turn> {
  const unsaved = earlier.flatMap((given) => {
    const entry = log.entries[indexOf(log, given.id)];
    if (entry === undefined) return given.role === 'user' ? [given] : [];
    const merged = withResults(entry.message, given);
    const isWhole = !entry.isJoined && log.stored.some(({ id }) => id === given.id);
    return isWhole && jsonOf(merged) !== jsonOf(entry.message) ? [merged] : [];
  });
  const messages = await Promise.all([...unsaved, message].map((each) => fromUi(each, { tools })));
  const write = (list: NewMessage[]) =>
    chat.append(list, { if_version: log.version, upsert: true, window: formatOf(cache) });
  const { version, window } = await write(messages).catch((error: unknown) => {
    // The store may have refused an earlier message before, for example for its size.
    const isRefused =
      error instanceof FastpacaError &&
      error.outcome !== 'unknown' &&
      [400, 413].includes(error.status);
    if (!isRefused || unsaved.length === 0) throw error;
    return write(messages.slice(-1));
  });
  return { kind: 'new', anchor: message, version, window };
}

async function rewind(
  chat: Context,
  { entries, version: if_version }: ChatLog,
  {
    entry,
    isEdit,
    message,
    cache,
    seen = [],
  }: Request & { readonly entry: ChatEntry; readonly isEdit: boolean },
): Promise<Turn> {
  if (entry.message.role !== 'user') {
    throw invalid('message', `The message ${entry.message.id} is not the user's. Use another id.`);
  }
  const later = entries.slice(entries.indexOf(entry) + 1).map((each) => each.message);
  const unseen = later.filter(({ id, role }) => role === 'user' && !seen.includes(id));
  if (unseen.length > 0) throw unseenConflict(unseen);
  const [seq, added] = isEdit ? [entry.seq - 1, [await fromUi(message)]] : [entry.seq, []];
  const { version, window } = await chat.rewind(seq, added, {
    if_version,
    window: formatOf(cache),
  });
  const outdated = [entry.message, ...later].map(({ id }) => id);
  return { kind: 'rewound', anchor: isEdit ? message : entry.message, version, outdated, window };
}

async function saveResults(
  chat: Context,
  log: ChatLog,
  { message, tools }: Request,
): Promise<Turn> {
  const entry = log.entries.at(-1);
  if (entry?.message.id !== message.id || entry.message.role !== 'assistant') {
    throw conflict(`The answer ${message.id} is not the last message of the chat.`);
  }
  const anchor = withResults(entry.message, message);
  if (jsonOf(anchor) === jsonOf(entry.message)) {
    const answer = anchor.parts.length > message.parts.length ? anchor : undefined;
    return { kind: 'repeated', anchor, version: log.version, answer };
  }
  const [replacement, if_version] = [await fromUi(anchor, { tools }), log.version];
  // Unlike `replace`, both calls have an idempotency key, so that the writer knows it won.
  const { version } =
    !entry.isJoined && log.stored.some(({ id }) => id === anchor.id)
      ? await chat.append([replacement], { if_version, upsert: true })
      : await chat.rewind(entry.seq - 1, [replacement], { if_version });
  return { kind: 'new', anchor, version };
}

/** The stored answer with the page's results and decisions. The page can change nothing else. */
function withResults(stored: UIMessage, given: UIMessage): UIMessage {
  const replies = new Map(callsOf(given).map((call) => [call.toolCallId, call]));
  const parts = stored.parts.map((part) => {
    const call = part as DynamicToolUIPart;
    const reply = replies.get(call.toolCallId);
    if (reply === undefined) return part;
    const { state, output, errorText, approval } = reply;
    const result =
      state === 'output-available' || state === 'output-error' ? { state, output, errorText } : {};
    if (call.state === 'approval-requested' && approval?.id === call.approval.id) {
      const { approved, reason } = approval;
      if (approved === undefined) return part;
      const decided = {
        state: 'approval-responded',
        approval: { ...call.approval, approved, reason },
      };
      return { ...call, ...decided, ...(approved ? result : {}) };
    }
    const isApproved = call.state === 'approval-responded' && call.approval.approved;
    return call.state === 'input-available' || isApproved ? { ...call, ...result } : part;
  });
  return { ...stored, parts } as UIMessage;
}
