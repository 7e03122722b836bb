/** What a grant allows: tenants, rights and contexts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  checkPatterns,
  covers,
  inTenant,
  NOBODY,
  OPEN,
  type Grant,
} from '../../src/access/grant.ts';

const grant = (change: Partial<Grant>): Grant => ({ ...OPEN, ...change });

test('only an operator and a key for any tenant may choose a tenant', () => {
  const rows: [Partial<Grant>, tenants: (string | undefined)[]][] = [
    [{}, ['', 'a', 'b']],
    [{ tenant: 'a' }, [undefined, 'a', undefined]],
    [{ tenant: '*', rights: ['read'] }, [undefined, 'a', 'b']],
    [{ rights: ['read', 'write'] }, ['', undefined, undefined]],
    [{ contexts: ['u/*'] }, ['', undefined, undefined]],
  ];
  for (const [change, expected] of rows) {
    const tenants = ['', 'a', 'b'].map((tenant) => inTenant(grant(change), tenant)?.tenant);
    assert.deepEqual(tenants, expected, JSON.stringify(change));
  }
});

test('a grant covers another only with its tenant, all its rights and all its contexts', () => {
  const outer = grant({ tenant: 'a', rights: ['read', 'write'], contexts: ['u/*', 'one'] });
  const rows: [Partial<Grant>, boolean][] = [
    [{}, true],
    [{ rights: ['append'], contexts: ['u/1', 'u/2/*', 'one'] }, true],
    [{ tenant: 'b' }, false],
    [{ tenant: '' }, false],
    [{ rights: ['read', 'generate'] }, false],
    [{ contexts: ['u/1', 'two'] }, false],
    [{ contexts: ['u*'] }, false],
    [{ contexts: ['one*'] }, false],
  ];
  for (const [change, expected] of rows) {
    assert.equal(covers(outer, { ...outer, ...change }), expected, JSON.stringify(change));
  }
});

test('an open API has all rights, and a caller without a credential none', () => {
  assert.ok(covers(OPEN, grant({ rights: ['read', 'append', 'write', 'admin', 'generate'] })));
  assert.deepEqual(NOBODY.rights, []);
});

test('a pattern has a star only at its end', () => {
  assert.deepEqual(checkPatterns(['*', 'a*', 'b']), ['*', 'a*', 'b']);
  assert.throws(() => checkPatterns(['*a']), { fields: { path: 'contexts[0]' } });
  assert.throws(() => checkPatterns(['a', 'a*b*']), { fields: { path: 'contexts[1]' } });
});
