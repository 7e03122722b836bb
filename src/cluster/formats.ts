/**
 * Versions of the formats that a cluster uses, for rolling upgrades. Each node writes into the topology table what it
 * speaks. The leader of the topology group raises the formats in use once every member speaks more; they are never
 * lowered. New fields and kinds of commands, frames and rows need a higher format, and are used only once it is in use.
 */
import { COMMAND_FORMAT } from '../contexts/index.ts';
import { DISK_FORMAT, WIRE_FORMAT } from '../base/constants.ts';
import type { Formats } from '../transport/index.ts';

export type { Formats };

interface FormatsTable {
  readonly formats: Formats;
  readonly nodes: readonly { readonly state: string; readonly formats: Formats }[];
}

/** Formats of this program. */
export const OWN_FORMATS: Formats = { disk: DISK_FORMAT, wire: WIRE_FORMAT, command: COMMAND_FORMAT };
/** Formats of a member that has not told its own, and of a cluster with such a founder. */
export const FOUNDING_FORMATS: Formats = { disk: 1, wire: 1, command: 1 };

export function isSameFormats(a: Formats, b: Formats): boolean {
  return a.disk === b.disk && a.wire === b.wire && a.command === b.command;
}

/** The highest formats that all of several programs speak. */
export function commonFormats(spoken: readonly Formats[]): Formats {
  const lowest = (kind: keyof Formats): number => Math.min(...spoken.map((formats) => formats[kind]));
  return { disk: lowest('disk'), wire: lowest('wire'), command: lowest('command') };
}

/** The highest formats that every member speaks, never lower than those in use. */
function highestFormats({ nodes, formats }: FormatsTable): Formats {
  const common = commonFormats(nodes.filter((node) => node.state !== 'removed').map((node) => node.formats));
  const highest = (kind: keyof Formats): number => Math.max(formats[kind], common[kind]);
  return { disk: highest('disk'), wire: highest('wire'), command: highest('command') };
}

/** Null if the formats in use cannot be raised now. */
export function raisableFormats(table: FormatsTable): Formats | null {
  const next = highestFormats(table);
  return isSameFormats(next, table.formats) ? null : next;
}

/** True if the formats in use may be raised to `formats`. */
export function mayRaise(table: FormatsTable, formats: Formats): boolean {
  const highest = highestFormats(table);
  return (['disk', 'wire', 'command'] as const).every((kind) => formats[kind] >= table.formats[kind] && formats[kind] <= highest[kind]);
}

/** Why this program is too old for a cluster that uses `formats`, for the operator; null if it is not. */
export function tooOldFor(formats: Formats): string | null {
  const kind = (['disk', 'wire', 'command'] as const).find((each) => formats[each] > OWN_FORMATS[each]);
  if (kind === undefined) return null;
  return `the cluster uses ${kind} format ${formats[kind]}, this program speaks up to ${OWN_FORMATS[kind]}: run the version that the other nodes run, or a later one`;
}
