/** The answers about windows over HTTP and a real store: they are what the document says, and the examples are taken. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import fastify from 'fastify';
import type { FastifyInstance } from 'fastify';
import { parseClaim, parseUsage } from '../../src/ingest/claims-and-usage.ts';
import { OWN_FORMATS } from '../../src/cluster/formats.ts';
import { COMPONENTS } from '../../src/http/routes/schemas.ts';
import { operationsOf, startApp } from '../support/http-double.ts';
import { Mesh } from '../support/mesh.ts';

const LIMITS = { depthMax: 64 };

describe('windows over HTTP', () => {
  let mesh: Mesh;
  let app: FastifyInstance;
  let validators: FastifyInstance;
  let accepts: (schema: object, value: unknown) => boolean;
  let operations: Awaited<ReturnType<typeof operationsOf>>;
  before(async () => {
    mesh = await Mesh.start(1, { groups: Array.from({ length: 256 }, (_, group) => group) });
    mesh.topology = { ...mesh.topology, formats: OWN_FORMATS };
    ({ app } = await startApp({}, { store: mesh.node('node-1').store }));
    operations = await operationsOf(app);
    validators = fastify({ ajv: { customOptions: { coerceTypes: false, removeAdditional: false, useDefaults: false, allowUnionTypes: true } } });
    for (const component of COMPONENTS) validators.addSchema(component);
    validators.get('/', async (request) => {
      accepts = (schema, value) => request.compileValidationSchema(Object.fromEntries(Object.entries(schema)))(value);
      return 'ok';
    });
    await validators.inject('/');
  });
  after(async () => {
    await validators.close();
    await app.close();
    await mesh.close();
  });

  const ask = async (path: string, method: 'GET' | 'PUT' | 'POST' = 'GET', body?: object): Promise<{ status: number; json: Record<string, unknown> }> => {
    const response = await app.inject({ method, url: `/v1/contexts/${path}`, ...(body === undefined ? {} : { headers: { 'content-type': 'application/json' }, payload: JSON.stringify(body) }) });
    return { status: response.statusCode, json: response.json() };
  };

  test('every answer is of the shape that the document gives it', async () => {
    const parts = [{ type: 'text', text: 'x'.repeat(200) }, { type: 'tool_call', toolCallId: 'a', toolName: 't', input: {} }];
    const message = { role: 'user', parts, token_count: 30 };
    assert.equal((await ask('c', 'PUT', { token_budget: 100, policy: { strategy: 'skip_parts', config: { limit: 3 } } })).status, 201);
    for (let i = 0; i < 6; i++) assert.equal((await ask('c/messages', 'POST', { message })).status, 201);
    const claimed = await ask('c/compact/claim', 'POST', { ttl_seconds: 5 });
    assert.equal((await ask('c/compact', 'POST', { replacement: [message], keep_from_seq: 6, claim: claimed.json['claim'] })).status, 200);
    const cases: [object, Record<string, unknown>][] = [
      [{ $ref: 'Window#' }, (await ask('c/context')).json],
      [{ $ref: 'ProviderWindow#' }, (await ask('c/context?for=openai')).json],
      [{ $ref: 'Explanation#' }, (await ask('c/context?explain=true')).json],
      [{ $ref: 'Explanation#' }, (await ask('c/context?explain=true&at_version=4&limit=2')).json],
      [{ $ref: 'Explanation#' }, (await ask('c/context?explain=true&fold=true')).json],
      [(operations['listCompactions']?.success ?? assert.fail()), (await ask('c/compactions')).json],
      [(operations['claimCompaction']?.success ?? assert.fail()), claimed.json],
      [(operations['reportUsage']?.success ?? assert.fail()), (await ask('c/usage', 'POST', { version: 7, input_tokens: 1000 })).json],
      [(operations['listCosts']?.success ?? assert.fail()), (await ask('c/costs')).json],
    ];
    for (const [schema, answer] of cases) {
      assert.ok(!('error' in answer) && accepts(schema, answer), `${JSON.stringify(schema)}: ${JSON.stringify(answer)}`);
      assert.ok(!accepts(schema, { ...answer, [Object.keys(answer)[0] ?? '']: {} }), 'and the schema refuses what is not');
    }
    const held = await ask('c/compact/claim', 'POST', { ttl_seconds: 5 });
    const refused = await ask('c/compact', 'POST', { replacement: [] });
    assert.deepEqual([refused.status, refused.json['expires_at']], [409, held.json['expires_at']]);
    assert.ok(accepts({ $ref: 'Error#' }, refused.json));
  });

  test('the examples of claims and usage reports are taken as they stand', () => {
    for (const example of (operations['claimCompaction']?.examples ?? assert.fail())) assert.equal(parseClaim(Buffer.from(JSON.stringify(example)), LIMITS).token.length, 16);
    for (const example of (operations['reportUsage']?.examples ?? assert.fail())) assert.deepEqual(parseUsage(Buffer.from(JSON.stringify(example)), LIMITS), { version: 83, inputTokens: 5120, outputTokens: 0, cachedTokens: 0, toolTokens: 0 });
  });

  test('a usage report may say what is cached, what are tools, and what was answered', async () => {
    await ask('usage', 'PUT', { token_budget: 8000 });
    const message = { role: 'user', parts: [{ type: 'text', text: 'hi' }], token_count: 17 };
    await ask('usage/messages', 'POST', { messages: [message, message] });
    const report = { version: 2, input_tokens: 900, output_tokens: 40, cached_tokens: 512, tool_tokens: 850 };
    const told = await ask('usage/usage', 'POST', report);
    assert.deepEqual(told.json, { calibration: 1, fixed_tokens: 866, changed: true });
    assert.ok(accepts((operations['reportUsage']?.success ?? assert.fail()), told.json));
    const context = await ask('usage', 'GET');
    assert.deepEqual([context.json['calibration'], context.json['fixed_tokens'], context.json['used_tokens']], [1, 866, 900]);
    assert.deepEqual(context.json['last_usage'], report);
    for (const field of ['cached_tokens', 'tool_tokens']) {
      const refused = await ask('usage/usage', 'POST', { ...report, [field]: 901 });
      assert.deepEqual([refused.status, refused.json['path']], [400, field]);
    }
  });

  test('two claims made here are two', () => {
    const [one, two] = [1, 2].map(() => parseClaim(Buffer.from('{"ttl_seconds":1}'), LIMITS).token);
    assert.notDeepEqual(one, two);
  });
});
