/**
 * Ensures that a version number of a context id never stands for two different states. A restored
 * context has the version of its backup, but the id may have reached higher versions before it was
 * purged (its "earlier life"). The first change after the restore skips those, up to the header's
 * `skipTo`. So cursors, `if_version` and forks can identify a state by its version alone.
 *
 *   earlier life   1 2 3 (backup) 4 5 6 (purge)
 *   restored       1 2 3                        8 9     skipTo is 7, an alias of version 3
 *
 * One unused version (7) is skipped too. Clients take the version before an answer (8 - 1) for the
 * state that the model saw, so that version must not belong to the earlier life either.
 */
import type { ContextHeader } from '../records/context-record.ts';
import type { Write } from '../records/tables.ts';
import { encodeCut } from '../records/window-history.ts';
import { statusCut } from './tombstone.ts';
import type { StepCommand } from './transaction.ts';

/** Sets `skipTo` in a restored header, so that no version up to `usedVersion` is used again. */
export function withUsedVersions(header: ContextHeader, usedVersion: number): ContextHeader {
  const skipTo = Math.max(header.skipTo ?? 0, usedVersion + 1);
  return usedVersion > header.version ? { ...header, skipTo } : header;
}

interface Skipped {
  readonly header: ContextHeader;
  readonly write: Write;
  /** The command without its `if_version`, which was already checked before the skip. */
  readonly command: StepCommand;
}

/** Advances the header to version `skipTo`, and records the skipped versions in a no-op cut. */
export function skipUsed(
  before: ContextHeader,
  context: string,
  stampMs: number,
): Omit<Skipped, 'command'> {
  const { skipTo: version = before.version, ...rest } = before;
  const cutCount = before.cutCount + 1;
  const cut = { ...statusCut(before, version, stampMs), firstSkipped: before.version + 1 };
  return {
    header: { ...rest, version, cutCount },
    write: { table: 'cut', context, key: cutCount, value: encodeCut(cut) },
  };
}

/** Prepares the first command that raises the version after a restore: skips the used versions. */
export function skipVersions(
  before: ContextHeader,
  command: StepCommand,
  stampMs: number,
): Skipped {
  return {
    ...skipUsed(before, command.context, stampMs),
    command:
      command.type === 'draft_finish'
        ? { ...command, append: { ...command.append, ifVersion: -1 } }
        : { ...command, ...('ifVersion' in command && { ifVersion: -1 }) },
  };
}
