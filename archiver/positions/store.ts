/** The positions in Postgres, and the transactions that prove them. */
import pg from 'pg';
import { GROUP_COUNT } from '../../src/base/constants.ts';
import type { ArchiveErasure } from '../../src/contexts/records/index.ts';
import { eraseAll, type RenderMessage } from '../erasures.ts';
import { hasArchive, prepareArchive } from '../migrations.ts';
import type { ArchiveOptions } from '../options.ts';
import type { Pools } from '../connections/pool.ts';
import { isStatementError, isUndefinedName, type Queryable } from '../postgres.ts';
import { checkDurability, checkSearchPath } from '../setup-checks.ts';
import {
  StaleProof,
  type GroupMove,
  type Positions,
  type PositionStore,
  type Proof,
  type RepairKind,
} from './ports.ts';
import type { ClusterPosition } from './record.ts';

const { escapeLiteral } = pg;

/** A node that freezes inside a transaction holds its locks for so long. */
const IDLE_IN_TRANSACTION = '10s';

/** For any version of the schema. */
const CLAIM = `
SELECT cluster_id AS owner, to_jsonb(a)->>'run' AS run, to_jsonb(a)->'step' AS step FROM fastpaca_archive a`;

const FLUSHES = `SELECT n_tup_ins, n_tup_upd FROM pg_stat_all_tables WHERE relid = 'contexts'::regclass`;

const ACCEPTANCE = `CASE WHEN adopted_by IS NOT NULL THEN 'adoption' WHEN moved_by <> cluster_id THEN 'assignment'
  WHEN loss_accepted_at IS DISTINCT FROM loss_handled_at AND loss_accepted_at IS NOT NULL THEN 'loss' END`;

/** One statement, so that all of it is of one moment. The number of an image is a time. */
const READ = `
SELECT cluster_id AS owner, run, to_json(step) AS step, ${ACCEPTANCE} AS acceptance, adopted_by AS "adoptedBy",
  (SELECT json_agg(json_build_array(term, count, repair) ORDER BY raft_group) FROM fastpaca_positions) AS groups,
  CASE WHEN run IS NULL THEN (
    SELECT json_agg(greatest(image, extract(epoch FROM loss_accepted_at) * 1000, 0) ORDER BY raft_group)
    FROM fastpaca_positions LEFT JOIN fastpaca_newest_images USING (raft_group)) END AS images,
  current_setting('transaction_read_only')::bool AS "isReadOnly"
FROM fastpaca_archive`;

interface ClaimRow {
  readonly owner: string;
  readonly run: string | null;
  readonly step: number | null;
}

interface PositionsRow extends ClaimRow, Pick<Positions, 'acceptance' | 'adoptedBy'> {
  readonly groups: readonly (readonly [number, number, RepairKind | null])[] | null;
  readonly images: readonly number[] | null;
  readonly isReadOnly: boolean;
}

/** With `off` or `local`, a commit would not wait for the disk, or for a synchronous standby. */
const DURABLE = `CASE WHEN current_setting('synchronous_commit') IN ('off', 'local')
  THEN set_config('synchronous_commit', 'on', true) END`;

/** A repair that is due already stays at least as thorough. */
const MOVE = `
WITH moved AS (
  UPDATE fastpaca_archive SET run = $5, step = $6, moved_by = cluster_id, adopted_by = NULL, loss_handled_at = loss_accepted_at
  WHERE cluster_id = $1 AND (run, step, ${ACCEPTANCE}, adopted_by) IS NOT DISTINCT FROM ($2::text, $3::int8, $4::text, $7::text)
  RETURNING 1
), accepted AS (
  UPDATE fastpaca_positions SET term = 0, count = 0, repair = CASE WHEN 'adoption' IN ($4, repair) THEN 'adoption' ELSE 'acceptance' END
  WHERE $4 IS NOT NULL AND EXISTS (SELECT FROM moved)
), rewritten AS (
  UPDATE fastpaca_positions SET repair = 'rewrite' WHERE $8 AND repair IS NULL AND EXISTS (SELECT FROM moved)
)
SELECT ${DURABLE} FROM moved`;

