/**
 * The feed of two nodes over one real storage, with its indexes and state machine. Each node hosts
 * every second group, and only the first USED_GROUPS have contexts.
 */
import assert from 'node:assert/strict';
import { EntryType } from '../../../raft/types.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import { Changes, Indexes, RecentChanges, type Change } from '../../../src/catalog/index.ts';
import type { ChangesPage, ChangesQuery } from '../../../src/catalog/index.ts';
import { COMMAND_FORMAT, encodeCommand, setStamp, storedId } from '../../../src/contexts/index.ts';
import type { Command, NewMessage } from '../../../src/contexts/index.ts';
import { parsePrices } from '../../../src/config/prices-file.ts';
import { Machine } from '../../../src/replication/machine.ts';
import { Storage } from '../../../src/storage/index.ts';
import type { PeerNetwork } from '../../../src/transport/index.ts';
import { confOf, newDirectory, SILENT } from '../../storage/stores.ts';
import { append, codeOf, put, user } from '../../support/contexts-fixture.ts';

export const USED_GROUPS = [0, 1, 2];
export const EVERYTHING: ChangesQuery = { prefix: '', terms: [], limit: 100 };

type Handler = Parameters<PeerNetwork['handle']>[1];

/** Stored ids of one group. */
export function idsIn(group: number, count: number, { prefix = 'c', tenant = '' } = {}): string[] {
  const ids = [];
  for (let i = 0; ids.length < count; i++) {
    const id = storedId(tenant, prefix + i);
    if (groupOf(id) === group) ids.push(id);
  }
  return ids;
}

export function idIn(group: number, prefix = 'c'): string {
  return idsIn(group, 1, { prefix })[0] ?? assert.fail();
}

export const labelled = (fields: object): Command =>
  put({ metadataText: Buffer.from(JSON.stringify(fields)) });

/** An append that may create its context. `person` '': nobody is named. */
export function said(person = ''): Command {
  if (person === '') return { ...append([user()]), create: {} };
  const message: NewMessage = { ...user(), author: person };
  return { ...append([message]), create: {}, origin: { person, beganAt: 0 } };
}

export class Site {
  readonly storage: Storage;
  readonly indexes: Indexes;
  readonly machine: Machine;
  readonly recent = new RecentChanges();
  readonly nodes: readonly [Changes, Changes];
  /** Groups without a leader. */
  readonly leaderless = new Set<number>();
  /** Groups whose replica has left its node. */
  readonly removed = new Set<number>();
  /** Nodes that take requests and never answer. */
  readonly hanging = new Set<string>();
  /** Requests that those have taken. */
  unanswered = 0;
  /** Further hosts of every group, which are asked before the other node. */
  readonly firstHosts: string[] = [];
  /** Work of both nodes. A visit is any read of a replica, of its rows or of its indexes. */
  readonly counts = { barriers: 0, visits: 0, rows: 0 };
  /** Runs before each request between the nodes is answered. */
  beforeReply = async (_answer: Uint8Array): Promise<void> => undefined;
  /** Runs in each barrier. */
  duringBarrier = async (_group: number): Promise<void> => undefined;
  /** The node that hosts all groups; null: each hosts half. */
  soleHost: number | null = null;
  now = 1_750_000_000_000;
  clusterId = 'first';
  format = COMMAND_FORMAT;
  readonly #applied = new Map<number, number>();
  readonly #handlers = new Map<string, Handler>();
  #isClosed = false;

