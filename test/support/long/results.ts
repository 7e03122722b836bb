/** The result and the output of each step, by commit, so that a run can be continued. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Times } from './times.ts';

export interface Result extends Times {
  readonly hasPassed: boolean;
}

export interface Version {
  readonly commit: string;
  /** Files differ from the commit, so results say nothing about it. */
  readonly isChanged: boolean;
}

export function versionOf(checkout: string): Version {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: checkout, encoding: 'utf8' }).trim();
  return { commit: git('rev-parse', 'HEAD'), isChanged: git('status', '--porcelain') !== '' };
}

export class Results {
  readonly folder: string;
  /** After an edit or a checkout, steps may test other code, even if it is undone. */
  isOutdated = false;
  readonly #table: string;
  readonly #currentFolder: () => string;

  constructor(parent: string, readVersion: () => Version) {
    this.#currentFolder = () => {
      const { commit, isChanged } = readVersion();
      return join(parent, isChanged ? 'changed' : commit);
    };
    this.folder = this.#currentFolder();
    this.#table = join(this.folder, 'results.tsv');
    mkdirSync(this.folder, { recursive: true });
    appendFileSync(this.#table, '');
  }

  logOf(step: string): string {
    return join(this.folder, `${step.replaceAll('/', '.')}.log`);
  }

  record(step: string, { hasPassed, seconds, cpuSeconds }: Result): void {
    this.isOutdated ||= this.#currentFolder() !== this.folder;
    if (this.isOutdated) return;
    const row = [step, hasPassed ? 'passed' : 'failed', seconds.toFixed(1), cpuSeconds.toFixed(1)];
    appendFileSync(this.#table, `${row.join('\t')}\n`);
  }

  /** The steps whose last run passed. */
  passed(): Set<string> {
    const rows = readFileSync(this.#table, 'utf8').split('\n');
    const last = new Map(rows.map((row) => row.split('\t', 2) as [string, string]));
    return new Set(last.keys().filter((step) => last.get(step) === 'passed'));
  }
}
