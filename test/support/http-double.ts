/**
 * A StoreApi that remembers what it was asked and answers fixed bytes, for tests of the HTTP layer alone: what reaches
 * the store, and what its answers and errors become. Appends and compacts run the real ingest, as the real store does.
 */
import { Readable } from 'node:stream';
import type { TestContext } from 'node:test';
import type { FastifyInstance } from 'fastify';
import { Authenticator, Shares } from '../../src/access/index.ts';
import type { Usage } from '../../src/contexts/index.ts';
import { loadConfig } from '../../src/config/config.ts';
import type { Config } from '../../src/config/config.ts';
import { buildApp } from '../../src/http/app.ts';
import type { AppDeps } from '../../src/http/app.ts';
import type { HealthApi } from '../../src/http/operation.ts';
import type { MessageName } from '../../src/ingest/ingest.ts';
import { parseAppend, parseCompact, parseEdit, parseRewind } from '../../src/ingest/messages.ts';
import type { Logger, LogFields } from '../../src/telemetry/log.ts';
import { createMetrics } from '../../src/telemetry/metrics.ts';
import type { ChunksRequest, DraftRequest } from '../../src/ingest/drafts.ts';
import type { ClaimRequest } from '../../src/ingest/claims-and-usage.ts';
import type { CompactionsQuery, ExplainQuery, ListQuery, MessageExport, MessagesQuery, ReadAnswer, TailQuery, WindowAnswer, WindowQuery } from '../../src/service/queries.ts';
import type { ForkRequest } from '../../src/ingest/fork.ts';
import type { DraftApi, ExportApi, ListingApi, SearchApi, StoreApi } from '../../src/service/index.ts';
import type { PutSettings } from '../../src/ingest/settings.ts';

export type Call =
  | { verb: 'put'; id: string; settings: PutSettings }
  | { verb: 'get' | 'find' | 'remove' | 'purge' | 'clear'; id: string; consistency?: string }
  | { verb: 'append'; id: string; body: Buffer; idempotencyKey: string | null }
  | { verb: 'tail'; id: string; query: TailQuery; consistency: string }
  | { verb: 'messages'; id: string; query: MessagesQuery; consistency: string }
  | { verb: 'rewind'; id: string; body: Buffer; options: { idempotencyKey: string | null; erase: boolean } }
  | { verb: 'message' | 'removeMessage'; id: string; message: MessageName }
  | { verb: 'replaceMessage'; id: string; message: MessageName; body: Buffer }
  | { verb: 'list'; query: ListQuery; consistency: string; id?: string }
  | { verb: 'search'; query: Parameters<SearchApi['page']>[0]; id?: string }
  | { verb: 'export'; id: string; query: Omit<MessagesQuery, 'limit'>; consistency: string }
  | { verb: 'window'; id: string; query: WindowQuery; consistency: string }
  | { verb: 'explain'; id: string; query: ExplainQuery; consistency: string }
  | { verb: 'compactions'; id: string; query: CompactionsQuery; consistency: string }
  | { verb: 'fork'; id: string; request: ForkRequest }
  | { verb: 'compact'; id: string; body: Buffer }
  | { verb: 'claim'; id: string; request: ClaimRequest }
  | { verb: 'usage'; id: string; report: Usage }
  | { verb: 'patch'; id: string; patch: Record<string, unknown> }
  | { verb: 'drafts'; id: string; consistency: string }
  | { verb: 'draft_open'; id: string; request: DraftRequest }
  | { verb: 'draft_add'; id: string; draft: string; chunks: ChunksRequest }
  | { verb: 'draft_finish'; id: string; draft: string; body: Buffer; idempotencyKey: string | null }
  | { verb: 'draft_stop' | 'draft_delete'; id: string; draft: string };

const ANSWER = Buffer.from('{"ok":true}');
export const ETAG = '"v1"';

export class StoreDouble implements StoreApi, ListingApi, ExportApi {
  readonly calls: Call[] = [];
  readonly ids = new Set<string>();
  /** Thrown by every verb while set. */
  failure: Error | null = null;
  replayed = false;
  /** Answer of a purge: true once it is complete. */
  complete = false;
  /** Chunks of an export. */
  slices: () => AsyncIterable<Buffer> = async function* () {
    yield ANSWER;
  };
  readonly #config: Config;

  readonly attachments: StoreApi['attachments'] = { piece: async () => null, content: async function* () {}, renderTail: (_id, { body }) => body, render: (_id, { body }) => body };

  constructor(config: Config) {
    this.#config = config;
  }

  async search(query: Parameters<SearchApi['page']>[0]): Promise<Buffer> {
    this.#called({ verb: 'search', query });
    return ANSWER;
  }

  async put(id: string, settings: PutSettings): Promise<{ created: boolean; body: Buffer }> {
    this.#called({ verb: 'put', id, settings });
    const created = !this.ids.has(id);
    this.ids.add(id);
    return { created, body: ANSWER };
  }

  async get(id: string, consistency: 'linearizable' | 'stale'): Promise<ReadAnswer> {
    this.#called({ verb: 'get', id, consistency });
    return read(consistency);
  }

