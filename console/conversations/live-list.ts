/**
 * Keeps a list of conversations current. While the reader holds it, its rows change in place or go,
 * and new rows and the new order wait.
 */
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { explain } from '../api.ts';
import { poll } from '../ui.ts';
import { followChanges, RETRY_MS } from './list-changes.ts';
import type { Row } from './list-rows.ts';

/** Between two reloads. */
const PAUSE_MS = 1000;
/** Rows that one reload reads singly. Others wait for the next. */
const LOOKUPS_MAX = 3;
/** A quiet list is drawn again so often, for its "5 minutes ago". */
const REDRAW_MS = 10_000;

export interface Listed {
  readonly rows: readonly Row[];
  readonly cursor: string | null;
}

export interface ListSource<List extends Listed> {
  /** Of the feed. */
  readonly prefix: string;
  /** The beginning of the list. It replaces `shown`. */
  first(shown: List | null, signal: AbortSignal): Promise<List>;
  extended(list: List, signal: AbortSignal): Promise<List>;
  /** Undefined if the context is not of this list. */
  row(id: string, signal: AbortSignal): Promise<Row | undefined>;
}

interface State<List> {
  /** The last list stays after an error, and until that of a new source has come. */
  readonly data: List | null;
  readonly error: string | null;
}

/** `keys` change with the source. `more` adds a page, and may throw. */
export function useLiveList<List extends Listed>(
  source: ListSource<List>,
  keys: readonly unknown[],
): State<List> & { readonly more: () => Promise<void> } {
  const [state, setState] = useState<State<List>>({ data: null, error: null });
  const live = useRef<LiveList<List>>(null);
  useLayoutEffect(() => {
    live.current = new LiveList(source, (news) => setState((old) => ({ ...old, ...news })));
    return live.current.start();
  }, keys);
  return { ...state, more: async () => live.current?.more() };
}

/** The reader points at a row, has tabbed to one, or has scrolled past the first. */
function isHeld(): boolean {
  const top = document.querySelector('table.talks')?.getBoundingClientRect().top ?? 0;
  return top < 0 || document.querySelector('table.talks:hover, .talks :focus-visible') !== null;
}

class LiveList<List extends Listed> {
  readonly #source: ListSource<List>;
  readonly #show: (news: Partial<State<List>>) => void;
  readonly #ended = new AbortController();
  #list: List | null = null;
  /** Contexts that have changed since their row was read, and whether they are purged. */
  #changed = new Map<string, boolean>();
  /** Rows may be missing or out of order. */
  #isStale = true;
  /** Any row may have changed. */
  #hasMissed = false;
  /** Reloads and further pages take turns, so that neither overwrites the other. */
  #queue: Promise<unknown> = Promise.resolve();

  constructor(source: ListSource<List>, show: (news: Partial<State<List>>) => void) {
    this.#source = source;
    this.#show = (news) => void (this.#ended.signal.aborted || show(news));
  }

  /** Returns a function that ends it. */
  start(): () => void {
    const { prefix } = this.#source;
    const missed = (): void => void (this.#hasMissed = true);
    const changed = (id: string, isPurged: boolean): void => {
      this.#changed.set(id, isPurged);
      this.#isStale = true;
    };
    const stopReloads = poll(() => this.#inTurn(() => this.#step()));
    const stopFeed = followChanges(prefix, { changed, missed });
    const redraws = setInterval(() => this.#show({}), REDRAW_MS);
    return () => {
      this.#ended.abort();
      stopReloads();
      stopFeed();
      clearInterval(redraws);
    };
  }

  more(): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#list === null || this.#list.cursor === null) return;
      this.#list = await this.#source.extended(this.#list, this.#ended.signal);
      this.#show({ data: this.#list });
    });
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(work);
    this.#queue = result.catch(() => undefined);
    return result;
  }

  /** Makes no request unless the list is outdated. Returns the pause before the next step. */
  async #step(): Promise<number> {
    const shown = this.#list;
    if (shown !== null && document.hidden) return PAUSE_MS;
    const outdated = this.#takeOutdated();
    if (shown !== null && outdated.size === 0 && (!this.#isStale || isHeld())) return PAUSE_MS;
    this.#isStale = false;
    try {
      const fresh = await this.#source.first(shown, this.#ended.signal);
      const keepsOrder = shown !== null && isHeld();
      this.#isStale ||= keepsOrder;
      this.#list = keepsOrder ? await this.#patched(shown, fresh, outdated) : fresh;
      this.#show({ data: this.#list, error: null });
      return PAUSE_MS;
    } catch (error) {
      this.#hasMissed = true;
      if (!this.#ended.signal.aborted) this.#show({ error: explain(error) });
      return RETRY_MS;
    }
  }

  /** The entries of #changed that have a row. */
  #takeOutdated(): Map<string, boolean> {
    const ids = (this.#list?.rows ?? []).map(({ id }) => id);
    const outdated = ids.filter((id) => this.#hasMissed || this.#changed.has(id));
    const taken = new Map(outdated.map((id) => [id, this.#changed.get(id) ?? false]));
    this.#isStale ||= this.#hasMissed;
    this.#hasMissed = false;
    this.#changed = new Map();
    return taken;
  }

  /** A row that `fresh` lacks may be gone, or only on a later page. */
  async #patched(shown: List, fresh: List, outdated: Map<string, boolean>): Promise<List> {
    const freshRows = new Map(fresh.rows.map((row) => [row.id, row]));
    let lookups = 0;
    const current = async (row: Row): Promise<Row | undefined> => {
      const { id } = row;
      if (freshRows.has(id)) return freshRows.get(id);
      if (!outdated.has(id)) return row;
      if (outdated.get(id)) return undefined;
      if (lookups++ < LOOKUPS_MAX) return this.#source.row(id, this.#ended.signal);
      if (!this.#changed.has(id)) this.#changed.set(id, false);
      return row;
    };
    const rows = await Promise.all(shown.rows.map(current));
    return { ...shown, rows: rows.filter((row) => row !== undefined) };
  }
}
