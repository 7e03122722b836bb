/** Bytes in a request body become base64, without a change of the caller's objects. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withBase64 } from '../../sdk/src/client/blobs.ts';

test('only the way to a binary value is copied', () => {
  const plain = { role: 'user', content: [{ text: 'Hello' }] };
  const bodyWith = (bytes: unknown) => ({
    messages: [plain, { role: 'user', content: [{ text: '' }, { image: { source: { bytes } } }] }],
  });
  const body = bodyWith(Uint8Array.of(1, 2, 3));
  const sent = withBase64(body) as typeof body;
  assert.deepEqual(sent, bodyWith('AQID'));
  assert.deepEqual(body, bodyWith(Uint8Array.of(1, 2, 3)));
  assert.equal(sent.messages[0], plain);
});
