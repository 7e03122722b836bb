/** Collects the pages of a comparison of the nodes with their archive, and puts it into words. */
import type { components } from '../../sdk/src/client/api.ts';
import type { Client } from '../../sdk/src/index.ts';
import { counted, table, type Column } from './terminal.ts';

export type ArchiveStatus = components['schemas']['ArchiveStatus'];
type Page = components['schemas']['ArchiveSurvey'];
type Lost = Page['lost'][number];
type Surplus = NonNullable<Page['surplus']>;

export interface Survey {
  readonly lost: readonly Lost[];
  readonly surplus: Surplus;
}

/** Only the text output is limited; --json lists every conversation. */
const LOST_SHOWN = 100;
const REBUILT =
  'A rebuilt conversation may lose its earlier versions, removed messages, branches and idempotency keys.';
const LIST = new Intl.ListFormat('en');

const UNITS: Readonly<Record<keyof Surplus, (count: number) => string>> = {
  contexts: (count) => counted(count, 'conversation'),
  messages: (count) => counted(count, 'message'),
  compactions: (count) => counted(count, 'compaction'),
  calls: (count) => counted(count, 'model call'),
  images: (count) => `the files and history of ${counted(count, 'cold conversation')}`,
};
const KINDS = Object.keys(UNITS) as (keyof Surplus)[];

/** A kind of loss that a rebuilt conversation may have besides its lost messages. */
interface FurtherLoss {
  readonly title: string;
  readonly of: (one: Lost) => number | boolean | undefined;
  readonly meaning: string;
}

const FURTHER_LOSSES: readonly FurtherLoss[] = [
  {
    title: 'WITHHELD',
    of: (one) => one.withheld_messages,
    meaning:
      'some of these messages were removed, and Postgres does not know which. All of them return as removed: no model gets them, and include=all reads them',
  },
  {
    title: 'LOST FILES',
    of: (one) => one.lost_files,
    meaning: 'a note takes the place of each of these files and very long texts',
  },
  {
    title: 'LOST EDITS',
    of: (one) => one.lost_edits,
    meaning: 'messages may return as they were before their latest edits',
  },
  {
    title: 'LOST SUMMARY',
    of: (one) => one.lost_summary,
    meaning: 'the window is made again from the messages, without its summary',
  },
];

/** A later pass overrides what an earlier one has said of a conversation. */
export async function survey(client: Client, ...passes: ('losses' | 'surplus')[]): Promise<Survey> {
  const lost = new Map<string, Lost>();
  const surplus = { contexts: 0, messages: 0, compactions: 0, calls: 0, images: 0 };
  for (const pass of passes) {
    let cursor: string | undefined;
    do {
      const path = `/cluster/archive/${pass}`;
      const page: Page = await client.request<Page>({ path, query: { cursor } });
      for (const one of page.lost) lost.set(JSON.stringify([one.tenant ?? '', one.id]), one);
      for (const kind of KINDS) surplus[kind] += page.surplus?.[kind] ?? 0;
      cursor = page.next_cursor ?? undefined;
    } while (cursor !== undefined);
  }
  return { lost: [...lost.keys()].toSorted().flatMap((key) => lost.get(key) ?? []), surplus };
}

export function statusLines({ state, message, nodes }: ArchiveStatus): string[] {
  const listed = nodes.every((node) => node.state === state) ? [] : nodes;
  const sentence = `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;
  return [`Archive: ${state}. ${sentence}`, ...listed.map((one) => `  ${one.node}: ${one.state}`)];
}

export function lostLines(lost: readonly Lost[], { state }: ArchiveStatus): string[] {
  if (lost.length === 0) return ['No conversation is lost.'];
  const tenant: Column<Lost> = { title: 'TENANT', cell: (one) => one.tenant ?? '-' };
  const further = FURTHER_LOSSES.filter((kind) => lost.some(kind.of));
  const columns: Column<Lost>[] = [
    { title: 'ID', cell: ({ id }) => id, style: () => 'bold' },
    ...(lost.some((one) => one.tenant !== null) ? [tenant] : []),
    { title: 'LOST MESSAGES', cell: (one) => String(one.lost_messages), align: 'right' },
    ...further.map(columnOf),
    { title: 'OUTCOME', cell: (one) => (one.recoverable ? 'adopt rebuilds it' : 'lost') },
  ];
  const more = lost.length - LOST_SHOWN;
  const count = counted(lost.length, 'conversation');
  return [
    state === 'off'
      ? `Without its archive, the cluster loses ${count}:`
      : `The archive lacks the only copy of ${count}:`,
    table(columns, lost.slice(0, LOST_SHOWN)),
    ...(more > 0 ? [`and ${more} more: 'fastpaca archive status --json' lists all`] : []),
    ...further.map(({ title, meaning }) => `${title}: ${meaning}.`),
    ...(lost.some((one) => one.recoverable) ? [REBUILT] : []),
  ];
}

function columnOf({ title, of }: FurtherLoss): Column<Lost> {
  const cell = (one: Lost): string => (of(one) === true ? 'yes' : String(of(one) ?? '-'));
  return { title, cell, align: 'right' };
}

/** Whether an adoption rebuilds the conversation, but not whole. */
export function isRebuiltInPart(one: Lost): boolean {
  return one.recoverable && (one.lost_messages > 0 || FURTHER_LOSSES.some((kind) => kind.of(one)));
}

export function surplusLine(surplus: Surplus): string {
  const found = KINDS.filter((kind) => surplus[kind] > 0);
  if (found.length === 0) return 'No row will be deleted from Postgres.';
  const counts = LIST.format(found.map((kind) => UNITS[kind](surplus[kind])));
  return `Postgres has rows that the nodes do not know. These will be deleted: ${counts}.`;
}
