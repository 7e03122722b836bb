/** Thread list and history of assistant-ui. Each thread is a context below the prefix of its user. */
import {
  ExportedMessageRepository,
  useAui,
  type RemoteThreadListAdapter,
  type ThreadHistoryAdapter,
  type ThreadMessage,
} from '@assistant-ui/react';
import { useEffect, useMemo, useRef } from 'react';
import {
  FIELD,
  ThreadLog,
  type StoredEntry,
  type ThreadEntry,
} from './adapters/assistant-ui/thread-log.ts';
import { createBrowserClient, type BrowserClientOptions } from './adapters/browser/token-client.ts';
import type { Client } from './client/client.ts';
import { randomId } from './client/context.ts';
import type { ContextEntry, Part, Settings } from './client/types.ts';

export interface ThreadListOptions extends BrowserClientOptions {
  /** Beginning of the ids of the user's threads, such as `user-17/`. The token needs `read` and `write` for it. */
  readonly prefix: string;
  /** Budget, policy and metadata of new threads. */
  readonly settings?: Settings | undefined;
  /** Names a new thread. Default: the beginning of its first question. */
  readonly title?: ((messages: readonly ThreadMessage[]) => string | Promise<string>) | undefined;
}

type Aui = ReturnType<typeof useAui>;
type Thread = Awaited<ReturnType<RemoteThreadListAdapter['fetch']>>;
type TitleStream = Awaited<ReturnType<RemoteThreadListAdapter['generateTitle']>>;
type Item = Parameters<ThreadHistoryAdapter['append']>[0];

const PAGE_SIZE = 100;
const TITLE_LENGTH = 60;
/** Leaves space for the rest of an id, and for the field's name in the metadata index. */
const PREFIX_BYTES_MAX = 200;
/** Format of the messages of `useLocalRuntime`. */
const LOCAL = 'assistant-ui';

/** The `adapter` of `useRemoteThreadListRuntime`. Create it once for each user. */
export function createThreadListAdapter(options: ThreadListOptions): RemoteThreadListAdapter {
  const { prefix, settings, title = firstWords } = options;
  checkPrefix(prefix);
  const client = createBrowserClient(options);
  const patch = async (id: string, metadata: object): Promise<void> => {
    await client.context(id).patchMetadata(metadata);
  };
  return {
    list: ({ after } = {}) => listThreads(client, prefix, after),
    fetch: async (id) => toThread(await client.context(id).info()),
    async initialize(_localId, { custom } = {}) {
      const remoteId = prefix + randomId();
      const metadata = { ...settings?.metadata, [FIELD]: prefix, custom: JSON.stringify(custom) };
      await client.context(remoteId).update({ ...settings, metadata });
      return { remoteId };
    },
    rename: (id, name) => patch(id, { title: name }),
    // As text, because a patch would merge an object with the former one.
    updateCustom: (id, custom) => patch(id, { custom: JSON.stringify(custom) ?? null }),
    archive: (id) => patch(id, { archived: true }),
    unarchive: (id) => patch(id, { archived: null }),
    delete: async (id) => void (await client.deleteContext(id, { purge: true })),
    async generateTitle(id, messages) {
      const name = await title(messages);
      if (name !== '') await patch(id, { title: name });
      return streamOf(name);
    },
    unstable_useAdapters: function useAdapters() {
      const aui = useAui();
      const latest = useRef(aui);
      useEffect(() => void (latest.current = aui));
      return useMemo(() => ({ history: createHistory(client, () => latest.current) }), [client]);
    },
  };
}

function checkPrefix(prefix: unknown): void {
  const bytes = typeof prefix === 'string' ? new TextEncoder().encode(prefix).length : 0;
  if (bytes > 0 && bytes <= PREFIX_BYTES_MAX && !String(prefix).endsWith('*')) return;
  const remedy = `Pass 1 to ${PREFIX_BYTES_MAX} bytes without the final "*", such as "user-17/".`;
  throw new TypeError(`prefix is ${JSON.stringify(prefix)}. ${remedy}`);
}

async function listThreads(client: Client, prefix: string, after: string | undefined) {
  // Without a metadata filter, an order by time reaches only the store's most recent contexts.
  const query = { prefix, metadata: { [FIELD]: prefix }, limit: PAGE_SIZE };
  const page = await client.contextsPage({ ...query, order: 'last_message_at', cursor: after });
  return { threads: page.contexts.map(toThread), nextCursor: page.next_cursor ?? undefined };
}

function toThread({ id, metadata, updated_at, last_message_at }: ContextEntry): Thread {
  const { title, archived, custom } = metadata;
  return {
    remoteId: id,
    status: archived === true ? 'archived' : 'regular',
    title: typeof title === 'string' ? title : undefined,
    lastMessageAt: new Date(last_message_at ?? updated_at),
    custom: parseCustom(custom),
  };
}