const TOUCH = `UPDATE fastpaca_archive SET step = step RETURNING ${DURABLE}`;
const ADOPT = `UPDATE fastpaca_archive SET cluster_id = $1, adopted_by = $2 RETURNING ${DURABLE}`;

const NO_ARCHIVE = {
  owner: null,
  cluster: null,
  acceptance: null,
  adoptedBy: null,
  groups: [],
  newestImages: [],
};

export interface StoreOptions extends Pick<ArchiveOptions, 'log'> {
  readonly config: Pick<ArchiveOptions['config'], 'migrateOnBoot'>;
  readonly pools: Pools;
  readonly renderMessage: RenderMessage;
}

export class PostgresStore implements PositionStore<Queryable> {
  readonly #options: StoreOptions;
  /** Whether the tables were last found to be those of this program. */
  #isPrepared = false;
  /** Reads that overlap share it, so that its warnings are logged once. */
  #preparing: Promise<void> | null = null;

  constructor(options: StoreOptions) {
    this.#options = options;
  }

  async read(owner: string): Promise<Positions> {
    if (this.#isPrepared) {
      try {
        return await this.#readPrepared();
      } catch (error) {
        // Another database has taken its place, or an older copy.
        if (!isUndefinedName(error)) throw error;
        this.#isPrepared = false;
      }
    }
    const claim = await this.readClaim();
    if (claim.owner !== owner) return { ...NO_ARCHIVE, ...claim };
    if (!this.#isPrepared)
      await (this.#preparing ??= this.claim(owner).finally(() => (this.#preparing = null)));
    return this.#readPrepared();
  }

  async #readPrepared(): Promise<Positions> {
    const [row] = (await this.#options.pools.reads.query<PositionsRow>(READ)).rows;
    // On a former primary, reads get no error. On a role that has become read-only, older connections get none.
    if (row?.isReadOnly === true) this.#options.pools.renew();
    return row === undefined ? NO_ARCHIVE : positionsOf(row);
  }

  /** Changes nothing, and needs no tables. */
  async readClaim(): Promise<Pick<Positions, 'owner' | 'cluster'>> {
    const { reads } = this.#options.pools;
    if (!(await hasArchive(reads))) return NO_ARCHIVE;
    const [row] = (await reads.query<ClaimRow>(CLAIM)).rows;
    return row === undefined ? NO_ARCHIVE : { owner: row.owner, cluster: clusterPositionOf(row) };
  }

  /** Changes whenever a running cluster moves its position. One of an earlier release only flushes. */
  async readActivity(): Promise<string> {
    const { cluster } = await this.readClaim();
    return JSON.stringify(cluster ?? (await this.#options.pools.reads.query(FLUSHES)).rows);
  }

  async claim(owner: string): Promise<void> {
    const { pools, config, log } = this.#options;
    const { searchPath } = pools.writes.connector.settings;
    await pools.writes.use(async (client) => {
      if (searchPath !== undefined) await checkSearchPath(client, searchPath, log);
      await prepareArchive(client, { migrate: config.migrateOnBoot, clusterId: owner });
      await checkDurability(client, log);
    });
    this.#isPrepared = true;
  }

  async adopt(owner: string, run: string): Promise<void> {
    await this.claim((await this.readClaim()).owner ?? owner);
    await this.#options.pools.writes.query(ADOPT, [owner, run]);
  }

  async checkWritable(): Promise<void> {
    await this.#options.pools.writes.query(TOUCH);
  }

  async move(from: Positions, to: ClusterPosition, needsRewrite = false): Promise<boolean> {
    const { owner, cluster, acceptance, adoptedBy } = from;
    const seen = [owner, cluster?.run ?? null, cluster?.step ?? null, acceptance];
    const moved = await this.#options.pools.writes.query(MOVE, [
      ...seen,
      to.run,
      to.step,
      adoptedBy,
      needsRewrite,
    ]);
    // The connections for reads and for writes may have reached different servers.
    if (moved.rows.length === 0) this.#options.pools.renew();
    return moved.rows.length > 0;
  }

  async transact<T>(proof: Proof, work: (client: Queryable) => Promise<T>): Promise<T> {
    const { writes } = this.#options.pools;
    const done = await writes.use(async (client) => {
      try {
        const isProved = await begin(client, proof, writes.connector.statementMs);
        const outcome = isProved ? { result: await work(client) } : null;
        await client.query(isProved ? 'COMMIT' : 'ROLLBACK');
        return outcome;
      } catch (error) {
        // After any other error the pool closes the connection.
        if (isStatementError(error)) await client.query('ROLLBACK');
        throw error;
      }
    });
    if (done !== null) return done.result;
    this.#options.pools.renew();
    throw new StaleProof('the archive is not at the expected position');
  }

  erase(client: Queryable, erasures: readonly ArchiveErasure[]): Promise<void> {
    return eraseAll(client, erasures, this.#options.renderMessage);
  }
}

/**
 * Begins the transaction and proves it in one round trip, which allows no parameters. The time
 * limit is set here too, because a pooler drops that of the connection.
 */
async function begin(client: pg.Client, proof: Proof, statementMs: number): Promise<boolean> {
  const { owner, cluster, moves } = proof;
  const runs = cluster?.runs.map(escapeLiteral).join(', ');
  const position =
    cluster === null ? 'run IS NULL' : `run IN (${runs}) AND step >= ${cluster.step}`;
  const results = await client.query(`
BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL idle_in_transaction_session_timeout = '${IDLE_IN_TRANSACTION}';
SET LOCAL statement_timeout = ${statementMs};
WITH archive AS (SELECT FROM fastpaca_archive WHERE cluster_id = ${escapeLiteral(owner)} AND ${position}),
  moved AS (${moves.length === 0 ? 'SELECT LIMIT 0' : moveGroups(moves)})
SELECT ${DURABLE} FROM archive WHERE (SELECT count(*) FROM moved) = ${moves.length}`);
  // Several statements have a result each.
  return [results].flat().at(-1)?.rowCount === 1;
}

function moveGroups(moves: readonly GroupMove[]): string {
  const rows = moves.map(({ group, from, to, repair }) => {
    return [group, from.term, from.count, to.term, to.count, repair.from, repair.to];
  });
  return `
UPDATE fastpaca_positions p SET term = (m->>3)::int8, count = (m->>4)::int8, repair = m->>6
FROM jsonb_array_elements(${escapeLiteral(JSON.stringify(rows))}) AS m
WHERE raft_group = (m->>0)::int AND p.repair IS NOT DISTINCT FROM m->>5 AND EXISTS (SELECT FROM archive)
  AND (p.term, p.count) >= ((m->>1)::int8, (m->>2)::int8) AND (p.term, p.count) < ((m->>3)::int8, (m->>4)::int8)
RETURNING 1`;
}

function clusterPositionOf({ run, step }: ClaimRow): ClusterPosition | null {
  return run === null || step === null ? null : { run, step };
}

function positionsOf(row: PositionsRow): Positions {
  const groups = (row.groups ?? []).map(([term, count, repair]) => ({ term, count, repair }));
  if (groups.length !== GROUP_COUNT)
    throw new Error(`fastpaca_positions has ${groups.length} rows instead of ${GROUP_COUNT}`);
  const { owner, acceptance, adoptedBy, images, isReadOnly } = row;
  return {
    owner,
    cluster: clusterPositionOf(row),
    acceptance,
    adoptedBy,
    groups,
    newestImages: images ?? [],
    isReadOnly,
  };
}
