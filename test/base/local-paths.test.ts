/** Detection of URLs and remote targets where a local path is expected. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { remoteProblem } from '../../src/base/local-paths.ts';

const isRemote = (path: string): boolean => remoteProblem('the folder', path) !== null;

test('URLs, repositories of restic and targets of scp are no paths', () => {
  const remote = [
    's3://b/x',
    'S3://b',
    'file:///x',
    's3:host/b',
    'b2:b:x',
    'me@host:/x',
    ' gs://b',
  ];
  assert.deepEqual(remote.filter(isRemote), remote);
});

test('local names may have colons', () => {
  const local = [
    './s3://b',
    '/x/s3:/b',
    'night-2026-12-23T03:00',
    'C:/x',
    'C:\\x',
    'me@2026',
    's3',
  ];
  assert.deepEqual(local.filter(isRemote), []);
});
