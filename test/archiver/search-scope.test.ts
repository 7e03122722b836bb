/** The ranges of ids that a search of the archive reads. search-scopes.long.ts runs their SQL. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sqlScopeOf } from '../../archiver/search-scope.ts';

/** The order of `COLLATE "C"`. */
function isAtMost(a: string, b: string): boolean {
  return Buffer.compare(Buffer.from(a), Buffer.from(b)) <= 0;
}

test('an exact id covers no id that continues it, and a prefix covers all', () => {
  const { value } = sqlScopeOf({ prefix: '', patterns: { prefixes: ['team/'], ids: ['u-1'] } });
  const [teamFirst = '', teamLast = '', userFirst = '', userLast = ''] = value;
  const isCovered = (id: string) =>
    (isAtMost(teamFirst, id) && isAtMost(id, teamLast)) ||
    (isAtMost(userFirst, id) && isAtMost(id, userLast));
  const ids = ['team', 'team/', 'team/a', 'team/😀', 'team0', 'u-', 'u-1', 'u-1/a', 'u-17', 'u-2'];
  assert.equal(value.length, 4);
  assert.deepEqual(ids.filter(isCovered), ['team/', 'team/a', 'team/😀', 'u-1']);
});
