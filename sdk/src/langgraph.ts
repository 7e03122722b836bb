/**
 * A checkpointer of LangGraph. A thread is one context. Its messages are checkpoints, channel values and writes of tasks, each with an
 * id that follows from what it is, so that no step costs more in a longer thread. They count no tokens: no model reads them.
 * Between them stands the thread's transcript: see adapters/langchain/transcripts.ts.
 */
import {
  BaseCheckpointSaver, compareWritesSortKeys, getCheckpointId, maxChannelVersion, TASKS, uuid5, WRITES_IDX_MAP, writesSortKey,
  type ChannelVersions, type Checkpoint, type CheckpointListOptions, type CheckpointMetadata, type CheckpointPendingWrite, type CheckpointTuple, type PendingWrite, type SerializerProtocol,
} from '@langchain/langgraph-checkpoint';
import { fromBase64, toBase64 } from './client/blobs.ts';
import { createClient, type Client } from './client/client.ts';
import type { Context } from './client/context.ts';
import { FastpacaError, isRace } from './client/errors.ts';
import { ifExists } from './adapters/history.ts';
import { KnownAnswers } from './adapters/langchain/model-calls.ts';
import { appendWithTranscript, Transcripts } from './adapters/langchain/transcripts.ts';
import { usageHandler, type UsageHandler } from './adapters/langchain/usage-handler.ts';
import { through } from './adapters/packing.ts';
import { Reports, type UsageOptions } from './adapters/usage.ts';
import type { Message, NewMessage, NewPart, Settings } from './client/types.ts';

type Config = CheckpointTuple['config'];

/** A checkpoint as it is stored. Its values have messages of their own, one for each version of a channel. */
interface Stored {
  readonly checkpoint: Omit<Checkpoint, 'channel_values'>;
  readonly channels: readonly string[];
  readonly metadata: CheckpointMetadata;
  readonly parent: string | undefined;
}

/** A value as a part of a message. */
interface Packed {
  readonly type: 'file';
  /** Of the serializer: `json` or `bytes`. */
  readonly encoding: string;
  readonly gzip: boolean;
  readonly data: string;
}

/** Metadata of a message with writes. `kind`: `output`, or the channel of an error, an interrupt or an answer to one. */
interface Origin {
  readonly task: string;
  readonly path: string;
  readonly kind: string;
}

/** Its messages stay in the window: outside it, the server may move them to the archive, which is slower and can be down. */
const SETTINGS = { policy: { strategy: 'manual' } } as const;
const ID_NAMESPACE = '7d3ab3a4-8a5e-4c8e-9d0b-6a1f0c2e5b97';
/** Id of the copy of a namespace's newest checkpoint. */
const NEWEST = '';
/** Attempts of a guarded write. Each lost one means that a task of the run has stored its writes. */
const ATTEMPTS_MAX = 1000;
const PAGE = 32;
const SHORT_BYTES = 1024;
/** Paths of the tasks that write a graph's input and the application's updates. */
const INPUT_PATH = /\b__start__$/;
const UPDATE_PATH = /^$|^~__interrupt__,/;

export interface FastpacaSaverOptions extends UsageOptions {
  readonly client?: Client;
  /** Context ids are this and the id of the thread. Default: `langgraph:`. */
  readonly prefix?: string;
  /** With a serializer of your own, which may encrypt, threads get no readable transcript. */
  readonly serde?: SerializerProtocol;
  /** Settings of a new thread's context, such as `metadata` and `ttl_seconds`. Its policy is always `manual`. */
  readonly settings?: Settings | ((threadId: string, config: Config) => Settings) | undefined;
  /**
   * Two runs of a thread at once become two branches, and the thread continues from one (default). `false`: a run that does not continue
   * the newest checkpoint fails with `conflict`. This also refuses time travel.
   */
  readonly branching?: boolean | undefined;
}

export class FastpacaSaver extends BaseCheckpointSaver {
  readonly #client: Client;
  readonly #prefix: string;
  readonly #settings: FastpacaSaverOptions['settings'];
  readonly #branching: boolean;
  /** A graph writes an answer many times: as a task's output, in each checkpoint, and as a subgraph's output. */
  readonly #known: KnownAnswers | undefined;
  readonly #reports: Reports;
  readonly #transcripts = new Transcripts();
  readonly #defaultSerde: SerializerProtocol | undefined;

  constructor({ client = createClient(), prefix = 'langgraph:', serde, settings, branching = true, ...usage }: FastpacaSaverOptions = {}) {
    super(serde);
    this.#defaultSerde = serde ? undefined : this.serde;
    this.#client = client;
    this.#prefix = prefix;
    this.#settings = settings;
    this.#branching = branching;
    this.#known = usage.reportUsage === false ? undefined : new KnownAnswers();
    this.#reports = new Reports(usage);
  }

