/** Puts conversations of a backup into a running cluster, and reports each that it leaves out. */
import { createHash, randomInt, randomUUID } from 'node:crypto';
import type { Client } from '../../../sdk/src/index.ts';
import { inTurns } from '../../../src/base/in-turns.ts';
import { isCold, quotedId, trimmedRanges } from '../../../src/contexts/index.ts';
import { describe } from '../commands/erase.ts';
import { CliError, ExitCode } from '../errors.ts';
import { Progress } from '../progress.ts';
import { counted, note, print, printJson } from '../terminal.ts';
import { ErasedPeople } from './erased-people.ts';
import { PageRestore, type Restorable } from './page-restore.ts';
import {
  groupsOf,
  savedContexts,
  type Folder,
  tableOf,
  type SavedContext,
  type SelectedContext,
  type Selection,
  type ServerCode,
} from './saved-contexts.ts';
import { Upload, type Result } from './upload.ts';

const GROUPS_AT_ONCE = 4;
const NOTE_MS = 15_000;
const UNDO = 'To undo a mistaken erasure, restore with --user and her id';

/** `incomplete`: the backup lacks the archived messages. `lost`: the archive had lost them too. */
type Outcome = Result | 'erased' | 'incomplete' | 'lost';

/** Problems of the saved conversation, and not of the id that it was to get. */
const OF_THE_BACKUP: ReadonlySet<Outcome> = new Set(['erased', 'incomplete', 'lost']);

const PROBLEMS: Readonly<Record<Exclude<Outcome, 'restored'>, string>> = {
  exists: 'exists, and stays as it is. --context with --as restores it under an unused id',
  deleted:
    "is only deleted, and stays as it is. 'fastpaca undelete' brings it back, or --context with --as restores it under a new id",
  interrupted: 'was purged or taken during the restore. Run the command again if you still want it',
  erased: `belongs to a person who was erased since the backup, and is left out. ${UNDO}`,
  lost: 'was lost before this backup, in whole or in part. Restore it from an earlier one',
  incomplete:
    'has messages that this backup left in Postgres. Restore the backup and its dump of Postgres as a separate cluster, take a new backup of that, and restore from the new one (docs/undo.md)',
};

interface RestoreOptions {
  readonly client: Client;
  readonly folder: Folder;
  readonly server: ServerCode;
  readonly selection: Selection;
  /** The id to restore under, if exactly one conversation is selected. */
  readonly newId: string | undefined;
  readonly isJson: boolean;
  /** Throws CliError unless these conversations are wanted. */
  readonly confirm: (ids: string[], question: string) => Promise<void>;
}

export class ContextsRestore {
  readonly #options: RestoreOptions;
  readonly #run = randomInt(2 ** 47);
  readonly #counts = { restored: 0, exists: 0, failed: 0, erased: 0, redacted: 0 };
  readonly #erased: ErasedPeople;
  readonly #progress: Progress;
  #notedAt = -Infinity;
  #hasFailed = false;

  constructor(options: RestoreOptions) {
    this.#options = options;
    const { client, server, selection } = options;
    this.#erased = new ErasedPeople(client, server, selection);
    this.#progress = new Progress('Restoring', 2 * groupsOf(selection).length);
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
      await this.#erased.begin();
      await inTurns(groupsOf(selection), GROUPS_AT_ONCE, async (group) => {
        if (this.#hasFailed) return;
        for await (const page of savedContexts(folder, group, selection)) {
          await this.#restorePage(group, page);
        }
        this.#progress.add(1);
      });
      await this.#erased.forgetUndone(folder);
    } catch (error) {
      this.#hasFailed = true;
      throw error;
    } finally {
      this.#progress.clear();
    }
    this.#conclude();
  }