  async remove(id: string): Promise<void> {
    this.#called({ verb: 'remove', id });
  }

  async purge(id: string): Promise<{ complete: boolean }> {
    this.#called({ verb: 'purge', id });
    return { complete: this.complete };
  }

  async clear(id: string): Promise<{ complete: boolean }> {
    this.#called({ verb: 'clear', id });
    return { complete: this.complete };
  }

  async fork(id: string, request: ForkRequest): Promise<{ body: Buffer }> {
    this.#called({ verb: 'fork', id, request });
    return { body: ANSWER };
  }

  async append(id: string, body: Buffer, idempotencyKey: string | null): Promise<{ body: string; replayed: boolean }> {
    this.#called({ verb: 'append', id, body, idempotencyKey });
    parseAppend(body, this.#limits());
    return { body: ANSWER.toString(), replayed: this.replayed };
  }

  async windowAfter(): Promise<never> {
    throw new Error('no write of this double asks for a window');
  }

  async rewind(id: string, body: Buffer, options: { idempotencyKey: string | null; erase: boolean }): Promise<{ body: string; replayed: boolean }> {
    this.#called({ verb: 'rewind', id, body, options });
    parseRewind(body, this.#limits());
    return { body: ANSWER.toString(), replayed: this.replayed };
  }

  async message(id: string, message: MessageName, consistency: 'linearizable' | 'stale'): Promise<ReadAnswer> {
    this.#called({ verb: 'message', id, message });
    return read(consistency);
  }

  async replaceMessage(id: string, message: MessageName, body: Buffer): Promise<{ body: string }> {
    this.#called({ verb: 'replaceMessage', id, message, body });
    parseEdit(body, this.#limits());
    return { body: ANSWER.toString() };
  }

  async removeMessage(id: string, message: MessageName): Promise<{ body: string }> {
    this.#called({ verb: 'removeMessage', id, message });
    return { body: ANSWER.toString() };
  }

  async find(id: string, _query: unknown, consistency: 'linearizable' | 'stale'): Promise<ReadAnswer> {
    this.#called({ verb: 'find', id, consistency });
    return read(consistency);
  }

  async tail(id: string, query: TailQuery, consistency: 'linearizable' | 'stale'): Promise<ReadAnswer> {
    this.#called({ verb: 'tail', id, query, consistency });
    return read(consistency);
  }

  async messages(id: string, query: MessagesQuery, consistency: 'linearizable' | 'stale'): Promise<ReadAnswer> {
    this.#called({ verb: 'messages', id, query, consistency });
    return read(consistency);
  }

  async window(id: string, query: WindowQuery, consistency: 'linearizable' | 'stale'): Promise<WindowAnswer> {
    this.#called({ verb: 'window', id, query, consistency });
    return { ...read(consistency), etag: ETAG, notModified: query.ifNoneMatch === ETAG };
  }

  async explain(id: string, query: ExplainQuery, consistency: 'linearizable' | 'stale'): Promise<ReadAnswer> {
    this.#called({ verb: 'explain', id, query, consistency });
    return read(consistency);
  }

  async costs(): Promise<ReadAnswer> {
    throw new Error('costs are tested with the real service');
  }

  async compactions(id: string, query: CompactionsQuery, consistency: 'linearizable' | 'stale'): Promise<ReadAnswer> {
    this.#called({ verb: 'compactions', id, query, consistency });
    return read(consistency);
  }

  async claim(id: string, request: ClaimRequest): Promise<{ body: Buffer }> {
    this.#called({ verb: 'claim', id, request });
    return { body: ANSWER };
  }

  async usage(id: string, report: Usage): Promise<{ body: Buffer }> {
    this.#called({ verb: 'usage', id, report });
    return { body: ANSWER };
  }

  async compact(id: string, body: Buffer): Promise<{ body: Buffer }> {
    this.#called({ verb: 'compact', id, body });
    parseCompact(body, this.#limits());
    return { body: ANSWER };
  }

  async patchMetadata(id: string, patch: Record<string, unknown>): Promise<{ body: Buffer }> {
    this.#called({ verb: 'patch', id, patch });
    return { body: ANSWER };
  }

  readonly drafts: DraftApi = {
    open: async (id, request) => {
      this.#called({ verb: 'draft_open', id, request });
      return { body: ANSWER.toString() };
    },
    add: async (id, draft, chunks) => {
      this.#called({ verb: 'draft_add', id, draft, chunks });
      return { body: ANSWER.toString() };
    },
    finish: async (id, draft, body, { idempotencyKey }) => {
      this.#called({ verb: 'draft_finish', id, draft, body, idempotencyKey });
      parseAppend(body, this.#limits());
      return { body: ANSWER.toString(), replayed: this.replayed };
    },
    stop: async (id, draft) => this.#called({ verb: 'draft_stop', id, draft }),
    remove: async (id, draft) => this.#called({ verb: 'draft_delete', id, draft }),
    list: async (id, consistency) => {
      this.#called({ verb: 'drafts', id, consistency });
      return read(consistency);
    },
  };

  async page(query: ListQuery, consistency: 'linearizable' | 'stale'): Promise<Buffer> {
    this.#called({ verb: 'list', query, consistency });
    return ANSWER;
  }

  async open(id: string, query: Omit<MessagesQuery, 'limit'>, consistency: 'linearizable' | 'stale'): Promise<MessageExport> {
    this.#called({ verb: 'export', id, query, consistency });
    return { appliedIndex: consistency === 'stale' ? 42 : null, slices: this.slices() };
  }

  #called(call: Call): void {
    this.calls.push(call);
    if (this.failure !== null) throw this.failure;
  }

  #limits(): { messageBytesMax: number; depthMax: number } {
    return { messageBytesMax: this.#config.messageBytesMax, depthMax: this.#config.depthMax };
  }
}

function read(consistency: string): ReadAnswer {
  return { body: ANSWER, appliedIndex: consistency === 'stale' ? 42 : null };
}

/** Keeps log lines instead of printing them. */
export class LogDouble implements Logger {
  readonly lines: { level: string; fields: LogFields; message: string }[] = [];

  debug(fields: LogFields, message: string): void {
    this.lines.push({ level: 'debug', fields, message });
  }

  info(fields: LogFields, message: string): void {
    this.lines.push({ level: 'info', fields, message });
  }

  warn(fields: LogFields, message: string): void {
    this.lines.push({ level: 'warn', fields, message });
  }

  error(fields: LogFields, message: string): void {
    this.lines.push({ level: 'error', fields, message });
  }
}

/** The real application over the double. `env` as for loadConfig. */
export async function startApp(env: Record<string, string> = {}, extra: Partial<AppDeps> = {}) {
  const config = loadConfig(env);
  const store = new StoreDouble(config);
  const logger = new LogDouble();
  const metrics = createMetrics();
  const health: HealthApi & { state: { ready: boolean; status: string; reason: string | null } } = {
    state: { ready: true, status: 'ready', reason: null },
    ready() {
      return this.state;
    },
  };
  const cluster = {
    describe: () => ({ cluster_id: 'c', coordinator: null, nodes: [], groups: [], moves: [], damaged: [], waiting: [] }),
    metrics: async () => ({ interval_seconds: 10, from: '2026-01-05T09:30:00.000Z', nodes: [] }),
    events: async () => ({ events: [], nodes: [] }),
    drain: async () => undefined,
    remove: async () => undefined,
    transfer: async () => undefined,
  };
  const authenticator = await Authenticator.open({ config, logger, clusterKeys: () => [Buffer.from('the key of the cluster')] });
  const tenants = { assertSupported: () => undefined, count: async () => 0, erase: async () => ({ complete: true, contexts: 0, purged: 0 }) };
  const app = await buildApp({ authenticator, tenants, shares: new Shares(config.tenantLimits), config, store, listing: store, search: { page: (query) => store.search(query) }, exports: store, logger, metrics, health, cluster, backups: { open: async () => Readable.from([]) }, ...extra });
  app.server.once('close', () => authenticator.close());
  return { app, store, logger, metrics, health, config };
}

/** The same, until the test has ended. */
export async function appFor(t: TestContext, ...options: Parameters<typeof startApp>) {
  const started = await startApp(...options);
  t.after(() => started.app.close());
  return started;
}

interface DocumentedOperation {
  readonly path: string;
  /** Names of the query parameters. */
  readonly query: readonly string[];
  /** Schema of the answer 200, with references as fastify resolves them. */
  readonly success: object;
  readonly examples: readonly unknown[];
}

/** The operations of the OpenAPI document by their ids. */
export async function operationsOf(app: FastifyInstance): Promise<Readonly<Record<string, DocumentedOperation>>> {
  const text = (await app.inject('/openapi.json')).body.replaceAll(/#\/components\/schemas\/(\w+)/g, '$1#');
  const { paths }: { paths: Record<string, Record<string, OpenApiOperation>> } = JSON.parse(text);
  return Object.fromEntries(
    Object.entries(paths).flatMap(([path, calls]) => Object.entries(calls).map(([method, { operationId, parameters = [], requestBody, responses }]) => {
      const { examples = {}, example } = requestBody?.content['application/json'] ?? {};
      const values = example === undefined ? Object.values(examples).map(({ value }) => value) : [example];
      const query = parameters.filter((parameter) => parameter.in === 'query').map(({ name }) => name);
      return [operationId, { path: `${method.toUpperCase()} ${path.replaceAll(/\{(\w+)\}/g, ':$1')}`, query, success: responses['200']?.content?.['application/json']?.schema ?? {}, examples: values }];
    })),
  );
}

interface OpenApiOperation {
  readonly operationId: string;
  readonly parameters?: readonly { readonly name: string; readonly in: string }[];
  readonly requestBody?: { readonly content: Record<string, { readonly example?: unknown; readonly examples?: Record<string, { readonly value: unknown }> }> };
  readonly responses: Record<string, { readonly content?: Record<string, { readonly schema: object }> }>;
}