  /** For the `callbacks` of a run in this thread: also reports calls that are stopped or never stored. */
  usageHandler(config: Config): UsageHandler {
    return this.#known ? usageHandler(this.#context(config.configurable?.['thread_id'], config), this.#known, this.#reports) : {};
  }

  async getTuple(config: Config): Promise<CheckpointTuple | undefined> {
    const { thread_id, checkpoint_ns = '' } = config.configurable ?? {};
    if (thread_id === undefined) return undefined;
    const context = this.#context(thread_id);
    const message = await find(context, idOf('checkpoint', checkpoint_ns, getCheckpointId(config) || NEWEST));
    if (message === undefined) return undefined;
    const tuple = await this.#tuple(thread_id, checkpoint_ns, message);
    const transcripts = this.#transcriptsIn(checkpoint_ns);
    transcripts?.loaded(context.id, tuple.checkpoint, message.metadata['transcript'] === true);
    transcripts?.wrote(context.id, tuple.checkpoint.id, tuple.pendingWrites ?? [], '');
    return tuple;
  }

  override async getDeltaChannelHistory(options: Parameters<BaseCheckpointSaver['getDeltaChannelHistory']>[0]): ReturnType<BaseCheckpointSaver['getDeltaChannelHistory']> {
    const history = await super.getDeltaChannelHistory(options);
    const { thread_id, checkpoint_ns = '', checkpoint_id } = options.config.configurable ?? {};
    if (checkpoint_id) this.#transcriptsIn(checkpoint_ns)?.replayed(this.#context(thread_id).id, checkpoint_id, history);
    return history;
  }

