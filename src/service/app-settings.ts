/** Which application a context belongs to, and whether its settings are behind that entry. */
import type { ContextConfig } from '../contexts/index.ts';
import {
  EVERY_APP,
  hasOutdatedLimit,
  settingsToStore,
  withAppDefaults,
  type AppDefaults,
} from '../ingest/index.ts';
import type { ContextInfo } from '../queries/index.ts';

type Labelled = Pick<ContextInfo, 'metadata' | 'retained'>;

/** The application whose bill has the context; undefined if it has none. */
export function labelledApp({ metadata, retained }: Labelled): string | undefined {
  const name = retained?.['app'] ?? metadata['app'];
  return typeof name === 'string' && name !== '' ? name : undefined;
}

/** The application whose settings the context takes; undefined if it has none. */
export function appNameIn(
  context: Labelled & { readonly app?: { readonly name: string } | undefined },
): string | undefined {
  const linked = context.app?.name ?? EVERY_APP;
  return linked === EVERY_APP ? labelledApp(context) : linked;
}

/** Checks before each write of messages whether the context's settings still follow its entry. */
export class Following {
  /**
   * Cache of the settings that were found current, and by which entries, so appends parse no
   * metadata.
   */
  readonly #checked = new WeakMap<ContextConfig, AppDefaults>();

  /** The settings that a write of messages must carry. Empty if there are none. */
  static changeOf(current: ContextConfig, all: AppDefaults | undefined): Partial<ContextConfig> {
    const change = settingsToStore(current, withAppDefaults({}, current, all, 'messages'));
    return change.setBy === undefined ? {} : change;
  }

  isBehind(current: ContextConfig, all: AppDefaults | undefined): boolean {
    if (all === undefined) return hasOutdatedLimit(current);
    if (this.#checked.get(current) === all) return false;
    if (Following.changeOf(current, all).setBy !== undefined) return true;
    this.#checked.set(current, all);
    return false;
  }
}
