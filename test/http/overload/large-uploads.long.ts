/** Many large bodies without Content-Length at once, on a real node with default settings. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { call, startCluster } from '../../support/processes.ts';
import { ROUNDS } from '../../support/seed.ts';

const MIB = 1024 * 1024;
/** docs/install.md */
const NODE_BYTES = 2048 * MIB;
/** So many of the uploads are repeated until they are stored. */
const PERSISTENT = 10 * ROUNDS;

test('fifty chunked bodies of 20 MiB are stored or refused, within the memory of a node', async (t) => {
  const node = (await startCluster(1)).node(0);
  const url = `data:image/png;base64,${randomBytes(15 * MIB).toString('base64')}`;
  const message = { role: 'user', parts: [{ type: 'image_url', image_url: { url } }] };
  const body = new Blob([JSON.stringify({ create: true, message })]);

  let refusals = 0;
  const upload = async (id: string, isPersistent: boolean): Promise<void> => {
    const headers = { 'content-type': 'application/json', 'idempotency-key': id };
    const request = { method: 'POST', headers, body: body.stream(), duplex: 'half' } as const;
    // The connection of a refused body may close before its answer is read.
    const answer = await fetch(`${node.url}/v1/contexts/${id}/messages`, request).catch(() => null);
    await answer?.arrayBuffer();
    const isRefused = answer === null || answer.status === 429;
    if (isRefused) refusals++;
    if (isRefused && isPersistent) {
      await delay(1000 * Number(answer?.headers.get('retry-after') ?? 1));
      return upload(id, true);
    }
    if (!isRefused) assert.equal(answer.status, 201);
    const { status, json } = await call(`${node.url}/v1/contexts/${id}`);
    assert.deepEqual([status, json['last_seq']], isRefused ? [404, undefined] : [200, 1]);
  };
  // The last ones are refused most often.
  await Promise.all(
    Array.from({ length: 50 }, (_, i) => upload(`upload-${i}`, 50 - i <= PERSISTENT)),
  );
  assert.ok(refusals > 0, 'the node had room for all uploads');

  const status = readFileSync(`/proc/${node.pid}/status`, 'utf8');
  const peakBytes = 1024 * Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1]);
  assert.ok(peakBytes < NODE_BYTES, `the node took ${Math.round(peakBytes / MIB)} MiB`);
  t.diagnostic(`peak: ${Math.round(peakBytes / MIB)} MiB`);
});
