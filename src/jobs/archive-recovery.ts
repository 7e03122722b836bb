/**
 * The operator's calls on the archive. A pass over all contexts takes many requests: each makes
 * steps for a part of its time, and returns a cursor. A step runs on a node that hosts its groups.
 */
import {
  archivedIds,
  NO_FINDINGS,
  publicText,
  sumOf,
  surveyLosses,
  surveySurplus,
  withTables,
  type ArchiveNode,
  type ArchiveState,
  type Findings,
  type Queryable,
  type SurplusNode,
} from '../../archiver/index.ts';
import { decoded } from '../base/codec.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { groupOf } from '../base/context-id.ts';
import { ApiError } from '../base/errors.ts';
import { decodeHeader } from '../contexts/index.ts';
import type { Router } from '../replication/index.ts';
import { readGroups, readHostedGroups, type GroupRouter } from '../catalog/index.ts';
import type { Storage } from '../storage/index.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../transport/index.ts';
import type { ArchiveControl, ArchiveStatus } from './archive-control.ts';

/** Contexts in one step. */
const HEADERS = 500;
const IDS = 500;
/** A request begins no step after this time, or with this many lost contexts. */
const REQUEST_MS = 1000;
const LOST_MAX = 1000;
/** A step may compare a long context row by row. */
const STEP_MS = 25_000;

/** The database that a node in each state has. Null: its state does not tell. */
const DATABASES: Readonly<Record<ArchiveState | 'unknown', string | null>> = {
  ok: 'own',
  failing: 'own',
  repairing: 'own',
  behind: 'own',
  ahead: 'own',
  empty: 'empty',
  foreign: 'foreign',
  off: 'none',
  none: 'none',
  differs: 'other',
  starting: null,
  unreachable: null,
  unknown: null,
};
const DIFFERS =
  'the nodes do not all have the same database. Give each the same DATABASE_URL and FASTPACA_ARCHIVER_ENABLED=true';

/** The next step begins after this id. Only a pass over the nodes' contexts goes by group. */
export interface Cursor {
  readonly group: number;
  readonly after: string;
}

export interface SurveyPage extends Findings {
  /** Null at the end. */
  readonly next: Cursor | null;
}

type Step =
  /** `isOn`: whether the node that asks has its archive on. */
  | { readonly task: 'losses'; readonly from: Cursor; readonly isOn: boolean }
  | { readonly task: 'detach'; readonly from: Cursor; readonly isForwarded: boolean }
  | { readonly task: 'surplus'; readonly ids: readonly string[] };

export interface RecoveryOptions {
  readonly control: Pick<ArchiveControl, 'status' | 'adopt' | 'detach'>;
  readonly node: SurplusNode & Pick<ArchiveNode, 'leads'>;
  readonly storage: Pick<Storage, 'contexts'>;
  /** Marks those of these contexts as lost that needed the archive. */
  readonly settle: (contexts: readonly string[]) => Promise<void>;
  /** Null where the archive is off. */
  readonly db: Queryable | null;
  readonly router: GroupRouter & Pick<Router, 'likelyLeader'>;
  readonly network: Pick<PeerNetwork, 'request' | 'handle'>;
  readonly timeoutMs: number;
}

export class ArchiveRecovery {
  readonly #options: RecoveryOptions;
  readonly #requests: PeerRequests<Step, SurveyPage>;

