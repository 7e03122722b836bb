/**
 * A SessionStore of the Claude Agent SDK. A transcript is one context, an entry one message.
 * The Python client has the same layout: change both together.
 */
import { createClient, type Client } from './client/client.ts';
import type { Context } from './client/context.ts';
import { ifExists, LAYOUT, layoutOf } from './adapters/history.ts';
import { callsOf, withoutCopies } from './adapters/claude-agent-sdk/claude-calls.ts';
import { splitEntry, type EntryLayout } from './adapters/claude-agent-sdk/claude-entries.ts';
import { erase, gather, messageIdOf, nameOf, prepare, upsert } from './adapters/contexts.ts';
import { KeyedQueue } from './adapters/keyed-queue.ts';
import { fitsMessage, packRest, preview, unpack } from './adapters/packing.ts';
import { Reports, type UsageOptions } from './adapters/usage.ts';
import type { ContextEntry, Message, NewMessage, Settings } from './client/types.ts';

export interface SessionKey {
  projectKey: string;
  sessionId: string;
  /** Transcript of a subagent. */
  subpath?: string;
}

export interface SessionEntry {
  type: string;
  uuid?: string;
  timestamp?: string;
  [field: string]: unknown;
}

export interface FastpacaSessionStoreOptions extends UsageOptions {
  readonly client?: Client;
  /** Start of all context ids. Default: `claude:`. */
  readonly prefix?: string;
  /** Settings of new contexts, such as the metadata by which a user's sessions are found. */
  readonly settings?: Settings | ((key: SessionKey) => Settings);
}

const FAILURES_MAX = 10_000;

type Layout = EntryLayout | { readonly gzip: string };

export class FastpacaSessionStore {
  readonly #client: Client;
  readonly #prefix: string;
  readonly #settings: (key: SessionKey) => Settings;
  readonly #reports: Reports | undefined;
  readonly #writes = new KeyedQueue();
  /** The last seq before each append that failed. It may have been applied, so its entries are still new. */
  readonly #starts = new Map<string, number>();

  constructor(options: FastpacaSessionStoreOptions = {}) {
    const { client = createClient(), prefix = 'claude:', settings = {} } = options;
    this.#client = client;
    this.#prefix = prefix;
    this.#reports = options.reportUsage === false ? undefined : new Reports(options);
    this.#settings = typeof settings === 'function' ? settings : () => settings;
  }

  /** An entry with a `uuid` is stored once, and its model call reported once, however often it is appended. */
  async append(key: SessionKey, entries: readonly SessionEntry[]): Promise<void> {
    if (entries.length === 0) return;
    await this.#write(key, async (context) => {
      const messages = await gather(entries, toMessage);
      const settings = this.#settings(key);
      const claude = { projectKey: key.projectKey, sessionId: key.sessionId, subpath: key.subpath };
      const metadata = { ...settings.metadata, claude };
      const info = await prepare(context, () => ({ ...settings, metadata }));
      const start = this.#starts.get(context.id) ?? info.last_seq;
      if (this.#starts.size > FAILURES_MAX) this.#starts.clear();
      this.#starts.set(context.id, start);
      const places = await upsert(context, messages);
      this.#starts.delete(context.id);
      if (this.#reports === undefined) return;
      const added = entries.flatMap((entry, i) => {
        const seq = places.get(messages[i]!)?.seq ?? 0;
        // Each message adds one to the version.
        return seq > start ? [{ entry, version: info.version + seq - info.last_seq - 1 }] : [];
      });
      const calls = callsOf(added, key.sessionId);
      const own = await withoutCopies(
        { client: this.#client, prefix: this.#prefix, info },
        added,
        calls,
      ).catch(console.error);
      for (const { report } of own ?? calls) this.#reports.send(context, report);
    });
  }

  /** The whole transcript, whatever the budget: the agent compacts by itself. */
  async load(key: SessionKey): Promise<SessionEntry[] | null> {
    const context = await this.#context(key);
    const entries = await gather(
      await ifExists(() => Array.fromAsync(context.messages()), []),
      toEntry,
    );
    return entries.length === 0 ? null : entries;
  }

  async listSessions(projectKey: string): Promise<{ sessionId: string; mtime: number }[]> {
    const found = await this.#list(await this.#mainPrefix(projectKey));
    return found.map((each) => ({
      sessionId: keyOf(each).sessionId,
      mtime: Date.parse(each.updated_at),
    }));
  }

  async listSubkeys(key: Omit<SessionKey, 'subpath'>): Promise<string[]> {
    return (await this.#list(await this.#subPrefix(key))).flatMap(
      (each) => keyOf(each).subpath ?? [],
    );
  }

  /** Erases a transcript from all disks, a main one with its subagents. The key stays usable. */
  async delete(key: SessionKey): Promise<void> {
    await this.#write(key, async (context) => {
      // The main transcript goes last, so that the session is still listed after a failure.
      const subs = key.subpath === undefined ? await this.#list(await this.#subPrefix(key)) : [];
      await gather(subs, ({ id }) => erase(this.#client.context(id), ['claude']));
      await erase(context, ['claude']);
    });
  }

  #write(key: SessionKey, task: (context: Context) => Promise<void>): Promise<void> {
    const session = JSON.stringify([key.projectKey, key.sessionId]);
    return this.#writes.run(session, async () => task(await this.#context(key)));
  }

  async #list(prefix: string): Promise<ContextEntry[]> {
    const all = await Array.fromAsync(this.#client.contexts({ prefix, status: 'active' }));
    return all.filter(({ message_count, metadata }) => message_count > 0 && 'claude' in metadata);
  }

  async #context(key: SessionKey): Promise<Context> {
    const { projectKey, sessionId, subpath } = key;
    if (subpath === '') throw new TypeError('subpath is empty: omit it for the main transcript.');
    const prefix = await (subpath === undefined
      ? this.#mainPrefix(projectKey)
      : this.#subPrefix(key));
    return this.#client.context(prefix + (await nameOf(subpath ?? sessionId)));
  }

  async #mainPrefix(projectKey: string): Promise<string> {
    return `${this.#prefix}${await nameOf(projectKey)}:main:`;
  }

  async #subPrefix({ projectKey, sessionId }: SessionKey): Promise<string> {
    return `${this.#prefix}${await nameOf(projectKey)}:sub:${await nameOf(sessionId)}:`;
  }
}

function keyOf({ metadata }: ContextEntry): SessionKey {
  return metadata['claude'] as SessionKey;
}

async function toMessage(entry: SessionEntry): Promise<NewMessage> {
  const { uuid } = entry;
  const id = typeof uuid === 'string' && uuid !== '' ? await messageIdOf(uuid) : undefined;
  const { role, parts, claude } = splitEntry(entry);
  const message = { id, role, parts, metadata: { [LAYOUT]: { claude } } };
  if (fitsMessage(message)) return message;
  const packed: Layout = { gzip: await packRest(entry, `Entry ${String(entry['uuid'])}`) };
  return { id, role, parts: preview(parts), metadata: { [LAYOUT]: { claude: packed } } };
}

async function toEntry(stored: Message): Promise<SessionEntry | null> {
  const layout = layoutOf(stored)['claude'] as Layout | undefined;
  if (layout === undefined) return null;
  if ('gzip' in layout) return unpack(layout.gzip);
  if (layout.content === undefined) return layout.entry;
  const content = layout.content === 'text' ? stored.parts[0]?.['text'] : stored.parts;
  return { ...layout.entry, message: { ...(layout.entry['message'] as object), content } };
}
