/** The settings of applications that are in force: the last valid FASTPACA_APPS_FILE. */
import { StartError } from '../base/errors.ts';
import type { Logger } from '../telemetry/log.ts';
import { EVERY_APP, parseApps, type AppEntries, type AppSettings } from './apps-file.ts';
import type { Config } from './config.ts';
import { RELOAD_MS, Source } from './sources.ts';

const DEFAULTS: AppSettings = { ifStoreFails: 'fail' };

export class Apps {
  readonly #file: Source<AppEntries> | null;
  #timer: NodeJS.Timeout | undefined;

  private constructor(file: Source<AppEntries> | null) {
    this.#file = file;
  }

  /** Throws StartError. */
  static async open(config: Config): Promise<Apps> {
    if (config.appsFile === null) return new Apps(null);
    const parse = (json: unknown) => parseApps(json, (name) => process.env[name] ?? '');
    const file = new Source('FASTPACA_APPS_FILE', config.appsFile, parse);
    await file.refresh();
    if (file.problem !== null) throw new StartError(`${file.problem}.`);
    return new Apps(file);
  }

  /** Follows changes of the file until `close`. */
  watch(logger: Pick<Logger, 'info' | 'error'>): void {
    const file = this.#file;
    if (file === null) return;
    const tick = async (): Promise<void> => {
      const outcome = await file.refresh();
      if (outcome === 'changed') {
        logger.info({ type: 'apps_loaded', source: file.label }, 'application settings loaded');
      } else if (outcome === 'refused') {
        const fields = { type: 'apps_refused', reason: file.problem };
        logger.error(fields, 'application settings not loaded; the former ones stay in force');
      }
      this.#timer?.refresh();
    };
    this.#timer = setTimeout(() => void tick(), RELOAD_MS).unref();
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /** Why the last read failed; null after a good one. */
  get problem(): string | null {
    return this.#file?.problem ?? null;
  }

  /** The entry over `*`. A call without an application gets neither. */
  of(name: string | undefined): AppSettings {
    if (name === undefined) return DEFAULTS;
    const entries = this.#file?.value;
    return entries?.get(name) ?? entries?.get(EVERY_APP) ?? DEFAULTS;
  }

  /** The applications that have an entry, without `*`. */
  names(): string[] {
    return [...(this.#file?.value?.keys() ?? [])].filter((name) => name !== EVERY_APP);
  }
}
