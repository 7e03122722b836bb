import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import '../support/seed.ts';
import { ApiError } from '../../src/base/errors.ts';
import { mergeSettings, parseMetadataPatch, parsePut, patchMetadataText } from '../../src/ingest/settings.ts';
import type { PutSettings } from '../../src/ingest/settings.ts';

const LIMITS = { depthMax: 64 };
const put = (value: unknown): PutSettings => parsePut(Buffer.from(JSON.stringify(value)), LIMITS);
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('utf8');

test('what an update leaves out stays as it is', () => {
  const before = mergeSettings(null, put({ token_budget: 100, trigger_ratio: 0.9, model: 'gpt-4', metadata: { a: 1 }, policy: { strategy: 'manual' } }));
  assert.deepEqual(mergeSettings(before, put({})), before);
  const after = mergeSettings(before, put({ token_budget: 7 }));
  assert.deepEqual(after, { ...before, tokenBudget: 7 });
  const cached = put({ policy: { strategy: 'last_n', config: { cache: 'anthropic' } } });
  assert.deepEqual(mergeSettings(before, cached), { ...before, policy: cached.policy });
  assert.equal(mergeSettings(null, cached).triggerRatio, 1, 'only a new context gets the default of cache');
});

test('a target_ratio that is not named follows trigger_ratio down, one that is named must fit', () => {
  assert.equal(put({ trigger_ratio: 0.3, policy: { strategy: 'last_n' } }).policy?.targetRatio, 0.3);
  assert.equal(put({ trigger_ratio: 0.3, policy: { strategy: 'last_n', config: null } }).policy?.targetRatio, 0.3);
  assert.equal(mergeSettings(null, put({ trigger_ratio: 0.2 })).policy.targetRatio, 0.2);
  const low = mergeSettings(null, put({ trigger_ratio: 0.4 }));
  assert.equal(mergeSettings(low, put({ policy: { strategy: 'manual' } })).policy.targetRatio, 0.4);
  const above = put({ policy: { strategy: 'last_n', config: { target_ratio: 0.5 } } });
  assert.throws(() => mergeSettings(low, above), { code: 'invalid_request', fields: { path: 'policy.config.target_ratio' } });
  const equal = mergeSettings(null, put({ trigger_ratio: 0.6, policy: { strategy: 'last_n', config: { target_ratio: 0.6 } } }));
  assert.equal(equal.policy.targetRatio, 0.6);
});

test('metadata of PUT is kept as the text that was sent', () => {
  const body = Buffer.from('{"metadata": {"b":1.50, "a":"\\ud800","2":0,"1":0} }');
  assert.equal(text(parsePut(body, LIMITS).metadataText ?? Buffer.alloc(0)), '{"b":1.50, "a":"\\ud800","2":0,"1":0}');
});

test('a metadata patch follows RFC 7396, its examples included', () => {
  const cases: [string, string, string][] = [
    ['{"a":"b"}', '{"a":"c"}', '{"a":"c"}'],
    ['{"a":"b"}', '{"b":"c"}', '{"a":"b","b":"c"}'],
    ['{"a":"b"}', '{"a":null}', '{}'],
    ['{"a":"b","b":"c"}', '{"a":null}', '{"b":"c"}'],
    ['{"a":["b"]}', '{"a":"c"}', '{"a":"c"}'],
    ['{"a":"c"}', '{"a":["b"]}', '{"a":["b"]}'],
    ['{"a":{"b":"c"}}', '{"a":{"b":"d","c":null}}', '{"a":{"b":"d"}}'],
    ['{"a":[{"b":"c"}]}', '{"a":[1]}', '{"a":[1]}'],
    ['{"e":null}', '{"a":1}', '{"e":null,"a":1}'],
    ['{}', '{"a":{"bb":{"ccc":null}}}', '{"a":{"bb":{}}}'],
    ['{"__proto__":{"x":1}}', '{"__proto__":{"y":2}}', '{"__proto__":{"x":1,"y":2}}'],
  ];
  for (const [target, patch, expected] of cases) {
    const parsed = parseMetadataPatch(Buffer.from(`{"metadata":${patch}}`), LIMITS);
    assert.equal(text(patchMetadataText(Buffer.from(target), parsed)), expected);
  }
});

test('any text at all is either taken or refused as an ApiError of status 4xx', async () => {
  const taken = (work: () => unknown): void => {
    try {
      work();
    } catch (error) {
      assert.ok(error instanceof ApiError && error.status < 500, String(error));
    }
  };
  await fc.assert(
    fc.property(fc.oneof(fc.json(), fc.string({ unit: 'binary' })), (body) => {
      taken(() => parsePut(Buffer.from(body), LIMITS));
      taken(() => parseMetadataPatch(Buffer.from(`{"metadata":${body}}`), LIMITS));
      taken(() => parsePut(Buffer.from(`{"policy":${body},"metadata":${body}}`), LIMITS));
    }),
    { numRuns: 600 },
  );
});
