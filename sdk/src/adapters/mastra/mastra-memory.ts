/** Mastra's memory domain. A thread is one context with its record and messages; a resource is another. */
import type { MastraDBMessage, StorageThreadType as Thread } from '@mastra/core/memory';
import {
  filterByDateRange,
  jsonValueEquals,
  MemoryStorage,
  storageMessageMatchesMetadataFilter,
  validateStorageMetadataFilter,
  type StorageResourceType as Resource,
} from '@mastra/core/storage';
import type { Context } from '../../client/context.ts';
import { ifExists, retryRaces } from '../history.ts';
import type { NewMessage } from '../../client/types.ts';
import { gather, messageIdOf, upsert } from '../contexts.ts';
import { KeyedQueue } from '../keyed-queue.ts';
import type { MastraContexts } from './mastra-contexts.ts';
import { delegatedThreads } from './mastra-delegation.ts';
import { MessageIndex } from './mastra-index.ts';
import { byCreation, encode, readMessage, readRows, type Row } from './mastra-messages.ts';
import { changeRecord, readRecord } from './mastra-records.ts';
import { usageProcessor, type UsageProcessor, type WithUsageOptions } from './mastra-usage.ts';

type Method = (...args: never[]) => unknown;
type Input<Name extends keyof MemoryStorage> = Parameters<Extract<MemoryStorage[Name], Method>>[0];
type Output<Name extends keyof MemoryStorage> = Awaited<
  ReturnType<Extract<MemoryStorage[Name], Method>>
>;
type Encoded = MastraDBMessage & { stored: NewMessage };
type MessageQuery = Omit<Input<'listMessages'>, 'threadId'>;

/** Mastra's defaults. */
const THREADS_PER_PAGE = 100;
const MESSAGES_PER_PAGE = 40;

export class FastpacaMemory extends MemoryStorage {
  override readonly supportsPartialThreadUpdate = true;
  override readonly supportsAtomicWorkingMemoryMerge = true;
  override readonly listThreadsPaginatesInMemory = true;
  readonly #contexts: MastraContexts;
  readonly #index: MessageIndex;
  /** Writers of one process take turns instead of conflicting. */
  readonly #writes = new KeyedQueue();

  constructor(contexts: MastraContexts) {
    super();
    this.#contexts = contexts;
    this.#index = new MessageIndex(contexts.client, contexts.prefixOf('index'));
  }

  usageProcessor(options: WithUsageOptions): UsageProcessor {
    return usageProcessor(this.#contexts, options);
  }

  async getThreadById({ threadId, resourceId }: Input<'getThreadById'>): Promise<Thread | null> {
    const thread = await readRecord<Thread>(await this.#thread(threadId));
    return thread !== null && belongsTo(resourceId, thread) ? thread : null;
  }

  /** With `savePerStep`, Mastra saves a new thread again as it was before its tools ran. */
  saveThread({ thread }: Input<'saveThread'>): Promise<Thread> {
    return this.#changeThread(thread.id, (old) => {
      const workingMemory = old?.metadata?.['workingMemory'];
      const isKept = workingMemory !== undefined && old?.resourceId === thread.resourceId;
      return isKept ? { ...thread, metadata: { workingMemory, ...thread.metadata } } : thread;
    });
  }

