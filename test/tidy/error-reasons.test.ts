/** The OpenAPI document has every `reason` of an error: a generated client throws on another one. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { appFor } from '../support/http-double.ts';

const ERROR_WITH_REASON = /new ApiError\((?:(?!\);\n).)*?\breason: '(\w+)'/gs;

test('the document lists exactly the reasons of the source', async (t) => {
  const { app } = await appFor(t);
  const { Error } = (await app.inject('/openapi.json')).json().components.schemas;
  const source = globSync('src/**/*.ts').map((file) => readFileSync(file, 'utf8'));
  const literals = source.flatMap((text) => [...text.matchAll(ERROR_WITH_REASON)]);
  // draft_ended passes on how its draft ended.
  const [draftEnd = ''] = /type DraftEnd = .*/.exec(source.join('\n')) ?? assert.fail();
  const reasons = [...literals, ...draftEnd.matchAll(/'(\w+)'/g)].map(([, reason]) => reason);
  assert.deepEqual(new Set(Error.properties.reason.enum), new Set(reasons));
});
