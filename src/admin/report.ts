/** Report of `--restore`: restored data, lost data, possibly missing writes, and the next steps. */
import type { RestoredBackup } from './restore-backup.ts';
import type { Restored, RestoredGroup } from './restore.ts';

type Kept = Extract<RestoredGroup, { kept: object }>;

export function report(restored: Restored): string {
  const kept = keptOf(restored);
  const empty = restored.groups.flatMap((group) => (group.kept === null ? [group] : []));
  return [
    `${restored.directory} is restored: node '${restored.node}' is the only member of the new cluster ${restored.clusterId}.`,
    `It belonged to cluster ${restored.former.clusterId}. The new cluster refuses the other nodes of that cluster.`,
    '',
    ...totals(kept, empty.length),
    ...damage(kept, empty, restored.tableReason),
    '',
    ...missing(kept),
    '',
    ...next(restored, ["If you use the archive, run 'fastpaca archive adopt'. It shows which newer rows it will delete, and asks."]),
    '',
  ].join('\n');
}

export function reportBackup(restored: RestoredBackup): string {
  return [
    `${restored.directory} is restored from ${restored.folder}: node '${restored.node}' is the only member of the new cluster ${restored.clusterId}.`,
    ...contents(restored, { disk: 'are on this disk', archive: 'are in the new archive' }),
    '',
    ...next(restored, archiveStep(restored)),
    '',
  ].join('\n');
}

export function reportTrial(restored: RestoredBackup): string {
  const outcome = isComplete(restored) ? 'can be restored: every message was read back' : 'can be restored only together with a dump of Postgres';
  return [`${restored.folder} ${outcome}. The trial has left nothing behind.`, ...contents(restored, { disk: 'are in the backup', archive: 'are in the backup' }), ''].join('\n');
}

export function isComplete(restored: RestoredBackup): boolean {
  if (restored.archivedIn !== 'former') return true;
  return restored.archivedCount === 0 && keptOf(restored).every(({ kept }) => kept.cold === 0);
}

function contents(restored: RestoredBackup, places: Record<'disk' | 'archive', string>): string[] {
  const { former, startedAt, archivedIn, archivedCount } = restored;
  const place = { ...places, former: 'are not in the backup' }[archivedIn];
  return [
    `The backup is of cluster ${former.clusterId}. It has every message that was acknowledged before ${startedAt}${isComplete(restored) ? '' : ', except archived ones'}${restored.lostCount === 0 ? '' : ', except lost ones'}.`,
    '',
    ...totals(keptOf(restored), 0),
    ...(archivedCount === 0 ? [] : [`archived  ${archivedCount} of these messages were only in the archive, and ${place}`]),
    ...(restored.lostCount === 0 ? [] : [`lost      ${restored.lostCount} of the conversations were lost before this backup, in whole or in part. Its manifest.json names them`]),
  ];
}

function archiveStep(restored: RestoredBackup): string[] {
  switch (restored.archivedIn) {
    case 'archive':
      return ['Give all nodes this DATABASE_URL. They build its search index.'];
    case 'disk':
      return ['To use an archive, give all nodes a new, empty database or schema. They fill it.'];
    case 'former':
      return ['If you use the archive, load the dump that was made with this backup into a new database.', "Give all nodes its DATABASE_URL, and run 'fastpaca archive adopt'."];
  }
}

function keptOf({ groups }: Restored): Kept[] {
  return groups.filter((group): group is Kept => group.kept !== null);
}

function totals(kept: readonly Kept[], empty: number): string[] {
  const sum = (of: (group: Kept['kept']) => number): number => kept.reduce((total, group) => total + of(group.kept), 0);
  const newest = Math.max(0, ...kept.map((group) => group.kept.newestAt));
  const cold = sum((group) => group.cold);
  const unapplied = sum((group) => group.unapplied.length);
  return [
    `groups    ${kept.length} restored, ${empty} begun empty`,
    `contexts  ${sum((group) => group.contexts)}, with ${sum((group) => group.messages)} messages appended in all`,
    ...(cold === 0 ? [] : [`cold      ${cold} of these contexts, which nodes read from the archive`]),
    `newest    ${time(newest)}`,
    ...(unapplied === 0 ? [] : [`log       ${unapplied} entries are applied when the node starts; they may have been acknowledged`]),
  ];
}

function damage(kept: readonly Kept[], empty: readonly { readonly group: number; readonly reason: string }[], tableReason: string | null): string[] {
  const lines = [
    ...empty.map(({ group, reason }) => `  group ${group} begins empty, and all its contexts are lost: ${reason}`),
    ...kept.flatMap(({ group, kept: { damagedFrom, record } }) => (damagedFrom === null ? [] : [`  group ${group} lost its entries ${damagedFrom} to ${record.lastIndex}: its log is damaged`])),
    ...(tableReason === null ? [] : [`  the topology was rebuilt; no context is affected: ${tableReason}`]),
  ];
  return lines.length === 0 ? [] : ['', 'Lost with this directory:', ...lines];
}

function missing(kept: readonly Kept[]): string[] {
  const doubtful = kept.filter((group) => group.doubt !== null);
  if (doubtful.length === 0) return ['No write is missing, unless this directory is a copy: it then lacks the writes since it was made.'];
  const rows = doubtful.map(({ group, kept: { record, unapplied, contexts, newestAt }, doubt }) => {
    const last = unapplied.at(-1) ?? { index: record.appliedIndex, term: record.appliedTerm };
    return [String(group), String(last.index), String(last.term), String(contexts), time(newestAt), doubt ?? ''];
  });
  return [
    'Writes may be missing: a write is acknowledged by a majority of its group, which may not have included this directory.',
    'Of the groups below, acknowledged writes after the last entry are lost.',
    '',
    table(['GROUP', 'LAST ENTRY', 'TERM', 'CONTEXTS', 'NEWEST WRITE', 'WHY'], rows, [0, 1, 2, 3]),
  ];
}

function next({ directory, node }: Restored, archive: readonly string[]): string[] {
  return [
    'Next:',
    `  1. Start node '${node}' with FASTPACA_RAFT_DATA_DIR=${directory}, and check its data. Give it its keys and settings again.`,
    '  2. For a cluster, start the other nodes with empty data directories, the same FASTPACA_CLUSTER_SECRET and this node as seed.',
    `  3. ${archive.join('\n     ')}`,
    "  4. Erase again what was erased since. Take a new backup; in a cluster, once 'fastpaca cluster status' shows 3 replicas.",
  ];
}

function time(ms: number): string {
  return ms === 0 ? 'none' : new Date(ms).toISOString();
}

/** Lines without a final line break. The columns of `right` are aligned right. */
function table(header: readonly string[], rows: readonly (readonly string[])[], right: readonly number[]): string {
  const widths = header.map((title, column) => Math.max(title.length, ...rows.map((row) => row[column]?.length ?? 0)));
  const line = (cells: readonly string[]): string =>
    cells
      .map((cell, column) => (right.includes(column) ? cell.padStart(widths[column] ?? 0) : cell.padEnd(widths[column] ?? 0)))
      .join('  ')
      .trimEnd();
  return [header, ...rows].map(line).join('\n');
}