  private constructor(storage: Storage) {
    this.storage = storage;
    this.indexes = new Indexes({
      storage,
      prices: parsePrices({}),
      logger: SILENT,
      cachedConfig: (context) => this.machine.cache.configOf(context),
    });
    this.machine = new Machine(storage, (_, reason) => assert.fail(reason));
    this.machine.subscribe({
      reported: (group, context, index) => this.recent.note(group, { context, index }),
    });
    this.nodes = [this.#node(0), this.#node(1)];
  }

  static async open(): Promise<Site> {
    const site = new Site(await Storage.open(newDirectory()));
    const start = { replica: 1, conf: confOf([1]), index: 1, term: 1 };
    await site.storage.createGroups(USED_GROUPS.map((group) => ({ group, ...start })));
    await site.indexes.build();
    return site;
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.storage.close();
  }

  /** Applies the next entry of the context's group, and returns the code of its reply. */
  run(context: string, command: Command): string {
    const group = groupOf(context);
    const index = this.#appliedIndex(group) + 1;
    const data = Buffer.from(encodeCommand({ ...command, context }, this.format));
    setStamp(data, ++this.now);
    const reply = this.machine.apply(group, { term: 1, index, type: EntryType.normal, data });
    // There is no log, and storage refuses an index beyond its end.
    this.storage.setApplied(group, { index: 1, term: 1, conf: null });
    this.#applied.set(group, index);
    return codeOf(reply ?? assert.fail());
  }

  header(context: string) {
    return this.machine.rowsOf(context).header(context);
  }

  /** As after a restart: only the indexes know the changes so far. */
  forgetRecent(): void {
    for (const group of USED_GROUPS) this.recent.forget(group);
  }

  /** One page, as the route reads it. */
  async page(cursor: string | null, query = EVERYTHING, node: 0 | 1 = 0, client = () => 'client') {
    const changes = this.nodes[node];
    const { bookmark, isReset } = changes.start(cursor, query);
    const page: ChangesPage = await changes.page(bookmark, query, client);
    return { ...page, isReset, cursor: changes.cursorOf(page.bookmark, query) };
  }

  /** Pages until there is no more. */
  async pages(from: string | null, query = EVERYTHING) {
    const changes: Change[] = [];
    for (let cursor = from; ;) {
      const page = await this.page(cursor, query);
      changes.push(...page.changes);
      if (!page.hasMore) return { ...page, changes };
      ({ cursor } = page);
    }
  }

  #appliedIndex(group: number): number {
    return this.#applied.get(group) ?? 1;
  }

  #node(self: number): Changes {
    const { storage } = this;
    const isUsed = (group: number): boolean => group < USED_GROUPS.length;
    const hostOf = (group: number): number => this.soleHost ?? group % 2;
    const hosts = (group: number): boolean => hostOf(group) === self && !this.removed.has(group);
    const visit = <T>(result: T): T => {
      this.counts.visits++;
      return result;
    };
    return new Changes({
      rows: {
        get: (group, ...row) => {
          this.counts.rows++;
          return visit(isUsed(group) ? storage.get(group, ...row) : undefined);
        },
        contexts: async (group, range) => (isUsed(group) ? storage.contexts(group, range) : []),
        contextsOfTerm: (...read) => storage.contextsOfTerm(...read),
        keys: async (...read) => {
          const keys = await visit(storage.keys(...read));
          this.counts.rows += keys.length;
          return keys;
        },
      },
      indexes: { update: (groups) => this.indexes.update(groups.map(visit)) },
      recent: this.recent,
      appliedIndex: (group) => visit(this.#appliedIndex(group)),
      router: {
        hosts,
        readsHere: hosts,
        hostsOf: (group) => [
          ...this.firstHosts,
          ...(hostOf(group) === self ? [] : `${hostOf(group)}`),
        ],
        barrier: async (group) => {
          this.counts.barriers++;
          await this.duringBarrier(group);
          return true;
        },
      },
      network: this.#network(self),
      isLed: (group) => !this.leaderless.has(group),
      clusterId: () => this.clusterId,
      now: () => this.now,
      timeoutMs: 60_000,
    });
  }

  #network(self: number): Pick<PeerNetwork, 'request' | 'handle' | 'isUp'> {
    return {
      isUp: () => true,
      handle: (kind, handler) => void this.#handlers.set(`${self} ${kind}`, handler),
      request: (...[node, kind, body, , done]) => {
        if (this.hanging.has(node)) return void this.unanswered++;
        const handler = this.#handlers.get(`${node} ${kind}`) ?? assert.fail();
        const reply = (answer: Uint8Array): void =>
          void this.beforeReply(answer).then(() => done(null, answer));
        void handler(body, reply)?.then(reply, (error: unknown) => {
          // A closed stream's last page may still be reading when the test closes the database.
          if (!this.#isClosed) throw error;
        });
      },
    };
  }
}
