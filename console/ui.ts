/** Small parts that all pages share. */
import { html } from 'htm/preact';
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { explain, whyUnready } from './api.ts';

export type Html = VNode;

export interface Loaded<T> {
  /** Null until the first answer. The last one stays during a reload, and after an error. */
  readonly data: T | null;
  readonly error: string | null;
  readonly reload: () => void;
}

/** Loads when `keys` change, and again every `everyMs` while the tab is visible. */
export function useLoaded<T>(load: (signal: AbortSignal) => Promise<T>, keys: readonly unknown[], everyMs = 0): Loaded<T> {
  const [state, setState] = useState<{ data: T | null; error: string | null }>({ data: null, error: null });
  const [round, setRound] = useState(0);
  // A plain effect would wait for the next frame.
  useLayoutEffect(() => {
    const controller = new AbortController();
    let timer = 0;
    const run = async (): Promise<void> => {
      if (document.visibilityState === 'visible' || everyMs === 0) {
        try {
          const data = await load(controller.signal);
          if (!controller.signal.aborted) setState({ data, error: null });
        } catch (error) {
          if (!controller.signal.aborted) setState(({ data }) => ({ data, error: explain(error) }));
        }
      }
      if (everyMs > 0 && !controller.signal.aborted) timer = setTimeout(run, everyMs);
    };
    void run();
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  }, [...keys, round]);
  return { ...state, reload: () => setRound((last) => last + 1) };
}

/** The error of a page, or that it is loading. Null once there is something to show. */
export function Waiting({ data, error }: Loaded<unknown>): Html | null {
  if (error !== null) return html`<p class="notice bad" role="alert">${error}</p>`;
  return data === null ? html`<${Loading} />` : null;
}

/** Calls are retried for many seconds before they fail, so a slow one makes the page ask the node this often. */
const SLOW_MS = 1000;

function Loading(): Html {
  const [slow, setSlow] = useState<{ readonly reason: string | null } | null>(null);
  useEffect(() => {
    const controller = new AbortController();
    let timer = setTimeout(async function ask() {
      const reason = await whyUnready(controller.signal);
      if (controller.signal.aborted) return;
      setSlow({ reason });
      timer = setTimeout(ask, SLOW_MS);
    }, SLOW_MS);
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  }, []);
  if (slow?.reason != null) return html`<p class="notice bad" role="alert">${slow.reason}</p>`;
  return html`<p class="quiet" role="status">Loading …${slow === null ? '' : ' The cluster has not answered yet.'}</p>`;
}

/** A question before something that cannot be undone with one click. `run` may throw; the dialog then shows why. */
export function Confirm({ title, children, action, run, close }: { readonly title: string; readonly children?: ComponentChildren; readonly action: string; readonly run: () => Promise<void>; readonly close: () => void }): Html {
  const dialog = useRef<HTMLDialogElement>(null);
  const [error, setError] = useState<string | null>(null);
  const [isBusy, setBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    setBusy(true);
    try {
      await run();
      close();
    } catch (reason) {
      setError(explain(reason));
      setBusy(false);
    }
  };
  return html`<dialog ref=${dialog} onClose=${close} aria-labelledby="question">
    <form onSubmit=${submit}>
      <h2 id="question">${title}</h2>
      ${children}
      ${error === null ? null : html`<p class="notice bad" role="alert">${error}</p>`}
      <p class="actions"><button type="button" onClick=${close}>Cancel</button><button class="primary" disabled=${isBusy}>${action}</button></p>
    </form>
  </dialog>`;
}

const NUMBER = new Intl.NumberFormat('en');
export const numberOf = (value: number): string => NUMBER.format(value);

/** Converts the counted tokens of a whole window to the provider's, the unit of `used_tokens`. */
export function windowTokens(counted: number, { fixed_tokens: fixed, calibration }: { readonly fixed_tokens: number; readonly calibration: number }): number {
  return fixed + Math.round(counted * calibration);
}

export function tokensOf(count: number): string {
  return `${numberOf(count)} ${count === 1 ? 'token' : 'tokens'}`;
}

const UNITS = [['year', 31_536_000], ['month', 2_592_000], ['day', 86_400], ['hour', 3600], ['minute', 60], ['second', 1]] as const;
const RELATIVE = new Intl.RelativeTimeFormat('en', { numeric: 'auto' });

/** "5 minutes ago", with the exact time on hover. */
export function Time({ at }: { readonly at: string }): Html {
  const seconds = (Date.now() - Date.parse(at)) / 1000;
  const [unit, size] = UNITS.find(([, length]) => Math.abs(seconds) >= length) ?? UNITS[5];
  return html`<time datetime=${at} title=${new Date(at).toLocaleString()}>${seconds < 10 ? 'just now' : RELATIVE.format(-Math.floor(seconds / size), unit)}</time>`;
}
