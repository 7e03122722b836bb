/**
 * Ids, owners and settings of the contexts of a store.
 *
 * Mastra gives a sub-agent the thread `THREAD-UUID` and the resource `RESOURCE-AGENT`. Both hold
 * the words of the user who began the conversation, so they get that user's settings.
 * Another user's ids can have the same form. So `AGENT` must be a sub-agent of the application,
 * or the caller's answer must name the thread.
 */
import type { StorageThreadType as Thread } from '@mastra/core/memory';
import type { Client } from '../../client/client.ts';
import type { Context } from '../../client/context.ts';
import type { ContextEntry, ContextInfo, Settings } from '../../client/types.ts';
import { erase, gather, nameOf, prepare } from '../contexts.ts';
import { collect, ifExists } from '../history.ts';
import { readRecord, type Dated } from './mastra-records.ts';

export interface Owner {
  threadId?: string;
  resourceId: string;
}

interface MastraContextsOptions {
  readonly prefix: string;
  readonly settings: (owner: Owner) => Settings;
  /** Names of the application's sub-agents, as far as they are known. */
  readonly subAgents: () => ReadonlySet<string>;
}

type Kind = 'thread' | 'resource' | 'run' | 'index';

const DELEGATED_ID = /^(.+)-[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/s;

export class MastraContexts {
  readonly client: Client;
  readonly #prefix: string;
  readonly #settings: (owner: Owner) => Settings;
  readonly #subAgents: () => ReadonlySet<string>;

  constructor(client: Client, { prefix, settings, subAgents }: MastraContextsOptions) {
    this.#subAgents = subAgents;
    this.client = client;
    this.#prefix = prefix;
    this.#settings = settings;
  }

  prefixOf(kind: Kind): string {
    return `${this.#prefix}${kind}:`;
  }

  async of(kind: Kind, ...ids: string[]): Promise<Context> {
    return this.client.context(this.prefixOf(kind) + (await gather(ids, nameOf)).join(':'));
  }

  /** Contexts that have messages. With `resourceId`, only those of that resource. */
  async list(prefix: string, resourceId?: string, fields?: object): Promise<Context[]> {
    const entries = await this.#entries(prefix, resourceId, fields);
    return entries.map(({ id }) => this.client.context(id));
  }

  /** The records of the contexts that `list` finds. */
  async records<T extends Dated>(prefix: string, resourceId?: string, fields?: object) {
    const entries = await this.#entries(prefix, resourceId, fields);
    return gather(entries, (entry) => readRecord<T>(this.client.context(entry.id), entry));
  }

  async #entries(prefix: string, resourceId?: string, fields?: object): Promise<ContextEntry[]> {
    const owned = resourceId === undefined ? {} : { mastra_resource: await nameOf(resourceId) };
    const metadata = { ...owned, ...fields };
    const all = await collect(
      this.client.contexts({ ...(prefix && { prefix }), status: 'active', metadata }),
    );
    return all.filter(({ message_count }) => message_count > 0);
  }

  async clear(kind: Kind): Promise<void> {
    await gather(await this.list(this.prefixOf(kind)), (context) => erase(context));
  }

  /** Erases a thread with its runs and the threads of its sub-agents. It goes last, for a retry. */
  async eraseTree(context: Context): Promise<void> {
    const children = await this.list(this.#prefix, undefined, { mastra_parent: context.id });
    await gather(children, (child) => this.eraseTree(child));
    await erase(context);
  }

  async threadSettings(threadId: string, resourceId: string): Promise<Settings> {
    const [parent, ...above] = await this.#ancestors(threadId, resourceId);
    const settings = this.#settings(above.at(-1) ?? parent ?? { threadId, resourceId });
    return this.#withLinks(settings, resourceId, parent?.threadId);
  }

  /** Gives the caller's user a thread that the caller's answer names as a sub-agent's. */
  async adopt(threadId: string, callerId: string): Promise<void> {
    const context = await this.of('thread', threadId);
    const thread = await readRecord<Thread>(context);
    const caller = thread && (await this.#possibleCaller(threadId, thread.resourceId));
    if (caller?.id !== callerId || (await this.#isLinked(threadId, callerId))) return;
    const above = await this.#ancestors(callerId, caller.resourceId);
    const user = above.at(-1) ?? { threadId: callerId, resourceId: caller.resourceId };
    await this.#handOver(context, callerId, user);
  }

  /** The link goes last, for a retry. */
  async #handOver(context: Context, parentId: string, user: Owner): Promise<void> {
    const thread = await readRecord<Thread>(context);
    if (thread === null) return;
    const link = { mastra_parent: context.id };
    const children = await this.list(this.prefixOf('thread'), undefined, link);
    await gather(children, (child) => this.#handOver(child, thread.id, user));
    const resource = await this.of('resource', thread.resourceId);
    if ((await readRecord(resource)) !== null) {
      await resource.update({ metadata: this.#settings({ resourceId: user.resourceId }).metadata });
    }
    await context.update(await this.#withLinks(this.#settings(user), thread.resourceId, parentId));
  }

  async prepareThread(threadId: string, resourceId: string): Promise<ContextInfo> {
    const context = await this.of('thread', threadId);
    return prepare(context, () => this.threadSettings(threadId, resourceId));
  }

  /** Only metadata: after `ttl_seconds`, the id of the resource could never be used again. */
  async resourceSettings(resourceId: string): Promise<Settings> {
    return { metadata: this.#settings({ resourceId: await this.#userOf(resourceId) }).metadata };
  }

  async runSettings({ threadId, resourceId }: Owner): Promise<Settings> {
    const settings = await (threadId === undefined
      ? this.resourceSettings(resourceId)
      : this.threadSettings(threadId, resourceId));
    return this.#withLinks(settings, resourceId, threadId);
  }

  async #withLinks(settings: Settings, resourceId: string, parentId?: string): Promise<Settings> {
    const links = {
      mastra_resource: await nameOf(resourceId),
      ...(parentId !== undefined && { mastra_parent: (await this.of('thread', parentId)).id }),
    };
    // Links come first, as only the first 64 fields are indexed.
    return { ...settings, metadata: Object.assign({ ...links }, settings.metadata, links) };
  }

  /** The threads that delegated to this one, the nearest first. */
  async #ancestors(threadId: string, resourceId: string): Promise<Required<Owner>[]> {
    const parent = await this.#possibleCaller(threadId, resourceId);
    if (parent === null) return [];
    const isSubAgent = this.#subAgents().has(resourceId.slice(parent.resourceId.length + 1));
    if (!isSubAgent && !(await this.#isLinked(threadId, parent.id))) return [];
    const above = await this.#ancestors(parent.id, parent.resourceId);
    return [{ threadId: parent.id, resourceId: parent.resourceId }, ...above];
  }

  /** The thread from whose ids Mastra would make these. */
  async #possibleCaller(threadId: string, resourceId: string): Promise<Thread | null> {
    const id = DELEGATED_ID.exec(threadId)?.[1];
    const caller = id === undefined ? null : await readRecord<Thread>(await this.of('thread', id));
    return caller !== null && resourceId.startsWith(`${caller.resourceId}-`) ? caller : null;
  }

  async #isLinked(threadId: string, parentId: string): Promise<boolean> {
    const info = await ifExists(async () => (await this.of('thread', threadId)).info(), null);
    return info?.metadata['mastra_parent'] === (await this.of('thread', parentId)).id;
  }

  /** A resource does not name its user, but its newest thread does. */
  async #userOf(resourceId: string): Promise<string> {
    if (!resourceId.includes('-')) return resourceId;
    const metadata = { mastra_resource: await nameOf(resourceId) };
    const prefix = this.prefixOf('thread');
    const query = { prefix, metadata, order: 'updated_at', limit: 1 } as const;
    const [newest] = await collect(this.client.contexts(query));
    const thread = newest && (await readRecord<Thread>(this.client.context(newest.id), newest));
    const ancestors = thread ? await this.#ancestors(thread.id, resourceId) : [];
    return ancestors.at(-1)?.resourceId ?? resourceId;
  }
}
