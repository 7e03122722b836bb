/** Puts conversations of a backup into a running cluster, and reports each that it leaves out. */
import { createHash, randomInt } from 'node:crypto';
import type { Client } from '../../../sdk/src/index.ts';
import { inTurns } from '../../../src/base/in-turns.ts';
import { isCold, quotedId, trimmedRanges } from '../../../src/contexts/index.ts';
import { describe } from '../commands/erase.ts';
import { CliError, ExitCode } from '../errors.ts';
import { Progress } from '../progress.ts';
import { counted, note, print, printJson } from '../terminal.ts';
import {
  groupsOf,
  savedContexts,
  type Folder,
  type SavedContext,
  type Selection,
} from './saved-contexts.ts';
import { Upload, type Result } from './upload.ts';

const GROUPS_AT_ONCE = 4;
const UPLOADS_AT_ONCE = 8;
/** Rows of one group that wait for their steps. */
const WAITING_BYTES_MAX = 8 * 1024 * 1024;
const NOTE_MS = 15_000;

/** `incomplete`: the backup lacks its archived messages. `lost`: so did the archive. */
type Outcome = Result | 'incomplete' | 'lost';

const PROBLEMS: Readonly<Record<Exclude<Outcome, 'restored'>, string>> = {
  exists: 'exists, and stays as it is. --context with --as restores it under an unused id',
  deleted:
    "is only deleted, and stays as it is. 'fastpaca undelete' brings it back, or --context with --as restores it under a new id",
  interrupted: 'was purged or taken during the restore. Run the command again if you still want it',
  lost: 'was lost before this backup, in whole or in part. Restore it from an earlier one',
  incomplete:
    'has messages that this backup left in Postgres. Restore the backup and its dump of Postgres as a separate cluster, take a new backup of that, and restore from the new one (docs/undo.md)',
};

interface RestoreOptions {
  readonly client: Client;
  readonly folder: Folder;
  readonly selection: Selection;
  /** Of the only selected conversation. */
  readonly newId: string | undefined;
  readonly isJson: boolean;
  /** Throws CliError unless these conversations are wanted. */
  readonly confirm: (ids: string[], question: string) => Promise<void>;
}

export class ContextsRestore {
  readonly #options: RestoreOptions;
  readonly #run = randomInt(2 ** 47);
  readonly #counts = { restored: 0, exists: 0, failed: 0 };
  readonly #progress: Progress;
  #notedAt = -Infinity;
  #hasFailed = false;

  constructor(options: RestoreOptions) {
    this.#options = options;
    this.#progress = new Progress('Restoring', 2 * groupsOf(options.selection).length);
  }

  /** Throws CliError, RestoreError and FastpacaError. */
  async run(): Promise<void> {
    const { folder, selection } = this.#options;
    try {
      for (const group of groupsOf(selection)) {
        await folder.verify(group);
        this.#progress.add(1);
      }
      await this.#assertWanted();
      await inTurns(groupsOf(selection), GROUPS_AT_ONCE, async (group) => {
        if (this.#hasFailed) return;
        for await (const page of savedContexts(folder, group, selection)) {
          await this.#restorePage(group, page);
        }
        this.#progress.add(1);
      });
    } catch (error) {
      this.#hasFailed = true;
      throw error;
    } finally {
      this.#progress.clear();
    }
    this.#conclude();
  }

  /** Reads only the start of each file. Names what is missing before anything is written. */
  async #assertWanted(): Promise<void> {
    const { folder, selection, confirm } = this.#options;
    const found = new Set<string>();
    for (const group of groupsOf(selection)) {
      for await (const page of savedContexts(folder, group, selection)) {
        for (const { id } of page.values()) found.add(id);
      }
    }
    const missing = [...(selection.ids ?? [])].filter((id) => !found.has(id));
    const { tenant } = selection;
    if (missing.length > 0 || found.size === 0) {
      const which = describe(selection, null) + missing.map((id) => ` ${quotedId(id)}`).join(',');
      const place = tenant ? `in the tenant ${tenant}` : 'outside tenants (--tenant names one)';
      const problem = `the backup of ${folder.manifest.started_at} has no conversation${which} ${place}. Nothing was restored; try a backup of another day`;
      throw new CliError(ExitCode.refused, problem);
    }
    if (selection.ids !== null) return;
    this.#progress.clear();
    if (tenant === '') note('tenants are left out: pass --tenant NAME for one');
    const what = counted(found.size, 'conversation') + describe(selection, tenant);
    await confirm([...found], `Restore ${what}? Those that exist stay as they are.`);
  }

