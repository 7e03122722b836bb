/**
 * No version of an id has two contents. A restored context has the version of its backup, and its
 * next change skips those that its earlier life went on to use, up to the header's `skipTo`. So
 * cursors, `if_version` and forks need no other name for a life.
 *
 *   earlier life   1 2 3 (backup) 4 5 6 (purge)
 *   restored       1 2 3                        8 9     skipTo is 7, which stands for version 3
 *
 * Clients take the version before a message for the one that it answers. That is why the last
 * skipped version is one that no earlier life had.
 */
import type { ContextHeader } from '../records/context-record.ts';
import type { Write } from '../records/tables.ts';
import { encodeCut } from '../records/window-history.ts';
import { statusCut } from './tombstone.ts';
import type { StepCommand } from './transaction.ts';

/** The header of a restored context whose id has had all versions up to `usedVersion`. */
export function withUsedVersions(header: ContextHeader, usedVersion: number): ContextHeader {
  const skipTo = Math.max(header.skipTo ?? 0, usedVersion + 1);
  return usedVersion > header.version ? { ...header, skipTo } : header;
}

interface Skipped {
  readonly header: ContextHeader;
  readonly write: Write;
  /** Without `if_version`, which was checked against the version before. */
  readonly command: StepCommand;
}

/** The header at the version before the first new one. */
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

/** The state in which to apply a command that makes the first new version. */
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
