/** Keyed checksums in stored records. The `OLDER_` values were written with XTEA and salted SHA-256. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RequestReader } from '../../../cli/src/diagnostics/held-messages.ts';
import { createClient } from '../../../sdk/src/index.ts';
import { checksumsOf } from '../../../src/gateway/end/sent-checksums.ts';
import type { ItemSums } from '../../../src/messages/item-keys.ts';
import { call } from '../../support/processes.ts';
import { startGateway } from './setup.ts';

const KEY = '0123456789abcdef0123456789abcdef';
const keys = [KEY];
const messagesOf = (...texts: string[]) =>
  texts.map((text) => ({ role: 'user', parts: [{ type: 'text', text }] }));
const LOG = messagesOf('One', 'Two', 'Three');
const SENT = messagesOf('One', 'Three');
const OLDER_RECORD = { count: 2, key: 1552866758, digest: 2553195218, sums: 'XtUu0P7h2Zc=' };

const { url } = await startGateway();

test('the reader finds the sent messages by a new record and by an older one', async () => {
  const client = createClient({ baseUrl: url });
  await call(`${url}/v1/contexts/read`, 'PUT', {});
  for (const message of LOG) await call(`${url}/v1/contexts/read/messages`, 'POST', { message });
  const info = await client.context('read').info();
  const answer = { seq: 4, version: info.version, inserted_at: '' };
  const seqsOf = async (held: ItemSums, checksum_key = KEY) => {
    const reader = new RequestReader(client, { info: { ...info, checksum_key }, toSeq: 4 });
    const found = await reader.messagesOf({ sent: 3, kept: 2, held }, answer);
    return found?.map((each) => each?.message.seq);
  };
  for (const record of [checksumsOf(SENT, { keys }), OLDER_RECORD]) {
    assert.deepEqual(await seqsOf(record), [1, 3]);
    assert.equal(await seqsOf(record, 'f'.repeat(32)), undefined);
  }
});

test('a record names its keys by the HMAC-SHA-256 of four zero bytes', () => {
  assert.equal(checksumsOf(SENT, { keys }).key, 3590234479);
});

test('a record lists only the new items if it extends the one before', () => {
  const longer = [...SENT, ...messagesOf('Four')];
  const listed = (before: ItemSums) => {
    const { sums, after } = checksumsOf(longer, { keys, before });
    return { items: Buffer.from(sums, 'base64').length / 4, after };
  };
  const before = checksumsOf(SENT, { keys });
  assert.deepEqual(listed(before), { items: 1, after: before.digest });
  for (const other of [checksumsOf(LOG.slice(0, 2), { keys }), OLDER_RECORD])
    assert.deepEqual(listed(other), { items: 3, after: undefined });
});
