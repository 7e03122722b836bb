/**
 * The latest changes of each replica, in memory. A reader that keeps up is served from here, so it
 * costs neither a read of the disk nor an update of the indexes.
 */

const CONTEXTS_PER_GROUP = 128;

/** A context, and the Raft index of its last change. */
export interface Changed {
  readonly context: string;
  readonly index: number;
}

interface GroupChanges {
  /** All changes after this index are here. */
  from: number;
  newest: number;
  /** Indexes by context, in ascending order. */
  readonly indexes: Map<string, number>;
}

export class RecentChanges {
  readonly #groups = new Map<number, GroupChanges>();

  /** Call it for each change, in log order. */
  note(group: number, { context, index }: Changed): void {
    const changes = this.#of(group, index - 1);
    const { indexes } = changes;
    indexes.delete(context);
    indexes.set(context, index);
    changes.newest = index;
    if (indexes.size <= CONTEXTS_PER_GROUP) return;
    const [oldest = ''] = indexes.keys();
    changes.from = indexes.get(oldest) ?? index;
    indexes.delete(oldest);
  }

  /** After a snapshot, whose changes nobody has noted, and when the replica is removed. */
  forget(group: number): void {
    this.#groups.delete(group);
  }

  /** The index after which all changes of the group are known. Without any so far, that is `applied` from now on. */
  knownFrom(group: number, applied: number): number {
    return this.#of(group, applied).from;
  }

  /** The known changes after `index`, in order. */
  after(group: number, index: number): Changed[] {
    const changes = this.#groups.get(group);
    if (changes === undefined || changes.newest <= index) return [];
    const all = Array.from(changes.indexes, ([context, at]) => ({ context, index: at }));
    return all.filter((changed) => changed.index > index);
  }

  #of(group: number, from: number): GroupChanges {
    let changes = this.#groups.get(group);
    if (changes === undefined) {
      changes = { from, newest: from, indexes: new Map() };
      this.#groups.set(group, changes);
    }
    return changes;
  }
}
