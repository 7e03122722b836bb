/** The peers that a search for marks asks when this node has no hit. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Marks } from '../../../src/service/calls/marks.ts';
import type { PeerNetwork } from '../../../src/transport/index.ts';

test('a stale search does not wait for a peer that lags', async () => {
  const asked: string[] = [];
  const request: PeerNetwork['request'] = (node, _kind, _body, _timeoutMs, done) => {
    asked.push(node);
    done('lost', null);
  };
  const network = { handle: () => undefined, up: () => ['slow', 'sound'], request };
  const router = { lags: (node: string) => node === 'slow' };
  const marks = new Marks({ network, router, timeoutMs: 1000 } as never);
  assert.deepEqual(await marks.find({ groups: [], marks: ['mark'] }, 'stale'), []);
  assert.deepEqual(asked, ['sound']);
});