/** One thread with other metadata must not fail the list. */
function parseCustom(text: unknown): Thread['custom'] {
  try {
    return typeof text === 'string' ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}

function firstWords(messages: readonly ThreadMessage[]): string {
  const parts = messages.find(({ role }) => role === 'user')?.content ?? [];
  const text = parts.map((part) => (part.type === 'text' ? part.text : '')).join(' ');
  return [...text.replace(/\s+/g, ' ').trim()].slice(0, TITLE_LENGTH).join('');
}

function streamOf(textDelta: string): TitleStream {
  return new ReadableStream({
    start(controller) {
      controller.enqueue({ type: 'part-start', path: [], part: { type: 'text' } });
      controller.enqueue({ type: 'text-delta', path: [0], textDelta });
      controller.enqueue({ type: 'part-finish', path: [0] });
      controller.close();
    },
  });
}

function createHistory(client: Client, auiOf: () => Aui): ThreadHistoryAdapter {
  type ListItem = Pick<Aui['threadListItem'], 'getState' | 'initialize'>;
  /** By its id, so that it stays the same thread when the user switches to another. */
  const current = (): ListItem => {
    const { threadListItem, threads } = auiOf();
    const { id } = threadListItem.getState();
    const isListed = threads.getState().threadItems.some((item) => item.id === id);
    return isListed ? threads.item({ id }) : threadListItem;
  };
  const read = async (thread: ListItem): Promise<StoredEntry[]> => {
    const { remoteId } = thread.getState();
    return remoteId === undefined ? [] : new ThreadLog(client, remoteId).read();
  };
  let writes: Promise<unknown> = Promise.resolve();
  /** One at a time, so that a parent is stored before its children. */
  const change = async (thread: ListItem, run: (log: ThreadLog) => Promise<void>) => {
    const turn = Promise.all([thread.initialize(), writes]);
    const done = turn.then(([{ remoteId }]) => run(new ThreadLog(client, remoteId)));
    writes = Promise.allSettled([writes, done]).then(() => undefined);
    return done;
  };
  const save = (item: Item) => change(current(), (log) => log.write(fromLocal(item)));
  return {
    async load() {
      const messages = (await read(current())).map(toLocal);
      return { messages, headId: messages.at(-1)?.message.id ?? null };
    },
    append: save,
    update: save,
    delete: (items) =>
      change(current(), (log) => log.remove(items.map(({ message }) => message.id))),
    withFormat(codec) {
      const { format } = codec;
      let pinned: ListItem | undefined;
      const put = (item: Parameters<typeof codec.encode>[0]): Promise<void> => {
        const place = { id: codec.getId(item.message), parentId: item.parentId, format };
        const entry = { ...place, ...split(codec.encode(item)) };
        return change(pinned ?? current(), (log) => log.write(entry));
      };
      return {
        pin: () => void (pinned = current()),
        async load() {
          const entries = await read((pinned = current()));
          const messages = entries.map((entry) => {
            const content = join(entry, format) as ReturnType<typeof codec.encode>;
            return codec.decode({ id: entry.id, parent_id: entry.parentId, format, content });
          });
          return { messages, headId: entries.at(-1)?.id ?? null };
        },
        append: put,
        update: put,
        delete: (items) =>
          change(pinned ?? current(), (log) =>
            log.remove(items.map(({ message }) => codec.getId(message))),
          ),
      };
    },
  };
}

/** A format without role and parts is stored whole, as `opaque`. */
function split(content: Record<string, unknown>): Pick<ThreadEntry, 'role' | 'parts' | 'rest'> {
  const { role, parts, ...rest } = content;
  if (typeof role === 'string' && Array.isArray(parts)) return { role, parts, rest };
  return { role: 'assistant', parts: [{ type: 'data-opaque', data: content }], rest: {} };
}

function join(entry: ThreadEntry, format: string): unknown {
  const { role, parts, rest } = entry;
  if (entry.format !== format) return asText(entry);
  return parts[0]?.type === 'data-opaque' ? parts[0]['data'] : { ...rest, role, parts };
}

/** The text of a message from another writer or runtime. */
function asText({ role, parts }: ThreadEntry) {
  const texts = parts.flatMap(({ type, text }) =>
    type !== 'reasoning' && typeof text === 'string' ? [{ type: 'text' as const, text }] : [],
  );
  return { role: role === 'user' || role === 'system' ? role : 'assistant', parts: texts } as const;
}

/** The content of attachments joins the parts, where files do not count towards the size limit. */
function fromLocal({ message, parentId, runConfig }: Item): ThreadEntry {
  const { id, role, content, attachments = [], ...fields } = message;
  const parts = [...content, ...attachments.flatMap((each) => each.content)] as Part[];
  const files = attachments.map(({ file: _, ...each }) => ({
    ...each,
    content: each.content.length,
  }));
  return { id, parentId, format: LOCAL, role, parts, rest: { fields, files, runConfig } };
}

function toLocal(entry: StoredEntry): Item {
  const { id, parentId, role, format } = entry;
  if (format !== LOCAL) {
    const text = asText(entry);
    // A system message has exactly one part.
    const content = text.parts.map((part) => part.text).join('\n\n');
    const like = { id, role: text.role, content, createdAt: new Date(entry.insertedAt) };
    return { ...(ExportedMessageRepository.fromArray([like]).messages[0] as Item), parentId };
  }
  const { fields, files, runConfig } = entry.rest as {
    fields: { createdAt: string };
    files: { content: number }[];
    runConfig?: Item['runConfig'];
  };
  const parts = [...entry.parts];
  const content = parts.splice(0, parts.length - files.reduce((n, file) => n + file.content, 0));
  const attachments = files.map((file) => ({ ...file, content: parts.splice(0, file.content) }));
  const createdAt = new Date(fields.createdAt);
  const message = {
    ...fields,
    id,
    role,
    content,
    createdAt,
    ...(role === 'user' && { attachments }),
  };
  return {
    parentId,
    message: message as unknown as ThreadMessage,
    ...(runConfig && { runConfig }),
  };
}
