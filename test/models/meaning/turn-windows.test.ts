/** The node that compares the question of a turn with a context's pieces. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TurnWindows } from '../../../src/models/meaning/turn-windows.ts';
import type { PeerNetwork } from '../../../src/transport/index.ts';

test('the comparisons are spread over the nodes that do not lag', async () => {
  const asked = new Set<string>();
  const request: PeerNetwork['request'] = (node, _kind, _body, _timeoutMs, done) => {
    asked.add(node);
    done('link_down', null);
  };
  const needs = { seq: 1, shown: [], shortQuestion: 'Where is my parcel?' };
  const read = async (_id: string, { query }: { readonly query: { meaning: unknown } }) =>
    query.meaning === 'wanted' ? { needs } : {};
  const windows = new TurnWindows({
    store: { reads: { read }, typed: { info: async () => ({}) } },
    questions: { meaningOf: async () => ({ near: [], fields: {} }) },
    network: { handle: () => undefined, up: () => ['slow', 'sound'], request },
    router: { lags: (node: string) => node === 'slow' },
    self: 'self',
  } as never);
  for (let chat = 0; chat < 20; chat++) {
    await windows.read(`chat-${chat}`, { verb: 'window', query: {} } as never, 'linearizable');
  }
  assert.deepEqual([...asked], ['sound']);
});
