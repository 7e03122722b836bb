/** `fastpaca costs`: prints the sums of model calls. */
import { Option, type Command } from 'commander';
import type { Bill, BillQuery, Client } from '../../../sdk/src/index.ts';
import { spentIn } from '../../../src/base/priced-sums.ts';
import { parseTime } from '../../../src/base/time.ts';
import { sinceOf } from '../cluster-events.ts';
import { authorize, isJson } from '../connection.ts';
import { CliError, ExitCode } from '../errors.ts';
import { noteOtherTenants } from '../other-tenants.ts';
import { counted, note, plain, print, printJson, style, table } from '../terminal.ts';
import { addAppOption, addMetadataOption, wholeNumber, withApp, type Metadata } from './ls.ts';

type Row = Bill['rows'][number];
type Sum = Bill['total'];

const PAGE_ROWS = 10_000;
const TABLE_ROWS = 30;
const COUNTS = [
  ['calls', 'CALLS'],
  ['input_tokens', 'INPUT'],
  ['cached_tokens', 'CACHED'],
  ['cache_write_tokens', 'WRITTEN'],
  ['output_tokens', 'OUTPUT'],
] as const;
const CSV_NUMBERS = [
  ...COUNTS.map(([name]) => name),
  'usd',
  'priced_usd',
  'unpriced_calls',
  'unmeasured_calls',
] as const;

interface Options extends BillQuery {
  readonly by: NonNullable<BillQuery['by']>;
  readonly metadata?: Metadata;
  readonly app?: string;
  readonly csv?: true;
}

export function costs(program: Command): void {
  const command = program
    .command('costs')
    .summary('sum what the model calls cost')
    .description(
      'Sum the reported model calls of one tenant, or of those without one. Days are in UTC.',
    )
    .addOption(new Option('--by <field>', 'day, model, context or metadata.KEY').default('day'))
    .option('--since <time>', 'such as 30d or 2026-01-01', timeOf)
    .option('--until <time>', 'only calls before it', timeOf)
    .option('--prefix <text>', 'only ids that begin with it')
    .option(
      '-n, --limit <count>',
      `how many rows; else all, or ${TABLE_ROWS} in a table`,
      wholeNumber,
    )
    .option('--csv', "print CSV, with ' before a name that looks like a formula or number");
  addMetadataOption(addAppOption(command)).action(
    async ({ csv, limit, app, ...given }: Options) => {
      const query = { ...given, metadata: withApp(given.metadata, app) };
      if (csv && isJson(command))
        throw new CliError(ExitCode.usage, 'pass --csv or --json, not both');
      const { client, access } = await authorize(command, { rights: ['read'] });
      const isTable = !csv && !isJson(command);
      const rowsMax = limit ?? (isTable && query.by !== 'day' ? TABLE_ROWS : Infinity);
      const read = await readBill(client, query, rowsMax);
      const bill = isTable && query.metadata?.['app'] !== undefined ? withRestAsRow(read) : read;
      if (isTable) printTable(bill, query.by);
      else if (csv) print([['key', ...CSV_NUMBERS].join(), ...bill.rows.map(csvLine)].join('\n'));
      else bill.rows.forEach(printJson);
      const rest = withoutContextLine(bill);
      if (rest !== null && isTable) print(`\n${rest}`);
      else if (rest !== null) note(rest);
      noteUnpriced(bill);
      noteUnmeasured(bill);
      await noteOtherTenants({ client, access });
    },
  );
}

/** A day begins in UTC, as those of the rows do. */
export function timeOf(text: string): string {
  return parseTime(text) === null ? sinceOf(text) : text;
}

/** All pages first, so that a failure prints no part of a bill. */
async function readBill(client: Client, query: BillQuery, rowsMax: number): Promise<Bill> {
  const rows: Row[] = [];
  for (let cursor: string | undefined; ;) {
    const limit = Math.min(PAGE_ROWS, rowsMax - rows.length);
    const page: Bill = await client.costs({ ...query, limit, cursor });
    rows.push(...page.rows);
    if (page.next_cursor === null || rows.length >= rowsMax) return { ...page, rows };
    cursor = page.next_cursor;
  }
}

