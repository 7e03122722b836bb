/** Random steps of forks, and of restores from backups. */
import type {
  Command,
  CommandOf,
  ContextHeader,
  Rows,
  StoredRow,
  Table,
} from '../../../src/contexts/index.ts';
import { anyMetadata } from './contents.ts';
import { released } from './release.ts';
import { mostly, NO_BYTES, since, type Maker, type Scene } from './scene.ts';

/** Rows of a context that is not cold, with the messages that only the archive has. */
function wholeRows({ rows, archive }: Scene): Rows {
  const get: Rows['get'] = (table, context, key) =>
    rows.get(table, context, key) ??
    (table === 'message' ? archive.messagesOf(context).get(Number(key)) : undefined);
  return { ...rows, get };
}

const copy: Maker = (scene) => {
  const { dice, context, contexts, header: own, format } = scene;
  const rows = wholeRows(scene);
  const late: Command = { type: 'copy', context, fromSeq: 2, plan: null, rows: [], isLast: true };
  const begun = own.status === 'copying' && own.restoring === undefined ? own.forkedFrom : null;
  const id = begun?.id ?? dice.pick(contexts.filter((other) => other !== context));
  const [header, config] = [rows.header(id), rows.config(id)];
  if (header === undefined || config === undefined || released.isCold(header)) return late;
  const command = released.copyCommand(
    { rows, id, header, config },
    {
      to: context,
      atSeq: begun?.seq ?? dice.pick([null, dice.between(0, header.lastSeq)]),
      version: begun?.version ?? null,
      fromSeq: begun === null ? 1 : own.lastSeq + 1,
      metadata: dice.chance(0.3) ? anyMetadata(scene) : null,
      hasOwnership: format >= 9,
      carriesAskers: format >= 11,
      isCounted: format >= 8,
    },
  );
  if ('ok' in command) return { type: 'cancel_copy', context };
  const part = { rows: command.rows.slice(0, command.rows.length >> 1), isLast: false };
  const plan = command.plan && { ...command.plan, config: { ...config, tokenBudget: 0 } };
  const window = command.plan && { ...command.plan.window, replacementCount: 1 };
  const lacksRow = { plan: command.plan && { ...command.plan, window, replacement: [NO_BYTES] } };
  const invalid = mostly<object>(scene, {}, { rows: [NO_BYTES] }, { plan }, lacksRow);
  return { ...command, ...(dice.chance(0.4) && part), ...invalid };
};

export function takeBackup(scene: Scene): void {
  const { dice, archive, rowsOf, context, header } = scene;
  if (!released.isVisible(scene.rows.header(context)) || released.isCold(header)) return;
  const trimmed = [...archive.messagesOf(context)]
    .filter(([seq]) => released.isTrimmed(header, seq))
    .map(([key, value]): StoredRow => ({ table: 'message', context, key, value }));
  archive.backups.push({ source: dice.name('backup'), rows: [...rowsOf(context), ...trimmed] });
}

function isRestored({ table, value }: StoredRow): boolean {
  if (table === 'author') return released.decodeTracedAuthor(value) !== null;
  return released.RESTORED_TABLES[table] !== undefined;
}

/** A restore has one step, or two with half of the rows each. */
const restore: Maker = (scene) => {
  const { dice, archive, context, header } = scene;
  const begun = archive.backups.find(({ source }) => source === header.restoring?.source);
  const isFirst = begun === undefined || dice.chance(0.15);
  const own = archive.backups.filter(({ rows }) => rows[0]?.context === context);
  const choices = own.length > 0 && dice.chance(0.8) ? own : archive.backups;
  const empty = { source: 'empty', rows: [] };
  const backup = isFirst ? (choices.length > 0 ? dice.pick(choices) : empty) : begun;
  const rowOf = (name: Table) => backup.rows.find(({ table }) => table === name)?.value ?? NO_BYTES;
  const all = backup.rows.filter(isRestored);
  const half = all.length >> 1;
  const isLast = !isFirst || dice.chance(0.5);
  const rows = all.slice(isFirst ? 0 : half, isLast ? undefined : half);
  const last = { header: rowOf('header'), config: rowOf('config'), erasures: rowOf('purging') };
  const step: CommandOf<'restore'> = {
    type: 'restore',
    context,
    source: backup.source,
    run: (dice.chance(0.1) && header.restored?.run) || dice.between(1, 1e9),
    isFirst: mostly(scene, isFirst, false),
    rows,
    last: isLast ? last : null,
    ...(isFirst && since(scene, 6, 0.9, { config: rowOf('config') })),
  };
  return isLast && dice.chance(0.15) ? damaged(scene, step) : step;
};

/** A last step that lacks rows, or has an invalid row or header. */
function damaged({ dice }: Scene, step: CommandOf<'restore'>): CommandOf<'restore'> {
  const { rows, last } = step;
  const saved = released.decodeHeader(last?.header);
  if (last === null || saved === null) return step;
  const without = (name: Table) => ({ rows: rows.filter(({ table }) => table !== name) });
  const withHeader = (change: Partial<ContextHeader>) => ({
    last: { ...last, header: released.encodeHeader({ ...saved, ...change }) },
  });
  const cost = (key: number) => ({ table: 'cost', key, value: NO_BYTES }) as const;
  const change = dice.pick<Partial<typeof step>>([
    without('message'),
    without('replacement'),
    withHeader({
      summary: { isBehind: false, next: { end: released.logPointAt(1), isReady: true } },
    }),
    withHeader({ window: { ...saved.window, replacementVersion: 999, replacementCount: 1 } }),
    withHeader({ status: 'purged' }),
    withHeader({ calibration: 0 }),
    withHeader({ leadingSeq: saved.lastSeq + 1 }),
    withHeader({ changeIndex: 1, hasOwnId: dice.chance(0.5) }),
    { rows: [{ table: 'message', key: 1, value: NO_BYTES }] },
    { rows: [cost(Number.MAX_SAFE_INTEGER)] },
    { rows: Array(released.RESTORE_ROWS_MAX + 1).fill(cost(1)) },
  ]);
  return { ...step, ...change };
}

export const COPY_COMMANDS = {
  copy,
  cancel_copy: ({ context }) => ({ type: 'cancel_copy', context }),
  restore,
} satisfies Record<string, Maker>;
