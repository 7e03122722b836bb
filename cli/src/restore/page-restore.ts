/**
 * Restores some conversations of one group, without their erased people. An erasure may also begin
 * at any moment of the restore. It first enters the person in the cluster's register, and then
 * searches for her conversations. The restore takes the opposite order:
 *
 *   1. claim    writes a conversation's settings and authors, by which that search finds it
 *   2. check    reads the register again
 *   3. upload   writes the messages
 *
 * So either the check sees the erasure, or the erasure finds the conversation and purges it while it
 * is still hidden. Both make the restore begin that conversation again, without her.
 */
import { decoded } from '../../../src/base/codec.ts';
import { inTurns } from '../../../src/base/in-turns.ts';
import { decodeHeader, encodeHeader, unarchivedHeader } from '../../../src/contexts/index.ts';
import type { StoredRow } from '../../../src/contexts/index.ts';
import { peopleIn, type ErasedPeople, type LeftOut } from './erased-people.ts';
import type { Folder, SavedContext, ServerCode } from './saved-contexts.ts';
import type { Result, Upload } from './upload.ts';

const UPLOADS_AT_ONCE = 8;
/** Limit on the rows that are buffered for upload, over all conversations of the group. */
const WAITING_BYTES_MAX = 8 * 1024 * 1024;

/** A conversation as it is to be restored. */
export interface Restorable extends SavedContext {
  /** Present if erased people were left out. The conversation's rows are then all in memory. */
  readonly redacted?: {
    readonly rows: readonly StoredRow[];
    /** The number of the backup's current messages that are not restored. */
    readonly messages: number;
    readonly hasLeftovers: boolean;
  };
}

interface PageOptions {
  readonly folder: Folder;
  readonly group: number;
  readonly erased: ErasedPeople;
  readonly eraseOffline: ServerCode['eraseOffline'];
  readonly uploadOf: (saved: Restorable) => Upload;
  /** Gets each outcome. `erased`: the whole conversation is an erased person's, and is skipped. */
  readonly report: (saved: Restorable, result: Result | 'erased') => void;
  readonly hasFailed: () => boolean;
}

interface Attempt {
  /** The conversation as the backup has it, before anybody was left out. */
  readonly original: SavedContext;
  readonly restorable: Restorable;
  readonly upload: Upload;
}

export class PageRestore {
  readonly #options: PageOptions;

  constructor(options: PageOptions) {
    this.#options = options;
  }

  /** Each further round leaves out at least one more person, so the rounds end. */
  async run(contexts: readonly SavedContext[]): Promise<void> {
    for (let left = contexts; left.length > 0 && !this.#options.hasFailed();) {
      left = await this.#round(left);
    }
  }

  /**
   * Tries each conversation once. Returns those to retry, because a person was erased meanwhile.
   */
  async #round(contexts: readonly SavedContext[]): Promise<SavedContext[]> {
    const { erased, report } = this.#options;
    const attempts = await this.#prepare(contexts, await erased.in(contexts));
    const withPeople = attempts.filter(({ restorable }) => peopleIn(restorable).length > 0);
    await this.#each(withPeople, ({ upload }) => upload.claim());
    const overtaken = await this.#overtaken(withPeople.filter(({ upload }) => upload.isOpen));
    await this.#each([...overtaken], ({ upload }) => upload.abandon());

