/** Operations on all contexts of a tenant: counting and erasing. They read the metadata index. */
import { storedId, TENANT_FORMAT, tenantTerm } from '../contexts/index.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../transport/index.ts';
import { ApiError } from '../errors.ts';
import { readAllGroups, readHostedGroups, type GroupRouter } from './all-groups.ts';
import { GroupTerms, inTurns, type ListedRows } from './context-scan.ts';

/** Contexts of each group that one round of an erasure purges, and purges at a time. */
const IDS_PER_GROUP = 4;
const PURGES_AT_ONCE = 16;
const GROUPS_AT_ONCE = 8;

interface TenantsOptions {
  readonly rows: ListedRows & {
    listed(
      group: number,
      table: 'purging',
      range: { after: string; limit: number },
    ): Promise<string[]>;
  };
  readonly router: GroupRouter & { hasFormat(format: number): boolean };
  readonly network: Pick<PeerNetwork, 'request' | 'handle'>;
  readonly purge: (id: string) => Promise<unknown>;
  readonly timeoutMs: number;
}

interface CensusQuery {
  readonly tenant: string;
  /** Also find `ids` and `isPurging`. */
  readonly isForErasure: boolean;
}

interface Census {
  /** Contexts that are not purged. */
  readonly count: number;
  /** Stored ids of some of them. */
  readonly ids: readonly string[];
  /** A replica or the archive may still have rows of a purged one. */
  readonly isPurging: boolean;
}

type CensusRequest = CensusQuery & { readonly groups: readonly number[] };

export class Tenants {
  readonly #options: TenantsOptions;
  readonly #requests: PeerRequests<CensusRequest, Census>;

  constructor(options: TenantsOptions) {
    this.#options = options;
    this.#requests = new PeerRequests(options.network, RequestKind.census, (request, timeoutMs) =>
      this.#censusHere(request, performance.now() + timeoutMs),
    );
  }

  /** An older node would show a tenant's contexts to others. Throws ApiError raft_unavailable. */
  assertSupported(): void {
    if (this.#options.router.hasFormat(TENANT_FORMAT)) return;
    throw new ApiError(
      'raft_unavailable',
      'Tenants need a running cluster with a newer version on every node. Retry, or finish the upgrade.',
      { outcome: 'not_applied' },
    );
  }

  /** Contexts that are not purged. Throws ApiError. */
  async count(tenant: string): Promise<number> {
    return (await this.#census({ tenant, isForErasure: false })).count;
  }

  /** Purges contexts for about one request timeout. `complete`: nothing is left on any replica. */
  async erase(tenant: string): Promise<{ complete: boolean; contexts: number }> {
    this.assertSupported();
    const { purge, timeoutMs } = this.#options;
    const end = performance.now() + timeoutMs;
    for (;;) {
      const { count, ids, isPurging } = await this.#census({ tenant, isForErasure: true });
      if (count === 0 || performance.now() > end) {
        return { complete: count === 0 && !isPurging, contexts: count };
      }
      await inTurns(ids, PURGES_AT_ONCE, async (id) => void (await purge(id)));
    }
  }

  async #census(query: CensusQuery): Promise<Census> {
    const deadline = performance.now() + this.#options.timeoutMs;
    const parts = await readAllGroups(this.#options.router, deadline, {
      here: (groups) => this.#censusHere({ ...query, groups }, deadline),
      there: (node, groups, ms) => this.#requests.send(node, { ...query, groups }, ms),
    });
    return {
      count: parts.reduce((sum, { count }) => sum + count, 0),
      ids: parts.flatMap(({ ids }) => ids),
      isPurging: parts.some(({ isPurging }) => isPurging),
    };
  }

  #censusHere({ tenant, groups, isForErasure }: CensusRequest, deadline: number): Promise<Census> {
    const { rows, router } = this.#options;
    const prefix = storedId(tenant, '');
    return readHostedGroups(router, { groups, deadline }, async () => {
      const census = { count: 0, ids: [] as string[], isPurging: false };
      await inTurns(groups, GROUPS_AT_ONCE, async (group) => {
        const own = GroupTerms.read(rows, group, [tenantTerm(tenant)]);
        census.count += own?.count ?? 0;
        if (!isForErasure) return;
        const ids = await own?.contexts({ prefix, descending: false, limit: IDS_PER_GROUP });
        census.ids.push(...(ids ?? []));
        const [purging] = await rows.listed(group, 'purging', { after: prefix, limit: 1 });
        if (purging?.startsWith(prefix) === true) census.isPurging = true;
      });
      return census;
    });
  }
}
