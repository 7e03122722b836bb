/** What callers conclude from an error. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as errors from '../../src/base/errors.ts';

const { ApiError } = errors;

test('only 429 and 503 have a Retry-After, by default of one second', () => {
  const codes = ['overloaded', 'timeout', 'conflict', 'internal', 'upstream_timeout'] as const;
  const waits = codes.map((code) => new ApiError(code, '').retryAfterSeconds);
  assert.deepEqual(waits, [1, 1, null, null, null]);
});

test('an error returns from its body, and other values are none', () => {
  const body = { error: 'timeout', message: 'Late.', outcome: 'unknown' };
  const error = ApiError.fromBody(body, 7);
  assert.deepEqual([error?.toBody(), error?.status, error?.retryAfterSeconds], [body, 503, 7]);
  for (const other of [null, 'timeout', { error: 'timeout' }, { ...body, error: 'toString' }]) {
    assert.equal(ApiError.fromBody(other), null);
  }
});

test('distinguishes refusals, losses and erasures from transient failures', () => {
  const rows: [Error, string][] = [
    [new ApiError('upgrade_required', ''), 'refused'],
    [new ApiError('rate_limited', '', {}, 120), ''],
    [new ApiError('context_lost', ''), 'refused unreadable loss'],
    [new ApiError('archive_unavailable', '', {}, 119), 'unreadable'],
    [new ApiError('archive_unavailable', '', {}, 120), 'unreadable loss'],
    [new ApiError('context_purged', ''), 'refused erasure'],
    [new ApiError('draft_ended', '', { reason: 'erased' }), 'refused erasure'],
    [new ApiError('draft_ended', '', { reason: 'expired' }), 'refused'],
    [new Error('a bug'), ''],
  ];
  for (const [error, expected] of rows) {
    const isCaughtBy = (handler: (error: unknown) => null): boolean => {
      try {
        return handler(error) === null;
      } catch (thrown) {
        assert.equal(thrown, error);
        return false;
      }
    };
    const found = [
      isCaughtBy(errors.nullIfRefused) && 'refused',
      isCaughtBy(errors.nullIfUnreadable) && 'unreadable',
      errors.isLoss(error) && 'loss',
      errors.isErasure(error) && 'erasure',
    ];
    assert.equal(found.filter(Boolean).join(' '), expected);
  }
});