  constructor(options: RecoveryOptions) {
    this.#options = options;
    this.#requests = new PeerRequests(options.network, RequestKind.survey, (step) =>
      this.#stepHere(step),
    );
  }

  /** The fault of one node's database is no reason to give up the archive of the others. */
  async status(): Promise<ArchiveStatus> {
    const status = await this.#options.control.status();
    const databases = new Set(status.nodes.flatMap(({ state }) => DATABASES[state] ?? []));
    return databases.size > 1 ? { ...status, state: 'differs', message: DIFFERS } : status;
  }

  async adopt(): Promise<void> {
    if ((await this.status()).state === 'differs') throw differentArchives();
    await this.#options.control.adopt();
  }

  /** Then marks the contexts that needed the archive as lost. May be repeated from any cursor. */
  async detach(from: Cursor): Promise<SurveyPage> {
    await this.#options.control.detach();
    return page(from, (at) => this.#groupStep({ task: 'detach', from: at, isForwarded: false }));
  }

  losses(from: Cursor): Promise<SurveyPage> {
    const isOn = this.#options.db !== null;
    return page(from, (at) => this.#groupStep({ task: 'losses', from: at, isOn }));
  }

  surplus(from: Cursor): Promise<SurveyPage> {
    return page(from, ({ after }) => this.#surplusStep(after));
  }

  async #groupStep(step: Step & { readonly from: Cursor }): Promise<SurveyPage> {
    const [found] = await this.#onHosts([step.from.group], () => step);
    if (found === undefined) throw new Error(`no node has read group ${step.from.group}`);
    return found;
  }

  async #surplusStep(after: string): Promise<SurveyPage> {
    const ids = await this.#read(async (db) => (db === null ? [] : archivedIds(db, after, IDS)));
    const byGroup = Map.groupBy(ids, (id) => groupOf(id));
    const parts = await this.#onHosts([...byGroup.keys()], (groups) => ({
      task: 'surplus',
      ids: groups.flatMap((group) => byGroup.get(group) ?? []),
    }));
    const last = ids[IDS - 1];
    return { ...sumOf(parts), next: last === undefined ? null : { group: 0, after: last } };
  }

  #onHosts(
    groups: readonly number[],
    stepFor: (groups: readonly number[]) => Step,
  ): Promise<SurveyPage[]> {
    return readGroups(
      this.#options.router,
      { groups, deadline: performance.now() + STEP_MS },
      {
        here: (some) => this.#stepHere(stepFor(some)),
        there: (node, some, timeoutMs) => this.#requests.send(node, stepFor(some), timeoutMs),
      },
    );
  }

  #stepHere(step: Step): Promise<SurveyPage> {
    const { router, timeoutMs } = this.#options;
    const groups =
      step.task === 'surplus' ? [...new Set(step.ids.map((id) => groupOf(id)))] : [step.from.group];
    return readHostedGroups(router, { groups, deadline: performance.now() + timeoutMs }, () => {
      if (step.task === 'surplus') return this.#surplusHere(step.ids);
      if (step.task === 'losses') return this.#lossesHere(step.from, step.isOn);
      return this.#detachHere(step.from, step.isForwarded);
    });
  }

  #surplusHere(ids: readonly string[]): Promise<SurveyPage> {
    return this.#read(async (db) => {
      // Counting nothing would hide what an adoption deletes.
      if (db === null) throw differentArchives();
      return { ...(await surveySurplus(db, ids, this.#options.node)), next: null };
    });
  }

  async #lossesHere(from: Cursor, isOn: boolean): Promise<SurveyPage> {
    if (isOn !== (this.#options.db !== null)) throw differentArchives();
    const { contexts, next } = await this.#headersFrom(from);
    if (contexts.length === 0) return { ...NO_FINDINGS, next };
    const until = performance.now() + REQUEST_MS;
    const options = { node: this.#options.node, isTimeUp: () => performance.now() > until };
    const { last, ...findings } = await this.#read((db) => surveyLosses(db, contexts, options));
    return { ...findings, next: last === null ? next : { group: from.group, after: last } };
  }

  async #detachHere(from: Cursor, isForwarded: boolean): Promise<SurveyPage> {
    const { node, router, settle } = this.#options;
    if (!node.leads(from.group)) {
      const leader = isForwarded ? null : router.likelyLeader(from.group);
      if (leader === null)
        throw new ApiError('raft_unavailable', `Raft group ${from.group} has no leader. Retry.`);
      return this.#requests.send(leader, { task: 'detach', from, isForwarded: true }, STEP_MS);
    }
    const { contexts, next } = await this.#headersFrom(from);
    if (contexts.length > 0) await settle(contexts.map(({ context }) => context));
    return { ...NO_FINDINGS, next };
  }

  async #headersFrom({ group, after }: Cursor) {
    const range = { ...(after === '' ? {} : { after }), limit: HEADERS };
    const contexts = (await this.#options.storage.contexts(group, range)).map((row) => ({
      context: row.context,
      header: decoded(decodeHeader(row.header), 'a header row'),
    }));
    const last = contexts[HEADERS - 1]?.context;
    const nextGroup = group + 1 < GROUP_COUNT ? { group: group + 1, after: '' } : null;
    return { contexts, next: last === undefined ? nextGroup : { group, after: last } };
  }

  async #read<T>(read: (db: Queryable | null) => Promise<T>): Promise<T> {
    const { db } = this.#options;
    return read(await withTables(db && withApiErrors(db)));
  }
}

function differentArchives(): ApiError {
  return new ApiError('conflict', `This call needs one archive, but ${DIFFERS}.`);
}

function withApiErrors(db: Queryable): Queryable {
  const refuse = (error: unknown): never => {
    const message = `The archive (Postgres) cannot be compared with the nodes: ${publicText(error)}.`;
    throw new ApiError('archive_unavailable', message);
  };
  return { query: (text, values) => db.query<never>(text, values).catch(refuse) };
}

async function page(from: Cursor, step: (at: Cursor) => Promise<SurveyPage>): Promise<SurveyPage> {
  const until = performance.now() + REQUEST_MS;
  let found = await step(from);
  while (found.next !== null && found.lost.length < LOST_MAX && performance.now() < until) {
    const more = await step(found.next);
    found = { ...sumOf([found, more]), next: more.next };
  }
  return found;
}
