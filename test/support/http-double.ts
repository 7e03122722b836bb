/**
 * A store that remembers what it was asked and answers fixed bytes, for tests of the HTTP layer alone: what reaches
 * the store, and what its answers and errors become. Appends and compacts run the real ingest, as the real store does.
 */
import { Readable } from 'node:stream';
import type { TestContext } from 'node:test';
import type { FastifyInstance } from 'fastify';
import { Authenticator, Shares } from '../../src/access/index.ts';
import { Apps } from '../../src/config/apps.ts';
import { loadConfig } from '../../src/config/config.ts';
import type { Config } from '../../src/config/config.ts';
import { buildApp } from '../../src/http/app.ts';
import type { AppDeps } from '../../src/http/app.ts';
import type { HealthApi } from '../../src/http/operation.ts';
import type { MessageName } from '../../src/ingest/ingest.ts';
import { parseAppend, parseCompact, parseEdit, parseRewind } from '../../src/ingest/messages.ts';
import type { Logger, LogFields } from '../../src/telemetry/log.ts';
import { createMetrics } from '../../src/telemetry/metrics.ts';
import type { Freshness, ListQuery, MessageExport, MessagesQuery, ReadAnswer, ReadVerb, WindowAnswer, WindowQuery } from '../../src/queries/queries.ts';
import type { Search } from '../../src/search/index.ts';
import type { ContextService, Written } from '../../src/service/index.ts';

/** A call of the store, with the arguments that tests look at. */
export interface Call {
  readonly verb: string;
  readonly id?: string;
  readonly query?: unknown;
  readonly consistency?: Freshness;
  readonly body?: Buffer;
  readonly idempotencyKey?: string | null;
  readonly patch?: object;
}

const ANSWER = Buffer.from('{"ok":true}');
export const ETAG = '"v1"';

export class StoreDouble implements Partial<Omit<ContextService, 'reads' | 'scanner' | 'summaries' | 'attachments' | 'typed'>> {
  readonly calls: Call[] = [];
  readonly ids = new Set<string>();
  /** Thrown by every verb while set. */
  failure: Error | null = null;
  replayed = false;
  seqs: readonly number[] = [];
  /** Answer of a purge: true once it is complete. */
  complete = false;
  /** Chunks of an export. */
  slices: () => AsyncIterable<Buffer> = async function* () {
    yield ANSWER;
  };
  readonly #config: Config;

  readonly summaries: Partial<ContextService['summaries']> = { exchange: async () => ANSWER };
  readonly attachments: Partial<ContextService['attachments']> = { piece: async () => null, content: async function* () {}, renderTail: (_id, { body }) => body, render: (_id, { body }) => body };

  readonly reads = { read: (id: string, verb: ReadVerb, freshness: Freshness) => this.#read(id, verb, freshness) };
  /** No context has a family. */
  readonly typed = { info: async () => ({ metadata: {} }) };
  readonly scanner = { find: this.#reader('find'), timeoutMs: 5000 };
  tail = this.#reader('tail');
  readonly remove = this.#writer('remove', () => undefined);
  readonly undelete = this.#writer('undelete', () => ({ body: ANSWER }));
  readonly restore = async () => ({ status: 'copying' as const });
  readonly purge = this.#writer('purge', () => ({ complete: this.complete }));
  readonly purgeIdle = async () => false;
  readonly noteOwnId = async () => undefined;
  readonly clear = this.#writer('clear', () => ({ complete: this.complete }));
  readonly fork = this.#writer('fork', () => ({ body: ANSWER }));
  readonly claim = this.#writer('claim', () => ({ body: ANSWER }));
  readonly usage = this.#writer('usage', () => ({ body: ANSWER }));
  readonly removeMessage = this.#writer('removeMessage', () => this.#written());
  readonly openDraft = this.#writer('draft_open', () => this.#written());
  readonly addToDraft = this.#writer('draft_add', () => ({ offset: 1, stop: false }));
  readonly stopDraft = this.#writer('draft_stop', () => undefined);
  readonly removeDraft = this.#writer('draft_delete', () => undefined);

  constructor(config: Config) {
    this.#config = config;
  }

  async search(query: Parameters<Search['page']>[0]): Promise<Buffer> {
    this.#called({ verb: 'search', query });
    return ANSWER;
  }

  async put(id: string): Promise<{ created: boolean; body: Buffer }> {
    this.#called({ verb: 'put', id });
    const created = !this.ids.has(id);
    this.ids.add(id);
    return { created, body: ANSWER };
  }

  async get(id: string, consistency: Freshness): Promise<ReadAnswer> {
    this.#called({ verb: 'get', id, consistency });
    return read(consistency);
  }

  async append(id: string, body: Buffer, idempotencyKey: string | null, _client?: unknown, { draft }: Parameters<ContextService['append']>[4] = {}): Promise<Written> {
    if (draft !== undefined) return this.#parsed({ verb: 'draft_finish', id, body }, parseAppend);
    return this.#parsed({ verb: 'append', id, body, idempotencyKey }, parseAppend);
  }

  async windowAfter(): Promise<never> {
    throw new Error('no write of this double asks for a window');
  }

  async rewind(id: string, body: Buffer): Promise<Written> {
    return this.#parsed({ verb: 'rewind', id, body }, parseRewind);
  }

  async replaceMessage(id: string, _message: MessageName, body: Buffer): Promise<Written> {
    return this.#parsed({ verb: 'replaceMessage', id, body }, parseEdit);
  }

  async patchMessage(id: string, _message: MessageName, { patchText }: { readonly patchText: Buffer }): Promise<Written> {
    return this.#parsed({ verb: 'replaceMessage', id, body: patchText }, () => undefined);
  }

  async window(id: string, query: WindowQuery, consistency: Freshness): Promise<WindowAnswer> {
    this.#called({ verb: 'window', id, query, consistency });
    return { ...read(consistency), etag: ETAG, notModified: query.ifNoneMatch === ETAG };
  }

  async compact(id: string, body: Buffer): Promise<{ body: Buffer }> {
    this.#parsed({ verb: 'compact', id, body }, parseCompact);
    return { body: ANSWER };
  }

  async patchMetadata(id: string, patch: Record<string, unknown>): Promise<{ body: Buffer }> {
    this.#called({ verb: 'patch', id, patch });
    return { body: ANSWER };
  }

  async page(query: ListQuery, consistency: 'linearizable' | 'stale'): Promise<Buffer> {
    this.#called({ verb: 'list', query, consistency });
    return ANSWER;
  }

  async openExport(id: string, query: Omit<MessagesQuery, 'limit'>, consistency: 'linearizable' | 'stale'): Promise<MessageExport> {
    this.#called({ verb: 'export', id, query, consistency });
    return { appliedIndex: consistency === 'stale' ? 42 : null, slices: this.slices() };
  }

  async #read(id: string, asked: ReadVerb, freshness: Freshness): Promise<ReadAnswer> {
    if (asked.verb === 'costs') throw new Error('costs are tested with the real service');
    if (asked.verb === 'get') return this.get(id, freshness);
    if (asked.verb === 'window') return this.window(id, asked.query, freshness);
    if (asked.verb === 'drafts') return this.#reader('drafts')(id, null, freshness);
    const { verb, ...fields } = asked;
    const reader = verb === 'tail' ? this.tail : this.#reader(verb);
    return reader(id, 'query' in fields ? fields.query : fields, freshness);
  }

  #called(call: Call): void {
    this.calls.push(call);
    if (this.failure !== null) throw this.failure;
  }

