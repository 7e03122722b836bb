/** The selected conversations of a backup. The server's code reads the folder. */
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import {
  decodeConfig,
  decodeHeader,
  encodeHeader,
  isVisible,
  labelledFields,
  plainId,
  shareOf,
  storedId,
  tenantOf,
  unarchivedHeader,
  type ContextHeader,
  type Rows,
  type StoredRow,
} from '../../../src/contexts/index.ts';

/** Settings and headers in memory for one group. With more, its file is read several times. */
const PAGE_BYTES = 8 * 1024 * 1024;
const CONTEXT_BYTES = 1024;

/** BackupFolder of src/admin/backup-folder.ts. Its methods throw RestoreError. */
export interface Folder {
  readonly manifest: {
    readonly cluster_id: string;
    readonly started_at: string;
    readonly formats: { readonly command: number };
  };
  readonly hasArchivedMessages: boolean;
  /** By stored id. */
  readonly lost: ReadonlyMap<string, unknown>;
  verify(group: number): Promise<void>;
  rows(group: number): AsyncIterable<StoredRow>;
}

export interface Selection {
  /** '': none. */
  readonly tenant: string;
  /** null: all that begin with the prefix. */
  readonly ids: ReadonlySet<string> | null;
  /** Only those that this person owns or has written in. */
  readonly user?: string | undefined;
  readonly prefix: string;
  readonly metadata: Readonly<Record<string, string>>;
}

export interface SavedContext {
  /** Without the tenant. */
  readonly id: string;
  readonly header: ContextHeader;
  /** The rows of header and settings. A cold context is restored hot. */
  readonly rows: { readonly header: Uint8Array; readonly config: Uint8Array };
}

export function groupsOf({ tenant, ids }: Selection): number[] {
  if (ids === null) return Array.from({ length: GROUP_COUNT }, (_, group) => group);
  return [...new Set([...ids].map((id) => groupOf(storedId(tenant, id))))];
}

/** The selected contexts of a group by their stored ids, in pages. */
export async function* savedContexts(
  folder: Folder,
  group: number,
  selection: Selection,
): AsyncGenerator<ReadonlyMap<string, SavedContext>> {
  const authors = await authorRows(selection.user === undefined ? [] : folder.rows(group));
  for (let skip = 0, hasMore = true; hasMore;) {
    const configs = new Map<string, Uint8Array>();
    const page = new Map<string, SavedContext>();
    let [seen, bytes] = [0, 0];
    for await (const { table, context, value } of folder.rows(group)) {
      if (table === 'config') {
        if (!isSelected({ context, config: value, authors }, selection)) continue;
        if (seen++ < skip || bytes >= PAGE_BYTES) continue;
        configs.set(context, Uint8Array.from(value));
        bytes += value.length + CONTEXT_BYTES;
        continue;
      }
      if (table !== 'header') break;
      const config = configs.get(context);
      if (config === undefined) continue;
      const stored = Uint8Array.from(value);
      const header = decodeHeader(stored) ?? undefined;
      if (!isVisible(header)) continue;
      const hot = header.cold === undefined ? stored : encodeHeader(unarchivedHeader(header));
      page.set(context, { id: plainId(context), header, rows: { header: hot, config } });
    }
    skip += configs.size;
    hasMore = skip < seen;
    if (page.size > 0) yield page;
  }
}

/** The table `author`, which comes after the settings in a group's file. */
async function authorRows(
  rows: AsyncIterable<StoredRow> | Iterable<StoredRow>,
): Promise<Pick<Rows, 'get'>> {
  const found = new Map<string, Uint8Array>();
  for await (const { table, context, key, value } of rows) {
    if (table !== 'author') continue;
    found.set(JSON.stringify([table, context, key]), Uint8Array.from(value));
  }
  return { get: (table, context, key) => found.get(JSON.stringify([table, context, key])) };
}

function isSelected(
  saved: { context: string; config: Uint8Array; authors: Pick<Rows, 'get'> },
  selection: Selection,
): boolean {
  const { context, authors } = saved;
  const { tenant, ids, user, prefix, metadata } = selection;
  if (tenantOf(context) !== tenant) return false;
  if (!(ids?.has(plainId(context)) ?? plainId(context).startsWith(prefix))) return false;
  const fields = Object.entries(metadata);
  if (user === undefined && fields.length === 0) return true;
  const config = decodeConfig(saved.config);
  if (user !== undefined && shareOf(authors, { context, config }, user) === 'none') return false;
  return fields.every(([key, value]) => labelledFields(config).get(key) === value);
}