  /**
   * Checks the selection, and asks for confirmation before anything is written. It reads only the
   * start of each file.
   */
  async #assertWanted(): Promise<void> {
    const { folder, selection, confirm } = this.#options;
    const found = new Set<string>();
    for (const group of groupsOf(selection)) {
      for await (const page of savedContexts(folder, group, selection)) {
        for (const { id } of page) found.add(id);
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

  async #restorePage(group: number, page: readonly SelectedContext[]): Promise<void> {
    const { folder, server } = this.#options;
    const whole: SavedContext[] = [];
    const authors = await tableOf(folder, group, 'author');
    for (const selected of page) {
      const { context, header } = selected;
      const saved = { ...selected, authors: authors.of(context) };
      const needsArchive = isCold(header) || trimmedRanges(header).length > 0;
      if (folder.lost.has(context) || header.lost !== undefined) this.#report(saved, 'lost');
      else if (folder.hasArchivedMessages || !needsArchive) whole.push(saved);
      else this.#report(saved, 'incomplete');
    }
    await new PageRestore({
      folder,
      group,
      erased: this.#erased,
      eraseOffline: server.eraseOffline,
      uploadOf: (saved) => this.#uploadOf(saved),
      report: (saved, outcome) => this.#report(saved, outcome),
      hasFailed: () => this.#hasFailed,
    }).run(whole);
  }

  #uploadOf(saved: Restorable): Upload {
    const { client, folder, selection, newId: id = saved.id } = this.#options;
    const { cluster_id: cluster, started_at: time } = folder.manifest;
    // A redacted restore gets a unique source name, so that its rows never mix with another
    // attempt's.
    const name = saved.redacted ? randomUUID() : `${cluster} ${time} ${saved.context}`;
    const source = createHash('sha256').update(name).digest('base64url');
    const names = { id, tenant: selection.tenant || undefined, source, run: this.#run };
    const withMarks = id === saved.id;
    return new Upload(saved, { client, names, withMarks, onPurging: () => this.#noteWaiting(id) });
  }

  #noteWaiting(id: string): void {
    if (performance.now() < this.#notedAt + NOTE_MS) return;
    this.#notedAt = performance.now();
    note(
      `waiting until the purge of ${quotedId(id)} is complete on all replicas and in the archive; 'fastpaca cluster status' shows what is down, and --as needs no wait`,
    );
  }

  #report({ id: savedId, header, redacted }: Restorable, outcome: Outcome): void {
    const { selection, newId: id = savedId, isJson } = this.#options;
    const isAlone = selection.ids?.size === 1;
    const messages = header.lastSeq - header.removedCount;
    const leftOut = outcome === 'restored' ? redacted : undefined;
    this.#counts[this.#countOf(outcome, header)]++;
    if (leftOut) this.#counts.redacted++;
    this.#progress.clear();
    const line = { id, status: outcome, message_count: messages };
    if (isJson) printJson({ ...line, ...(leftOut && { erased_count: leftOut.messages }) });
    if (outcome !== 'restored') {
      const problem = `${quotedId(OF_THE_BACKUP.has(outcome) ? savedId : id)} ${PROBLEMS[outcome]}`;
      if (isAlone) throw new CliError(ExitCode.refused, problem);
      return note(problem);
    }
    if (leftOut?.hasLeftovers) {
      note(`${quotedId(id)} may still have words of an erased person, as after her erasure`);
    }
    if (isJson) return;
    const state =
      header.status === 'active' ? '' : " It was deleted then; 'fastpaca undelete' opens it.";
    const without = leftOut
      ? ` Left out ${counted(leftOut.messages, 'message')} of people who were erased since.`
      : '';
    print(`${id} is restored, with ${counted(messages, 'message')}.${without}${state}`);
  }

  /** A conversation that the caller has named by its id counts as failed unless it returns. */
  #countOf(outcome: Outcome, { status }: SavedContext['header']) {
    if (outcome === 'restored') return outcome;
    if (this.#options.selection.ids !== null) return 'failed';
    if (outcome === 'erased') return outcome;
    // A conversation that was saved as deleted is restored as deleted, so a second run finds it so.
    const isThere = outcome === 'exists' || (outcome === 'deleted' && status !== 'active');
    return isThere ? 'exists' : 'failed';
  }

  #conclude(): void {
    const { folder, isJson } = this.#options;
    const { restored, exists, failed, erased, redacted } = this.#counts;
    const left = exists === 0 ? '' : ` Left ${counted(exists, 'existing one')} unchanged.`;
    const from = `the backup of ${folder.manifest.started_at}`;
    if (!isJson) print(`Restored ${counted(restored, 'conversation')} from ${from}.${left}`);
    if (!isJson && erased + redacted > 0) {
      const what = `${counted(erased, 'conversation')} of erased people, and their part of ${redacted} more`;
      print(`Left out ${what}. ${UNDO}.`);
    }
    if (failed === 0) return;
    const problem = `${counted(failed, 'conversation')} could not be restored: see the notes above`;
    throw new CliError(ExitCode.refused, problem);
  }
}
