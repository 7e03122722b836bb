/**
 * A SessionStore of the Claude Agent SDK. A transcript is one context, an entry one message.
 * The Python client has the same layout: change both together.
 */
import { createClient, type Client } from './client/client.ts';
import type { Context } from './client/context.ts';
import { collect, ifExists, LAYOUT, layoutOf } from './adapters/history.ts';
import { CallFinder, type DueCall } from './adapters/claude-agent-sdk/claude-calls.ts';
import { splitEntry, type EntryLayout } from './adapters/claude-agent-sdk/claude-entries.ts';
import { erase, gather, messageIdOf, nameOf, prepare, upsert } from './adapters/contexts.ts';
import { KeyedQueue } from './adapters/keyed-queue.ts';
import { fitsMessage, packRest, preview, unpack } from './adapters/packing.ts';
import { ReportQueue } from './adapters/reports.ts';
import { reportCall, type UsageOptions } from './adapters/usage.ts';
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

type Layout = EntryLayout | { readonly gzip: string };

export class FastpacaSessionStore {
  readonly #client: Client;
  readonly #prefix: string;
  readonly #settings: (key: SessionKey) => Settings;
  readonly #usage: UsageOptions;
  readonly #writes = new KeyedQueue();
  readonly #calls = new CallFinder();
  /** A node refuses a report that comes after too many later ones. */
  readonly #reports = new ReportQueue();

  constructor(options: FastpacaSessionStoreOptions = {}) {
    const { client = createClient(), prefix = 'claude:', settings = {} } = options;
    this.#client = client;
    this.#prefix = prefix;
    this.#usage = options;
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
      const { last_seq, version } = await prepare(context, () => ({ ...settings, metadata }));
      const versionOf = this.#calls.begin(context.id, { seq: last_seq, version });
      const places = await upsert(context, messages);
      const batch = messages.flatMap((message, i) => {
        const [place, entry] = [places.get(message), entries[i]];
        if (place === undefined || entry === undefined) return [];
        return [{ entry, version: versionOf(place) }];
      });
      this.#report(context, this.#calls.due(context.id, key.sessionId, batch));
    });
  }

  /** The whole transcript, whatever the budget: the agent compacts by itself. */
  async load(key: SessionKey): Promise<SessionEntry[] | null> {
    const context = await this.#context(key);
    const entries = await gather(await ifExists(() => collect(context.messages()), []), toEntry);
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
      for (const { id } of [...subs, context]) this.#calls.forget(id);
      await gather(subs, ({ id }) => erase(this.#client.context(id), ['claude']));
      await erase(context, ['claude']);
    });
  }

  #report(context: Context, calls: readonly DueCall[]): void {
    if (calls.length === 0 || this.#usage.reportUsage === false) return;
    const send = (call: DueCall): Promise<void> =>
      this.#reports.send(context, (limit) => reportCall(context, call, limit)).catch(console.error);
    const sending = Promise.all(calls.map(send));
    this.#usage.waitUntil?.(sending);
  }

  #write(key: SessionKey, task: (context: Context) => Promise<void>): Promise<void> {
    const session = JSON.stringify([key.projectKey, key.sessionId]);
    return this.#writes.run(session, async () => task(await this.#context(key)));
  }

  async #list(prefix: string): Promise<ContextEntry[]> {
    const all = await collect(this.#client.contexts({ prefix, status: 'active' }));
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
