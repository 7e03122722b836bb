/** `fastpaca tenants`: lists all tenants with their costs. */
import type { Command } from 'commander';
import type { Bill, Client, TenantsPage } from '../../../sdk/src/index.ts';
import { addSums, spentIn } from '../../../src/base/priced-sums.ts';
import { forbidden } from '../access.ts';
import { authorize, isJson } from '../connection.ts';
import { print, printJson, table } from '../terminal.ts';
import { dollars, timeOf } from './costs.ts';

type Tenant = Required<TenantsPage['tenants'][number]>;
type Row = Pick<Tenant, 'name' | 'total'> & { readonly contexts?: number };

interface Options {
  readonly since?: string;
  readonly until?: string;
}

export function tenants(program: Command): void {
  const command = program
    .command('tenants')
    .summary('list all tenants with their costs')
    .description(
      "List the tenants that have conversations or costs. Needs an operator's key with read.",
    )
    .option('--since <time>', 'only calls since, such as 30d or 2026-01-01', timeOf)
    .option('--until <time>', 'only calls before it', timeOf)
    .action(async (range: Options) => {
      const { client, access } = await authorize(command, { rights: ['read'] });
      if (!access.operator) throw forbidden(access, "is no operator's, so it cannot list tenants");
      const all = await readTenants(client, range);
      if (isJson(command)) return all.forEach(printJson);
      if (all.length === 0) return print('No tenant has conversations or costs.');
      printTable(all, await client.costs({ ...range, limit: 1 }));
    });
}

async function readTenants(client: Client, range: Options): Promise<Tenant[]> {
  const all: Tenant[] = [];
  let cursor: string | null = null;
  do {
    const page: TenantsPage = await client.request({
      path: '/tenants',
      query: { ...range, cursor },
    });
    all.push(...(page.tenants as Tenant[]));
    cursor = page.next_cursor;
  } while (cursor !== null);
  return all;
}

function printTable(all: readonly Tenant[], withoutTenant: Bill): void {
  const rows: Row[] = [...all, { name: '(no tenant)', total: spentIn(withoutTenant) }];
  const last = { name: 'Total', total: addSums(rows.map(({ total }) => total)) };
  const digits = rows.some(({ total }) => total.priced_usd > 0 && total.priced_usd < 1) ? 4 : 2;
  const countColumn = (title: string, countOf: (row: Row) => number | undefined) => ({
    title,
    cell: (row: Row) => countOf(row)?.toLocaleString('en') ?? '',
    align: 'right' as const,
  });
  print(
    table<Row>(
      [
        { title: 'TENANT', cell: ({ name }) => name, style: (row) => (row === last ? 'bold' : []) },
        countColumn('CONVERSATIONS', ({ contexts }) => contexts),
        countColumn('CALLS', ({ total }) => total.calls),
        countColumn('INPUT', ({ total }) => total.input_tokens),
        countColumn('OUTPUT', ({ total }) => total.output_tokens),
        { title: 'USD', cell: ({ total }) => dollars(total, digits), align: 'right' },
      ],
      [...rows, last],
    ),
  );
}
