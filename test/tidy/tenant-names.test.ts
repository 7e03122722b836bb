/** Files that check a tenant's name without a node, and cannot import the server's rule. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { TENANT_PATTERN } from '../../src/base/tenant-names.ts';

test('SQL, chart and Python have the pattern of the server', () => {
  for (const [path, code] of Object.entries({
    'deploy/postgres/fastpaca-tenant.sql': `tenant !~ '^(-|${TENANT_PATTERN})$'`,
    'helm/values.schema.json': `"pattern": "^${TENANT_PATTERN}$"`,
    'sdk/python/src/fastpaca/_transport.py': `TENANT = re.compile(r"${TENANT_PATTERN}")`,
  })) {
    const text = readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
    assert.ok(text.includes(code), `${path} lacks ${code}`);
  }
});
