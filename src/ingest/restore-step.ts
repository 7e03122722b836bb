/** The body of POST /v1/cluster/restore. Apply checks the stored rows in it. */
import { checkContextId, CONTEXT_ID_BYTES_MAX } from '../base/context-id.ts';
import { isTenantName, TENANT_NAMES } from '../base/tenant-names.ts';
import {
  RESTORE_ROWS_MAX,
  RESTORED_TABLES,
  storedId,
  type CommandOf,
  type Table,
} from '../contexts/index.ts';
import { closed, invalid } from '../base/validation.ts';
import { parseFields } from './scanner.ts';

const STORED = { type: 'string', description: 'As it is stored, in base64.' } as const;
const ROW = closed({
  table: { type: 'string', enum: Object.keys(RESTORED_TABLES) as Table[] },
  key: { type: 'string', maxLength: 32_768 },
  value: STORED,
});

export const RESTORE_BODY = {
  ...closed(
    {
      id: { type: 'string', minLength: 1, maxLength: CONTEXT_ID_BYTES_MAX },
      tenant: { type: 'string' },
      source: {
        type: 'string',
        maxLength: 64,
        description: 'Names the context and its backup. Rows of another source are discarded.',
      },
      run: {
        type: 'integer',
        minimum: 0,
        maximum: 2 ** 48,
        description: 'Random, and the same in all steps, so that the last one can be repeated.',
      },
      first: { type: 'boolean' },
      config: {
        type: 'string',
        description: 'As in `last`. With it, an erasure by metadata finds an unfinished restore.',
      },
      rows: { type: 'array', maxItems: RESTORE_ROWS_MAX, items: ROW },
      last: closed({ header: STORED, config: STORED, erasures: STORED }),
    },
    ['id', 'source', 'run', 'first', 'rows'],
  ),
  examples: [{ id: 'demo-3', source: 'monday', run: 1, first: true, rows: [] }],
} as const;

/** Throws ApiError: invalid_json, invalid_request (with `path`), invalid_context_id. */
export function parseRestoreStep(body: Buffer, depthMax: number): CommandOf<'restore'> {
  const { fields } = parseFields(body, RESTORE_BODY, depthMax);
  const { id, tenant, source, run, first, config, rows, last } = fields;
  if (tenant !== undefined && !isTenantName(tenant)) {
    throw invalid('tenant', `tenant must be ${TENANT_NAMES}.`);
  }
  return {
    type: 'restore',
    context: storedId(tenant ?? '', checkContextId(id)),
    source,
    run,
    isFirst: first,
    ...(config !== undefined && { config: bytesOf(config) }),
    rows: rows.map(({ table, key, value }) => ({
      table,
      key: RESTORED_TABLES[table]?.keys === 'number' && /^\d{1,15}$/.test(key) ? Number(key) : key,
      value: bytesOf(value),
    })),
    last:
      last === undefined
        ? null
        : {
            header: bytesOf(last.header),
            config: bytesOf(last.config),
            erasures: bytesOf(last.erasures),
          },
  };
}

function bytesOf(base64: string): Uint8Array {
  return Buffer.from(base64, 'base64');
}