  updateThread({ id, title, metadata }: Input<'updateThread'>): Promise<Thread> {
    return this.#changeThread(id, (old) => {
      if (old === null) throw new Error(`Thread with id ${id} not found`);
      return { ...withMetadata(old, metadata), ...defined({ title }) };
    });
  }

  override updateThreadMetadata(input: Input<'updateThreadMetadata'>): Promise<Thread | null> {
    return this.#changeThread(input.id, (old) => {
      if (old === null || !belongsTo(input.resourceId, old)) return null;
      const metadata = input.update(old);
      return metadata === undefined ? old : withMetadata(old, metadata);
    });
  }

  async deleteThread({ threadId }: Input<'deleteThread'>): Promise<void> {
    await this.#writes.run(`thread:${threadId}`, async () =>
      this.#contexts.eraseTree(await this.#thread(threadId)),
    );
  }

  async listThreads(input: Input<'listThreads'>): Promise<Output<'listThreads'>> {
    const { page = 0, perPage = THREADS_PER_PAGE, filter } = input;
    this.validatePaginationInput(page, perPage);
    this.validateMetadataKeys(filter?.metadata);
    const { field, direction } = this.parseOrderBy(input.orderBy);
    const prefix = this.#contexts.prefixOf('thread');
    const all = await this.#contexts.records<Thread>(prefix, filter?.resourceId);
    const wanted = Object.entries(filter?.metadata ?? {});
    const matches = all
      .filter((thread) => belongsTo(filter?.resourceId, thread))
      .filter(({ metadata }) =>
        wanted.every(([key, value]) => jsonValueEquals(metadata?.[key], value)),
      )
      .sort((a, b) => a[field].getTime() - b[field].getTime());
    if (direction === 'DESC') matches.reverse();
    const { items: threads, ...paging } = pageOf(matches, page, perPage);
    return { threads, ...paging };
  }

  override async copyThread(input: Input<'copyThread'>): Promise<Output<'copyThread'>> {
    const { sourceThreadId, options: { messageFilter = {}, messageLimit = 0 } = {} } = input;
    const source = await this.getThreadById({ threadId: sourceThreadId });
    if (source === null) throw new Error(`Source thread with id ${sourceThreadId} not found`);
    const { messageIds = [], startDate: start, endDate: end } = messageFilter;
    const filter = { dateRange: defined({ start, end }) };
    const all = await this.listMessages({ threadId: sourceThreadId, perPage: false, filter });
    const chosen = all.messages
      .filter(({ id }) => messageIds.length === 0 || messageIds.includes(id))
      .slice(-Math.max(messageLimit, 0));
    const threadId = input.newThreadId || crypto.randomUUID();
    const thread = await this.#changeThread(threadId, (old) => {
      if (old !== null) throw new Error(`Thread with id ${threadId} already exists`);
      const now = new Date();
      const clone = {
        sourceThreadId,
        clonedAt: now,
        ...defined({ lastMessageId: chosen.at(-1)?.id }),
      };
      return {
        id: threadId,
        resourceId: input.resourceId || source.resourceId,
        ...defined({ title: input.title || (source.title && `Clone of ${source.title}`) }),
        metadata: { ...input.metadata, clone },
        createdAt: now,
        updatedAt: now,
      };
    });
    const messageIdMap: Record<string, string> = {};
    const messages = chosen.map((message) => {
      const id = crypto.randomUUID();
      messageIdMap[message.id] = id;
      return { ...message, id, threadId, ...defined({ resourceId: input.resourceId }) };
    });
    try {
      await this.saveMessages({ messages });
    } catch (error) {
      await this.deleteThread({ threadId });
      throw error;
    }
    return { thread, messageIdMap };
  }

  async saveMessages({ messages }: Input<'saveMessages'>): Promise<Output<'saveMessages'>> {
    // All are encoded first, so that an invalid message fails the call before any write.
    const all = await gather(messages, async (message) => ({
      ...message,
      stored: await encode(message),
    }));
    for (const threadId of new Set(all.map((message) => message.threadId ?? ''))) {
      const own = all.filter((message) => message.threadId === threadId);
      await this.#writes.run(`thread:${threadId}`, () => this.#save(threadId, own));
    }
    return { messages };
  }

  async updateMessages({ messages }: Input<'updateMessages'>): Promise<MastraDBMessage[]> {
    const updated: MastraDBMessage[] = [];
    for (const update of messages) {
      const message = await retryRaces(() => this.#update(update));
      if (message !== null) updated.push(message);
    }
    return updated;
  }

  override async deleteMessages(messageIds: string[]): Promise<void> {
    await gather(new Set(messageIds), async (id) => eraseMessage(await this.#index.find(id), id));
  }

  async listMessagesById(input: Input<'listMessagesById'>): Promise<Output<'listMessagesById'>> {
    const messages = await gather(new Set(input.messageIds), async (id) => {
      const context = await this.#index.find(id);
      return context && readMessage(context, id);
    });
    return { messages: messages.sort(byCreation) };
  }

  async listMessages({
    threadId,
    ...query
  }: Input<'listMessages'>): Promise<Output<'listMessages'>> {
    const ids = [threadId].flat();
    if (ids.length === 0 || !ids.every((id) => id?.trim())) {
      throw new TypeError('threadId must be a non-empty string or array of non-empty strings');
    }
    return this.#query(await gather(new Set(ids), (id) => this.#thread(id)), query);
  }

  override async listMessagesByResourceId(
    query: Input<'listMessagesByResourceId'>,
  ): Promise<Output<'listMessages'>> {
    if (!query.resourceId) throw new TypeError('resourceId must be a non-empty string');
    const threads = await this.#contexts.list(this.#contexts.prefixOf('thread'), query.resourceId);
    return this.#query(threads, query);
  }

  override async getResourceById({
    resourceId,
  }: Input<'getResourceById'>): Promise<Resource | null> {
    return readRecord(await this.#contexts.of('resource', resourceId));
  }

  override saveResource({ resource }: Input<'saveResource'>): Promise<Resource> {
    return this.#changeResource(resource.id, () => resource);
  }

  override updateResource(input: Input<'updateResource'>): Promise<Resource> {
    return this.#changeResource(input.resourceId, (old) => ({
      ...withMetadata(old, input.metadata),
      ...defined({ workingMemory: input.workingMemory }),
    }));
  }

  override mergeResourceWorkingMemory(
    input: Input<'mergeResourceWorkingMemory'>,
  ): Promise<Resource> {
    return this.#changeResource(input.resourceId, (old) => ({
      ...withMetadata(old),
      workingMemory: input.merge(old.workingMemory),
    }));
  }

  async dangerouslyClearAll(): Promise<void> {
    for (const kind of ['thread', 'resource', 'index'] as const) await this.#contexts.clear(kind);
  }

  /** At every step the index leads to a copy of each stored message. */
  async #save(threadId: string, messages: Encoded[]): Promise<void> {
    const context = await this.#thread(threadId);
    const places = await gather(messages, async ({ id }) => ({
      id,
      old: await this.#index.find(id),
    }));
    const added = places.filter(({ old }) => old === null);
    const moved = places.filter(({ old }) => old !== null && old.id !== context.id);
    await this.#contexts.prepareThread(threadId, messages[0]?.resourceId ?? '');
    await this.#index.set(added, context);
    for (const { resourceId, stored } of byWriter(messages)) {
      await upsert(await this.#contexts.asUser(context, { threadId, resourceId }), stored);
    }
    await this.#index.set(moved, context);
    await gather(moved, ({ id, old }) => eraseMessage(old, id));
    for (const id of messages.flatMap(delegatedThreads)) await this.#contexts.adopt(id, threadId);
  }

  async #update(
    update: Input<'updateMessages'>['messages'][number],
  ): Promise<MastraDBMessage | null> {
    const context = await this.#index.find(update.id);
    if (context === null) return null;
    const info = await ifExists(() => context.info(), null);
    const old = await readMessage(context, update.id);
    if (info === null || old === null) return null;
    const content = { ...old.content, ...defined(update.content ?? {}) };
    if (content.metadata) content.metadata = { ...old.content.metadata, ...content.metadata };
    const message = { ...old, ...defined(update), content };
    const { threadId = '', resourceId = '' } = message;
    if (message.threadId === old.threadId) {
      const writer = await this.#contexts.asUser(context, { threadId, resourceId });
      await writer.append(await encode(message), { upsert: true, if_version: info.version });
    } else await this.saveMessages({ messages: [message] });
    return message;
  }

  async #query(threads: Context[], query: MessageQuery): Promise<Output<'listMessages'>> {
    const { page = 0, perPage = MESSAGES_PER_PAGE, filter } = query;
    this.validatePaginationInput(page, perPage);
    const wanted = validateStorageMetadataFilter(filter?.metadata);
    const isDescending = this.parseOrderBy(query.orderBy, 'ASC').direction === 'DESC';
    const rowsOf = rowReader(query.resourceId);
    const all = perPage === 0 ? [] : (await gather(threads, rowsOf)).flat().sort(byCreation);
    let matches = filterByDateRange(all, (row) => row.createdAt, filter?.dateRange);
    if (wanted !== undefined) {
      matches = await gather(matches, async (row) => {
        const message = await row.load();
        return message && storageMessageMatchesMetadataFilter(message.content, wanted) ? row : null;
      });
    }
    const { items, ...paging } = pageOf(
      isDescending ? matches.toReversed() : matches,
      page,
      perPage,
    );
    const included = await gather(query.include ?? [], async (target) => {
      const context = await this.#index.find(target.id);
      const rows = context === null ? [] : await rowsOf(context);
      const at = rows.findIndex(({ id }) => id === target.id);
      const { withPreviousMessages: before = 0, withNextMessages: after = 0 } = target;
      return at < 0 ? [] : rows.slice(Math.max(at - before, 0), at + after + 1);
    });
    const shown = new Set([...items, ...included.flat()]);
    const messages = await gather(shown, (row) => row.load());
    messages.sort((a, b) => (isDescending ? byCreation(b, a) : byCreation(a, b)));
    return {
      messages,
      ...paging,
      hasMore: paging.hasMore && matches.some((row) => !shown.has(row)),
    };
  }

  #changeThread<R extends Thread | null>(
    id: string,
    change: (old: Thread | null) => R,
  ): Promise<R> {
    return this.#writes.run(`thread:${id}`, async () => {
      const context = await this.#thread(id);
      const writerOf = ({ resourceId }: Thread) =>
        this.#contexts.asUser(context, { threadId: id, resourceId });
      const withSettings = async (old: Thread | null): Promise<R> => {
        const thread = change(old);
        if (thread !== null && old === null) await this.#contexts.warnIfUserIsUnknown(thread);
        if (thread !== null && thread.resourceId !== old?.resourceId) {
          const writer = await writerOf(thread);
          await writer.update(await this.#contexts.threadSettings(id, thread.resourceId));
        }
        return thread;
      };
      return changeRecord<Thread, R>(context, withSettings, writerOf);
    });
  }

  #changeResource(id: string, change: (old: Resource) => Resource): Promise<Resource> {
    return this.#writes.run(`resource:${id}`, async () => {
      const context = await this.#contexts.of('resource', id);
      const writer = await this.#contexts.asUser(context, { resourceId: id });
      const withSettings = async (old: Resource | null): Promise<Resource> => {
        if (old !== null) return change(old);
        await writer.update(await this.#contexts.resourceSettings(id));
        return change({ id, createdAt: new Date(), updatedAt: new Date() });
      };
      return changeRecord<Resource, Resource>(context, withSettings, async () => writer);
    });
  }

  #thread(id: string): Promise<Context> {
    return this.#contexts.of('thread', id);
  }
}

