/** The packed client in a CommonJS project, with the newest TypeScript. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileCommonJs, node } from './commonjs-project.ts';

test('a CommonJS project compiles and runs with the adapters', async () => {
  await compileCommonJs('.', 'nodenext');
  assert.equal(await node('commonjs.cjs'), 'one,two\n');
});
