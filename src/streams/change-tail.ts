/**
 * The one read of new changes that all streams of the feed on a node share. It runs only while there
 * is such a stream.
 */
import { GROUP_COUNT } from '../base/constants.ts';
import { FROM_NOW, type Changes, type Followed, type LiveChange } from '../catalog/index.ts';
import type { LiveGroup, Place } from '../catalog/index.ts';
import { alternativesOf, personAmong, personHash, tenantOf } from '../contexts/index.ts';
import { isInScope } from '../queries/index.ts';

/** A change, with its group. */
export interface TailChange extends LiveChange {
  readonly group: number;
}

/** What has changed since the batch before. */
export class ChangeBatch {
  /** Lacks the groups that no replica has answered for. */
  readonly groups: readonly LiveGroup[];
  /** The time before which all changes are in this batch or an earlier one; null if a group is delayed. */
  readonly completeAt: number | null;
  readonly #byTenant: ReadonlyMap<string, readonly TailChange[]>;
  readonly #purgedByTenant: ReadonlyMap<string, readonly TailChange[]>;
  /** Purges that have not noted whose listings they have left. */
  readonly #unnotedByTenant: ReadonlyMap<string, readonly TailChange[]>;
  readonly #byTerm: ReadonlyMap<string, readonly TailChange[]>;
  readonly #byDeparted: ReadonlyMap<number, readonly TailChange[]>;

  constructor(groups: readonly LiveGroup[], completeAt: number | null) {
    this.groups = groups;
    this.completeAt = completeAt;
    const all = groups.flatMap(({ group, changes }) => changes.map((one) => ({ ...one, group })));
    const purged = all.filter(({ status }) => status === 'purged');
    this.#byTenant = Map.groupBy(all, ({ context }) => tenantOf(context));
    this.#purgedByTenant = Map.groupBy(purged, ({ context }) => tenantOf(context));
    const unnoted = purged.filter(({ departed }) => departed === undefined);
    this.#unnotedByTenant = Map.groupBy(unnoted, ({ context }) => tenantOf(context));
    this.#byTerm = indexed(all, ({ terms }) => terms);
    this.#byDeparted = indexed(all, ({ departed = [] }) => departed);
  }

  /** Makes the filter of one reader. It examines only the changes that have the first term. */
  static filterOf({ terms, ...scope }: Followed): (batch: ChangeBatch) => TailChange[] {
    const tenant = tenantOf(scope.prefix);
    const [first, ...others] = terms.map(alternativesOf);
    const person = personAmong(terms);
    const hasOthers = (change: TailChange): boolean =>
      others.every((alternatives) => alternatives.some((term) => change.terms.includes(term)));
    return (batch) => {
      const all = batch.#byTenant.get(tenant);
      if (all === undefined) return [];
      const matching = first?.flatMap((term) => batch.#byTerm.get(term) ?? []).filter(hasOthers);
      const found = matching === undefined ? all : batch.#withGone(matching, { tenant, person });
      return found.filter(({ context }) => isInScope(scope, context));
    };
  }

  /** Adds the changes by which a context may have left the reader's listing. */
  #withGone(
    matching: readonly TailChange[],
    { tenant, person }: { readonly tenant: string; readonly person: string | null },
  ): TailChange[] {
    const found = new Set(matching);
    if (person === null)
      return [...new Set([...found, ...(this.#purgedByTenant.get(tenant) ?? [])])];
    const departed = this.#byDeparted.get(personHash(tenant, person)) ?? [];
    const gone = new Set([...departed, ...(this.#unnotedByTenant.get(tenant) ?? [])]);
    const left = [...gone].filter((one) => !found.has(one) && tenantOf(one.context) === tenant);
    return [...found, ...left.map((change) => ({ ...change, hasLeft: true as const }))];
  }
}

function indexed<Key>(
  changes: readonly TailChange[],
  keysOf: (change: TailChange) => readonly Key[],
): Map<Key, TailChange[]> {
  const byKey = new Map<Key, TailChange[]>();
  for (const change of changes) {
    for (const key of keysOf(change)) {
      const others = byKey.get(key);
      if (others === undefined) byKey.set(key, [change]);
      else others.push(change);
    }
  }
  return byKey;
}

export class ChangeTail {
  readonly #changes: Pick<Changes, 'live'>;
  readonly #places: Place[] = Array.from({ length: GROUP_COUNT }, () => FROM_NOW);

  constructor(changes: Pick<Changes, 'live'>) {
    this.#changes = changes;
  }

  /** One call at a time. Throws ApiError raft_unavailable. */
  async next(): Promise<ChangeBatch> {
    const { groups, completeAt } = await this.#changes.live(this.#places);
    for (const { group, to } of groups.values()) this.#places[group] = { index: to };
    return new ChangeBatch([...groups.values()], completeAt);
  }
}