    const uploading = attempts.filter((attempt) => !overtaken.has(attempt));
    await this.#upload(uploading);
    const interrupted: Attempt[] = [];
    await this.#each(uploading, async (attempt) => {
      const result = await attempt.upload.finish();
      if (result === 'interrupted') interrupted.push(attempt);
      else report(attempt.restorable, result);
    });
    const purged = await this.#overtaken(interrupted);
    for (const attempt of interrupted) {
      if (!purged.has(attempt)) report(attempt.restorable, 'interrupted');
    }
    return [...overtaken, ...purged].map(({ original }) => original);
  }

  /** The attempts that still have a person who is erased by now. */
  async #overtaken(attempts: readonly Attempt[]): Promise<Set<Attempt>> {
    const found = await this.#options.erased.in(attempts.map(({ original }) => original));
    const isOvertaken = ({ original, restorable }: Attempt): boolean =>
      peopleIn(restorable).some((person) => found.get(original)?.has(person) === true);
    return new Set(attempts.filter(isOvertaken));
  }

  async #prepare(
    contexts: readonly SavedContext[],
    leftOut: ReadonlyMap<SavedContext, LeftOut>,
  ): Promise<Attempt[]> {
    const { folder, group, uploadOf, report } = this.#options;
    const rows = new Map(leftOut.keys().map(({ context }) => [context, [] as StoredRow[]]));
    for await (const row of rows.size === 0 ? [] : folder.rows(group)) {
      rows.get(row.context)?.push({ ...row, value: Uint8Array.from(row.value) });
    }
    const attempts: Attempt[] = [];
    for (const original of contexts) {
      const people = leftOut.get(original);
      const restorable = people
        ? await this.#without(people, original, rows.get(original.context) ?? [])
        : original;
      rows.delete(original.context);
      if (restorable === null) report(original, 'erased');
      else attempts.push({ original, restorable, upload: uploadOf(restorable) });
    }
    return attempts;
  }

  /** The saved conversation without these people's words. Null if nothing remains. */
  async #without(
    people: LeftOut,
    saved: SavedContext,
    savedRows: readonly StoredRow[],
  ): Promise<Restorable | null> {
    const { folder, eraseOffline } = this.#options;
    const { context } = saved;
    // The erasure adds versions. Skip the numbers that the context may have used since the backup.
    const start = encodeHeader(folder.skippingLostVersions(unarchivedHeader(saved.header)));
    const remainder = await eraseOffline({
      context,
      rows: [
        ...savedRows.filter(({ table }) => table !== 'draft' && table !== 'draftChunk'),
        { table: 'header', context, key: '', value: start },
      ],
      people: [...people.keys()],
      stampMs: people.values().reduce((newest, atMs) => Math.max(newest, atMs)),
    });
    if (remainder === null) return null;
    const valueIn = (table: StoredRow['table']): Uint8Array =>
      decoded(remainder.rows.find((row) => row.table === table)?.value ?? null);
    const rows = { header: valueIn('header'), config: valueIn('config') };
    const header = decoded(decodeHeader(rows.header));
    const authors = remainder.rows.filter(({ table }) => table === 'author');
    const messages = header.removedCount - saved.header.removedCount;
    return { ...saved, header, rows, authors, redacted: { ...remainder, messages } };
  }

  /** A group's file is sorted by table, so the rows of its conversations come interleaved. */
  async #upload(attempts: readonly Attempt[]): Promise<void> {
    const { folder, group, hasFailed } = this.#options;
    await this.#each(attempts, async ({ restorable, upload }) => {
      for (const row of restorable.redacted?.rows ?? []) await upload.add(row);
    });
    const plain = attempts.filter(
      ({ restorable, upload }) => !restorable.redacted && upload.isOpen,
    );
    const uploads = new Map(plain.map(({ original, upload }) => [original.context, upload]));
    let bytes = 0;
    for await (const row of plain.length === 0 ? [] : folder.rows(group)) {
      if (hasFailed()) return;
      const upload = uploads.get(row.context);
      if (upload === undefined) continue;
      bytes -= upload.bytes;
      await upload.add(row);
      bytes += upload.bytes;
      if (bytes < WAITING_BYTES_MAX) continue;
      await this.#each(plain, (attempt) => attempt.upload.flush());
      bytes = 0;
    }
  }

  #each(attempts: readonly Attempt[], work: (attempt: Attempt) => Promise<void>): Promise<void> {
    return inTurns(attempts, UPLOADS_AT_ONCE, async (attempt) => {
      if (!this.#options.hasFailed()) await work(attempt);
    });
  }
}
