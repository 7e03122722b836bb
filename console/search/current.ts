/**
 * Keeps the results of a search current, so that erased words leave an open page. The search is
 * repeated when the feed of changes reports one of the conversations that it has found.
 */
import { useEffect, useMemo, useState } from 'preact/hooks';
import { explain } from '../api.ts';
import { followChanges, RETRY_MS } from '../conversations/list-changes.ts';
import { poll, type Loaded } from '../ui.ts';

/** The least pause between two searches. An erasure changes many conversations in this time. */
const PAUSE_MS = 2000;

/** What the feed has reported since a page was opened. Time is a counter, which each report raises. */
export class Reports {
  now = 0;
  /** The archive may still find these, until their erasure is complete. */
  readonly purged = new Set<string>();
  /** Resolves once the feed is open, or has failed. An earlier search could miss an erasure. */
  readonly opened: Promise<void>;
  readonly close: () => void;
  readonly #times = new Map<string, number>();
  #missedAt = 0;

  constructor(prefix: string) {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.opened = promise;
    this.close = followChanges(prefix, {
      missed: () => {
        this.#missedAt = ++this.now;
        resolve();
      },
      changed: (id, isPurged) => {
        this.#times.set(id, ++this.now);
        if (isPurged) this.purged.add(id);
        else this.purged.delete(id);
      },
    });
  }

  /** The last time at which the conversation has changed, or may have. */
  changedAt(id: string): number {
    return Math.max(this.#missedAt, this.#times.get(id) ?? 0);
  }
}

export function useReports(prefix: string): Reports {
  const reports = useMemo(() => new Reports(prefix), [prefix]);
  useEffect(() => reports.close, [reports]);
  return reports;
}

/**
 * Loads once, and again when a conversation in `shown()` has changed since the last load began.
 * An error replaces the data, which may have been erased, until a repeat succeeds.
 */
export function useCurrent<T>(
  reports: Reports,
  load: (signal: AbortSignal) => Promise<T>,
  shown: () => readonly string[],
): Omit<Loaded<T>, 'reload'> {
  const [state, setState] = useState<Omit<Loaded<T>, 'reload'>>({ data: null, error: null });
  useEffect(() => {
    let loadedAt: number | null = null;
    let hasLoaded = false;
    const isCurrent = (id: string): boolean => reports.changedAt(id) <= (loadedAt ?? 0);
    return poll(async (signal) => {
      await reports.opened;
      if (loadedAt !== null && shown().every(isCurrent)) return PAUSE_MS;
      loadedAt = reports.now;
      try {
        setState({ data: await load(signal), error: null });
        hasLoaded = true;
        return PAUSE_MS;
      } catch (error) {
        setState({ data: null, error: explain(error) });
        // A first load that fails may be a wrong query, which no repeat mends.
        if (!hasLoaded) return null;
        loadedAt = null;
        return RETRY_MS;
      }
    });
  }, [reports]);
  return state;
}