  /** Newest first. Without a thread_id: of all threads, one after the other. */
  async *list(config: Config, { limit = Infinity, before, filter = {} }: CheckpointListOptions = {}): AsyncGenerator<CheckpointTuple> {
    const { thread_id, checkpoint_ns } = config.configurable ?? {};
    const id = getCheckpointId(config);
    const end = before === undefined ? '' : getCheckpointId(before);
    let left = limit;
    for await (const thread of thread_id === undefined ? this.#threads() : [String(thread_id)]) {
      for await (const { ns, checkpoint } of checkpoints(this.#context(thread))) {
        if (left <= 0) return;
        if (ns !== (checkpoint_ns ?? ns) || checkpoint !== (id || checkpoint) || (end !== '' && checkpoint >= end)) continue;
        const message = await find(this.#context(thread), idOf('checkpoint', ns, checkpoint));
        const tuple = message && (await this.#tuple(thread, ns, message));
        const metadata: Readonly<Record<string, unknown>> = { ...tuple?.metadata };
        if (tuple === undefined || !Object.entries(filter).every(([key, value]) => metadata[key] === value)) continue;
        yield tuple;
        left--;
      }
    }
  }

  /** One call, with the values and messages that are new. */
  async put(config: Config, checkpoint: Checkpoint, metadata: CheckpointMetadata, newVersions: ChannelVersions): Promise<Config> {
    const { thread_id, checkpoint_ns: ns = '', checkpoint_id: parent } = config.configurable ?? {};
    const context = this.#context(thread_id, config);
    const { channel_values: values, ...rest } = checkpoint;
    const reports = this.#known?.take(context, Object.keys(newVersions).map((channel) => values[channel]));
    const hasDeltas = Object.keys(metadata.counters_since_delta_snapshot ?? {}).length > 0;
    const addition = this.#transcriptsIn(ns)?.next(context.id, { parent, checkpoint, newVersions, hasDeltas });
    const changed = Object.entries(newVersions).filter(([channel]) => channel in values).map(async ([channel, version]) => ({
      id: idOf('value', ns, channel, version),
      role: 'value',
      parts: [await this.#dump(values[channel])],
      metadata: { ns, channel },
      token_count: 0,
    }));
    const stored: Stored = { checkpoint: rest, channels: Object.keys(values), metadata, parent };
    const record = { parts: [await this.#dump(stored)], metadata: { ns, checkpoint: checkpoint.id, ...(addition?.isFlagged && { transcript: true }) }, token_count: 0 };
    const rows = [
      ...(await Promise.all(changed)),
      { id: idOf('checkpoint', ns, checkpoint.id), role: 'checkpoint', ...record },
      { id: idOf('checkpoint', ns, NEWEST), role: 'newest', ...record },
    ];
    const append = (all: readonly NewMessage[]): Promise<unknown> => (this.#branching || ns !== '' ? context.append(all, { upsert: true }) : appendAfter(context, [parent, checkpoint.id], all));
    await appendWithTranscript({ messages: addition?.messages ?? [], rows }, append);
    addition?.confirm();
    if (metadata.source === 'loop' || (metadata.source === 'input' && ns !== '')) reports?.forEach((report) => this.#reports.send(context, report));
    return { configurable: { thread_id, checkpoint_ns: ns, checkpoint_id: checkpoint.id } };
  }

  /** The first output of a task stays. Its errors, interrupts and answers to them replace earlier ones. */
  async putWrites(config: Config, writes: PendingWrite[], task: string, taskPath?: string): Promise<void> {
    const { thread_id, checkpoint_ns: ns = '', checkpoint_id } = config.configurable ?? {};
    const context = this.#context(thread_id, config);
    if (checkpoint_id === undefined) throw new Error('putWrites needs the checkpoint_id of the checkpoint that the task ran on, in config.configurable.');
    const path = taskPath ?? '';
    this.#transcriptsIn(ns)?.wrote(context.id, checkpoint_id, writes.map(([channel, value]) => [task, channel, value]), path);
    // Without the path of the task, the next checkpoint tells whether these are input.
    const reports = taskPath === undefined ? [] : this.#known?.take(context, writes);
    const parts = await Promise.all(writes.map(async ([channel, value]) => ({ ...(await this.#dump(value)), channel })));
    const isSpecial = writes.every(([channel]) => channel in WRITES_IDX_MAP);
    const add = (kind: string, list: readonly NewPart[]): Promise<void> =>
      addWrites(context, idOf('writes', ns, checkpoint_id), { role: 'writes', parts: list, metadata: { task, path, kind }, token_count: 0 }, isSpecial);
    await Promise.all(isSpecial ? parts.map((part) => add(part.channel, [part])) : [add('output', parts)]);
    if (!UPDATE_PATH.test(path) && !(ns === '' && INPUT_PATH.test(path))) reports?.forEach((report) => this.#reports.send(context, report));
  }

  /** Erases the thread from all disks. Its id can be used again. */
  async deleteThread(threadId: string): Promise<void> {
    const context = this.#context(threadId);
    // Unlike the deletion of a context, this can be repeated safely after a lost answer.
    await this.#reports.after(context, () => ifExists(async () => void (await context.rewind(0, [], { erase: true })), undefined));
  }

  /** Branches that began at one checkpoint must not give two values the same version. */
  override getNextVersion(current: number | undefined): number {
    return Math.floor(super.getNextVersion(current)) + Math.random();
  }

  /** `write`: config of a call that may create the context. */
  #context(thread: unknown, write?: Config): Context {
    if (thread === undefined) throw new Error('A checkpointer needs a thread_id: pass { configurable: { thread_id: "…" } } to the graph.');
    const settings = typeof this.#settings === 'function' ? write && this.#settings(String(thread), write) : this.#settings;
    const { user_id, userId, langgraph_auth_user_id } = write?.configurable ?? {};
    return this.#client.forUserIfValid(user_id ?? userId ?? langgraph_auth_user_id).context(`${this.#prefix}${thread}`, { ...settings, ...SETTINGS });
  }

  /** The messages of a subgraph count once it returns them to the root graph. */
  #transcriptsIn(ns: string): Transcripts | undefined {
    return ns === '' && this.serde === this.#defaultSerde ? this.#transcripts : undefined;
  }

  async *#threads(): AsyncGenerator<string, void> {
    for await (const { id } of this.#client.contexts({ prefix: this.#prefix })) yield id.slice(this.#prefix.length);
  }

  async #tuple(thread_id: string, ns: string, message: Message): Promise<CheckpointTuple> {
    const context = this.#context(thread_id);
    const { checkpoint: rest, channels, metadata, parent } = (await this.#load(context, message.parts[0])) as Stored;
    const configOf = (checkpoint_id: string): Config => ({ configurable: { thread_id, checkpoint_ns: ns, checkpoint_id } });
    const value = async (channel: string): Promise<[string, unknown][]> => {
      const found = await find(context, idOf('value', ns, channel, rest.channel_versions[channel]));
      return found === undefined ? [] : [[channel, await this.#load(context, found.parts[0])]];
    };
    const [values, pendingWrites] = await Promise.all([Promise.all(channels.map(value)), this.#writes(context, ns, rest.id)]);
    const checkpoint: Checkpoint = { ...rest, channel_values: Object.fromEntries(values.flat()) };
    if (parent === undefined) return { config: configOf(rest.id), checkpoint, metadata, pendingWrites };
    // Before format 4, the tasks of a step were kept in the writes of its parent only.
    const sends = checkpoint.v < 4 ? (await this.#writes(context, ns, parent)).filter(([, channel]) => channel === TASKS) : [];
    if (sends.length > 0) {
      const versions = Object.values(checkpoint.channel_versions);
      checkpoint.channel_values[TASKS] = sends.map(([, , send]) => send);
      checkpoint.channel_versions[TASKS] = versions.length > 0 ? maxChannelVersion(...versions) : this.getNextVersion(undefined);
    }
    return { config: configOf(rest.id), checkpoint, metadata, pendingWrites, parentConfig: configOf(parent) };
  }

  /** In the order in which a running graph applies them. */
  async #writes(context: Context, ns: string, checkpoint: string): Promise<CheckpointPendingWrite[]> {
    const writes = (await readWrites(context, idOf('writes', ns, checkpoint))).flatMap(({ parts, metadata }) => {
      const { task, path } = metadata as unknown as Origin;
      return parts.map((part, i) => ({ task, part, key: writesSortKey(path, task, WRITES_IDX_MAP[String(part['channel'])] ?? i) }));
    });
    writes.sort((a, b) => compareWritesSortKeys(a.key, b.key));
    return Promise.all(writes.map(async ({ task, part }): Promise<CheckpointPendingWrite> => [task, String(part['channel']), await this.#load(context, part)]));
  }

  /** Long values are compressed: the JSON of LangChain's objects shrinks to a fraction. The server keeps the longest as files. */
  async #dump(value: unknown): Promise<Packed> {
    const [encoding, bytes] = await this.serde.dumpsTyped(value);
    const gzip = bytes.length > SHORT_BYTES;
    const packed = gzip ? await through(new CompressionStream('gzip'), bytes) : bytes;
    return { type: 'file', encoding, gzip, data: toBase64(packed) };
  }

  async #load(context: Context, part: Message['parts'][number] | undefined): Promise<unknown> {
    const { encoding, gzip, data } = part as unknown as Packed;
    const packed = fromBase64(data);
    const value: unknown = await this.serde.loadsTyped(encoding, gzip ? await through(new DecompressionStream('gzip'), packed) : packed);
    this.#known?.take(context, value);
    return value;
  }
}

/** Message ids are short, whatever the names of channels and namespaces. */
function idOf(...names: readonly unknown[]): string {
  return uuid5(JSON.stringify(names), ID_NAMESPACE);
}

function find(context: Context, id: string): Promise<Message | undefined> {
  return ifExists(() => context.get(id), undefined);
}

/** Appends unless the thread has a newest checkpoint other than the `expected` ones. */
async function appendAfter(context: Context, expected: readonly unknown[], messages: readonly NewMessage[]): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const info = await ifExists(() => context.info(), null);
    const found = (await find(context, idOf('checkpoint', '', NEWEST)))?.metadata['checkpoint'];
    if (found !== undefined && !expected.includes(found)) {
      throw new FastpacaError(`Another run has continued ${context.id} to checkpoint ${found}. Start this run again.`, { code: 'conflict', status: 409, details: { expected: expected[0], found } });
    }
    try {
      await context.append(messages, { upsert: true, if_version: info?.version ?? 0 });
      return;
    } catch (error) {
      if (!isRace(error) || attempt === ATTEMPTS_MAX) throw error;
    }
  }
}

/** Ids of the checkpoints of a thread, newest first. */
async function* checkpoints(context: Context): AsyncGenerator<{ readonly ns: string; readonly checkpoint: string }, void> {
  for (let offset = 0, before = Infinity; ; offset += PAGE) {
    const page = await ifExists(() => context.getTail({ offset, limit: PAGE, attachments: 'links' }), []);
    // New messages move others to a later page.
    const messages = page.filter(({ seq }) => seq < before);
    for (const { role, metadata } of messages.toReversed()) if (role === 'checkpoint') yield metadata as { ns: string; checkpoint: string };
    if (page.length < PAGE) return;
    before = Math.min(before, page[0]?.seq ?? 0);
  }
}

/**
 * Adds the writes of a task, while other tasks add theirs. Those of a checkpoint form a binary tree: each message takes the first free
 * place on a path that follows from its task, so that nobody waits for others and readers find all without an index.
 */
async function addWrites(context: Context, tree: string, message: NewMessage & { readonly metadata: Origin }, isReplaced: boolean): Promise<void> {
  const { task, kind } = message.metadata;
  for (let path = ''; ; path += idOf(task, kind, path).charCodeAt(0) % 2) {
    const id = idOf(tree, path);
    try {
      await context.append({ ...message, id });
      return;
    } catch (error) {
      if (!(error instanceof FastpacaError) || error.code !== 'message_exists') throw error;
    }
    const { metadata } = await context.get(id);
    if (metadata['task'] !== task || metadata['kind'] !== kind) continue;
    if (isReplaced) await context.replace(id, message);
    return;
  }
}

async function readWrites(context: Context, tree: string, path = ''): Promise<Message[]> {
  const message = await find(context, idOf(tree, path));
  if (message === undefined) return [];
  const below = await Promise.all([0, 1].map((bit) => readWrites(context, tree, `${path}${bit}`)));
  return [message, ...below.flat()];
}