/** Splits the messages where their resource changes, as a write names one person. */
function byWriter(messages: readonly Encoded[]) {
  const writes: { resourceId: string; stored: NewMessage[] }[] = [];
  for (const { resourceId = '', stored } of messages) {
    const last = writes.at(-1);
    if (last?.resourceId === resourceId) last.stored.push(stored);
    else writes.push({ resourceId, stored: [stored] });
  }
  return writes;
}

/** Reads each thread once for one query. */
function rowReader(resourceId: string | undefined): (context: Context) => Promise<Row[]> {
  const cache = new Map<string, Promise<Row[]>>();
  return async (context) => {
    const rows = cache.get(context.id) ?? readRows(context);
    cache.set(context.id, rows);
    return (await rows).filter((row) => belongsTo(resourceId || undefined, row));
  };
}

async function eraseMessage(context: Context | null, id: string): Promise<void> {
  await ifExists(async () => context?.remove(await messageIdOf(id), { erase: true }), undefined);
}

function belongsTo(resourceId: string | undefined, owned: { resourceId?: string }): boolean {
  return resourceId === undefined || owned.resourceId === resourceId;
}

function withMetadata<T extends Thread | Resource>(old: T, metadata?: object): T {
  return { ...old, metadata: { ...old.metadata, ...metadata }, updatedAt: new Date() };
}

function defined<T extends object>(fields: T): { [K in keyof T]?: Exclude<T[K], undefined> } {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined),
  ) as object;
}

function pageOf<T>(all: T[], page: number, perPage: number | false) {
  const size = perPage === false ? all.length : perPage;
  const end = (page + 1) * size;
  return {
    items: all.slice(end - size, end),
    total: all.length,
    page,
    perPage,
    hasMore: end < all.length,
  };
}
