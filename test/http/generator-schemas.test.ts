/** The OpenAPI document avoids what breaks generated clients, and is no less exact for it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Ajv2020 } from 'ajv/dist/2020.js';
import type { DocumentSchema } from '../../src/http/generator-schemas.ts';
import { startApp } from '../support/http-double.ts';

const { app } = await startApp();
const document = (await app.inject('/openapi.json')).json();
await app.close();

/** Every object that a generator reads, by its path. They ignore conditions. */
function* objectsIn(value: unknown, path = ''): Generator<[string, DocumentSchema]> {
  if (typeof value !== 'object' || value === null) return;
  yield [path, value as DocumentSchema];
  for (const [key, inner] of Object.entries(value)) {
    if (!['if', 'then', 'else'].includes(key)) yield* objectsIn(inner, `${path}/${key}`);
  }
}

function pathsWhere(isFault: (schema: DocumentSchema) => boolean): string[] {
  return [...objectsIn(document)].filter(([, schema]) => isFault(schema)).map(([path]) => path);
}

function parameterNames({ parameters }: DocumentSchema): string[] {
  return Array.isArray(parameters) ? parameters.map(({ name }) => name) : [];
}

test('the variants of a union differ in their JSON type', () => {
  const isAmbiguous = (schema: DocumentSchema): boolean => {
    const variants = (schema.oneOf ?? schema['anyOf'] ?? []) as DocumentSchema[];
    return new Set(variants.map(({ type = 'object' }) => type)).size < variants.length;
  };
  assert.deepEqual(pathsWhere(isAmbiguous), []);
});

test('no boolean is constant, and every number has 64 bits', () => {
  const isConstant = (schema: DocumentSchema) =>
    schema.type === 'boolean' && ('const' in schema || 'enum' in schema);
  const isNarrow = ({ type, format }: DocumentSchema) =>
    [type].flat().some((one) => one === 'integer' || one === 'number') && format === undefined;
  assert.deepEqual([...pathsWhere(isConstant), ...pathsWhere(isNarrow)], []);
});

test('parameters have plain names, and none is an object', () => {
  const hasOddName = (call: DocumentSchema) => parameterNames(call).some((n) => /[^\w-]/.test(n));
  const isObject = (one: DocumentSchema) => 'in' in one && Object(one['schema']).type === 'object';
  assert.deepEqual([...pathsWhere(hasOddName), ...pathsWhere(isObject)], []);
});

test('a merged object refuses what none of its variants accepts', () => {
  const ajv = new Ajv2020({ strict: false, validateFormats: false });
  const { schema } =
    document.paths['/v1/contexts/{id}/messages'].post.requestBody.content['application/json'];
  const accepts = ajv.compile({ ...schema, components: document.components });
  const message = { role: 'user', content: 'Hi' };
  const withPolicy = (strategy: string) => ({
    message,
    create: { policy: { strategy, config: { mask: true } } },
  });
  const good = [{ message }, { messages: [message], create: true }, withPolicy('skip_parts')];
  const bad = [{}, { message, messages: [message] }, withPolicy('last_n')];
  for (const body of good) assert.ok(accepts(body), JSON.stringify(body));
  for (const body of bad) assert.ok(!accepts(body), JSON.stringify(body));
});