  /** A group's file is sorted by table, so the rows of its conversations come interleaved. */
  async #restorePage(group: number, page: ReadonlyMap<string, SavedContext>): Promise<void> {
    const { folder } = this.#options;
    const uploads = new Map<string, Upload>();
    for (const [context, saved] of page) {
      const needsArchive = isCold(saved.header) || trimmedRanges(saved.header).length > 0;
      if (folder.lost.has(context) || saved.header.lost !== undefined) this.#report(saved, 'lost');
      else if (folder.hasArchivedMessages || !needsArchive)
        uploads.set(context, this.#uploadOf(context, saved));
      else this.#report(saved, 'incomplete');
    }
    const each = (work: (upload: Upload) => Promise<void>): Promise<void> =>
      inTurns([...uploads.values()], UPLOADS_AT_ONCE, async (upload) => {
        if (!this.#hasFailed) await work(upload);
      });
    let bytes = 0;
    for await (const row of folder.rows(group)) {
      if (this.#hasFailed) return;
      const upload = uploads.get(row.context);
      if (upload === undefined) continue;
      bytes -= upload.bytes;
      await upload.add(row);
      bytes += upload.bytes;
      if (bytes < WAITING_BYTES_MAX) continue;
      await each((one) => one.flush());
      bytes = 0;
    }
    await each(async (upload) => this.#report(upload.saved, await upload.finish()));
  }

  #uploadOf(context: string, saved: SavedContext): Upload {
    const { client, folder, selection, newId: id = saved.id } = this.#options;
    const { cluster_id: cluster, started_at: time } = folder.manifest;
    const source = createHash('sha256').update(`${cluster} ${time} ${context}`).digest('base64url');
    const names = { id, tenant: selection.tenant || undefined, source, run: this.#run };
    return new Upload(saved, { client, names, onPurging: () => this.#noteWaiting(id) });
  }

  #noteWaiting(id: string): void {
    if (performance.now() < this.#notedAt + NOTE_MS) return;
    this.#notedAt = performance.now();
    note(
      `waiting until the purge of ${quotedId(id)} is complete on all replicas and in the archive; 'fastpaca cluster status' shows what is down, and --as needs no wait`,
    );
  }

  #report({ id: savedId, header }: SavedContext, outcome: Outcome): void {
    const { selection, newId: id = savedId, isJson } = this.#options;
    const isAlone = selection.ids?.size === 1;
    const messages = header.lastSeq - header.removedCount;
    // One that was saved as deleted is restored as deleted, and a second run meets it so.
    const isThere = outcome === 'exists' || (outcome === 'deleted' && header.status !== 'active');
    const unrestored = isThere && selection.ids === null ? 'exists' : 'failed';
    this.#counts[outcome === 'restored' ? outcome : unrestored]++;
    this.#progress.clear();
    if (isJson) printJson({ id, status: outcome, message_count: messages });
    if (outcome !== 'restored') {
      const problem = `${quotedId(outcome === 'incomplete' || outcome === 'lost' ? savedId : id)} ${PROBLEMS[outcome]}`;
      if (isAlone) throw new CliError(ExitCode.refused, problem);
      return note(problem);
    }
    if (isJson) return;
    const state =
      header.status === 'active' ? '' : " It was deleted then; 'fastpaca undelete' opens it.";
    print(`${id} is restored, with ${counted(messages, 'message')}.${state}`);
  }

  #conclude(): void {
    const { folder, isJson } = this.#options;
    const { restored, exists, failed } = this.#counts;
    const left = exists === 0 ? '' : ` Left ${counted(exists, 'existing one')} unchanged.`;
    const from = `the backup of ${folder.manifest.started_at}`;
    if (!isJson) print(`Restored ${counted(restored, 'conversation')} from ${from}.${left}`);
    if (failed === 0) return;
    const problem = `${counted(failed, 'conversation')} could not be restored: see the notes above`;
    throw new CliError(ExitCode.refused, problem);
  }
}