/** The total of an application includes its calls without a conversation. */
function withRestAsRow(bill: Bill): Bill {
  const { without_context: rest, ...others } = bill;
  if (rest === undefined || rest.calls === 0) return bill;
  const rows = [...bill.rows, { key: '(no conversation)', ...rest }];
  return { ...others, rows, total: spentIn(bill) };
}

function printTable(
  { rows, total, without_context: rest, next_cursor: more }: Bill,
  by: string,
): void {
  if (total.calls === 0 && (rest?.calls ?? 0) > 0) return print('No conversation has such calls.');
  if (total.calls === 0)
    return print('No model calls match. Adapters and POST …/usage report them.');
  const last = { ...total, key: 'Total' };
  const digits = rows.some(({ priced_usd: usd }) => usd > 0 && usd < 1) ? 4 : 2;
  const title = plain(by).replace('metadata.', '').toUpperCase();
  print(
    table<Row>(
      [
        { title, cell: ({ key }) => key ?? '(none)', style: (row) => (row === last ? 'bold' : []) },
        ...COUNTS.map(([name, heading]) => ({
          title: heading,
          cell: (row: Row) => row[name].toLocaleString('en'),
          align: 'right' as const,
        })),
        { title: 'USD', cell: (row) => dollars(row, digits), align: 'right' },
      ],
      [...rows, last],
    ),
  );
  if (more !== null) print(`\n${style('dim', 'The total has more rows: pass --limit, or --csv.')}`);
}

export function dollars({ usd, priced_usd: priced, calls, ...sum }: Sum, digits: number): string {
  const options = { minimumFractionDigits: digits, maximumFractionDigits: digits };
  const text = priced.toLocaleString('en', options);
  if (usd !== null) return text;
  if (sum.unmeasured_calls === calls) return 'unmeasured';
  return sum.unpriced_calls + sum.unmeasured_calls === calls ? 'no price' : `≥ ${text}`;
}

function withoutContextLine({ without_context: sum }: Bill): string | null {
  if (sum === undefined || sum.calls === 0) return null;
  const tokens = counted(sum.input_tokens + sum.output_tokens, 'token');
  const usd = dollars(sum, sum.priced_usd < 1 ? 4 : 2);
  return `Without a conversation (passed on, for recall, purged, or in an outage): ${counted(sum.calls, 'more call')}, ${tokens}, USD: ${usd}`;
}

function noteUnpriced({ total, without_context: rest, unpriced_models: models }: Bill): void {
  const calls = total.unpriced_calls + (rest?.unpriced_calls ?? 0);
  if (calls === 0) return;
  const remedy =
    models.length === 0
      ? 'Report the model of a call, or set that of its conversation'
      : `Add ${models.join(', ')} to FASTPACA_PRICES_FILE`;
  note(`no price for ${counted(calls, 'call')}. ${remedy}`);
}

function noteUnmeasured({ total, without_context: rest }: Bill): void {
  const calls = total.unmeasured_calls + (rest?.unmeasured_calls ?? 0);
  if (calls === 0) return;
  const cause = 'The answer was stopped, or the provider sent no usage';
  note(`no final token counts for ${counted(calls, 'unmeasured call')}. ${cause}`);
}

function csvLine(row: Row): string {
  const numbers = CSV_NUMBERS.map((name) => row[name]?.toFixed(9).replace(/\.?0+$/, '') ?? '');
  return [row.key === null ? '' : csvText(row.key), ...numbers].join();
}

/** A spreadsheet would run a formula, and would change a number such as 007, 1e5, 3/4 or a long id. */
function csvText(given: string): string {
  const text = process.stdout.isTTY ? plain(given) : given;
  const isFormula = /^[\s\p{C}]*[-=+@']|^[\t\r\n]/u.test(text.normalize('NFKC'));
  const isChanged =
    /^[\s\d.,:/%$-]+(e[-+]?\d+)?\s*$/i.test(text) &&
    !/^(0|[1-9]\d{0,14}|\d{4}-\d\d-\d\d)$/.test(text);
  return `"${isFormula || isChanged ? "'" : ''}${text.replaceAll('"', '""')}"`;
}