  #reader(verb: string) {
    return async (id: string, query: unknown, consistency: Freshness): Promise<ReadAnswer> => {
      this.#called({ verb, id, query, consistency });
      return read(consistency);
    };
  }

  #writer<T>(verb: string, answer: () => T) {
    return async (id: string): Promise<T> => {
      this.#called({ verb, id });
      return answer();
    };
  }

  #parsed(call: Call & { body: Buffer }, parse: (body: Buffer, limits: Config) => unknown): Written {
    this.#called(call);
    parse(call.body, this.#config);
    return this.#written();
  }

  #written(): Written {
    return { body: ANSWER.toString(), seqs: this.seqs, replayed: this.replayed };
  }
}

function read(consistency: Freshness): ReadAnswer {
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
    isLastResort() {
      return this.state.status === 'cut_off';
    },
    ready() {
      return this.state;
    },
  };
  const cluster = {
    describe: () => ({ cluster_id: 'c', coordinator: null, nodes: [], groups: [], moves: [], damaged: [], waiting: [] }),
    metrics: async () => ({ interval_seconds: 10, from: '2026-01-05T09:30:00.000Z', nodes: [] }),
    events: async () => ({ events: [], nodes: [] }),
    jobs: async () => ({ jobs: [], missing: [] }),
    drain: async () => undefined,
    remove: async () => undefined,
    transfer: async () => undefined,
    recordBackup: async () => 0,
  };
  const nothing = async () => ({ lost: [], surplus: { contexts: 0, messages: 0, compactions: 0, calls: 0, images: 0 }, next: null });
  const recovery = { status: async () => ({ state: 'none' as const, message: '', nodes: [] }), losses: nothing, surplus: nothing, adopt: async () => undefined, detach: nothing };
  const authenticator = await Authenticator.open({ config, logger, clusterKeys: () => [Buffer.from('the key of the cluster')] });
  const census = { count: async () => 0 };
  const eraser = { find: async () => ({ count: 0, ids: [], isPurging: false }), fence: async () => {}, erase: async () => ({ complete: true, contexts: 0, purged: 0, redacted: 0, hasUnattributed: false, leftovers: [] }) };
  const noAnswer = async () => ({ body: Buffer.from('{}'), appliedIndex: null });
  const noAccounts = async () => ({ accounts: [], hasMore: false });
  const bookmark = { places: [], nextGroup: 0, completeAt: 0 };
  const changes = { start: () => ({ bookmark, isReset: false }), page: async () => ({ changes: [], bookmark, hasMore: false, isDelayed: false }), cursorOf: () => 'cursor' };
  const app = await buildApp({ apps: await Apps.open(config), authenticator, census, eraser, erasedPeople: { find: async () => [], undo: async () => undefined }, shares: new Shares(config.tenantLimits), config, store: store as unknown as ContextService, listing: store, changes, bill: { accounts: { tenants: noAccounts, apps: noAccounts }, isFree: async () => false, priced: async (body) => body, page: async () => Buffer.from('{}') }, search: { page: (query) => store.search(query) }, recall: { recall: noAnswer, read: noAnswer }, logger, metrics, health, cluster, recovery, backups: { open: async () => Readable.from([]) }, ...extra });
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
