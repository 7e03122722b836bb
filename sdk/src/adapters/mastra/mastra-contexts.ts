/**
 * Ids, owners and settings of the contexts of a store.
 *
 * Mastra gives a sub-agent the thread `THREAD-UUID` and the resource `RESOURCE-AGENT`. Both hold
 * the words of the user who began the conversation, so they get that user's settings.
 * Another user's ids can have the same form. So `AGENT` must be a sub-agent of the application,
 * or the caller's answer must name the thread. A caller without a memory has neither thread nor
 * answer in the store, so its user must have a run.
 */
import type { StorageThreadType as Thread } from '@mastra/core/memory';
import type { Client } from '../../client/client.ts';
import type { Context } from '../../client/context.ts';
import { hasCode } from '../../client/errors.ts';
import type { ContextEntry, ContextInfo, Settings } from '../../client/types.ts';
import { erase, gather, nameOf, prepare } from '../contexts.ts';
import { ifExists } from '../history.ts';
import { OfferedSubAgents } from './mastra-delegation.ts';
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
  readonly hasRun: (resourceId: string) => Promise<boolean>;
}

type Kind = 'thread' | 'resource' | 'run' | 'index';

const DELEGATED_ID = /^(.+)-[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/s;

export class MastraContexts {
  readonly client: Client;
  readonly offered = new OfferedSubAgents();
  readonly #prefix: string;
  readonly #settings: (owner: Owner) => Settings;
  readonly #subAgents: () => ReadonlySet<string>;
  readonly #hasRun: (resourceId: string) => Promise<boolean>;

  constructor(client: Client, { prefix, settings, subAgents, hasRun }: MastraContextsOptions) {
    this.#hasRun = hasRun;
    this.#subAgents = () => new Set([...subAgents(), ...this.offered.names]);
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

  /** The same context, whose writes name the user behind a thread or resource. */
  async asUser({ id }: Context, owner: Owner): Promise<Context> {
    const { resourceId } = await this.#userOf(owner);
    return this.client.forUserIfValid(resourceId).context(id);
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
    const all = await Array.fromAsync(
      this.client.contexts({ ...(prefix && { prefix }), status: 'active', metadata }),
    );
    return all.filter(({ message_count }) => message_count > 0);
  }

  async clear(kind: Kind): Promise<void> {
    await gather(await this.list(this.prefixOf(kind)), (context) => erase(context));
  }

  /**
   * Erases a thread with its runs and its sub-agents' threads. The thread itself goes last, so that
   * a retry still finds the others.
   */
  async eraseTree(context: Context): Promise<void> {
    const children = await this.list(this.#prefix, undefined, { mastra_parent: context.id });
    await gather(children, (child) => this.eraseTree(child));
    await erase(context);
  }

  async threadSettings(threadId: string, resourceId: string): Promise<Settings> {
    const [parent] = await this.#ancestors(threadId, resourceId);
    const user = await this.#userOf(parent ?? { threadId, resourceId });
    const settings = await this.#withLinks(this.#settings(user), resourceId, parent?.threadId);
    if (parent !== undefined || user.resourceId === resourceId) return settings;
    const link = { mastra_caller: await nameOf(user.resourceId) };
    return { ...settings, metadata: { ...link, ...settings.metadata } };
  }

  /**
   * Warns of a new thread that may be a sub-agent's or another user's, as either guess can be
   * wrong.
   */
  async warnIfUserIsUnknown({ id, resourceId }: Thread): Promise<void> {
    const caller = await this.#possibleCaller(id, resourceId);
    if (caller === null || this.#isSubAgent(resourceId, caller)) return;
    console.warn(
      `The thread ${id} of ${resourceId} may be a sub-agent's. Until its caller has answered, ` +
        "the erasure of its user misses it. Wrap the calling agent's Memory in withUsage.",
    );
  }

  /** Gives the caller's user a thread that the caller's answer names as a sub-agent's. */
  async adopt(threadId: string, callerId: string): Promise<void> {
    const context = await this.of('thread', threadId);
    const thread = await readRecord<Thread>(context);
    const caller = thread && (await this.#possibleCaller(threadId, thread.resourceId));
    if (caller?.id !== callerId || (await this.#isLinked(threadId, callerId))) return;
    const user = await this.#userOf({ threadId: callerId, resourceId: caller.resourceId });
    await this.#handOver(context, callerId, user);
  }

  /**
   * Gives a sub-agent's thread to the user. The link to its parent is written last, so that a retry
   * repeats the rest.
   */
  async #handOver(context: Context, parentId: string, user: Owner): Promise<void> {
    const thread = await readRecord<Thread>(context);
    if (thread === null) return;
    const link = { mastra_parent: context.id };
    const children = await this.list(this.prefixOf('thread'), undefined, link);
    await gather(children, (child) => this.#handOver(child, thread.id, user));
    const resource = await this.of('resource', thread.resourceId);
    if ((await readRecord(resource)) !== null) {
      const { metadata } = this.#settings({ resourceId: user.resourceId });
      await changeOwner(resource, { metadata }, user);
    }
    const settings = await this.#withLinks(this.#settings(user), thread.resourceId, parentId);
    await changeOwner(context, settings, user);
  }

  async prepareThread(threadId: string, resourceId: string): Promise<ContextInfo> {
    const context = await this.asUser(await this.of('thread', threadId), { threadId, resourceId });
    return prepare(context, () => this.threadSettings(threadId, resourceId));
  }

  /**
   * The settings of a resource's context. They have only metadata: after `ttl_seconds`, the id of
   * the resource could never be used again.
   */
  async resourceSettings(resourceId: string): Promise<Settings> {
    const user = await this.#userOf({ resourceId });
    return { metadata: this.#settings({ resourceId: user.resourceId }).metadata };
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
    const isSubAgent = this.#isSubAgent(resourceId, parent);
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

  #isSubAgent(resourceId: string, caller: Thread): boolean {
    return this.#subAgents().has(resourceId.slice(caller.resourceId.length + 1));
  }

  async #isLinked(threadId: string, parentId: string): Promise<boolean> {
    const parent = await this.of('thread', parentId);
    return (await this.#linkOf(threadId, 'mastra_parent')) === parent.id;
  }

  async #linkOf(threadId: string, field: 'mastra_parent' | 'mastra_caller'): Promise<unknown> {
    const info = await ifExists(async () => (await this.of('thread', threadId)).info(), null);
    return info?.metadata[field];
  }

  /** The ids of the user's own conversation. */
  async #userOf(owner: Owner): Promise<Owner> {
    const { resourceId } = owner;
    if (typeof resourceId !== 'string' || !resourceId.includes('-')) return owner;
    // A resource does not name its user, but its newest thread does.
    const threadId = owner.threadId ?? (await this.#newestThread(resourceId));
    const ancestors = threadId === undefined ? [] : await this.#ancestors(threadId, resourceId);
    const first = ancestors.at(-1) ?? { ...(threadId !== undefined && { threadId }), resourceId };
    for (const caller of possibleCallers(first, this.#subAgents())) {
      const link = first.threadId && (await this.#linkOf(first.threadId, 'mastra_caller'));
      if (link === (await nameOf(caller.resourceId))) return caller;
      if (await this.#hasRun(caller.resourceId)) return caller;
    }
    return first;
  }

  async #newestThread(resourceId: string): Promise<string | undefined> {
    const metadata = { mastra_resource: await nameOf(resourceId) };
    const prefix = this.prefixOf('thread');
    const query = { prefix, metadata, order: 'updated_at', limit: 1 } as const;
    const [newest] = await Array.fromAsync(this.client.contexts(query));
    const thread = newest && (await readRecord<Thread>(this.client.context(newest.id), newest));
    return thread?.id;
  }
}

/** The ids from which Mastra would make these for one of the sub-agents, the outermost first. */
function possibleCallers({ threadId, resourceId }: Owner, subAgents: ReadonlySet<string>): Owner[] {
  const callerId = DELEGATED_ID.exec(threadId ?? '')?.[1];
  return [...subAgents].flatMap((name) => {
    const caller = {
      ...(callerId !== undefined && { threadId: callerId }),
      resourceId: resourceId.slice(0, -name.length - 1),
    };
    const isMatch = caller.resourceId !== '' && resourceId.endsWith(`-${name}`);
    return isMatch ? [...possibleCallers(caller, subAgents), caller] : [];
  });
}

/**
 * Makes a context the user's by its `user_id`, since its messages name the sub-agent's resource.
 */
async function changeOwner(context: Context, settings: Settings, user: Owner): Promise<void> {
  const metadata = { user_id: user.resourceId, ...settings.metadata };
  await context.update({ ...settings, metadata }).catch((error: unknown) =>
    // A person's JWT or token has named her in each write, and allows no other id.
    hasCode(error, 'forbidden') ? context.update(settings) : Promise.reject(error),
  );
}
