/** POST /v1/drafts, which adds chunks to several drafts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readDraftChunks } from '../../src/contexts/index.ts';
import { HI, list, play, startApi, upTo, x } from './tables.ts';

const { app, node, table } = await startApi();
const open = (id: string, header = ''): string => `
  POST /contexts/${id}/messages {create: true, message: ${HI}}${header} => 201
  POST /contexts/${id}/drafts {id: d}${header} => 201`;
const add = (context: string, offset: number, chunks = 'x', draft = 'd'): string =>
  `{context: ${context}, draft: ${draft}, offset: ${offset}, chunks: [${chunks}]}`;
const adds = (...each: string[]): string => `POST /drafts {adds: [${each}]}`;

table(
  'a',
  'each add has the result of a call of its own',
)(`${open('a')}${open('b')}
  POST /contexts/b/drafts/d/stop => 202
  ${adds(add('a', 0, '1, 2'), add('b', 0))} => 200 results: [{offset: 2, stop: false}, {offset: 1, stop: true}]
  ${adds(add('a', 0, '1, 2'), add('b', 0, 'y'))} => 200 results.offset: [2, 1], results.error: [absent, conflict]
  POST ~/drafts/d {offset: 0, chunks: [1, 2]} => 200 offset: 2
  ${adds(add('none', 0), add('a', 0, 'x', 'e'), add('a', 2))} => 200 results.error: [context_not_found, draft_not_found, absent]
  GET ~/drafts => 200 drafts.offset: [3]
`);

table(
  'refused',
  'a body with one invalid add changes nothing',
)(`${open('refused')}
  ${adds(add('refused', 0), add('refused', -1))} => 400 path: "adds[1].offset"
  ${adds(add('refused', 0), add('refused', 0, ''))} => 400 path: "adds[1].chunks"
  ${adds(add('refused', 0), add('refused', 0, 'x', 'latest'))} => 400 path: "adds[1].draft"
  ${adds(add('refused', 0), add('"\\u001facme\\u001fc"', 0))} => 400 error: invalid_context_id
  ${adds(add('refused', 0, x(1024 * 1024)))} => 413
  ${adds()} => 400 path: adds
  GET ~/drafts => 200 drafts.offset: [0]
  ${upTo(256, (count) => adds(list(count, () => add('refused', 0))))}
`);

table(
  'same',
  'an add reaches only the tenant of its caller',
)(`${open('same')}${open('same', ' | fastpaca-tenant: acme')}
  ${adds(add('same', 0))} | fastpaca-tenant: acme => 200 results.offset: [1]
  ${adds(add('same', 0))} | fastpaca-tenant: other => 200 results.error: [context_not_found]
  GET ~/drafts => 200 drafts.offset: [0]
`);

test('chunks keep their text, also those that look like fields', async () => {
  await play(app, 'text', open('text'));
  const chunks = '[12345678901234567890, {"chunks":\n[1.0]} ,"\\u00e9]"]';
  const payload = `{"adds": [ {"chunks":[0], "ch\\u0075nks" : ${chunks}, "offset":0, "draft":"d", "context":"text"} ]}`;
  const headers = { 'content-type': 'application/json' };
  await app.inject({ method: 'POST', url: '/v1/drafts', headers, payload });
  const row = readDraftChunks(node.machine.rowsOf('text'), 'text', 'd', 0);
  assert.equal(
    Buffer.from(row?.lines ?? []).toString(),
    '12345678901234567890\n{"chunks": [1.0]}\n"\\u00e9]"',
  );
});
